"""Tests attempt headers, the limit on waiting duplicates, and optional keys."""

import select
import time

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT

BODY = b'{"amount":100}'
MAX_WAITERS = 100
RETRY = {"unknown_outcome": "retry"}


class AttemptHeader(SystemCase):
    def test_later_attempts_have_their_number(self):
        """Idempotency-Attempt is sent starting with the second attempt."""
        upstream, proxy = self.setup_pair(policy=RETRY)
        for _ in range(2):
            upstream.respond_once(CLOSE)
            proxy.post('"some-key"', BODY)
        response = proxy.post('"some-key"', BODY)
        proxy.post('"another-key"', BODY)
        self.assertEqual([request.all("Idempotency-Attempt") for request in upstream.requests], [[], ["2"], ["3"], []])
        self.assertEqual(response.all("Idempotency-Attempt"), [])
        self.assertTrue(proxy.post('"some-key"', BODY).replayed)
        self.assertEqual(upstream.hits(), 4)

    def test_released_key_restarts_attempt_count(self):
        """A request that reuses a released key is a first attempt."""
        upstream, proxy = self.setup_pair(policy=RETRY)
        upstream.respond_once(response_bytes(429, b"later"))
        proxy.post('"k"', BODY)
        proxy.post('"k"', BODY)
        first, second = upstream.requests
        self.assertEqual((first.all("Idempotency-Attempt"), second.all("Idempotency-Attempt")), ([], []))

    def test_client_attempt_header_is_removed(self):
        """Idempotency-Key is forwarded unchanged, and so are the headers that version 0.5.0 reserved."""
        kept = [("Idempotency-Token", "a"), ("Idempotency-Recovery-Point", "b")]
        upstream, proxy = self.setup_pair(policy=RETRY)
        proxy.post('"k"', BODY, fields=[("Idempotency-Attempt", "9"), *kept])
        request = upstream.requests[0]
        self.assertEqual((request.all("Idempotency-Attempt"), request.all("Idempotency-Key")), ([], ['"k"']))
        self.assertEqual([(name, request.get(name)) for name, _ in kept], kept)


class Waiters(SystemCase):
    def test_waiters_are_limited_per_key(self):
        """The first duplicate above the limit is rejected immediately. Other keys are unaffected."""
        gate = Gate()
        upstream, proxy = self.setup_pair(policy={"in_flight": {"action": "wait", "wait": "15s"}})
        upstream.respond_once(gate, response_bytes(201, b"first"))
        connections = []
        for _ in range(MAX_WAITERS + 2):
            connections.append(proxy.connect())
            self.addCleanup(connections[-1].close)
            connections[-1].send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
        first, *duplicates = connections
        readable, _, _ = select.select([duplicate.sock for duplicate in duplicates], [], [], DEFAULT_TIMEOUT)
        rejected = [duplicate for duplicate in duplicates if duplicate.sock in readable]
        self.assertEqual(len(rejected), 1)
        self.assert_problem(rejected[0].receive(), "in-flight")
        self.assertEqual(proxy.post('"other"', BODY).status, 201)
        gate.set()
        original = first.receive()
        for waiter in duplicates:
            if waiter not in rejected:
                self.assert_replay_of(original, waiter.receive())
        self.assertEqual(upstream.hits('"k"'), 1)

    def test_timed_out_waiter_releases_its_slot(self):
        """The next duplicate waits for the full timeout instead of being rejected immediately."""
        gate = Gate()
        upstream, proxy = self.setup_pair(policy={"in_flight": {"action": "wait", "wait": "300ms"}})
        upstream.respond_once(gate, response_bytes(201, b"first"))
        with proxy.connect() as first:
            first.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            duplicates = [proxy.connect() for _ in range(MAX_WAITERS)]
            for duplicate in duplicates:
                self.addCleanup(duplicate.close)
                duplicate.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            for duplicate in duplicates:
                self.assert_problem(duplicate.receive(), "in-flight")
            start = time.monotonic()
            self.assert_problem(proxy.post('"k"', BODY), "in-flight")
            self.assertGreater(time.monotonic() - start, 0.28)
            gate.set()
            self.assertEqual(first.receive().status, 201)


class OptionalKey(SystemCase):
    def test_keyless_requests_are_forwarded_and_counted(self):
        """A key is still validated and deduplicated if it is present."""
        upstream, proxy = self.setup_pair(policy={"key": {"required": False}})
        for _ in range(3):
            self.assertEqual(proxy.request("POST", "/pay", [("Content-Type", "application/json")], BODY).status, 201)
        self.assertEqual((upstream.hits(), proxy.metric("oncegate_keyless_requests_total", route="pay")), (3, 3))
        first = proxy.post('"k"', BODY)
        self.assert_replay_of(first, proxy.post('"k"', BODY))
        self.assert_problem(proxy.post('"a" b', BODY), "key-invalid")
