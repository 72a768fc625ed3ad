"""Tests that locks of other transactions, and a limit on connections, affect no unrelated key."""

from concurrent.futures import ThreadPoolExecutor

import pytest
import psycopg
from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.external_postgres import external_is_citus
from tests.harness.http import response_bytes
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.ci

LOCKED_KEYS = 20  # More than the default number of connections.


class Locks(OnPostgres, SystemCase):
    def hold(self, statement):
        """Runs `statement` in a transaction that stays open, and returns its connection."""
        connection = psycopg.connect(self.store_url(), options=f"-c search_path={self.schema}")
        self.addCleanup(connection.close)
        if external_is_citus():
            connection.execute("SELECT in_each_partition(%s)", [statement])
        else:
            connection.execute(statement)
        return connection

    def assert_serves(self, proxy, prefix, keys):
        with ThreadPoolExecutor(8) as pool:
            statuses = pool.map(lambda number: proxy.post(f"{prefix}{number}").status, range(keys))
            self.assertEqual(set(statuses), {201})

    def check_locked_records(self, connections):
        gate, upstream = Gate(), self.upstream()
        proxy = self.proxy(self.config(upstream, {"lease": "3s"}, server={"threads": 1},
                                       store={"timeout": "60s", "connections": connections}))
        for _ in range(LOCKED_KEYS):
            upstream.respond_once(gate, response_bytes(200))
        with ThreadPoolExecutor(LOCKED_KEYS) as pool:
            locked = [pool.submit(proxy.post, f"locked{number}") for number in range(LOCKED_KEYS)]
            upstream.wait_for(LOCKED_KEYS)
            holder = self.hold("SELECT FROM records FOR UPDATE")
            gate.set()
            try:
                self.assert_serves(proxy, "other", 100)
                self.assertFalse(any(request.done() for request in locked))
                self.assertEqual(proxy.admin("/readyz").status, 200)
            finally:
                holder.rollback()
            self.assertEqual({request.result().status for request in locked}, {200})
        self.assertTrue(all(proxy.post(f"locked{number}").replayed for number in range(LOCKED_KEYS)))
        self.assertEqual(upstream.hits(), LOCKED_KEYS + 100)

    @pytest.mark.default
    def test_other_keys_are_served_while_records_are_locked(self):
        self.check_locked_records(connections=0)

    def test_other_keys_are_served_with_one_connection(self):
        self.check_locked_records(connections=1)

    def test_response_is_recorded_after_a_lock_that_outlasts_the_timeout(self):
        gate = Gate()
        upstream = self.upstream(gate, response_bytes(200))
        proxy = self.proxy(self.config(upstream, store={"timeout": "1s"}))
        with ThreadPoolExecutor(1) as pool:
            request = pool.submit(proxy.post, "k")
            upstream.wait_for(1)
            holder = self.hold("SELECT FROM records FOR UPDATE")
            gate.set()
            self.assertEqual(request.result().status, 200)
        wait_until(lambda: proxy.metric("oncegate_store_errors_total", kind="locked"), "the write fails")
        holder.rollback()
        wait_until(lambda: proxy.post("k").replayed, "the response is recorded")
        self.assertEqual(upstream.hits(), 1)

    def test_locked_record_is_not_an_outage_for_store_down_pass(self):
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, {"store_down": "pass"}, store={"timeout": "1s"}))
        self.assertEqual(proxy.post("k").status, 201)
        holder = self.hold("UPDATE records SET note = 'edited'")
        self.assert_problem(proxy.post("k"), "store-unavailable")
        holder.rollback()
        self.assertTrue(proxy.post("k").replayed)
        self.assertEqual(upstream.hits(), 1)

    def check_new_connection_to_locked_table(self, table):
        """Call this once per test. After a lock the proxy is still reconnecting, and a session that ends while it is
        being opened is a real outage."""
        self.require_single_server("this test ends the proxy's sessions on one server")
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, {"store_down": "pass"}, store={"timeout": "1s", "cache": {"size": 0}}))
        keys = [f"k{number}" for number in range(30)]
        self.assert_serves(proxy, "k", len(keys))
        self.sql("SELECT pg_terminate_backend(pid, 10000) FROM pg_stat_activity "
                 "WHERE datname = current_database() AND application_name = 'oncegate'")
        holder = self.hold(f"LOCK {table}")
        with ThreadPoolExecutor(len(keys)) as pool:
            list(pool.map(proxy.post, keys))
        holder.rollback()
        self.assertEqual(upstream.hits(), len(keys))

    def test_lock_that_fails_the_schema_check_is_not_an_outage(self):
        self.check_new_connection_to_locked_table("schema_migrations")

    def test_lock_that_fails_the_preparation_of_a_statement_is_not_an_outage(self):
        self.check_new_connection_to_locked_table("responses")

    def test_refused_additional_connections_cause_no_error(self):
        role = f"limited_{id(self)}"
        self.postgres.sql("postgres", f"CREATE ROLE {role} LOGIN")
        self._url = self.postgres.new_database(role)
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, server={"threads": 1}, store={"timeout": "20s"}))
        self.postgres.sql("postgres", f"ALTER ROLE {role} CONNECTION LIMIT 0")
        # On a slow machine, only a call that has waited 100 ms opens a second connection.
        database = self._url.rpartition("/")[2]
        self.postgres.sql(database, """
            CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(.3); RETURN NULL; END';
            CREATE TRIGGER delay BEFORE INSERT ON oncegate.records EXECUTE FUNCTION delay()""")
        self.assert_serves(proxy, "slow", 20)
        self.postgres.sql(database, "DROP FUNCTION delay CASCADE")
        self.assert_serves(proxy, "key", 200)
        wait_until(lambda: f'too many connections for role "{role}"' in self.postgres.log_text(),
                   "the proxy has tried to open another connection")
