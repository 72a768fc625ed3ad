"""Generates lists of routes. They use few paths and hosts, so that many routes overlap."""

import copy
import random

PATHS = ("/**", "/", "/v1/**", "/v1/payments", "/v1/payments", "/v1/payments/", "/v1/payments/**", "/v1/Payments",
         "/v1/payments.json", "/v1/payments/{id}", "/v1/payments/{id}/refunds", "/v1/{kind}", "/v1/{kind}/7",
         "/{version}/payments", "/old/**", "/old/payments", "/payments", "/files", "/files.upload", "/v1/tasks:run",
         "/v1/caf%C3%A9", "/v1/gift-cards/**")
HOSTS = ("api.example.com", "api.example.com", "shop.example.com", "*.example.com", "gateway")
METHODS = (["POST"], ["POST"], ["POST", "PUT", "PATCH", "DELETE"], ["PUT", "DELETE"], ["GET", "POST"], ["PATCH"])
SCOPES = (["caller?"], ["caller"], ["route"], ["route", "caller?"], ["method", "path", "caller?"], ["host", "path"],
          ["header:X-Api-Key?"], ["route", "cookie:session?"], ["client_ip", "caller?"])
VERIFIED_SCOPES = (["jwt:sub"], ["jwt:iss", "jwt:sub"], ["route", "jwt:org?"], ["jwt:iss", "caller"])
KEY_SOURCES = ("header:X-Idempotency-Key", "query:request_id", "json:/order_id", "form:order_id",
               {"any": ["header:Idempotency-Key", "query:request_id"]},
               {"any": ["header:Idempotency-Key", {"all": ["json:/order_id", "json:/currency"]}]})
FINGERPRINTS = ("off", {"body": "bytes"}, {"body": "json"}, {"body": "json", "ignore": ["/sent_at"]},
                {"include": ["method", "path", "body"]}, {"include": ["path", "header:X-Partner?", "json:/amount"]},
                {"include": ["path", "query", "header:X-Tenant-Id?", "body"], "mismatch_status": 409})
CREDENTIALS = ({"include": ["header:X-Partner"]}, {"include": ["cookie:the*", "query:page", "header:User-Agent"]},
               {"include": ["header:*"]}, {"ignore": ["cookie:*"]}, {"ignore": ["header:X-Tenant-Id"]},
               {"include": ["header:X-Api-Key"], "ignore": ["header:X-*"]})
ISSUER = "https://issuer.example.com"


class Choices(random.Random):
    def chance(self, probability):
        return self.random() < probability

    def some(self, **options):
        """Each argument is a probability and a list of values. Returns a dict with one value of each selected one."""
        return {name: copy.deepcopy(self.choice(values)) for name, (probability, values) in options.items()
                if self.chance(probability)}


class RouteGenerator:
    """`key_files` holds the paths of JWT verification keys, and `authorize_url` is an authorization service."""

    def __init__(self, choices, key_files, authorize_url):
        self._choices, self._key_files, self._authorize_url = choices, key_files, authorize_url

    def routes(self):
        """Returns a list of routes, which is not always valid."""
        choices, routes = self._choices, []
        for number in range(choices.choice((1, 2, 3, 3, 4, 5, 6, 9))):
            is_related = routes and choices.chance(0.4)
            route = self._related_route(choices.choice(routes)) if is_related else self._route()
            routes.append({**route, "name": f"route-{number}"})
        if choices.chance(0.9):  # An earlier wildcard makes most later routes unreachable.
            routes.sort(key=lambda route: ("*" in (path := route["match"]["path"]), -path.count("/"), "{" in path))
        if choices.chance(0.3):
            routes.insert(0, self._receipts_route(choices.choice(routes)))
        if choices.chance(0.85) and all(route["match"] != {"path": "/**"} for route in routes):
            routes.append({"name": "rest", "match": {"path": "/**"}, "upstream": "app"})
        return routes

    def changed(self, routes):
        """Returns a copy of `routes` with one change that an operator could make."""
        routes = copy.deepcopy(routes)
        route = self._choices.choice(routes)
        change = self._choices.choice(("rename", "match", "policy", "policy", "remove", "add", "jwt"))
        if change == "rename":
            route["name"] += "-renamed"
        elif change == "match":
            route["match"] = self._match()
        elif change == "policy":
            route["idempotency"] = self._policy(route)
        elif change == "remove":
            routes.remove(route)
        elif change == "add":
            routes.insert(0, {**self._route(), "name": "added"})
        else:
            for verified in [other for other in routes if "jwt" in other] or [route]:
                verified["jwt"] = self._jwt()
        return routes

    def _match(self):
        return self._choices.some(path=(1, PATHS), host=(0.25, HOSTS), methods=(0.65, METHODS),
                                  headers=(0.06, [{"X-Version": "2"}]), exact=(0.15, ["host", "path", True]))

    def _jwt(self):
        return self._choices.some(keys=(1, [self._key_files] * 6 + self._key_files), issuer=(0.7, [ISSUER]),
                                  audience=(0.6, ["api", "api", "api", ["api", "other"], "other"]))

    def _route(self):
        choices, match = self._choices, self._match()
        route = {"match": match, **choices.some(
            upstream=(1, ["app"] * 6 + ["alias", "other"]), host=(0.08, ["upstream", "api.example.com"]),
            jwt=(0.2, [self._jwt()]), authorize=(0.06, [{"url": self._authorize_url}]),
            headers=(0.05, [{"request": {"set": {"X-Version": "2"}}}, {"request": {"remove": ["X-Partner"]}}]),
            cors=(0.1, [{"allow_origins": ["https://shop.example.com"]}]))}
        prefix = "/" + match["path"].split("/")[1]
        if choices.chance({"/old": 0.8, "/v1": 0.08}.get(prefix, 0)):
            route["rewrite"] = {"prefix": prefix, "to": choices.choice(("/", "/v1" if prefix == "/old" else "/old"))}
        if choices.chance(0.85):
            route["idempotency"] = self._policy(route)
        return route

    def _policy(self, route):
        choices = self._choices
        scopes = SCOPES + VERIFIED_SCOPES * 4 * ("jwt" in route) + (["auth:X-User"],) * 9 * ("authorize" in route)
        key = choices.some(required=(0.2, [True, False]), ignore_uuid_case=(0.15, [True]),
                           **{"from": (0.2, KEY_SOURCES)})
        return choices.some(
            preset=(0.4, ["lenient"] * 8 + ["ietf", "stripe-v1", "stripe-v2", "toss", "aws-client-token", "webhook"]),
            scope=(0.75, scopes), key=(bool(key), [key]), fingerprint=(0.25, FINGERPRINTS),
            credentials=(0.2, CREDENTIALS), receipts=(0.2, [True]), mode=(0.06, ["off", "observe"]),
            ttl=(0.1, ["72h"]), tombstone=(0.05, ["1h"]), max_in_flight_per_scope=(0.1, ["off", 50]))

    def _related_route(self, original):
        """Returns a route that has the protections of `original`, or differs from it in one setting."""
        route = {**copy.deepcopy(original), "match": self._match(), **self._choices.some(id=(0.3, [original["name"]]))}
        route.pop("rewrite", None)
        if "jwt" in route and self._choices.chance(0.4):
            route["jwt"] = self._jwt()
        elif "idempotency" in route and self._choices.chance(0.4) and (policy := self._policy(route)):
            route["idempotency"].update([self._choices.choice(list(policy.items()))])
        return route

    @staticmethod
    def _receipts_route(original):
        """Returns a route that adds receipts to one exact path of `original`."""
        route = {"id": original["name"], **copy.deepcopy(original), "name": "receipts"}
        route["match"].update(path=original["match"]["path"].replace("**", "payments"), exact="path", methods=["POST"])
        route.setdefault("idempotency", {})["receipts"] = True
        return route
