"""Tests PgBouncer in transaction mode, with fewer server sessions than proxy connections."""

import time

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes
from tests.harness.load import BODY, Load, report, unique_response
from tests.harness.pgbouncer import PgBouncer
from tests.harness.postgres import NO_FSYNC, Postgres, psql
from tests.harness.waiting import wait_until

pytestmark = [pytest.mark.postgres18, pytest.mark.needs("pgbouncer")]

POOL_SIZE = 2
SAME_KEY_CLIENTS = 30


class Pooled(SystemCase):
    @classmethod
    def setUpClass(cls):
        cls.postgres = Postgres(NO_FSYNC).start()
        cls.addClassCleanup(cls.postgres.remove)

    def setUp(self):
        super().setUp()
        self.postgres.ensure_running()
        self._direct = self.postgres.new_database()
        self.pooler = self.new_pooler(POOL_SIZE)

    def new_pooler(self, pool):
        pooler = PgBouncer(self.postgres, pool).start()
        self.addCleanup(pooler.remove)
        return pooler

    def store_url(self):
        return self.pooler.url(self._direct)

    def start_proxies(self, count, **store):
        upstream = self.upstream(unique_response())
        config = self.config(upstream, store=store)
        return upstream, [self.proxy(config, f"proxy{number}") for number in range(count)]

    def server_sessions(self):
        return len(self.postgres.sessions(self._direct.rpartition("/")[2]))

    @pytest.mark.full
    @pytest.mark.every_build
    def test_idle_instance_is_not_ready_while_claims_would_fail(self):
        """Most probes through a pooler only read, but none of those may hide or end a failure of the writes."""
        _, (proxy,) = self.start_proxies(1)
        psql(self._direct, "ALTER TABLE oncegate.records ADD CONSTRAINT no_claims CHECK (false) NOT VALID")
        wait_until(lambda: proxy.admin("/readyz").status == 503, "the instance is not ready")

        def probes():
            self.assertEqual(proxy.admin("/readyz").status, 503)
            return proxy.metric("oncegate_store_duration_seconds_count", operation="probe")

        before = probes()
        wait_until(lambda: probes() >= before + 2, "two more probes have run", pause_seconds=0.1)
        psql(self._direct, "ALTER TABLE oncegate.records DROP CONSTRAINT no_claims")
        wait_until(lambda: proxy.admin("/readyz").status == 200, "the instance is ready")

    def test_three_instances_share_two_sessions(self):
        """A statement may run in a session where it was not prepared. This must not cause errors."""
        upstream, proxies = self.start_proxies(3)
        with Load(upstream, proxies, workers=9) as load:
            load.wait_for(400)
            self.assertLessEqual(self.server_sessions(), POOL_SIZE)
        self.assertEqual({result.summary for result in load.all_results()} - {(201, None), (409, "in-flight")}, set())
        self.assertEqual(load.verify(self), [])
        errors = {kind: sum(proxy.metric("oncegate_store_errors_total", kind=kind) for proxy in proxies)
                  for kind in ("unreachable", "timeout", "refused", "overloaded")}
        self.assertEqual(errors, dict.fromkeys(errors, 0))
        # A warning for each transaction would fill the server's log, and on Citus would fail the transaction.
        self.assertNotIn("WARNING", self.postgres.log_text())

    def test_concurrent_duplicates_across_instances_execute_once(self):
        """Each of 20 keys is sent by 30 clients at the same time."""
        upstream, proxies = self.start_proxies(3)
        connections = [Connection(proxies[number % 3].port) for number in range(SAME_KEY_CLIENTS)]
        self.addCleanup(lambda: [connection.close() for connection in connections])
        for number in range(20):
            key = f'"same-{number}"'
            for connection in connections:
                connection.send(request_bytes("POST", "/pay", keyed(key), BODY))
            responses = [connection.receive() for connection in connections]
            self.assertEqual(upstream.hits(key), 1, key)
            self.assertEqual({response.summary() for response in responses} - {(201, None), (409, "in-flight")}, set())
            self.assertEqual(len({response.body for response in responses if response.status == 201}), 1)

    @pytest.mark.full
    @pytest.mark.every_build
    def test_prepared_statements_do_not_accumulate(self):
        """Pooled sessions outlive the proxy's connections, so their prepared statements must be bounded."""
        upstream, proxies = self.start_proxies(2)
        with Load(upstream, proxies) as load:
            for _ in range(5):
                load.wait_for(60)
        load.verify(self)
        statements = [int(self.query_via_pooler("SELECT count(*) FROM pg_prepared_statements")) for _ in range(10)]
        self.assertLess(max(statements), 200)
        report(self, max_prepared_statements=max(statements), requests=len(load.all_results()))

    def query_via_pooler(self, text):
        return self.postgres.sql(self._direct.rpartition("/")[2], text, port=self.pooler.port)

    @pytest.mark.timed
    def test_recovers_after_pooler_is_stopped_or_killed(self):
        """Requests get 503 while PgBouncer is down."""
        upstream, proxies = self.start_proxies(2, timeout="1s")
        with Load(upstream, proxies) as load:
            for stop in (self.pooler.stop, self.pooler.kill):
                load.wait_for(40)
                stop()
                load.wait_for(20, (503, "store-unavailable"))
                self.pooler.start()
                seconds = load.wait_for_recovery(time.monotonic())
                report(self, seconds_to_first_success=round(seconds, 3))
            load.wait_for(40)
        load.verify(self)

    def test_recovers_after_server_restart_behind_pooler(self):
        """PgBouncer stays up, so the proxy receives PgBouncer's errors instead of PostgreSQL's."""
        upstream, proxies = self.start_proxies(2, timeout="1s")
        with Load(upstream, proxies) as load:
            load.wait_for(40)
            self.postgres.crash()
            load.wait_for(20, (503, "store-unavailable"))
            self.postgres.start()
            # PgBouncer reconnects after server_login_retry, which the harness lowers from 15 s to 1 s.
            seconds = load.seconds_until_first(time.monotonic())
            load.wait_for(40)
        load.verify(self)
        report(self, seconds_to_first_success=round(seconds, 3))
