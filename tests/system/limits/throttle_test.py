"""Tests that `throttle: true` refuses new keys while their attempts end with an unknown outcome.

tests/bench/overload.py measures the share of blocked keys with overloaded servers.
"""

import uuid

from harness.cases import SystemCase
from harness.client import keyed
from harness.http import request_bytes, response_bytes
from harness.upstream import CLOSE, Gate
from harness.waiting import wait_until

BAD_GATEWAY, CREATED = response_bytes(502), response_bytes(201)
THROTTLED = {"app": {"throttle": True}}
KEYS_MAX = 30  # The throttle must start within this number of consecutive unknown outcomes.


class Throttle(SystemCase):
    def send_until_refused(self, proxy, keys_max=KEYS_MAX):
        """Sends new keys to a failing upstream, and returns the first key that the proxy refuses."""
        for _ in range(keys_max):
            key = str(uuid.uuid4())
            if (response := proxy.post(key)).status != 502:
                self.assert_problem(response, "overloaded", 503)
                self.assertEqual(response.get("Retry-After"), "1")
                return key
        self.fail(f"none of {keys_max} keys was refused")

    def assert_still_throttled(self, proxy):
        """The proxy admits a single request after each pause, so the first key may be forwarded."""
        self.send_until_refused(proxy, 3)

    def test_refused_key_is_unused_and_executes_after_recovery(self):
        for failure in (BAD_GATEWAY, CLOSE):
            upstream, proxy = self.setup_pair(failure, upstreams=THROTTLED)
            key = self.send_until_refused(proxy)
            self.assertEqual(upstream.hits(key), 0)
            self.assert_metric(proxy, 1, "oncegate_throttled_requests_total", route="pay")
            self.assertIn("throttle on route", proxy.stderr_text())
        upstream.respond_with(CREATED)
        # A record of the refused request would cause 422 for another body.
        first = wait_until(lambda: (response := proxy.post(key, b"{}")).status != 503 and response, "refusals end")
        self.assertEqual((first.status, first.replayed, upstream.hits(key)), (201, False, 1))
        self.assertEqual([proxy.post(f"k{number}").status for number in range(10)], [201] * 10)

    def test_retries_of_existing_records_are_not_refused(self):
        upstream, proxy = self.setup_pair(BAD_GATEWAY, upstreams=THROTTLED)
        gate = Gate()
        upstream.respond_once(CREATED)
        completed = proxy.post("completed")
        proxy.post("unknown")
        upstream.respond_once(gate, CREATED)
        with proxy.connect() as running:
            running.send(request_bytes("POST", "/pay/slow", keyed("running"), b"{}"))
            upstream.wait_for(3)
            self.send_until_refused(proxy)
            self.assert_replay_of(completed, proxy.post("completed"))
            self.assert_problem(proxy.post("completed", b"{}"), "key-reused")
            self.assert_problem(proxy.post("unknown"), "outcome-unknown")
            self.assert_problem(proxy.post("running", b"{}", "/pay/slow"), "in-flight")
            self.assert_still_throttled(proxy)
            gate.set()
            self.assertEqual(running.receive().status, 201)

    def test_no_key_is_refused_by_default_or_with_unknown_outcome_retry(self):
        for options in ({}, {"upstreams": THROTTLED, "policy": {"unknown_outcome": "retry"}}):
            with self.subTest(options):
                _, proxy = self.setup_pair(BAD_GATEWAY, **options)
                self.assertEqual([proxy.post(f"k{number}").status for number in range(KEYS_MAX)], [502] * KEYS_MAX)
