"""Tests the completer, which resends interrupted requests that the client does not retry, even after `kill -9`."""

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

BODY = b'{"amount":100}'
FAST_COMPLETER = {
    "unknown_outcome": "retry", "lease": "1s", "completer": {"after": "1s", "attempts": 3, "backoff": "1s..1s"}}


@on_both_stores
@pytest.mark.ci_on_postgres
class Completer(SystemCase):
    @pytest.mark.default
    def test_request_is_resent_after_crash(self):
        """The restarted proxy resends the request, and a later client retry receives the response."""
        upstream, proxy = self.setup_pair(Gate(), policy=FAST_COMPLETER)
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay?a=1", keyed('"k"', [("X-Custom", "1")]), BODY))
            first = upstream.wait_for(1)
            proxy.kill()
        upstream.respond_with(response_bytes(201, b"done", [("X-Order", "7")]))
        proxy.restart()
        second = upstream.wait_for(2)
        self.assertEqual((second.target, second.body, second.get("X-Custom")), (first.target, first.body, "1"))
        self.assertEqual(second.get("Idempotency-Attempt"), "2")
        self.assertEqual(second.get("Idempotency-Key"), '"k"')
        wait_until(lambda: proxy.metric("oncegate_deliveries_total", route="pay", result="delivered") == 1,
                   "the request is delivered")
        retry = proxy.request("POST", "/pay?a=1", keyed('"k"', [("X-Custom", "1")]), BODY)
        self.assertEqual((retry.status, retry.body, retry.get("X-Order"), retry.replayed), (201, b"done", "7", True))
        self.assertEqual(upstream.hits(), 2)

    def test_request_becomes_dead_letter_after_max_attempts(self):
        """The completer stops after three attempts, but a client retry is still forwarded."""
        upstream, proxy = self.setup_pair(CLOSE, policy=FAST_COMPLETER)
        self.assert_problem(proxy.post('"k"', BODY), "upstream-failed")
        wait_until(lambda: proxy.metric("oncegate_deliveries_total", route="pay", result="undelivered") == 1,
                   "the request becomes a dead letter")
        self.assertEqual(upstream.hits(), 4)
        upstream.respond_with(response_bytes(201, b"done"))
        self.assertEqual(proxy.post('"k"', BODY).body, b"done")

    def test_reload_disables_and_enables_completer(self):
        """Stored requests are sent once a reload enables the completer again."""
        upstream, proxy = self.setup_pair(policy=FAST_COMPLETER)
        upstream.respond_once(CLOSE)
        self.assert_problem(proxy.post('"k"', BODY), "upstream-failed")
        proxy.reload(self.config(upstream, {**FAST_COMPLETER, "completer": None}))
        proxy.reload(self.config(upstream, FAST_COMPLETER))
        # A request that becomes due between the reloads is postponed for a minute.
        wait_until(lambda: upstream.hits() >= 2, "the request is resent", 60 + DEFAULT_TIMEOUT)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")

    def test_delivery_is_written_to_access_log(self):
        """The entry contains the delivery result and an empty client address."""
        upstream, proxy = self.setup_pair(policy=FAST_COMPLETER)
        upstream.respond_once(CLOSE)
        proxy.post('"k"', BODY)
        first, second = proxy.access_log(2)
        self.assertEqual((first["client"], first["attempt"], "delivery" in first), ("127.0.0.1", 1, False))
        self.assertEqual((second["client"], second["attempt"], second["delivery"]), ("", 2, "delivered"))
        self.assertEqual((second["route"], second["path"], second["status"]), ("pay", "/pay", 201))
        self.assertEqual((second["key_hash"], second["fingerprint"]), (first["key_hash"], first["fingerprint"]))
