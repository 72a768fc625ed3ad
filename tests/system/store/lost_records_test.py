"""Tests that an instance reports the records that a failover has lost, and notices a replaced schema."""

import contextlib
import datetime
import time

import psycopg
import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.external_postgres import drop_store
from tests.harness.failover_case import AsynchronousFailoverCase
from tests.harness.http import response_bytes
from tests.harness.load import Load, unique_response
from tests.harness.pgbouncer import PgBouncer
from tests.harness.postgres import bin_directory
from tests.harness.programs import run
from tests.harness.waiting import wait_until

pytestmark = [pytest.mark.early, pytest.mark.ci]

NO_CACHE = {"cache": {"size": 0}}


def store_overview(proxy):
    return proxy.admin_request("GET", "/v1/overview").json()["store"]


def wait_for_probes(proxy, count):
    def probes():
        return proxy.metric("oncegate_store_duration_seconds_count", operation="probe")

    total = probes() + count
    wait_until(lambda: probes() >= total, f"{count} more probes", pause_seconds=0.05)


@pytest.mark.postgres18
class Failover(AsynchronousFailoverCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream(unique_response())

    def instance(self, policy=None, **store):
        return self.proxy(self.config(self.app, policy, store={**NO_CACHE, **store}))

    def pay(self, proxy, prefix, count, status=201):
        self.assertEqual([proxy.post(f"{prefix}{number}").status for number in range(count)], [status] * count)

    def creation_time(self, proxy, key):
        return proxy.admin_request("POST", "/v1/records/lookup", {"route": "pay", "key": key}).json()["created_at"]

    def test_each_instance_reports_its_lost_payments_or_events(self):
        payments = self.instance()
        receiver = self.upstream(response_bytes(429, b"", [("Retry-After", "600")]))
        events = self.proxy(self.config(receiver, {"delivery": "async", "unknown_outcome": "retry"},
                                        store={"schema": "events"}))
        unaffected = self.instance()
        for proxy, status in ((payments, 201), (events, 202), (unaffected, 201)):
            self.pay(proxy, f"{proxy.name}-kept", 3, status)
        self.stop_replication()
        self.pay(payments, "lost", 40)
        self.pay(events, "lost", 20, 202)
        earliest = {proxy: self.creation_time(proxy, "lost0") for proxy in (payments, events)}
        self.fail_over()

        for proxy, count in ((payments, 40), (events, 20)):
            self.assertEqual(self.wait_for_report(proxy), (str(count), earliest[proxy]))
            proxy.assert_logged("troubleshooting.md#lost-records")
            self.assert_metric(proxy, count, "oncegate_lost_records_total")
            self.assertEqual(store_overview(proxy)["lost_records"],
                             {"count": count, "earliest_created_at": earliest[proxy], "lower_bound": False})
        self.assertEqual(self.standby.sql("postgres", "SELECT count(*) FROM oncegate.records"), "6")
        self.assertEqual(payments.admin("/readyz").status, 200)
        self.assertFalse(payments.post("lost0").replayed)
        self.assertEqual(self.loss_reports(unaffected), [])

    def test_routes_that_were_lost_with_the_records_are_stored_again(self):
        result = self.run_with_config("migrate", self.config(self.app))
        self.assertEqual(result.returncode, 0, result)
        self.stop_replication()
        proxy = self.instance()
        self.pay(proxy, "lost", 1)
        self.fail_over()
        wait_until(lambda: self.standby.sql("postgres", "SELECT count(*) FROM oncegate.routes") == "1",
                   "the instance stores its route again", pause_seconds=0.05)

    def check_failover_without_an_error(self, proxy, switch):
        """The standby is promoted while the primary still runs. All records of the instance are lost."""
        self.stop_replication()
        self.pay(proxy, "lost", 5)
        earliest = self.creation_time(proxy, "lost0")
        self.standby.promote()
        self.address.forward_to(self.standby.port)
        with proxy.suspended():
            switch()
        self.assertEqual(self.wait_for_report(proxy), ("at least 5", f"{earliest} or earlier"))

    def test_loss_is_reported_if_the_connection_ends_while_it_is_idle(self):
        self.check_failover_without_an_error(self.instance(timeout="60s"), self.primary.stop)

    @pytest.mark.needs("pgbouncer")
    def test_loss_is_reported_if_pgbouncer_keeps_the_connection(self):
        pooler = PgBouncer(self.address, 2).start()
        self.addCleanup(pooler.remove)
        proxy = self.instance(url=pooler.url(self.store_url()), timeout="60s")
        self.check_failover_without_an_error(proxy, lambda: pooler.command("RECONNECT"))
        self.assertNotIn('"level":"warning","message":"store: ', proxy.stderr_text())

    def test_reports_of_two_busy_instances_add_up_to_the_missing_records(self):
        proxies = [self.instance(timeout="2s"), self.instance(timeout="2s")]
        records = "SELECT encode(id, 'hex') || created_ms FROM oncegate.records"
        with Load(self.app, proxies, attempts=3) as load:
            load.wait_for(30)
            self.stop_replication()
            load.wait_for(120)
            # A claim does not count if its result is lost with the connection, so none may be in progress.
            with contextlib.closing(psycopg.connect(host="127.0.0.1", port=self.primary.port, user="postgres")) as lock:
                lock.execute("LOCK oncegate.records")
                committed = {row for row, in lock.execute(records)}
                for proxy in proxies:
                    self.assert_problem(proxy.post("locked"), "store-unavailable")
                self.fail_over()
            load.wait_for(30)
            reported = sum(int(self.wait_for_report(proxy)[0]) for proxy in proxies)
        self.assertEqual(reported, len(committed - set(self.standby.sql("postgres", records).split())))

    def test_restart_crash_and_switchover_cause_no_report(self):
        """The newest keys have expired, were refused by the service, or were released by an operator."""
        config = self.config(self.app, store=NO_CACHE)
        pay = config["routes"][0]
        config["routes"].insert(0, {**pay, "name": "short", "match": {**pay["match"], "path": "/short"},
                                    "idempotency": {**pay["idempotency"], "ttl": "1s", "lease": "1s"}})
        proxy = self.proxy(config)

        def switch_over():
            self.stop_replication()
            self.fail_over()

        changes = (lambda: (self.primary.stop(), self.primary.start()),
                   lambda: (self.primary.crash(), self.primary.start()), switch_over)
        for number, change in enumerate(changes):
            self.pay(proxy, f"kept{number}-", 10)
            proxy.post(f"released{number}")
            release = proxy.keys("release", "--route", "pay", "--key", f"released{number}", "--state", "completed",
                                 "--reason", "test")
            self.assertEqual(release.returncode, 0, release)
            self.app.respond_once(response_bytes(429))
            self.assertEqual(proxy.post(f"refused{number}").status, 429)
            proxy.post(f"expired{number}", target="/short")
            wait_for_probes(proxy, 2)
            reads = proxy.metric("oncegate_store_duration_seconds_count", operation="lookup")
            change()
            wait_until(lambda reads=reads: proxy.metric("oncegate_store_duration_seconds_count", operation="lookup")
                       > reads, "the instance reads its newest record", pause_seconds=0.05)
            wait_for_probes(proxy, 2)
            self.assertEqual(proxy.metric("oncegate_store_duration_seconds_count", operation="lookup"), reads + 1)
        self.assertEqual((self.loss_reports(proxy), store_overview(proxy)["lost_records"]), ([], None))


@on_both_stores
class CreationTime(SystemCase):
    def test_only_a_new_store_has_another_creation_time(self):
        def creation_time(proxy):
            created = datetime.datetime.fromisoformat(store_overview(proxy)["created_at"]).timestamp()
            self.assertEqual(proxy.metric("oncegate_store_created_timestamp_seconds"), int(created))
            return created

        started = int(time.time())
        _, proxy = self.setup_pair()
        created = creation_time(proxy)
        self.assertTrue(started <= created <= time.time(), (started, created))
        wait_until(lambda: time.time() > created + 1, "a new store would have another time")
        proxy.stop()
        self.assertEqual(creation_time(proxy.restart()), created)
        self.assertGreater(creation_time(self.setup_pair()[1]), created)


class ReplacedSchema(OnPostgres, SystemCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream(unique_response())

    def assert_scope_change_is_refused(self, proxy):
        wait_until(lambda: self.sql("SELECT count(*) FROM routes") == "1", "the instance stores its route again")
        first = wait_until(lambda: (response := proxy.post("k")).status == 201 and response, "a key is accepted")
        proxy.reload(self.config(self.app, {"scope": ["route", "path"]}), expect="failure")
        self.assert_replay_of(first, proxy.post("k"))

    def replace_between_two_probes(self, proxy, replace):
        with proxy.suspended():
            wait_until(lambda: self.sql("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity "
                                        "WHERE datname = current_database() AND application_name = 'oncegate' "
                                        "AND xact_start IS NOT NULL") == "0", "the proxy holds no lock")
            replace()

    def test_routes_are_stored_again_after_the_instance_has_noticed_the_loss(self):
        proxy = self.proxy(self.config(self.app))
        drop_store(self.store_url(), self.schema)
        proxy.assert_logged("the store has no schema")
        self.migrate()
        self.assert_scope_change_is_refused(proxy)

    def test_replacement_is_noticed_if_no_call_fails(self):
        self.require_own_server()
        proxy = self.proxy(self.config(self.app))
        created = store_overview(proxy)["created_at"]
        self.replace_between_two_probes(proxy, lambda: (drop_store(self.store_url(), self.schema), self.migrate()))
        self.assert_scope_change_is_refused(proxy)
        proxy.assert_logged("the store has been replaced")
        self.assertGreater(store_overview(proxy)["created_at"], created)

    def test_routes_are_stored_again_after_the_restore_of_an_earlier_backup(self):
        self.require_own_server()
        self.migrate()
        dump = run(f"{bin_directory()}/pg_dump", "--schema=oncegate", "--format=custom", self.store_url())
        proxy = self.proxy(self.config(self.app))
        created = store_overview(proxy)["created_at"]
        self.replace_between_two_probes(proxy, lambda: run(
            f"{bin_directory()}/pg_restore", "--clean", "--if-exists", f"--dbname={self.store_url()}", stdin=dump))
        self.assert_scope_change_is_refused(proxy)
        self.assertEqual(store_overview(proxy)["created_at"], created)
