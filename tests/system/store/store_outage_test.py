"""Tests store outages. The proxy must fail closed, deliver pending responses, execute no request twice, and recover
automatically."""

import time

import pytest

from tests.harness.blocked import blocked_store
from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.time_limits import assert_time_limit
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.early

SHORT_TIMEOUT = {"timeout": "1500ms"}  # This timeout must expire only while the store is unavailable.
BODY = b'{"amount":100}'


class OutageCase(SystemCase):
    def start_request(self, proxy, key='"k"'):
        connection = proxy.connect()
        self.addCleanup(connection.close)
        connection.send(request_bytes("POST", "/pay", keyed(key), BODY))
        return connection

    def retry_until_success(self, proxy, key):
        """Retries the request until it gets 201, and returns that response."""
        return wait_until(lambda: (response := proxy.post(key, BODY)).status == 201 and response, "the store recovers")

    def assert_not_ready(self, proxy):
        ready = wait_until(lambda: (response := proxy.admin("/readyz")).status == 503 and response,
                           "/readyz returns 503")
        self.assertTrue(ready.body)
        self.assertEqual(proxy.admin("/healthz").status, 200)


class ReadOnly(OutageCase):
    """The SQLite store is readable, but writes are blocked."""

    def test_store_down_pass_does_not_repeat_unknown_attempt(self):
        """`store_down: pass` does not apply once the proxy has found a record for the key."""
        upstream, proxy = self.setup_pair(store=SHORT_TIMEOUT, policy={"store_down": "pass", "unknown_outcome": "ask",
                                                                       "ask": {"get": "/by-key/{key}"}})
        upstream.respond_once(CLOSE)
        self.assert_problem(proxy.post('"k"', BODY), "upstream-failed")
        with blocked_store(self):
            self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        self.assertEqual(upstream.hits('"k"'), 1)


class ClaimsFail(OnPostgres, OutageCase):
    """Lookups succeed, but claims fail as in an outage. `store_down: pass` does not apply to a key that was seen."""

    def fail_claims(self):
        self.require_own_server()
        self.sql("CREATE FUNCTION fail() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RAISE io_error; END'",
                 "CREATE TRIGGER fail BEFORE INSERT ON records FOR EACH ROW EXECUTE FUNCTION fail()")

    def test_duplicate_that_has_waited_is_not_passed(self):
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, CLOSE, server={"threads": 1},
                                          policy={"store_down": "pass", "in_flight": {"action": "wait", "wait": "20s"}})
        self.start_request(proxy)
        upstream.wait_for(1)
        duplicate = self.start_request(proxy)
        self.assert_metric(proxy, 2, "oncegate_requests_in_flight", route="pay")
        self.fail_claims()
        gate.set()
        self.assert_problem(duplicate.receive(), "store-unavailable")
        self.assertEqual(upstream.hits(), 1)

    def test_retry_whose_record_was_found_among_several_ids_is_not_passed(self):
        """The body of the retry repeats the key, so a lookup of the first ID precedes the claim."""
        key = "3f2b8c1e-7a94-4d65-b0e3-9c5d1a6f8e27"
        upstream, proxy = self.setup_pair(CLOSE, policy={"store_down": "pass", "fingerprint": "off",
                                                         "scope": ["route", "caller"]})
        fields = [("Authorization", "Bearer token")]
        self.assert_problem(proxy.post(key, BODY, fields=fields), "upstream-failed")
        self.fail_claims()
        self.assert_problem(proxy.post(key, key.encode(), fields=fields), "store-unavailable")
        self.assertEqual(upstream.hits(), 1)


@pytest.mark.ci
class PostgresUnavailable(OnPostgres, OutageCase):
    def setUp(self):
        super().setUp()
        self.addCleanup(self.postgres.ensure_running)

    def test_returns_503_until_store_recovers(self):
        """Keyed requests are not forwarded during the outage."""
        upstream, proxy = self.setup_pair()
        proxy.post('"before"', BODY)
        self.postgres.stop()
        for _ in range(3):
            self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        self.assertEqual(upstream.hits('"k"'), 0)
        self.assert_not_ready(proxy)
        self.assertEqual(proxy.request("GET", "/other").status, 201, "pass-through routes do not need the store")
        self.postgres.start()
        self.assertFalse(self.retry_until_success(proxy, '"k"').replayed)
        self.assertTrue(self.retry_until_success(proxy, '"k"').replayed)
        wait_until(lambda: proxy.admin("/readyz").status == 200, "ready again")
        self.assertEqual(upstream.hits('"k"'), 1)

    def test_store_up_metric_detects_outage_without_traffic(self):
        _, proxy = self.setup_pair()
        self.assertEqual(proxy.metric("oncegate_store_up"), 1)
        self.postgres.stop()
        wait_until(lambda: proxy.metric("oncegate_store_up") == 0, "oncegate_store_up is 0")

    def test_proxy_starts_while_store_is_unavailable(self):
        """With `store.required: false`, the proxy returns 503 until PostgreSQL is available."""
        upstream = self.upstream()
        config = self.config(upstream)
        self.postgres.stop()
        proxy = self.proxy(config, until="alive")
        self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        self.assert_not_ready(proxy)
        self.postgres.start()
        self.assertFalse(self.retry_until_success(proxy, '"k"').replayed)
        self.assertEqual(upstream.hits(), 1)

    def test_every_reference_finds_its_record_after_an_outage_at_startup(self):
        upstream, first = self.setup_pair(CLOSE)
        expected = first.post('"k"', BODY).json()["reference"]
        self.postgres.stop()
        proxy = self.proxy(self.config(upstream), until="alive")
        self.assertNotIn("reference", proxy.post('"k"', BODY).json())
        self.postgres.start()
        self.assertEqual(wait_until(lambda: proxy.post('"k"', BODY).json().get("reference"), "a reference"), expected)

    def test_store_down_pass_forwards_without_recording(self):
        """The responses have `Idempotency-Recorded: false` and are counted."""
        upstream, proxy = self.setup_pair(response_bytes(201, b"paid"), policy={"store_down": "pass"})
        self.postgres.stop()
        for _ in range(2):
            response = proxy.post('"k"', BODY)
            self.assertEqual((response.status, response.body, response.get("Idempotency-Recorded")),
                             (201, b"paid", "false"))
        self.assertEqual(upstream.hits(), 2)
        self.assert_metric(proxy, 2, "oncegate_unrecorded_total", route="pay")
        self.postgres.start()
        wait_until(lambda: proxy.post('"k"', BODY).replayed, "replays resume")

    def test_claim_survives_store_crash_during_request(self):
        """The response is delivered immediately and recorded after PostgreSQL restarts."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"), store=SHORT_TIMEOUT)
        first = self.start_request(proxy)
        upstream.wait_for(1)
        self.postgres.crash()
        gate.set()
        response = first.receive()
        self.assertEqual((response.status, response.body, response.get("Idempotency-Recorded")),
                         (201, b"done", "false"))
        self.postgres.start()
        replay = self.retry_until_success(proxy, '"k"')
        self.assertEqual((replay.body, replay.replayed), (b"done", True))
        self.assertEqual(replay.all("Idempotency-Recorded"), [])
        self.assertEqual(upstream.hits(), 1)

    @pytest.mark.default
    def test_records_survive_store_crash(self):
        """Responses delivered before a PostgreSQL crash are replayed after the store and the proxy restart."""
        upstream, proxy = self.setup_pair()
        first = {number: proxy.post(f'"{number}"', BODY) for number in range(20)}
        self.postgres.crash()
        proxy.stop()
        self.postgres.start()
        proxy.restart()
        for number, delivered in first.items():
            self.assert_replay_of(delivered, proxy.post(f'"{number}"', BODY))
        self.assertEqual(upstream.hits(), 20)

    def test_reconnects_after_sessions_are_terminated(self):
        """After losing its PostgreSQL sessions, the proxy reconnects and replays recorded responses."""
        upstream, proxy = self.setup_pair()
        database = self.store_url().rpartition("/")[2]
        for number in range(5):
            key = f'"{number}"'
            self.retry_until_success(proxy, key)  # A query can still fail on a session that is terminating.
            self.postgres.sql("postgres", "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity "
                                          f"WHERE datname = '{database}'")
            self.assertTrue(self.retry_until_success(proxy, key).replayed)
        self.assertEqual(upstream.hits(), 5)


@on_both_stores
@pytest.mark.ci_on_postgres
class BlockedWrites(OutageCase):
    @pytest.mark.timed
    def test_blocked_claim_returns_503(self):
        """The claim times out and the request is not forwarded. The key does not stay in flight."""
        upstream, proxy = self.setup_pair(store=SHORT_TIMEOUT, policy={"lease": "1s"})
        with blocked_store(self):
            start = time.monotonic()
            self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
            assert_time_limit(time.monotonic() - start, 8, "the rejection")
            self.assertEqual(upstream.hits(), 0)
        # The timed-out claim may have been committed, so the key is now either unused or unknown.
        expected = {(201, None), (409, "outcome-unknown")}
        result = wait_until(lambda: (response := proxy.post('"k"', BODY)).summary() in expected and response,
                            "201 or 409 outcome-unknown")
        self.assertEqual(upstream.hits(), 1 if result.status == 201 else 0)
        self.assertEqual(self.retry_until_success(proxy, '"fresh"').status, 201)

    @pytest.mark.default
    def test_duplicates_fail_together_with_the_first_request(self):
        """The first response takes one store timeout. A second claim would take another."""
        upstream, proxy = self.setup_pair(store=SHORT_TIMEOUT)
        with blocked_store(self):
            with proxy.suspended():  # All requests must arrive before the first one times out.
                connections = [self.start_request(proxy) for _ in range(10)]
            for connection in connections:
                self.assert_problem(connection.receive(), "store-unavailable")
            self.assert_metric(proxy, 1, "oncegate_store_duration_seconds_count", operation="claim")
        self.assertEqual(upstream.hits(), 0)

    def test_response_is_recorded_once_writes_resume(self):
        """The client gets the response marked as unrecorded, and retries are not executed in the meantime."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done", [("X-Order", "1")]), store=SHORT_TIMEOUT)
        first = self.start_request(proxy)
        upstream.wait_for(1)
        with blocked_store(self):
            gate.set()
            response = first.receive()
            self.assertEqual((response.status, response.body, response.get("Idempotency-Recorded")),
                             (201, b"done", "false"))
            retry = proxy.post('"k"', BODY)
            self.assertIn(retry.summary(), {(503, "store-unavailable"), (409, "in-flight")})
        replay = self.retry_until_success(proxy, '"k"')
        self.assertEqual((replay.body, replay.get("X-Order"), replay.replayed), (b"done", "1", True))
        self.assertEqual(replay.all("Idempotency-Recorded"), [])
        self.assertEqual(upstream.hits(), 1)
        self.assertGreater(proxy.metric("oncegate_unrecorded_total", route="pay"), 0)

    def test_claim_survives_outage_shorter_than_lease(self):
        """A request in flight during a store outage shorter than its lease completes and is recorded."""
        gate = Gate()
        upstream, proxy = self.setup_pair(store=SHORT_TIMEOUT, policy={"lease": "20s"})
        upstream.respond_once(gate, response_bytes(201, b"done"))
        first = self.start_request(proxy)
        upstream.wait_for(1)
        with blocked_store(self):
            self.assertEqual(proxy.post('"other"', BODY).status, 503)
        gate.set()
        self.assertEqual(first.receive().body, b"done")
        replay = self.retry_until_success(proxy, '"k"')
        self.assertEqual((replay.body, replay.replayed), (b"done", True))
        self.assertEqual(upstream.hits('"k"'), 1)
