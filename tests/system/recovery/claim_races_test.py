"""Tests that only one of two instances claims a key whose record both have read."""

import pytest

from tests.harness.http import response_bytes
from tests.harness.race_case import RaceCase
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.ci


class ClaimRaces(RaceCase):
    def start(self, first_step, policy=None):
        """Starts two instances, and sends a request that the upstream handles with `first_step`."""
        self.app = self.upstream(response_bytes(200))
        self.app.respond_once(first_step)
        config = self.config(self.app, policy, store={"cache": {"size": "0B"}})
        self.proxies = [self.instance(config) for _ in range(2)]
        self.proxies[0].post("k")

    def race(self, statement):
        """Delays `statement` for a retry on each instance. The second continues while the upstream is handling the
        request of the first. Returns the statuses of both retries."""
        gate = Gate()
        self.app.respond_once(gate, response_bytes(200))
        pauses = [proxy.link.pause(statement) for proxy in self.proxies]
        retries = [self.background.submit(proxy.post, "k") for proxy in self.proxies]
        for pause in pauses:
            pause.wait()
        pauses[0].resume()
        self.app.wait_for(2)
        pauses[1].resume()
        retries[1].result()
        gate.set()
        wait_until(lambda: self.records(self.proxies[0], state="in_flight") == [], "the attempt has ended")
        self.assertEqual(self.app.hits(), 2)
        return [retry.result().status for retry in retries]

    @pytest.mark.default
    def test_one_retry_takes_over(self):
        self.start(CLOSE, {"unknown_outcome": "retry"})
        self.assertEqual(self.race("take_over"), [200, 409])

    def test_one_retry_sends_a_probe(self):
        self.start(CLOSE, {"unknown_outcome": "ask", "ask": {"get": "/by-key/{key}"}})
        self.assertEqual(self.race("take_over"), [200, 409])

    def test_one_resend_delivers_a_dead_letter(self):
        self.start(response_bytes(400), {"delivery": "async", "unknown_outcome": "retry"})
        self.assert_metric(self.proxies[0], 1, "oncegate_deliveries_total", route="pay", result="undelivered")
        self.assertEqual(self.race("take_over"), [202, 202])

    def test_one_request_reuses_an_expired_key(self):
        self.start(response_bytes(200), {"ttl": "1h"})
        self.set_store_clock(3601)
        self.assertEqual(self.race("delete_record"), [200, 409])
