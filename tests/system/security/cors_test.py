"""Tests CORS preflights and response headers, including with a real browser."""

import http.server
import json
import os
import shutil
import signal
import subprocess
import threading

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import response_bytes
from tests.harness.processes import spawn
from tests.harness.records_case import RecordsCase
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

SHOP, BACK_OFFICE = "https://shop.example", "http://localhost:3000"
ALLOW_HEADERS = ("Access-Control-Allow-Origin", "Access-Control-Allow-Methods", "Access-Control-Allow-Headers",
                 "Access-Control-Allow-Credentials", "Access-Control-Max-Age")
EXPOSED = (
    "Idempotent-Replayed, Idempotency-Recorded, Idempotency-Refreshed, Retry-After, Link, "
    "Location, WWW-Authenticate")
CHROMIUM = shutil.which("chromium")


def split_list(value):
    return [name.strip() for name in (value or "").split(",")]


def preflight_headers(origin, method="POST", headers="idempotency-key,content-type"):
    """Returns the headers that a browser sends in a preflight request."""
    return [("Origin", origin), ("Access-Control-Request-Method", method), ("Access-Control-Request-Headers", headers)]


class CorsCase(SystemCase):
    def setup_cors(self, *steps, cors=None, policy=None, **sections):
        self.use_new_store()
        upstream = self.upstream(*steps)
        config = self.config(upstream, policy, **sections)
        config["routes"][0]["cors"] = {"allow_origins": [SHOP, BACK_OFFICE], **(cors or {})}
        return upstream, self.proxy(config)

    def assert_readable_by(self, response, origin):
        self.assertEqual(response.get("Access-Control-Allow-Origin"), origin, response.raw)
        self.assertIn("Origin", [name for line in response.all("Vary") for name in split_list(line)], response.raw)
        self.assertEqual(response.get("Access-Control-Expose-Headers") is not None, origin is not None, response.raw)


class Preflights(CorsCase):
    def test_allowed_origin(self):
        """The proxy responds to the preflight itself and allows the Idempotency-Key header."""
        upstream, proxy = self.setup_cors(cors={"allow_headers": ["Authorization"]})
        response = proxy.request("OPTIONS", "/pay", preflight_headers(SHOP))
        self.assertEqual((response.status, response.body, response.get("Content-Length")), (204, b"", None))
        self.assertEqual([response.get(name) for name in ALLOW_HEADERS],
                         [SHOP, "POST", "Idempotency-Key, Content-Type, Authorization", None, "600"])
        self.assertEqual(split_list(response.get("Vary")),
                         ["Origin", "Access-Control-Request-Method", "Access-Control-Request-Headers"])
        self.assertEqual(upstream.hits(), 0)
        self.assert_metric(proxy, 1, "oncegate_requests_total", route="pay", outcome="passthrough")
        entry = proxy.access_log(1)[0]
        self.assertEqual((entry["route"], entry["status"], entry["key_hash"]), ("pay", 204, ""))

    def test_route_does_not_approve_a_method_of_an_earlier_route_without_cors(self):
        """The application lists its methods for every origin, but allows no origin."""
        config = self.config(self.upstream(response_bytes(200, b"", [(ALLOW_HEADERS[1], "POST, DELETE")])))
        config["routes"] = [{"name": "closed", "match": {"methods": ["DELETE"]}, "upstream": "app"},
                            {"name": "open", "match": {"path": "/**"}, "upstream": "app",
                             "cors": {"allow_origins": [SHOP]}}]
        proxy = self.proxy(config)
        self.assertEqual(proxy.request("OPTIONS", "/u", preflight_headers(SHOP, "*")).get(ALLOW_HEADERS[1]), "")
        self.assertIsNone(proxy.request("OPTIONS", "/u", preflight_headers(SHOP, "DELETE")).get(ALLOW_HEADERS[0]))

    def test_grant_does_not_extend_to_a_method_of_another_route(self):
        """A browser caches a grant for the URL, and needs only a grant of the headers to send a POST."""
        config = self.config(self.upstream())
        config["routes"][0].update(match={"methods": ["POST", "PUT", "DELETE"]}, cors={"allow_origins": [SHOP]})
        closed = {"name": "closed", "match": {"methods": ["POST"], "path": "/closed"}, "upstream": "app"}
        config["routes"].insert(0, closed)
        proxy = self.proxy(config)
        for target, max_age in (("/pay", "600"), ("/closed", "0")):
            response = proxy.request("OPTIONS", target, preflight_headers(SHOP, "PUT"))
            self.assertEqual((response.get(ALLOW_HEADERS[1]), response.get(ALLOW_HEADERS[4])), ("PUT", max_age))

    def test_disallowed_origin(self):
        """The response has no Access-Control-Allow-* headers."""
        upstream, proxy = self.setup_cors()
        for origin in ("https://evil.example", "null", "https://SHOP.example", "https://shop.example/"):
            with self.subTest(origin):
                response = proxy.request("OPTIONS", "/pay", preflight_headers(origin))
                self.assertEqual(response.status, 204)
                self.assertEqual([response.get(name) for name in ALLOW_HEADERS], [None] * len(ALLOW_HEADERS))
                self.assertIn("Origin", split_list(response.get("Vary")))
        self.assertEqual(upstream.hits(), 0)

    def test_wildcard_origin(self):
        """`allow_origins: ["*"]` allows every origin."""
        _, proxy = self.setup_cors(cors={"allow_origins": ["*"]})
        response = proxy.request("OPTIONS", "/pay", preflight_headers("https://any.example"))
        self.assertEqual(response.get("Access-Control-Allow-Origin"), "*")

    def test_credentials(self):
        """With `allow_credentials`, responses name the specific origin."""
        _, proxy = self.setup_cors(cors={"allow_credentials": True})
        for response in (proxy.request("OPTIONS", "/pay", preflight_headers(SHOP)),
                         proxy.post('"k"', fields=[("Origin", SHOP)])):
            self.assertEqual((response.get(ALLOW_HEADERS[0]), response.get(ALLOW_HEADERS[3])), (SHOP, "true"))

    def test_preflight_ignores_idempotency_key(self):
        """A preflight with a key does not create a record."""
        upstream, proxy = self.setup_cors()
        for _ in range(3):
            self.assertEqual(
                proxy.request("OPTIONS", "/pay", [*preflight_headers(SHOP), ("Idempotency-Key", '"k"')]).status, 204)
        self.assertEqual(proxy.post('"k"').status, 201)
        self.assertEqual(upstream.hits(), 1)

    def test_other_options_requests_are_forwarded(self):
        """The proxy handles only preflights that match a route with a `cors` section."""
        upstream, proxy = self.setup_cors(response_bytes(200, b"upstream"))
        responses = [
            proxy.request("OPTIONS", "/pay"),
            proxy.request("OPTIONS", "/pay", [("Origin", SHOP)]),
            proxy.request("OPTIONS", "/other", preflight_headers(SHOP)),
            proxy.request("OPTIONS", "/pay", preflight_headers(SHOP, "GET"))]
        self.assertEqual([response.body for response in responses], [b"upstream"] * 4)
        self.assertEqual(upstream.hits(), 4)

    def test_preflight_skips_external_authorization(self):
        """If the actual request is denied, the response has CORS headers."""
        service = self.upstream(response_bytes(403, b"no"))
        self.use_new_store()
        config = self.config(self.upstream())
        config["routes"][0].update(cors={"allow_origins": [SHOP]},
                                   authorize={"url": f"http://127.0.0.1:{service.port}/check"})
        proxy = self.proxy(config)
        self.assertEqual(
            proxy.request("OPTIONS", "/pay", preflight_headers(SHOP)).get("Access-Control-Allow-Origin"), SHOP)
        self.assertEqual(service.hits(), 0)
        rejected = proxy.post('"k"', fields=[("Origin", SHOP)])
        self.assertEqual((rejected.status, rejected.body, service.hits()), (403, b"no", 1))
        self.assert_readable_by(rejected, SHOP)

    def test_connection_is_reusable_after_preflight(self):
        """The actual request follows on the same connection."""
        _, proxy = self.setup_cors()
        with proxy.connect() as connection:
            self.assertEqual(connection.request("OPTIONS", "/pay", preflight_headers(SHOP)).status, 204)
            response = connection.request("POST", "/pay", keyed('"k"', [("Origin", SHOP)]), b"{}")
        self.assertEqual(response.status, 201)
        self.assert_readable_by(response, SHOP)


class Responses(CorsCase):
    def test_replay_uses_origin_of_current_request(self):
        """CORS headers are generated for each request and replace those of the upstream."""
        upstream_headers = [("Vary", "Accept"), ("Access-Control-Allow-Origin", "*"),
                            ("Access-Control-Expose-Headers", "X-Upstream"), ("X-Upstream", "1")]
        upstream, proxy = self.setup_cors(response_bytes(201, b"{}", upstream_headers),
                                          cors={"expose_headers": ["X-Upstream"]})
        for origin, allowed_origin in ((SHOP, SHOP), (BACK_OFFICE, BACK_OFFICE), ("https://evil.example", None),
                                       (SHOP, SHOP)):
            with self.subTest(origin):
                response = proxy.post('"k"', fields=[("Origin", origin)])
                self.assert_readable_by(response, allowed_origin)
                self.assertEqual(response.all("Vary"), ["Accept", "Origin"])
                self.assertEqual(response.get("X-Upstream"), "1")
                if allowed_origin:
                    self.assertEqual(response.get("Access-Control-Expose-Headers"), EXPOSED + ", X-Upstream")
        self.assert_readable_by(proxy.post('"k"'), None)
        self.assertEqual(upstream.hits(), 1)

    def test_large_response_has_cors_headers(self):
        """Covers a streamed response and its replay from stored chunks."""
        body = b"x" * (1 << 20)
        _, proxy = self.setup_cors(response_bytes(201, body))
        for replayed in (False, True):
            response = proxy.post('"k"', fields=[("Origin", SHOP)])
            self.assertEqual((response.replayed, response.body), (replayed, body))
            self.assert_readable_by(response, SHOP)

    def test_cors_on_passthrough_route(self):
        """CORS is configured per route and does not require an idempotency policy."""
        self.use_new_store()
        upstream = self.upstream(response_bytes(200, b"{}"))
        config = self.config(upstream)
        config["routes"][1]["cors"] = {"allow_origins": [SHOP]}
        proxy = self.proxy(config)
        self.assert_readable_by(proxy.request("GET", "/other", [("Origin", SHOP)]), SHOP)
        response = proxy.request("GET", "/other", [("Origin", SHOP)])
        self.assertEqual(response.get("Access-Control-Expose-Headers"), "Retry-After, Link, Location, WWW-Authenticate")
        self.assertIsNone(proxy.post('"k"', fields=[("Origin", SHOP)]).get("Access-Control-Allow-Origin"))

    def test_interim_responses_have_no_cors_headers(self):
        """The proxy adds CORS headers only to the final response."""
        early_hints = b"HTTP/1.1 103 Early Hints\r\nLink: </a>; rel=preload\r\n\r\n"
        _, proxy = self.setup_cors(early_hints + response_bytes(201, b"{}"))
        response = proxy.request("PUT", "/pay", [("Origin", SHOP)], b"{}")  # PUT does not match the CORS route.
        self.assertIsNone(response.get("Access-Control-Allow-Origin"))
        keyed_response = proxy.post('"k"', fields=[("Origin", SHOP)])
        self.assert_readable_by(keyed_response, SHOP)
        for head in (*response.interim, *keyed_response.interim):
            self.assertIsNone(head.get("Access-Control-Allow-Origin"))

    def test_proxy_errors_have_cors_headers(self):
        """A script can read the problem document and Retry-After."""
        gate = Gate()
        upstream, proxy = self.setup_cors(response_bytes(201, b"{}"), server={"limits": {"request_body": "1KiB"}})
        origin = [("Origin", SHOP)]
        proxy.post('"used"')
        rejected = {
            "key-missing": proxy.request("POST", "/pay", origin, b"{}"), "key-invalid": proxy.post("", fields=origin),
            "key-reused": proxy.post('"used"', b"other", fields=origin),
            "body-too-large": proxy.post('"large"', b"x" * 2000, fields=origin)}
        upstream.respond_with(gate, response_bytes(201, b"{}"))
        self.addCleanup(gate.set)
        with proxy.connect() as first:
            first.send(keyed_request('"running"'))
            upstream.wait_for(2)
            rejected["in-flight"] = proxy.post('"running"', b"{}", fields=origin)
            gate.set()
            first.receive()
        upstream.respond_with(CLOSE)
        rejected["upstream-failed"] = proxy.post('"failing"', fields=origin)
        rejected["outcome-unknown"] = proxy.post('"failing"', fields=origin)
        for fragment, response in rejected.items():
            with self.subTest(fragment):
                self.assert_problem(response, fragment)
                self.assert_readable_by(response, SHOP)
                self.assertLessEqual({"Retry-After", "Link", "Idempotent-Replayed"},
                                     set(split_list(response.get("Access-Control-Expose-Headers"))))

    def test_overload_error_has_cors_headers(self):
        """The headers are added even though the request is rejected before the route handles it."""
        gate = Gate()
        upstream, proxy = self.setup_cors(gate, response_bytes(201, b"{}"), server={"limits": {"in_flight": 1}})
        self.addCleanup(gate.set)
        with proxy.connect() as first:
            first.send(keyed_request('"k"'))
            upstream.wait_for(1)
            rejected = proxy.post('"other"', fields=[("Origin", SHOP)])
            gate.set()
            first.receive()
        self.assert_problem(rejected, "overloaded")
        self.assert_readable_by(rejected, SHOP)


KEY = "0b0e7f0c-5c0b-4c57-9a3e-2f6f1d8a7b11"
EVIL = "https://evil.example"


def application(origins=(SHOP, BACK_OFFICE), shares_with=None):
    """Returns an upstream step that allows `origins` with credentials, and refuses a preflight with any header but
    Content-Type. `shares_with` replaces `origins` for responses other than those to a preflight."""
    def respond(request):
        origin, is_preflight = request.get("Origin"), request.method == "OPTIONS"
        allowed = origins if is_preflight or shares_with is None else shares_with
        fields = [(ALLOW_HEADERS[0], origin), (ALLOW_HEADERS[3], "true")] if origin in allowed else []
        if not is_preflight:
            return response_bytes(201, b"{}", [*fields, ("Access-Control-Expose-Headers", "X-Order")])
        if request.get("Access-Control-Request-Headers") not in (None, "content-type"):
            return response_bytes(403)
        return response_bytes(204, b"", [*fields, (ALLOW_HEADERS[2], "content-type"), (ALLOW_HEADERS[4], "600")])

    return respond


class WithoutCorsSection(CorsCase):
    def preflight(self, proxy, origin=SHOP, headers="content-type,idempotency-key", target="/pay"):
        return proxy.request("OPTIONS", target, preflight_headers(origin, headers=headers))

    def post(self, proxy, origin=SHOP, key=KEY, body=b"{}", fields=()):
        return proxy.post(key, body, fields=[("Origin", origin), *fields])

    def assert_allows(self, response, origin, credentials="true"):
        self.assertEqual((response.get(ALLOW_HEADERS[0]), response.get(ALLOW_HEADERS[3])),
                         (origin, credentials if origin else None), response.raw)

    def methods(self, upstream):
        return [request.method for request in upstream.requests]

    def test_key_headers_are_allowed_for_the_origins_of_the_application(self):
        """The application refuses a preflight that lists a header that it does not know."""
        sources = {"any": ["header:Idempotency-Key", "header:X-Request-Key"]}
        _, proxy = self.setup_pair(application(), policy={"key": {"from": sources}})
        for requested, allowed in (("content-type,idempotency-key", "idempotency-key"),
                                   ("X-Request-Key", "X-Request-Key")):
            response = self.preflight(proxy, headers=requested)
            self.assert_allows(response, SHOP)
            self.assertEqual(split_list(response.get(ALLOW_HEADERS[2])), ["content-type", allowed])
            self.assertIn("Access-Control-Request-Headers", split_list(response.get("Vary")))
        for origin in (EVIL, "null"):
            response = self.preflight(proxy, origin)
            self.assert_allows(response, None)
            self.assertEqual(response.get(ALLOW_HEADERS[2]), "content-type")
        self.assertEqual(self.preflight(proxy, headers="idempotency-key,x-requested-with").status, 403)

    def test_application_receives_only_the_requests_of_the_browser(self):
        """Without the browser's preflight, only the application's own response has CORS headers."""
        upstream, proxy = self.setup_pair(application())
        browser = [("Sec-Fetch-Mode", "cors"), ("Sec-Fetch-Site", "cross-site")]
        self.assert_allows(self.post(proxy, fields=browser), SHOP)
        self.assertTrue(self.post(proxy, fields=browser).replayed)
        self.assert_allows(self.post(proxy, key="", fields=browser), None)
        self.assertEqual(self.methods(upstream), ["POST"])
        self.preflight(proxy)
        self.assert_allows(self.post(proxy, key="other", fields=browser), SHOP)
        self.assertEqual(self.methods(upstream), ["POST", "OPTIONS", "POST"])

    def test_errors_are_readable_after_a_preflight(self):
        upstream, proxy = self.setup_pair(application())
        self.preflight(proxy)
        self.assertEqual(self.post(proxy).status, 201)
        errors = {"key-reused": self.post(proxy, body=b"[]"), "key-invalid": self.post(proxy, key=""),
                  "key-missing": proxy.request("POST", "/pay", [("Origin", SHOP)], b"{}")}
        upstream.respond_once(CLOSE)
        errors["upstream-failed"] = self.post(proxy, key="lost")
        errors["outcome-unknown"] = self.post(proxy, key="lost")
        for fragment, response in errors.items():
            self.assert_problem(response, fragment)
            self.assert_allows(response, SHOP)
            self.assertIn("Origin", split_list(response.get("Vary")))
            self.assertIn("Retry-After", split_list(response.get("Access-Control-Expose-Headers")))
        self.assertEqual(self.methods(upstream).count("OPTIONS"), 1)
        for origin in (EVIL, "null"):
            self.preflight(proxy, origin)
            self.assert_allows(self.post(proxy, origin, key=""), None)

    def test_application_that_needs_a_list_of_headers_or_refuses_every_list(self):
        """The first application copies the list into its response, and fails without one."""
        for needs_list in (True, False):
            def respond(request, needs_list=needs_list):
                names = request.get("Access-Control-Request-Headers")
                if bool(names) != needs_list:
                    return response_bytes(500 if needs_list else 403)
                return response_bytes(204, b"", [(ALLOW_HEADERS[0], request.get("Origin")),
                                                 (ALLOW_HEADERS[2], names or "")])

            _, proxy = self.setup_pair(respond)
            allowed = self.preflight(proxy, headers="idempotency-key").get(ALLOW_HEADERS[2])
            self.assertIn("idempotency-key", split_list(allowed or ""))
            self.assert_allows(self.post(proxy, key=""), SHOP, None)

    def test_wildcard_is_never_combined_with_credentials(self):
        _, proxy = self.setup_pair(response_bytes(200, b"", [(ALLOW_HEADERS[0], "*"), (ALLOW_HEADERS[3], "true")]))
        self.preflight(proxy)
        self.assert_allows(self.post(proxy, key=""), "*", None)

    def test_preflight_error_grants_nothing(self):
        """A browser ignores the CORS headers of a preflight response whose status is not 2xx."""
        _, proxy = self.setup_pair(response_bytes(401, b"", [(ALLOW_HEADERS[0], SHOP)]))
        self.assertIsNone(self.preflight(proxy).get(ALLOW_HEADERS[2]))
        self.assert_allows(self.post(proxy, key=""), None)

    def test_replay_is_readable_only_if_the_recorded_headers_allow_the_origin(self):
        """The application allows every preflight. The first request may also have come from a server."""
        _, proxy = self.setup_pair(application((SHOP, BACK_OFFICE, EVIL), shares_with=(SHOP,)))
        for origin in (SHOP, BACK_OFFICE, EVIL):
            self.preflight(proxy, origin)
        for number, (first_fields, reader) in enumerate((([], None), ([("Origin", SHOP)], SHOP))):
            key = KEY[:-1] + str(number)
            first = proxy.post(key, b"{}", fields=first_fields)
            self.assert_replay_of(first, proxy.post(key, b"{}", fields=first_fields))
            for origin, allowed in ((BACK_OFFICE, None), (EVIL, None), (SHOP, reader)):
                replay = self.post(proxy, origin, key)
                self.assertTrue(replay.replayed)
                self.assert_allows(replay, allowed)
        self.assertLessEqual({"X-Order", "Idempotent-Replayed"},
                             set(split_list(replay.get("Access-Control-Expose-Headers"))))

    def test_removed_header_withholds_the_response_and_its_replay(self):
        """The preflight has another route, whose response keeps the header."""
        config = self.config(self.upstream(application()))
        config["routes"][0]["headers"] = {"response": {"remove": [ALLOW_HEADERS[0], ALLOW_HEADERS[3]]}}
        proxy = self.proxy(config)
        self.assert_allows(self.preflight(proxy), SHOP)
        for replayed in (False, True):
            self.assert_allows(response := self.post(proxy), None)
            self.assertEqual((response.status, response.replayed), (201, replayed))

    def test_acknowledgment_is_readable(self):
        _, proxy = self.setup_pair(application(shares_with=()), policy={"delivery": "async"})
        self.preflight(proxy)
        self.assert_allows(response := self.post(proxy), SHOP)
        self.assertEqual(response.status, 202)

    def test_replay_does_not_reveal_a_response_that_the_application_withheld(self):
        """The application allows every preflight, and checks the origin only in the actual request."""
        _, proxy = self.setup_pair(application((SHOP, EVIL, BACK_OFFICE), shares_with=(SHOP,)))
        for origin in (EVIL, EVIL, BACK_OFFICE):
            self.preflight(proxy, origin)
            response = self.post(proxy, origin)
            self.assertEqual(response.status, 201)
            self.assert_allows(response, None)
            self.assertNotIn(b"oncegate", response.raw.lower())

    def test_late_response_is_readable_only_if_the_application_shared_it(self):
        """The page can read the 504 in both cases."""
        respond = application((SHOP, EVIL), shares_with=(SHOP,))
        upstream, proxy = self.setup_pair(respond, upstreams={"app": {"timeouts": {"response": "500ms"}}})
        for key, origin, allowed in (("a", SHOP, SHOP), ("b", EVIL, None)):
            wait_until(lambda: self.preflight(proxy, origin).status == 204, "a preflight succeeds in time")
            upstream.respond_once(gate := Gate(), respond)
            self.assert_problem(timeout := self.post(proxy, origin, key), "upstream-timeout")
            self.assert_allows(timeout, origin)
            gate.set()
            wait_until(lambda: self.post(proxy, origin, key).replayed, "the late response is recorded")
            self.assert_allows(self.post(proxy, origin, key), allowed)

    def test_overload_error_uses_the_cached_preflight_response(self):
        upstream, proxy = self.setup_pair(application(), server={"threads": 1, "limits": {"in_flight": 1}})
        self.preflight(proxy)
        proxy.access_log(1)
        upstream.respond_once(Gate())
        with proxy.connect() as first:
            first.send(keyed_request("k"))
            upstream.wait_for(2)
            for origin, allowed in ((SHOP, SHOP), (BACK_OFFICE, None)):
                self.assert_problem(response := self.post(proxy, origin), "overloaded")
                self.assert_allows(response, allowed)
        self.assertEqual(upstream.hits(), 2)

    def test_last_preflight_response_applies_while_the_application_is_down(self):
        """It applies only to the same origin and URL."""
        upstream, proxy = self.setup_pair(application())
        self.preflight(proxy)
        upstream.stop()
        response = self.preflight(proxy)
        self.assert_allows(response, SHOP)
        self.assertEqual((response.status, response.get(ALLOW_HEADERS[2])), (204, "content-type, idempotency-key"))
        self.assert_allows(error := self.post(proxy), SHOP)
        self.assertEqual(error.status, 502)
        for unknown in (self.preflight(proxy, BACK_OFFICE), self.preflight(proxy, target="/pay/other"),
                        self.post(proxy, BACK_OFFICE)):
            self.assertEqual(unknown.status, 502)
            self.assert_allows(unknown, None)

    def test_last_preflight_response_applies_while_the_application_is_overloaded(self):
        upstream, proxy = self.setup_pair(application())
        self.preflight(proxy)
        for status in (429, 503):
            upstream.respond_with(response_bytes(status))
            self.assert_allows(self.preflight(proxy, headers="idempotency-key"), SHOP)
            self.assert_allows(self.preflight(proxy, BACK_OFFICE), None)

    def test_origin_is_refused_in_a_preflight_that_lists_only_the_key(self):
        upstream, proxy = self.setup_pair(application())
        self.assert_allows(self.preflight(proxy, EVIL, "idempotency-key"), None)
        self.assertEqual(upstream.hits(), 1)

    def test_responses_to_the_same_origin_or_without_a_key_are_unchanged(self):
        _, proxy = self.setup_pair(application(), policy={"key": {"required": False}})
        self.preflight(proxy)
        responses = [self.post(proxy, "http://api.example.com", "a"), proxy.post("b"),
                     self.post(proxy, key="c", fields=[("Sec-Fetch-Site", "same-origin")]),
                     proxy.request("POST", "/pay", [("Origin", SHOP)], b"{}")]
        self.assertEqual({response.get("Access-Control-Expose-Headers") for response in responses}, {"X-Order"})

    def test_preflight_needs_no_route_of_its_own_unless_the_route_authorizes(self):
        """No request reaches a protected upstream without authorization."""
        upstream, service = self.upstream(application()), self.upstream(response_bytes(403))
        config = self.config(upstream)
        del config["routes"][1]
        proxy = self.proxy(config)
        self.assert_allows(self.preflight(proxy), SHOP)
        config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{service.port}/"}
        proxy.reload(config)
        self.assertEqual((self.preflight(proxy).status, self.post(proxy, BACK_OFFICE).status), (404, 403))
        self.assertEqual(upstream.hits(), 1)


@on_both_stores
class RecordedResponsesOfTheProxy(RecordsCase):
    """Without a `cors` block, a page can read the recorded responses that do not come from the application."""

    def lose_response(self, policy=None):
        upstream, proxy = self.setup_pair(application(shares_with=()), policy=policy)
        proxy.request("OPTIONS", "/pay", preflight_headers(SHOP))
        upstream.respond_once(CLOSE)
        self.assertEqual(proxy.post(KEY, fields=[("Origin", SHOP)]).get(ALLOW_HEADERS[0]), SHOP)
        return proxy

    def assert_replays_are_readable(self, proxy, status):
        for _ in range(2):  # The second replay comes from the cache.
            replay = proxy.post(KEY, fields=[("Origin", SHOP)])
            self.assertEqual((replay.status, replay.replayed, replay.get(ALLOW_HEADERS[0])), (status, True, SHOP))

    def test_resolution(self):
        proxy = self.lose_response()
        self.assertEqual(self.change(proxy, self.single_record(proxy), "resolve", status=201).status, 200)
        self.assert_replays_are_readable(proxy, 201)

    def test_recorded_failure(self):
        policy = {"unknown_outcome": "fail", "replay": {"exclude_headers": ["Idempotency-Reference"]}}
        self.assert_replays_are_readable(self.lose_response(policy), 502)

    def test_error_of_the_application_is_withheld_although_it_has_a_reference(self):
        """The application can relay an error of another Oncegate."""
        upstream, proxy = self.setup_pair(application(shares_with=()))
        proxy.request("OPTIONS", "/pay", preflight_headers(SHOP))
        upstream.respond_once(response_bytes(402, b"private", [("Idempotency-Reference", "0" * 32)]))
        for replayed in (False, True):
            response = proxy.post(KEY, fields=[("Origin", SHOP)])
            self.assertEqual((response.status, response.replayed, response.get(ALLOW_HEADERS[0])),
                             (402, replayed, None))


def keyed_request(key):
    return (
        f"POST /pay HTTP/1.1\r\nHost: api.example.com\r\nIdempotency-Key: {key}\r\nContent-Type: application/json\r\n"
        "Content-Length: 2\r\n\r\n{}").encode()


PAGE = """<!doctype html><meta charset="utf-8"><title>shop</title><script>
const api = "http://127.0.0.1:%(port)d";
async function pay(key, body, path = "/pay") {
  const headers = {"Content-Type": "application/json"};
  if (key) headers["Idempotency-Key"] = key;
  try {
    const response = await fetch(api + path, {method: "POST", headers, body});
    return {status: response.status, text: await response.text(), marker: response.headers.get("Idempotent-Replayed"),
            link: response.headers.get("Link"), hidden: response.headers.get("X-Hidden")};
  } catch (error) {
    return {failed: error.name};
  }
}
(async () => {
  const results = [await pay('"k"', "{}"), await pay('"k"', "{}"), await pay('"k"', "other"), await pay(null, "{}"),
                   await pay('"k"', "{}", "/no-cors")];
  await fetch("/results", {method: "POST", body: JSON.stringify(results)});
})();
</script>"""


DELETING_PAGE = """<!doctype html><meta charset="utf-8"><title>shop</title><script>
const send = (method) => fetch("http://127.0.0.1:%(port)d/pay", {method, headers: {"Idempotency-Key": "k"}})
  .then((response) => response.status, (error) => error.name);
(async () => fetch("/results", {method: "POST", body: JSON.stringify([await send("POST"), await send("DELETE")])}))();
</script>"""


class PageServer(http.server.ThreadingHTTPServer):
    """Serves the test page from a separate origin and receives its results."""

    def __init__(self, get_api_port, page=PAGE):
        page_server = self
        self.results, self.results_received = None, threading.Event()

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_GET(self):
                self.respond(page.encode() % {b"port": get_api_port()})

            def do_POST(self):
                page_server.results = json.loads(self.rfile.read(int(self.headers["Content-Length"])))
                self.respond(b"")
                page_server.results_received.set()

            def respond(self, body):
                self.send_response(200)
                self.send_header("Content-Type", "text/html")
                self.send_header("Content-Length", str(len(body)))
                self.end_headers()
                self.wfile.write(body)

            def log_message(self, *_):
                pass

        super().__init__(("127.0.0.1", 0), Handler)
        threading.Thread(target=self.serve_forever, daemon=True).start()


@pytest.mark.needs("chromium")
class Browser(CorsCase):
    def browse(self, url):
        profile = os.path.join(self.directory, "profile")
        command = [CHROMIUM, "--headless", "--no-sandbox", "--disable-gpu", "--disable-quic", "--no-first-run",
                   "--disable-dev-shm-usage", "--disable-background-networking", "--disable-component-update",
                   "--disable-sync", f"--user-data-dir={profile}", "--remote-debugging-port=0", url]
        browser = spawn(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL,
                        stderr=subprocess.DEVNULL, start_new_session=True)

        def stop_browser():
            os.killpg(browser.pid, signal.SIGKILL)
            browser.wait()

        self.addCleanup(stop_browser)

    def test_cross_origin_fetch(self):
        """The page can send a key and read Idempotent-Replayed and errors, but not unexposed headers."""
        port = []
        page_server = PageServer(lambda: port[0])
        self.addCleanup(page_server.server_close)
        self.addCleanup(page_server.shutdown)
        origin = f"http://127.0.0.1:{page_server.server_address[1]}"
        upstream, proxy = self.setup_cors(response_bytes(201, b'{"id":1}', [("X-Hidden", "1")]),
                                          cors={"allow_origins": [origin]})
        port.append(proxy.port)
        self.browse(origin + "/")
        self.assertTrue(page_server.results_received.wait(3 * DEFAULT_TIMEOUT), "the page did not report its results")
        first, retry, other, keyless, blocked = page_server.results
        self.assertEqual((first["status"], first["text"], first["marker"], first["hidden"]),
                         (201, '{"id":1}', None, None))
        self.assertEqual((retry["status"], retry["text"], retry["marker"]), (201, '{"id":1}', "true"))
        self.assertEqual((other["status"], json.loads(other["text"])["code"]), (422, "key-reused"))
        self.assertEqual((keyless["status"], json.loads(keyless["text"])["code"]), (400, "key-missing"))
        self.assertIn("describedby", keyless["link"])
        self.assertEqual(blocked, {"failed": "TypeError"})
        self.assertEqual(upstream.hits('"k"'), 1)

    def test_preflight_of_a_post_does_not_allow_a_delete(self):
        """DELETE belongs to an earlier route without `cors`."""
        port = []
        page_server = PageServer(lambda: port[0], DELETING_PAGE)
        self.addCleanup(page_server.server_close)
        self.addCleanup(page_server.shutdown)
        origin, upstream = f"http://127.0.0.1:{page_server.server_address[1]}", self.upstream()
        config = self.config(upstream)
        config["routes"][0].update(match={"methods": ["POST", "DELETE"], "path": "/pay"},
                                   cors={"allow_origins": [origin]})
        config["routes"].insert(0, {"name": "delete", "match": {"methods": ["DELETE"]}, "upstream": "app"})
        port.append(self.proxy(config).port)
        self.browse(origin + "/")
        self.assertTrue(page_server.results_received.wait(3 * DEFAULT_TIMEOUT), "the page did not report its results")
        self.assertEqual(page_server.results, [201, "TypeError"])
        self.assertNotIn("DELETE", [request.method for request in upstream.requests])
