"""Tests for request methods, optional keys and event streams on keyed routes."""

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import Gate

BODY = b'{"amount":100}'
ALL_METHODS = ["GET", "HEAD", "OPTIONS", "POST", "PUT", "PATCH", "DELETE", "PURGE"]
SAFE = ("GET", "HEAD", "OPTIONS")


class Methods(SystemCase):
    def routes(self, methods):
        return [{"name": "pay", "match": {"methods": methods, "path": "/pay/**"}, "upstream": "app",
                 "idempotency": {"scope": ["route"], "key": {"syntax": "any"}}}]

    def test_policy_applies_to_listed_unsafe_methods(self):
        """Safe methods are passed through even if the route lists them."""
        upstream = self.upstream()
        proxy = self.proxy({**self.config(upstream), "routes": self.routes(ALL_METHODS)})
        for method in ALL_METHODS:
            with self.subTest(method):
                body = None if method in SAFE else BODY
                before = upstream.hits()
                responses = [proxy.request(method, "/pay", [("Idempotency-Key", f'"{method}"')], body)
                             for _ in range(2)]
                self.assertEqual([response.replayed for response in responses], [False, method not in SAFE])
                self.assertEqual(upstream.hits() - before, 2 if method in SAFE else 1)

    def test_route_that_lists_trace_loads_but_does_not_forward_it(self):
        upstream = self.upstream()
        proxy = self.proxy({**self.config(upstream), "routes": self.routes(["TRACE", "POST"])})
        self.assert_problem(proxy.request("TRACE", "/pay"), "bad-request", 501)
        self.assertEqual(upstream.hits(), 0)

    def test_same_key_with_different_method_is_rejected(self):
        """Reusing a key with another method returns `key-reused` and leaves the original record intact."""
        upstream = self.upstream()
        proxy = self.proxy({**self.config(upstream), "routes": self.routes(["PUT", "DELETE"])})
        first = proxy.request("PUT", "/pay/7", keyed('"k"'), BODY)
        self.assert_problem(proxy.request("DELETE", "/pay/7", keyed('"k"'), BODY), "key-reused")
        self.assert_replay_of(first, proxy.request("PUT", "/pay/7", keyed('"k"'), BODY))
        self.assertEqual(upstream.hits(), 1)

    def test_method_in_wrong_case_is_rejected(self):
        """Many servers treat `patch` as PATCH, so forwarding it would bypass the policy."""
        upstream = self.upstream()
        fallback = {"name": "rest", "match": {"path": "/**"}, "upstream": "app"}
        proxy = self.proxy({**self.config(upstream), "routes": [*self.routes(["PATCH", "PURGE"]), fallback]})
        for sent, expected in (("patch", "PATCH"), ("Purge", "PURGE"), ("get", "GET"), ("head", "HEAD")):
            with self.subTest(sent):
                response = proxy.request(sent, "/pay", keyed('"k"'), BODY)
                self.assert_problem(response, "bad-request")
                self.assertIn(f"send {expected}.", response.json()["detail"])
        self.assertEqual(upstream.hits(), 0)
        self.assertEqual(proxy.request("brew", "/pay", (), BODY).status, 201)

    def test_mode_off_forwards_every_request(self):
        """Keys are not validated, nothing is recorded, and the list of policies omits the route."""
        upstream, proxy = self.setup_pair(policy={"mode": "off"})
        for key in ('"k"', '"k"', "a, b", ""):
            response = proxy.post(key, BODY)
            self.assertEqual((response.status, response.replayed), (201, False))
        self.assertEqual(upstream.hits(), 4)
        page = proxy.admin_request("GET", "/v1/policies").json()
        self.assertEqual(page["routes"], [])


class Keys(SystemCase):
    def test_keyless_requests_are_counted(self):
        """If the key is optional, requests without one are forwarded."""
        upstream, proxy = self.setup_pair(policy={"key": {"required": False}})
        for _ in range(3):
            self.assertEqual(proxy.request("POST", "/pay", (), BODY).status, 201)
        proxy.post('"k"', BODY)
        self.assertEqual((upstream.hits(), proxy.metric("oncegate_keyless_requests_total", route="pay")), (4, 3))

    def test_key_parameters_are_ignored(self):
        """The parser accepts 256 parameters of 64 characters each."""
        upstream, proxy = self.setup_pair(policy={"key": {"syntax": "string"}})
        parameters = "".join(f";{'p' * 61}{number:03}" for number in range(256))
        first = proxy.post('"k"' + parameters, BODY)
        self.assertEqual(first.status, 201)
        self.assert_replay_of(first, proxy.post('"k"', BODY))
        self.assertEqual(upstream.hits(), 1)

    def test_keys_are_case_sensitive(self):
        """Keys that differ only in letter case have separate records."""
        upstream, proxy = self.setup_pair()
        self.assertEqual([proxy.post(key, BODY).replayed for key in ('"abc"', '"ABC"', '"abc"')], [False, False, True])
        self.assertEqual(upstream.hits(), 2)

    def test_signature_and_trace_headers_do_not_affect_fingerprint(self):
        """These headers can change on every retry. The policy ignores those that may be a credential."""
        ignored = ["header:Authorization", "header:webhook-signature", "header:Signature*"]
        upstream, proxy = self.setup_pair(policy={"credentials": {"ignore": ignored}})
        key = '"8e03978e-40d5-43e8-bc93-6894a57f9324"'
        names = ("Date", "traceparent", "tracestate", "Authorization", "User-Agent", "webhook-timestamp",
                 "webhook-signature", "Signature", "Signature-Input", "Content-Digest", "X-Request-Id")
        first, second = (proxy.post(key, BODY, fields=[(name, f"try-{number}") for name in names])
                         for number in (1, 2))
        self.assert_replay_of(first, second)
        self.assertEqual(upstream.hits(), 1)


class Errors(SystemCase):
    def test_errors_are_problem_documents_regardless_of_accept(self):
        """A missing, invalid or reused key returns a problem document even if Accept excludes JSON."""
        _, proxy = self.setup_pair(policy={"key": {"max_length": 10}})
        proxy.post('"k"', BODY)
        for accept in ("text/html", "application/xml;q=1, */*;q=0", "image/*"):
            headers = [("Accept", accept)]
            self.assert_problem(proxy.request("POST", "/pay", headers, BODY), "key-missing")
            self.assert_problem(proxy.post('"12345678901"', BODY, fields=headers), "key-invalid")
            self.assert_problem(proxy.post('"k"', b"other", fields=headers), "key-reused")


class EventStreams(SystemCase):
    def test_events_are_streamed_and_replayed_as_one_response(self):
        """Recording must not delay individual events."""
        gates = [Gate(), Gate()]
        event = b"data: %d\n\n"
        chunk = b"A\r\n" + event + b"\r\n"
        upstream, proxy = self.setup_pair(
            b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n",
            chunk % 11, gates[0], chunk % 12, gates[1], b"0\r\n\r\n")
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            self.assertEqual(connection.receive_head().get("Content-Type"), "text/event-stream")
            for number, gate in zip((11, 12), gates):
                connection.input.read_until(event % number)  # The event arrives before the response ends.
                gate.set()
            connection.input.read_until(b"0\r\n\r\n")
        replay = self.retry_while_in_flight(lambda: proxy.post('"k"', BODY))
        self.assertEqual((replay.replayed, replay.body, replay.get("Content-Length")),
                         (True, event % 11 + event % 12, "20"))
        self.assertEqual(upstream.hits(), 1)

    def test_stream_over_body_limit_is_delivered_but_not_replayable(self):
        """An event stream over `body_limit` is delivered in full, and a retry gets `not-replayable`."""
        chunks = [b"3e8\r\n" + b"x" * 1000 + b"\r\n" for _ in range(100)]
        upstream, proxy = self.setup_pair(
            b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n",
            *chunks, b"0\r\n\r\n", policy={"record": {"body_limit": "64KiB"}})
        self.assertEqual(proxy.post('"k"', BODY).body, b"x" * 100_000)
        self.assert_problem(self.retry_while_in_flight(lambda: proxy.post('"k"', BODY)), "not-replayable")
        self.assertEqual(upstream.hits(), 1)

    def test_ordinary_response_is_recorded_before_delivery_ends(self):
        """A retry sent immediately after the client receives the full response gets a replay."""
        upstream, proxy = self.setup_pair(response_bytes(200, b"x" * 500_000))
        first = proxy.post('"k"', BODY)
        self.assert_replay_of(first, proxy.post('"k"', BODY))
        self.assertEqual(upstream.hits(), 1)


class NotificationsByGet(SystemCase):
    def check(self, methods, source="query:vnp_TxnRef"):
        config = self.config(self.upstream(), {"key": {"from": source}})
        config["routes"][0]["match"]["methods"] = methods
        result = self.run_with_config("check", config)
        return result.returncode, result.stdout + result.stderr

    def test_check_does_not_suggest_that_get_can_be_protected(self):
        code, output = self.check(["GET"])
        self.assertNotEqual(code, 0)
        self.assertIn("never deduplicated, on any route", output)
        code, output = self.check(["GET", "POST"])
        self.assertEqual(code, 0, output)
        self.assertIn("GET is never deduplicated", output)

    def test_check_does_not_warn_about_ordinary_reads(self):
        for code, output in (self.check(["POST"]), self.check(["GET", "POST"], "header:Idempotency-Key")):
            self.assertEqual(code, 0, output)
            self.assertNotIn("GET is never deduplicated", output)
