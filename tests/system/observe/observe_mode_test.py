"""Tests `mode: observe`, which forwards every request and reports what an enforced policy would have done."""

import re

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.load import unique_response
from tests.harness.upstream import Gate

BODY = b'{"amount":100}'


class ObserveMode(SystemCase):
    def start(self, *steps, **policy):
        """Starts a proxy without a store."""
        upstream = self.upstream(*steps)
        config = {**self.config(upstream, {"mode": "observe", **policy}), "store": {"url": "none"}}
        return upstream, self.proxy(config)

    def assert_forwarded(self, response, status=201):
        self.assertEqual(response.summary(), (status, None), response)
        self.assertEqual([name for name, _ in response.pairs() if name.lower().startswith(b"idempoten")], [])

    def assert_reported(self, proxy, requests, **expected):
        """Asserts that the access log of `requests` requests and the metrics have exactly these would-be outcomes."""
        logged = [entry["would_be"] for entry in proxy.access_log(requests) if "would_be" in entry]
        self.assertEqual({kind: logged.count(kind) for kind in logged}, expected)
        series = r'oncegate_would_be_total\{route="pay",would_be="(\w+)"\} ([1-9]\d*)'
        counted = re.findall(series, proxy.admin("/metrics").body.decode())
        self.assertEqual({kind: int(count) for kind, count in counted}, expected)

    def test_retries_and_reused_keys_are_forwarded(self):
        upstream, proxy = self.start(unique_response())
        requests = [(BODY, []), (BODY, []), (b"other", []), (BODY, [("Authorization", "Bearer other")]), (BODY, [])]
        for number, (body, fields) in enumerate(requests, 1):
            self.assert_forwarded(response := proxy.post("k", body, fields=fields))
            self.assertEqual((response.json()["execution"], upstream.requests[-1].body), (number, body))
            proxy.access_log(number)  # The request is in flight until it is logged.
        self.assert_reported(proxy, 5, replayed=2, key_reused=1, credentials_mismatch=1)

    def test_concurrent_duplicate_is_forwarded_without_waiting(self):
        for in_flight, would_be in (({}, "in_flight"), ({"action": "wait", "wait": "60s"}, "replayed")):
            upstream, proxy = self.start(in_flight=in_flight)
            upstream.respond_once(gate := Gate(), response_bytes(201))
            with proxy.connect() as first:
                first.send(request_bytes("POST", "/pay", keyed("k"), BODY))
                upstream.wait_for(1)
                self.assert_forwarded(proxy.post("k", BODY))
                gate.set()
                self.assert_forwarded(first.receive())
            self.assert_reported(proxy, 2, **{would_be: 1})

    def test_free_status_frees_the_key(self):
        upstream, proxy = self.start()
        upstream.respond_once(response_bytes(429))
        for number, status in enumerate((429, 201, 201), 1):
            self.assert_forwarded(proxy.post("k"), status)
            proxy.access_log(number)
        self.assert_reported(proxy, 3, replayed=1)

    def test_missing_key_invalid_key_and_missing_principal_are_forwarded_unchanged(self):
        upstream, proxy = self.start(key={"syntax": "string"}, scope=["route", "header:X-Tenant"])
        tenant = [("X-Tenant", "a")]
        for keys, fields in (([], tenant), (["bare"], tenant), (['"a"', '"b"'], tenant), (['"a"'], [])):
            self.assert_forwarded(
                proxy.request("POST", "/pay", [*fields, *(("Idempotency-Key", key) for key in keys)], BODY))
            self.assertEqual((upstream.requests[-1].all("Idempotency-Key"), upstream.requests[-1].body), (keys, BODY))
        self.assert_reported(proxy, 4, key_missing=1, key_invalid=2, principal_missing=1)

    def test_large_bodies_and_trailers_are_forwarded_intact(self):
        large = bytes(range(256)) * 12000
        upstream, proxy = self.start(response_bytes(201, large))
        with proxy.connect() as connection:
            connection.send(b"POST /pay HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nTransfer-Encoding: chunked\r\n\r\n"
                            b"%x\r\n%s\r\n0\r\nX-Checksum: 7\r\n\r\n" % (len(large), large))
            self.assertTrue(connection.receive().body == upstream.requests[0].body == large)
        self.assertIn("x-checksum", repr(upstream.requests[0].trailers).lower())

    def test_event_stream_head_is_sent_before_the_first_event(self):
        head = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n"
        _, proxy = self.start(head, gate := Gate(), b"5\r\ndata\n\r\n0\r\n\r\n")
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed("k"), BODY))
            self.assertEqual(connection.receive_head().get("Content-Type"), "text/event-stream")
            gate.set()

    def test_switch_to_enforce_knows_no_earlier_keys(self):
        upstream, proxy = self.setup_pair(unique_response(), policy={"mode": "observe"})
        self.assert_forwarded(proxy.post("k"))
        proxy.reload(self.config(upstream))
        self.assert_replay_of(proxy.post("k"), proxy.post("k"))
        self.assertEqual(upstream.hits(), 2)
