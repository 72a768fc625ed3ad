"""Tests that a recorded error with a random key does not expire while it is retried, and that other replays do."""

import time
import uuid

import pytest

from tests.harness.blocked import locked_sqlite
from tests.harness.cases import on_both_stores
from tests.harness.http import response_bytes
from tests.harness.records_case import RecordsCase
from tests.harness.upstream import CLOSE
from tests.harness.waiting import let_time_pass, wait_until

# A record stays during a pause of the test that is shorter than nine tenths of the TTL.
TTL_SECONDS = 4
POLICY = {"lease": "1s", "ttl": f"{TTL_SECONDS}s"}
ERROR = response_bytes(500, b"failed after the commit")
RELAYED_LIMIT = response_bytes(429, b'{"statusCode":429,"code":"ERR_BAD_REQUEST"}')  # An uncaught exception in Fastify.
COUNTER = "oncegate_recorded_errors_total"


def random_key():
    return str(uuid.uuid4())


def retry_beyond_the_ttl(retry):
    end, is_last = time.monotonic() + TTL_SECONDS + 1, False
    while not is_last:
        is_last = time.monotonic() > end
        retry()
        let_time_pass(0.2, "the records get older")


@on_both_stores
@pytest.mark.ci_on_postgres
class ReplayedErrors(RecordsCase):
    @pytest.mark.ci
    def test_only_a_retried_error_with_a_random_key_outlives_its_ttl(self):
        app, first = self.setup_pair(policy={**POLICY, "unknown_outcome": "fail"})
        second = self.peer(first)
        redirect = response_bytes(308, b"", [("Location", "/pay/")])
        kept = {random_key(): [ERROR], random_key(): [CLOSE], random_key(): [response_bytes(500, bytes(300_000))],
                random_key(): [redirect, ERROR], random_key(): [RELAYED_LIMIT]}
        expiring = {"daily-report": [ERROR], random_key(): [response_bytes(201)], random_key(): [response_bytes(402)]}

        def send(proxy, key):
            response = proxy.post(key, target="/pay")
            return proxy.post(key, target="/pay/") if response.status == 308 else response

        responses = {}
        for key, steps in (expiring | kept).items():
            for step in steps:
                app.respond_once(step)
            responses[key] = send(first, key)

        def retry():
            for key in kept:
                self.assert_replay_of(responses[key], send(second, key))
            for key in expiring:
                send(second, key)

        retry_beyond_the_ttl(retry)
        self.assertEqual([app.hits(key) for key in kept], [len(steps) for steps in kept.values()])
        self.assertEqual([app.hits(key) > 1 for key in expiring], [True] * len(expiring))

    @pytest.mark.ci
    def test_error_expires_after_the_last_equal_request(self):
        app, proxy = self.setup_pair(ERROR, policy=POLICY)
        key = random_key()
        proxy.post(key)
        retry_beyond_the_ttl(lambda: self.assertTrue(proxy.post(key).replayed))
        wait_until(lambda: proxy.post(key, b"[]").status != 422, "the key expires", pause_seconds=0.1)
        self.assertEqual(app.hits(), 2)

    @pytest.mark.ci
    def test_each_extension_counts_as_a_recorded_error_and_most_replays_write_nothing(self):
        _, proxy = self.setup_pair(ERROR, policy={"lease": "1s", "ttl": "20s"})
        key, start = random_key(), time.monotonic()
        proxy.post(key)
        let_time_pass(2, "a tenth of the TTL passes")
        self.assertTrue(all(proxy.post(key).replayed for _ in range(30)))
        periods = (time.monotonic() - start) // 2
        extensions = proxy.metric("oncegate_store_duration_seconds_count", operation="extend_block")
        self.assertTrue(1 <= extensions <= periods, extensions)
        self.assertEqual(proxy.metric(COUNTER, route="pay"), 1 + extensions)

    def test_operator_can_release_an_extended_error(self):
        app, proxy = self.setup_pair(policy=POLICY, store={"cache": {"size": 0}})
        app.respond_once(ERROR)
        key = random_key()
        proxy.post(key)
        wait_until(lambda: proxy.post(key).replayed and proxy.metric(COUNTER, route="pay") > 1, "an extension")
        released = proxy.keys("release", self.single_record(proxy)["id"], "--state", "completed", "--status", "5xx",
                              "--reason", "not in the ledger")
        self.assertEqual((released.returncode, proxy.post(key).status), (0, 201), released.stderr)


@pytest.mark.ci
class FailedExtension(RecordsCase):
    def test_replay_succeeds_and_the_next_one_extends(self):
        _, proxy = self.setup_pair(ERROR, policy={"lease": "1s", "ttl": "30s"},
                                   store={"timeout": "1s", "cache": {"max_age": "30s"}})
        key = random_key()
        first = proxy.post(key)
        self.assert_replay_of(first, proxy.post(key))  # This puts the record in the cache.
        let_time_pass(3, "a tenth of the TTL passes")
        before = proxy.metric(COUNTER, route="pay")
        with locked_sqlite(self.store_url().removeprefix("sqlite:")):
            self.assert_replay_of(first, proxy.post(key))
            self.assertEqual(proxy.metric(COUNTER, route="pay"), before)
            proxy.assert_logged("store: ")
        expiry = self.single_record(proxy)["expires_at"]
        wait_until(lambda: proxy.post(key).replayed and self.single_record(proxy)["expires_at"] > expiry,
                   "a later replay extends the record")
