"""Tests for key expiry, tombstones and lease renewal."""

import time

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import Gate
from tests.harness.waiting import let_time_pass, wait_until

pytestmark = [pytest.mark.postgres18, pytest.mark.early]

BODY = b'{"amount":100}'
# A lease is renewed after a third of its duration, so this one tolerates a delay of one second.
LEASE, LEASE_SECONDS = "1500ms", 1.5
MIN_GRACE_SECONDS = 10


@on_both_stores
@pytest.mark.ci_on_postgres
class Lifetime(SystemCase):
    @pytest.mark.default
    def test_key_is_reusable_after_ttl(self):
        """An expired key is treated as new, whatever the payload, and its reuse is counted."""
        upstream, proxy = self.setup_pair(policy={"lease": "1s", "ttl": "2s"})
        start = time.monotonic()
        proxy.post('"k"', BODY)
        # Retry continuously to check that replays do not extend the TTL.
        self.assert_replays_end(lambda: proxy.post('"k"', BODY), time.monotonic() + 3)
        self.assertGreaterEqual(time.monotonic() - start, 1.9)
        self.assertEqual(upstream.hits(), 2)
        self.assertEqual(upstream.requests[1].all("Idempotency-Attempt"), [])
        self.assertEqual(proxy.metric("oncegate_expired_key_retries_total", route="pay"), 1)
        wait_until(lambda: proxy.post('"k"', b"other").status == 201, "a different payload is accepted")

    def test_retry_shortly_after_ttl_is_counted_without_tombstone(self):
        """The expired record is kept for a grace period, so the reuse of its key is detected by default."""
        upstream, proxy = self.setup_pair(policy={"lease": "1s", "ttl": "1s"})
        proxy.post('"k"', BODY)
        let_time_pass(1, "the key expires")

        def cleanups():
            return proxy.metric("oncegate_store_duration_seconds_count", operation="reap")

        before = cleanups()
        wait_until(lambda: cleanups() >= before + 2, "a cleanup that started after the expiry finishes")
        self.assertFalse(proxy.post('"k"', BODY).replayed)
        self.assertEqual(upstream.hits(), 2)
        self.assertEqual(proxy.metric("oncegate_expired_key_retries_total", route="pay"), 1)

    def test_after_ttl_reject_returns_412(self):
        """With `after_ttl: reject`, a request with an expired key is rejected regardless of its body."""
        upstream, proxy = self.setup_pair(
            policy={"lease": "1s", "ttl": "1s", "after_ttl": "reject", "tombstone": "1h"})
        proxy.post('"k"', BODY)
        rejected = wait_until(lambda: (response := proxy.post('"k"', BODY)).status != 201 and response,
                              "the key expires")
        self.assert_problem(rejected, "key-expired")
        self.assert_problem(proxy.post('"k"', b"other"), "key-expired")
        self.assertEqual(upstream.hits(), 1)

    def test_after_ttl_execute_forwards_and_logs_reuse(self):
        """By default, a request with an expired key is forwarded, and the reuse is counted and logged."""
        upstream, proxy = self.setup_pair(policy={"lease": "1s", "ttl": "1s", "tombstone": "1h"})
        proxy.post('"k"', BODY)
        wait_until(lambda: not proxy.post('"k"', BODY).replayed, "the key expires")
        self.assertEqual(upstream.hits(), 2)
        self.assertEqual(proxy.metric("oncegate_expired_key_retries_total", route="pay"), 1)
        key_hash = proxy.access_log(1)[0]["key_hash"]
        proxy.assert_logged(f"key reused after its ttl; executing the request as a new request; key_hash {key_hash}")

    def test_lease_of_a_running_request_is_renewed(self):
        """The record stays in flight for several lease periods and is then completed."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"slow"), policy={"lease": LEASE})
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            start = time.monotonic()
            self.assertEqual(proxy.post('"k"', BODY).summary(), (409, "in-flight"))

            def still_in_flight():
                self.assertEqual(proxy.post('"k"', BODY).summary(), (409, "in-flight"))
                return time.monotonic() - start > 3.5 * LEASE_SECONDS

            wait_until(still_in_flight, "3.5 lease periods")
            gate.set()
            first = connection.receive()
        self.assertEqual(first.body, b"slow")
        self.assert_replay_of(first, proxy.post('"k"', BODY))
        self.assertEqual(upstream.hits(), 1)

    def test_in_flight_record_does_not_expire(self):
        """Duplicates get 409 even after the TTL has elapsed."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"slow"), policy={"lease": LEASE, "ttl": LEASE})
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            start = time.monotonic()

            def still_in_flight():
                self.assertEqual(proxy.post('"k"', BODY).summary(), (409, "in-flight"))
                return time.monotonic() - start > 2.5 * LEASE_SECONDS

            wait_until(still_in_flight, "2.5 times the TTL")
            gate.set()
            self.assertEqual(connection.receive().body, b"slow")
        self.assertEqual(upstream.hits(), 1)

    @pytest.mark.ci
    def test_expired_records_are_removed_in_the_background(self):
        """The proxy deletes expired records after the grace period, without any further requests."""
        _, proxy = self.setup_pair(policy={"lease": "1s", "ttl": "1s"})
        start = time.monotonic()
        for number in range(50):
            proxy.post(f'"{number}"', BODY)
        wait_until(lambda: proxy.metric("oncegate_reaped_total") > 0, "the first record is removed", 90)
        self.assertGreater(time.monotonic() - start, MIN_GRACE_SECONDS)
        wait_until(lambda: proxy.metric("oncegate_reaped_total") >= 50, "expired records are removed", 90)
