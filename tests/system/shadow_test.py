"""Tests `mode: shadow`, which forwards every request and reports what an enforced policy would have done."""

import unittest

from harness.cases import SystemCase
from harness.client import keyed
from harness.http import request_bytes, response_bytes
from harness.ports import free_port
from harness.upstream import CLOSE, Gate
from harness.waiting import wait_until

BODY = b'{"amount":100}'


class ShadowCase(SystemCase):
    def shadow(self, *steps, policy=None, **sections):
        return self.setup_pair(*steps, policy={"mode": "shadow", **(policy or {})}, **sections)

    def assert_forwarded(self, response, body=None):
        """Asserts that `response` came from the upstream and has no idempotency headers."""
        self.assertIsNone(response.problem(), response)
        self.assertEqual([name for name, _ in response.pairs() if name.lower().startswith(b"idempoten")], [])
        if body is not None:
            self.assertEqual(response.body, body)

    def assert_counted(self, proxy, **expected):
        """Asserts that `expected` lists exactly the nonzero `oncegate_shadow_total` counters."""
        lines = proxy.admin("/metrics").body.decode().splitlines()
        counts = {}
        for line in lines:
            if line.startswith("oncegate_shadow_total{"):
                series, _, value = line.rpartition(" ")
                self.assertIn('route="pay"', series)
                counts[series.partition('would_be="')[2].partition('"')[0]] = int(float(value))
        self.assertEqual({kind: count for kind, count in counts.items() if count}, expected)

    def assert_logged(self, proxy, *expected):
        """Asserts that the access log has the expected `shadow` values, in any order."""
        logged = [entry.get("shadow") for entry in proxy.access_log(len(expected))]
        self.assertEqual(sorted(logged, key=str), sorted(expected, key=str))


class ShadowOutcomes(ShadowCase):
    def test_retries_are_forwarded(self):
        upstream, proxy = self.shadow()
        for number in range(3):
            raw = response_bytes(201, b"response %d" % number,
                                 [("X-Order", "1"), ("Date", "Sun, 06 Nov 1994 08:49:37 GMT")])
            upstream.respond_once(raw)
            response = proxy.post('"k"', BODY)
            self.assert_forwarded(response, b"response %d" % number)
            self.assertEqual(response.end_to_end(), [b"X-Order: 1", b"Date: Sun, 06 Nov 1994 08:49:37 GMT"])
        self.assertEqual(upstream.hits('"k"'), 3)
        self.assert_counted(proxy, replayed=2)
        self.assert_logged(proxy, None, "replayed", "replayed")

    def test_event_stream_head_is_sent_before_first_event(self):
        """The response to a retry is streamed without buffering."""
        gate = Gate()
        head = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
        upstream, proxy = self.shadow()
        self.assertEqual(proxy.post('"k"', BODY).status, 201)
        upstream.respond_once(head, gate, b"5\r\ndata\n\r\n0\r\n\r\n")
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            self.assertEqual(connection.receive_head().get("Content-Type"), "text/event-stream")
            gate.set()

    def test_fingerprint_mismatch_is_forwarded(self):
        """The record is not changed."""
        upstream, proxy = self.shadow()
        for body in (BODY, b"other", BODY):
            self.assert_forwarded(proxy.post('"k"', body))
        self.assertEqual([request.body for request in upstream.requests], [BODY, b"other", BODY])
        self.assert_counted(proxy, key_reused=1, replayed=1)
        self.assert_logged(proxy, None, "key_reused", "replayed")

    def test_concurrent_duplicate_is_forwarded(self):
        """The duplicate does not wait, even with `in_flight.action: wait`."""
        for policy in ({}, {"in_flight": {"action": "wait", "wait": "15s"}}):
            gate = Gate()
            upstream, proxy = self.shadow(policy=policy)
            upstream.respond_once(gate, response_bytes(201, b"first"))
            with proxy.connect() as first:
                first.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
                upstream.wait_for(1)
                upstream.respond_with(response_bytes(201, b"second"))
                self.assert_forwarded(proxy.post('"k"', BODY), b"second")
                gate.set()
                self.assert_forwarded(first.receive(), b"first")
            self.assert_counted(proxy, in_flight=1)

    def test_retry_after_unknown_outcome_is_forwarded(self):
        """In shadow mode, a retry after an unknown outcome is forwarded and counted as `outcome_unknown`."""
        upstream, proxy = self.shadow()
        upstream.respond_once(CLOSE)
        self.assertEqual(proxy.post('"k"', BODY).status, 502)
        self.assert_forwarded(proxy.post('"k"', BODY))
        self.assertEqual(upstream.hits(), 2)
        self.assert_counted(proxy, outcome_unknown=1)

    def test_no_probe_or_refresh_requests_are_sent(self):
        """In shadow mode, the proxy sends no outcome probes or refresh requests even if they are configured."""
        policy = {"unknown_outcome": "ask", "ask": {"get": "/payments/by-key/{key}"}, "replay": {"mode": "refresh"}}
        upstream, proxy = self.shadow(response_bytes(201, b"created", [("Location", "/pay/7")]), policy=policy)
        upstream.respond_once(CLOSE)
        proxy.post('"broken"', BODY)
        proxy.post('"broken"', BODY)
        proxy.post('"created"', BODY)
        proxy.post('"created"', BODY)
        self.assertEqual([request.method for request in upstream.requests], ["POST"] * 4)
        self.assert_counted(proxy, outcome_unknown=1, refreshed=1)

    def test_accept_encoding_is_not_overridden(self):
        """`record.accept_encoding: identity` has no effect in shadow mode."""
        upstream, proxy = self.shadow(policy={"record": {"accept_encoding": "identity"}})
        for _ in range(2):
            proxy.post('"k"', BODY, fields=[("Accept-Encoding", "gzip, br")])
        self.assertEqual([request.all("Accept-Encoding") for request in upstream.requests], [["gzip, br"]] * 2)

    def test_request_trailers_are_forwarded(self):
        """Trailers are forwarded for both the first request and its retries."""
        upstream, proxy = self.shadow()
        for _ in range(2):
            with proxy.connect() as connection:
                connection.send(
                    b'POST /pay HTTP/1.1\r\nHost: a\r\nIdempotency-Key: "k"\r\nTransfer-Encoding: chunked\r\n\r\n'
                    b"2\r\nok\r\n0\r\nX-Checksum: 7\r\n\r\n")
                self.assert_forwarded(connection.receive())
        for request in upstream.requests:
            self.assertEqual(request.body, b"ok")
            self.assertIn("x-checksum", repr(request.trailers).lower())

    def test_retry_after_oversized_response_is_forwarded(self):
        """In shadow mode, a retry after an oversized response is forwarded and counted as `not_replayable`."""
        upstream, proxy = self.shadow(response_bytes(201, b"x" * 2000), policy={"record": {"body_limit": "1KiB"}})
        for _ in range(2):
            self.assert_forwarded(proxy.post('"k"', BODY), b"x" * 2000)
        self.assertEqual(upstream.hits(), 2)
        self.assert_counted(proxy, not_replayable=1)

    def test_expired_key_is_forwarded(self):
        """An enforced policy with `after_ttl: reject` would reject the request."""
        upstream, proxy = self.shadow(policy={"lease": "1s", "ttl": "1s", "after_ttl": "reject", "tombstone": "1h"})
        proxy.post('"k"', BODY)

        def expired():
            self.assert_forwarded(proxy.post('"k"', BODY))
            return proxy.metric("oncegate_shadow_total", route="pay", would_be="key_expired")

        wait_until(expired, "the key has expired")
        self.assertEqual(upstream.hits() - 1, proxy.metric("oncegate_shadow_total", would_be="replayed") + 1)


class ShadowRejections(ShadowCase):
    def test_missing_and_invalid_keys_are_forwarded_unchanged(self):
        """In shadow mode, requests with missing or invalid keys are counted, logged and forwarded unchanged."""
        upstream, proxy = self.shadow(policy={"key": {"syntax": "string", "max_length": 10}})
        cases = [([], "key_missing"), ([("Idempotency-Key", "bare")], "key_invalid"),
                 ([("Idempotency-Key", '"12345678901"')], "key_invalid"),
                 ([("Idempotency-Key", '"a"'), ("Idempotency-Key", '"b"')], "key_invalid")]
        for fields, _ in cases:
            for _ in range(2):
                self.assert_forwarded(proxy.request("POST", "/pay", fields, BODY))
                self.assertEqual(upstream.requests[-1].all("Idempotency-Key"), [value for _, value in fields])
        self.assertEqual(upstream.hits(), 8)
        self.assert_counted(proxy, key_missing=2, key_invalid=6)
        self.assert_logged(proxy, *[kind for _, kind in cases for _ in range(2)])

    def test_request_without_principal_is_forwarded(self):
        """In shadow mode, a request without the scope header is forwarded and counted as `principal_missing`."""
        upstream, proxy = self.shadow(policy={"scope": ["route", "header:Authorization"]})
        for _ in range(2):
            self.assert_forwarded(proxy.post('"k"', BODY))
        self.assertEqual(upstream.hits(), 2)
        self.assert_counted(proxy, principal_missing=2)

    def test_requests_are_forwarded_when_store_is_unavailable(self):
        """Shadow mode ignores `store_down`."""
        url = f"postgresql://nobody@127.0.0.1:{free_port()}/none"
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, {"mode": "shadow"}, store={"url": url}), until="alive")
        for _ in range(2):
            self.assert_forwarded(proxy.post('"k"', BODY))
        self.assertEqual(upstream.hits(), 2)
        self.assert_counted(proxy, store_unavailable=2)


class Rollout(ShadowCase):
    def test_shadow_records_are_replayed_after_switch_to_enforce(self):
        """Only the first response is recorded."""
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, {"mode": "shadow"}))
        for body in (b"first", b"second"):
            upstream.respond_once(response_bytes(201, body))
            proxy.post('"k"', BODY)
        proxy.reload(self.config(upstream))
        replay = proxy.post('"k"', BODY)
        self.assertEqual((replay.status, replay.body, replay.replayed), (201, b"first", True))
        self.assert_problem(proxy.post('"k"', b"other"), "key-reused")
        self.assertEqual(upstream.hits(), 2)

    def test_large_bodies_are_forwarded_intact(self):
        """The request is buffered in a file, and the response is large enough to be streamed."""
        big = bytes(range(256)) * 12000
        upstream, proxy = self.shadow(response_bytes(201, big))
        for _ in range(2):
            response = proxy.post('"k"', big)
            self.assert_forwarded(response)
            self.assertTrue(response.body == big)
        self.assertTrue(all(request.body == big for request in upstream.requests))
        self.assertEqual(upstream.hits(), 2)


if __name__ == "__main__":
    unittest.main(verbosity=2)
