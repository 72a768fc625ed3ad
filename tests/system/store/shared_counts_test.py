"""Tests that one instance counts the records for all, and that the others continue without its counts."""

import os
import time
import unittest

import pytest

from tests.harness.fleet_case import FleetCase
from tests.harness.http import response_bytes
from tests.harness.open_transaction import open_transaction
from tests.harness.saved_stores import SavedPostgresCase, send
from tests.harness.time_limits import assert_time_limit
from tests.harness.upstream import CLOSE
from tests.harness.waiting import DEFAULT_TIMEOUT

pytestmark = pytest.mark.ci

PREVIOUS = os.environ.get("ONCEGATE_TEST_PREVIOUS_BIN")
MAX_AGE_SECONDS = 15  # From the reference of the metrics.
# Delays only count_open_records.sql, as an old snapshot does after millions of keys.
SLOW_EXACT_COUNT = """CREATE OR REPLACE FUNCTION is_open(state record_state) RETURNS boolean IMMUTABLE LANGUAGE plpgsql
    AS $$ BEGIN
        IF current_query() LIKE '%is_open(state) AND created_ms >= $1%' THEN PERFORM pg_sleep(10); END IF;
        RETURN state IN ('in_flight', 'unknown');
    END $$"""


class CountsCase(FleetCase):
    blocked_keys = 0

    def assert_gauges_follow(self, *fleet):
        """Causes an unknown outcome, and waits until each instance reports it."""
        self.blocked_keys += 1
        self.app.respond_once(CLOSE)
        self.assert_problem(fleet[0].post(f"blocked{self.blocked_keys}"), "upstream-failed")
        changed = time.monotonic()
        for proxy in fleet:
            self.wait(lambda proxy=proxy: proxy.metric("oncegate_blocked_keys") == self.blocked_keys,
                      f"{proxy.name} reports the blocked key", 2 * DEFAULT_TIMEOUT)
            self.assertEqual(proxy.metric("oncegate_records", state="unknown"), self.blocked_keys)
        assert_time_limit(time.monotonic() - changed, MAX_AGE_SECONDS, "the update of the gauges")

    def assert_records_expire(self):
        self.insert_records("SELECT sha256('old') full_id, 'old' route, 'not_replayable'::record_state state, "
                            "now_ms() - 400000 created_ms, 0 lease_until_ms, now_ms() - 360000 expires_ms, 1000 ttl_ms")
        self.wait(lambda: not self.observer.execute("SELECT FROM records WHERE route = 'old'").rowcount,
                  "the expired record is deleted", 2 * DEFAULT_TIMEOUT)

    def assert_separate_from_requests(self, proxy, statement):
        sessions, for_requests = proxy.link.sessions_with(statement), proxy.link.sessions_with("claim")
        self.assertTrue(sessions and for_requests)
        self.assertEqual(sessions & for_requests, set(), f"{statement} ran on a request connection")


class PublishedCounts(CountsCase):
    @pytest.mark.default
    @pytest.mark.timed
    def test_instance_exports_the_gauges_without_counting(self):
        leader, other = self.instance(), self.instance()
        counts = self.calls(other, "count_records")  # An instance may count once at startup.
        self.assert_pays(other, 3)
        self.assert_gauges_follow(leader, other)
        self.assert_metric(other, 3, "oncegate_records", state="completed")
        self.assertEqual(self.calls(other, "count_records"), counts)
        self.assertGreater(self.calls(leader, "count_records"), 1)

    def test_blocked_and_unknown_keys_are_omitted_if_the_exact_count_times_out(self):
        leader, other = self.instance(), self.instance()
        counts = self.calls(other, "count_records")
        self.wait(lambda: b"\noncegate_blocked_keys 0" in other.admin("/metrics").body, "the exact count is exported")
        self.observer.execute(SLOW_EXACT_COUNT)
        self.assert_pays(other, 3)
        for proxy in (leader, other):
            self.wait(lambda proxy=proxy: proxy.metric("oncegate_records", state="completed") == 3
                      and b"\noncegate_blocked_keys " not in proxy.admin("/metrics").body,
                      f"{proxy.name} exports only the estimates", 2 * DEFAULT_TIMEOUT)
            self.assertNotIn(b'oncegate_records{state="unknown"}', proxy.admin("/metrics").body)
            self.assertCountEqual(proxy.admin_request("GET", "/v1/overview").json()["store"]["records"],
                                  ["undelivered", "running", "queued", "oldest_queued_seconds"])
        self.assertEqual(self.calls(other, "count_records"), counts)

    def test_instance_exports_the_gauges_of_the_queue(self):
        leader = self.instance({"delivery": "async", "unknown_outcome": "hold"})
        other = self.instance({"delivery": "async", "unknown_outcome": "hold"})
        counts = self.calls(other, "count_records")
        self.app.respond_with(response_bytes(429, b"", [("Retry-After", "600")]))
        self.app.respond_once(CLOSE)
        self.assertEqual([leader.post(key).status for key in "abc"], [202] * 3)
        self.wait(lambda: [other.metric(f"oncegate_{name}") for name in ("queued_requests", "dead_letters")] == [2, 1],
                  "two queued requests and a dead letter")
        self.wait(lambda: other.metric("oncegate_oldest_queued_request_age_seconds") > 0, "the age of the queue")
        self.assertEqual(self.calls(other, "count_records"), counts)

    def test_counts_and_searches_do_not_use_a_request_connection(self):
        proxy = self.instance()
        self.assert_pays(proxy, 1)
        self.assertEqual(proxy.admin_request("GET", "/v1/records").status, 200)
        self.wait_for_calls(proxy, "count_records", 1)
        for statement in ("count_open_records", "list_newest"):
            self.assert_separate_from_requests(proxy, statement)

    @pytest.mark.full  # PostgreSQL's statistics can take ten seconds to settle.
    def test_instance_enforces_max_size_without_counting(self):
        """Only the leader stores large responses, so the other instance can only know the size from the leader."""
        leader, other = self.instance(), self.instance(store={"max_size": "2MiB"})
        counts = self.calls(other, "count_records")
        self.assert_pays(other, 1)
        self.app.respond_with(response_bytes(201, os.urandom(60_000)))
        self.assert_pays(leader, 70)
        self.wait(lambda: "raise store.max_size" in other.stderr_text(), "the warning", 2 * DEFAULT_TIMEOUT)
        self.app.respond_with(response_bytes(201))
        self.wait(lambda: not self.pay(other), "a new key is refused")
        self.assert_problem(other.post("k"), "store-unavailable")
        self.assertEqual((self.app.hits("k"), self.calls(other, "count_records")), (0, counts))


@pytest.mark.full
@pytest.mark.timed
class UnusableCounts(CountsCase):
    def setUp(self):
        super().setUp()
        self.other = self.follower()

    def test_gauges_are_omitted_if_no_instance_has_a_slot_for_counting(self):
        self.observer.execute(f"ALTER ROLE {self.other.name} CONNECTION LIMIT 1")
        self.leader.kill()
        self.wait(lambda: b"\noncegate_blocked_keys " not in self.other.admin_request("GET", "/metrics").body,
                  "the outdated gauge is omitted", 2 * DEFAULT_TIMEOUT)
        self.assert_pays(self.other)
        self.assertEqual(self.other.metric("oncegate_store_errors_total", kind="unreachable"), 0)

    def assert_counts_for_itself(self):
        counts = self.calls(self.other, "count_records")
        for _ in range(2):
            self.assert_gauges_follow(self.other)
            self.assert_pays(self.other)
            self.wait_for_sessions(self.other, at_most=1)
        self.assertGreater(self.calls(self.other, "count_records"), counts)
        self.assert_separate_from_requests(self.other, "count_open_records")
        self.assertEqual(self.other.admin("/readyz").status, 200)

    def stop_publication(self, counted_ms):
        """Imitates a leader that keeps its lease but publishes nothing."""
        self.leader.kill()
        self.wait_for_sessions(self.leader, at_most=0)
        self.observer.execute(f"UPDATE maintenance_leader SET until_ms = now_ms() + 3600000, counted_ms = {counted_ms}")

    def test_missing_counts(self):
        self.stop_publication("NULL")
        self.assert_counts_for_itself()

    def test_stale_counts(self):
        self.stop_publication("counted_ms")
        self.assert_counts_for_itself()

    def test_counts_from_before_the_clock_was_set_back(self):
        self.stop_publication("now_ms() + 3600000")
        self.assert_counts_for_itself()

    def test_missing_row(self):
        self.observer.execute("DELETE FROM maintenance_leader")
        self.assert_counts_for_itself()

    def test_unreadable_counts(self):
        self.observer.execute(f"REVOKE SELECT ON maintenance_leader FROM {self.owner}; "
                              f"GRANT SELECT (one, name, until_ms) ON maintenance_leader TO {self.owner}")
        self.assert_counts_for_itself()

    def check_lock(self, query):
        with open_transaction(self.store_url(), query) as row:
            self.assertIsNotNone(row)
            self.assert_counts_for_itself()
            self.assert_records_expire()

    def test_locked_row(self):
        self.check_lock("SELECT 1 FROM oncegate.maintenance_leader FOR UPDATE")

    def test_locked_table(self):
        self.check_lock("LOCK oncegate.maintenance_leader; SELECT 1")


@pytest.mark.timed
class ChangeOfLeader(CountsCase):
    def assert_one_takes_over(self, fleet):
        self.leader.kill()
        self.assert_gauges_follow(*fleet)
        self.assert_records_expire()
        self.wait(lambda: sorted(len(self.sessions(proxy)) for proxy in fleet) == [1, 2], "one maintenance connection")

    def test_expiry_and_gauges_continue_after_the_leader_is_killed(self):
        self.assert_one_takes_over([self.follower(), self.follower()])

    @pytest.mark.full
    def test_replaced_leader_closes_its_maintenance_connection(self):
        other = self.follower()
        with self.leader.suspended():
            self.assert_records_expire()
        self.wait_for_sessions(self.leader, at_most=1)
        self.assert_gauges_follow(other, self.leader)

    @pytest.mark.full
    @unittest.skipUnless(PREVIOUS, "ONCEGATE_TEST_PREVIOUS_BIN is not set")
    def test_leader_of_the_previous_release(self):
        self.leader = self.instance(program=os.path.abspath(PREVIOUS))
        fleet = [self.follower(), self.follower()]
        self.assert_gauges_follow(self.leader, *fleet)
        self.assert_records_expire()
        self.assert_metric(self.leader, 1, "oncegate_reaped_total")
        for proxy in fleet:
            self.wait_for_sessions(proxy, at_most=1)
        self.assert_one_takes_over(fleet)


class Migration(SavedPostgresCase):
    def test_restricted_role_of_a_1_1_0_store_needs_no_new_grant(self):
        self.restore("1.1.0")
        self.query("CREATE ROLE app LOGIN; GRANT USAGE ON SCHEMA oncegate TO app; "
                   "GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA oncegate TO app; "
                   "GRANT USAGE ON ALL SEQUENCES IN SCHEMA oncegate TO app")
        app = self.upstream()
        config = self.saved_config(app)
        config["store"]["url"] = self.url.replace("//postgres@", "//app@")
        proxy = self.proxy(config, until="alive", environment=self.clock.environment)
        self.assert_problem(send(proxy, "/pay", "new"), "store-unavailable")
        proxy.assert_logged("role app needs USAGE and CREATE on schema")
        proxy.assert_logged("oncegate migrate")

        self.migrate()
        proxy.wait_for_start("ready")
        self.assertTrue(send(proxy, "/pay?currency=EUR", "binary").replayed)
        self.assertEqual(self.query("SELECT completed FROM maintenance_leader"),
                         self.query("SELECT count(*) FROM records WHERE state = 'completed'"))
        self.assert_replay_of(send(proxy, "/pay", "new"), send(proxy, "/pay", "new"))
