"""Defines the requests of the benchmarks and the routes that receive them. See tests/bench/README.md."""

import functools
import hashlib
import json
import os
import uuid

from tests.harness.http import request_bytes
from tests.harness.tokens import EcSigner, RsaSigner, bearer, make_token

USERS = 200
ISSUER, AUDIENCE = "https://login.example.com/", "https://api.example.com/"
BALANCER_FIELDS = (("X-Forwarded-For", "203.0.113.7"), ("X-Forwarded-Proto", "https"), ("X-Forwarded-Port", "443"),
                   ("X-Amzn-Trace-Id", "Root=1-6789abcd-5f0c2e7a91b34d68a0c1e2f3"))
SDK_FIELDS = (("User-Agent", "Shop/Python 1.54.3"), ("Accept", "application/json"),
              ("Accept-Encoding", "gzip, deflate"), ("X-Stainless-Lang", "python"),
              ("X-Stainless-Package-Version", "1.54.3"), ("X-Stainless-OS", "Linux"), ("X-Stainless-Arch", "x64"),
              ("X-Stainless-Runtime", "CPython"), ("X-Stainless-Runtime-Version", "3.12.7"),
              ("X-Stainless-Retry-Count", "0"), *BALANCER_FIELDS)
BROWSER_FIELDS = (("User-Agent", "Mozilla/5.0 (X11; Linux x86_64) AppleWebKit/537.36 (KHTML, like Gecko) "
                                 "Chrome/131.0.0.0 Safari/537.36"),
                  ("Accept", "*/*"), ("Accept-Encoding", "gzip, deflate, br, zstd"),
                  ("Accept-Language", "en-US,en;q=0.9"), ("Cache-Control", "no-cache"), ("Pragma", "no-cache"),
                  ("Origin", "https://shop.example.com"), ("Referer", "https://shop.example.com/checkout"),
                  ("Sec-Ch-Ua", '"Google Chrome";v="131", "Chromium";v="131", "Not_A Brand";v="24"'),
                  ("Sec-Ch-Ua-Mobile", "?0"), ("Sec-Ch-Ua-Platform", '"Linux"'), ("Sec-Fetch-Dest", "empty"),
                  ("Sec-Fetch-Mode", "cors"), ("Sec-Fetch-Site", "same-site"), ("Priority", "u=1, i"), *BALANCER_FIELDS)
COOKIES = ("_ga", "_ga_X7K2", "_gid", "_gcl_au", "_fbp", "_hjSessionUser_1", "__cf_bm", "AWSALB", "AWSALBCORS",
           "ajs_anonymous_id", "consent", "locale", "cart", "csrftoken", "sessionid")
ORDER_LINES = json.dumps([{"sku": f"SKU-{1000 + 37 * line}", "name": f"Cotton shirt {line}", "quantity": line % 3 + 1,
                           "gift": False, "price": {"amount": 1999 + 250 * line, "currency": "eur"}}
                          for line in range(9)], separators=(",", ":"))


def user_bytes(user, purpose, size):
    """Returns bytes that look random, and are the same in every run."""
    return hashlib.shake_128(f"{user} {purpose}".encode()).digest(size)


def claims(user):
    return {"iss": ISSUER, "sub": f"user|{user_bytes(user, 'sub', 12).hex()}", "aud": AUDIENCE, "iat": 1_700_000_000,
            "exp": 4_000_000_000, "scope": "orders:write", "jti": user_bytes(user, "jti", 16).hex()}


def keyed_route(name, path, policy, upstream="app", methods=("POST",)):
    return {"name": name, "match": {"methods": list(methods), "path": path}, "upstream": upstream,
            "idempotency": policy}


PASS_THROUGH_ROUTE = {"name": "plain", "match": {"path": "/**"}, "upstream": "app"}


class Sdk:
    """An SDK's request with the routes of the project's README. The other workloads differ from this one."""

    path = "/v1/payments"

    def routes(self, policy):
        """Returns all routes. The one named `pay` receives the keys, and has the settings in `policy`."""
        return [keyed_route("pay", self.path, policy),
                keyed_route("api", "/**", {"preset": "lenient"}, methods=("POST", "PUT", "PATCH", "DELETE")),
                PASS_THROUGH_ROUTE]

    def fields(self, user):
        return [*bearer(self.token(user)), *SDK_FIELDS]

    def token(self, user):
        # These routes do not verify the token, so the signature needs only the right size.
        return make_token({"alg": "RS256", "typ": "JWT"}, claims(user), lambda _: user_bytes(user, "signature", 256))

    def body(self, amount):
        return f'{{"amount":{amount},"currency":"eur","lines":{ORDER_LINES}}}'.encode()

    def key(self, prefix, number):
        return str(uuid.UUID(bytes=user_bytes(number, prefix, 16), version=4))

    @functools.cached_property
    def _users(self):
        return [self.fields(user) for user in range(USERS)]

    def get(self, number, path="/plain"):
        """Returns a request as bytes. Here and below, `number` selects the user."""
        return request_bytes("GET", path, self._users[number % USERS])

    def post(self, number, path="/plain", amount=100, fields=()):
        fields = [*fields, ("Content-Type", "application/json"), *self._users[number % USERS]]
        return request_bytes("POST", path, fields, self.body(amount))

    def keyed(self, number, key):
        return self.post(number, self.path, fields=[("Idempotency-Key", key)])


class Plain(Sdk):
    """The small request: four headers and a short body, with one keyed route."""

    path = "/pay"

    def routes(self, policy):
        return [keyed_route("pay", self.path, {"scope": ["route"], **policy}), PASS_THROUGH_ROUTE]

    def fields(self, user):
        return []

    def body(self, amount):
        return f'{{"amount":{amount},"currency":"eur"}}'.encode()

    def key(self, prefix, number):
        return f'"{prefix}-{number:06}"'


class Browser(Sdk):
    def fields(self, user):
        return [*BROWSER_FIELDS,
                ("Cookie", "; ".join(f"{name}={user_bytes(user, name, 20).hex()}" for name in COOKIES))]


class OpaqueToken(Sdk):
    def token(self, user):
        return user_bytes(user, "token", 20).hex()


class Guarded(OpaqueToken):
    """An opaque token and a key that is not random, so that each new key needs a guard."""

    def keyed(self, number, key):
        return super().keyed(number, f"{key}:pay")


class ManyRoutes(Sdk):
    def routes(self, policy):
        return [*(keyed_route(f"r{number}", f"/v1/r{number}/{{id}}/pay", policy) for number in range(500)),
                *super().routes(policy)]


class Verified(Sdk):
    def __init__(self, signer):
        self._signer = signer

    def routes(self, policy):
        return [{**keyed_route("pay", self.path, {"scope": ["jwt:sub"], **policy}),
                 "jwt": {"keys": self._signer.public_key, "issuer": ISSUER, "audience": AUDIENCE}}]

    def token(self, user):
        return self._signer.token(**claims(user))


UNVERIFIED = {"sdk": Sdk, "plain": Plain, "browser": Browser, "500-routes": ManyRoutes}
SIGNERS = {"rs256": RsaSigner, "es256": EcSigner}
WORKLOADS = (*UNVERIFIED, *SIGNERS)


def make_workload(name, directory):
    """Returns the workload with a name from WORKLOADS. `directory` receives its key files."""
    return Verified(SIGNERS[name](directory)) if name in SIGNERS else UNVERIFIED[name]()


@functools.cache
def default_workload():
    name = os.environ.get("ONCEGATE_BENCH_WORKLOAD", "sdk")
    if name not in UNVERIFIED:
        raise SystemExit(f"ONCEGATE_BENCH_WORKLOAD must be one of {', '.join(UNVERIFIED)}")
    return UNVERIFIED[name]()
