"""Tests pools in which consecutive transactions run on different sessions, and in which applications share prepared
statements."""

import collections
import contextlib
import os
import subprocess
import threading
import uuid
from concurrent.futures import ThreadPoolExecutor

import psycopg
import pytest

from tests.harness.cases import SystemCase
from tests.harness.http import response_bytes
from tests.harness.load import BODY, Load, unique_response
from tests.harness.pgbouncer import PgBouncer, supports_prepared_statements
from tests.harness.postgres import NO_FSYNC, Postgres, bin_directory, psql
from tests.harness.relay import Relay

pytestmark = [pytest.mark.postgres18, pytest.mark.needs("pgbouncer")]

PREVIOUS = os.environ.get("ONCEGATE_TEST_PREVIOUS_BIN")
NO_CACHE = {"cache": {"size": 0}}
ASYNC = {"delivery": "async", "unknown_outcome": "retry"}


class PoolCase(SystemCase):
    @classmethod
    def setUpClass(cls):
        cls.postgres = Postgres(NO_FSYNC).start()
        cls.addClassCleanup(cls.postgres.remove)

    def setUp(self):
        super().setUp()
        self.direct_url = self.postgres.new_database()
        self.app = self.upstream(unique_response())
        self._log_start = len(self.postgres.log_text())

    def start_pooler(self, pool, **options):
        """Starts PgBouncer, and makes it open all of its server connections."""
        self.pooler = PgBouncer(self.postgres, pool, **options).start()
        self.addCleanup(self.pooler.remove)
        with contextlib.ExitStack() as clients:
            for _ in range(pool):
                clients.enter_context(psycopg.connect(self.store_url())).execute("SELECT 1")

    def store_url(self):
        return self.pooler.url(self.direct_url)

    def instance(self, policy=None, program=None, **store):
        return self.proxy(self.config(self.app, policy, store={**NO_CACHE, **store}), program=program)

    def assert_pays(self, *proxies, count=20):
        """Sends new keys and their retries to each proxy in turn, and lists the records."""
        for _ in range(count):
            for proxy in proxies:
                key = str(uuid.uuid4())
                first = proxy.post(key, BODY)
                self.assertEqual((first.status, first.get("Idempotency-Recorded")), (201, None), first)
                self.assert_replay_of(first, proxy.post(key, BODY))
        for proxy in proxies:
            self.assert_lists(proxy)

    def assert_lists(self, proxy):
        result = proxy.keys("list")
        self.assertEqual(result.returncode, 0, result.stderr)

    def assert_no_statement_failed(self):
        """A failed statement uses up a retry even if no client sees it. On a busy machine, a lock can time out."""
        lines = self.postgres.log_text()[self._log_start:].splitlines()
        self.assertEqual([line for line in lines if "ERROR:" in line and "lock timeout" not in line], [])

    def check_transactions_that_arrive_in_parts(self):
        """A batch has one transaction for claims and another for parts of large responses. On a slow link, PgBouncer
        receives the reply to the first while it is still reading the second."""
        link = Relay(self.pooler.port, bytes_per_second=8 << 20)
        self.addCleanup(link.stop)
        url = self.store_url().replace(f":{self.pooler.port}/", f":{link.port}/")
        large = self.upstream(response_bytes(201, os.urandom(600 << 10)))
        config = self.config(self.app, store={**NO_CACHE, "url": url, "connections": 1}, server={"threads": 1},
                             upstreams={"large": {"servers": [f"http://127.0.0.1:{large.port}"]}})
        pay = config["routes"][0]
        config["routes"].insert(0, {**pay, "name": "large", "upstream": "large",
                                    "match": {**pay["match"], "path": "/large"}})
        proxy = self.proxy(config)
        with Load(self.app, [proxy], workers=8, attempts=1) as load:
            for number in range(8):
                first = proxy.post(f"large-{number}", BODY, target="/large")
                self.assertEqual((first.status, first.get("Idempotency-Recorded")), (201, None))
                self.assertEqual(proxy.post(f"large-{number}", BODY, target="/large").body, first.body)
        self.assertEqual({(result.summary, result.recorded) for result in load.all_results()}, {((201, None), True)})
        self.assertEqual(large.hits(), 8)
        self.assert_no_statement_failed()


class WithoutPreparedStatements(PoolCase):
    """PgBouncer does not manage prepared statements, as before version 1.21."""

    def start_pooler(self, pool, **options):
        if supports_prepared_statements():
            options["max_prepared_statements"] = 0
        super().start_pooler(pool, **options)

    def test_payments_succeed_in_a_rotating_pool(self):
        self.start_pooler(6, rotates=True)
        self.assert_pays(self.instance(), count=100)
        self.assert_no_statement_failed()

    def test_records_are_listed_on_a_session_that_pg_dump_has_used(self):
        self.start_pooler(1)
        proxy = self.instance()
        # pg_dump sends this before its transaction, which can then run on another session.
        psql(self.store_url(), "SELECT set_config(name, 'view, foreign-table', false) FROM pg_settings "
                               "WHERE name = 'restrict_nonsystem_relation_kind'")
        self.assert_pays(proxy, count=1)

    def test_commands_reloads_and_deliveries_succeed_in_a_rotating_pool(self):
        self.start_pooler(6, rotates=True)
        config = self.config(self.app, ASYNC, store={"migrate": "never"})
        for command in ("migrate", "check"):
            result = self.run_with_config(command, config)
            self.assertEqual(result.returncode, 0, result.stderr)
            self.assertNotIn("not checked", result.stdout + result.stderr)
        proxy = self.proxy(config)
        for number in range(10):
            self.assertEqual(proxy.post(str(uuid.uuid4()), BODY).status, 202)
            self.app.wait_for(number + 1)
            proxy.reload()
            self.assert_lists(proxy)
        self.assert_no_statement_failed()

    @pytest.mark.full
    @pytest.mark.every_build
    def test_new_connections_work_while_other_clients_keep_the_pool_busy(self):
        self.start_pooler(20)
        stop = threading.Event()

        def keep_busy():
            with psycopg.connect(self.store_url(), autocommit=True, prepare_threshold=None) as session:
                while not stop.is_set():
                    session.execute("SELECT pg_sleep(0.05)")

        with ThreadPoolExecutor(22) as others:
            clients = [others.submit(keep_busy) for _ in range(22)]
            try:
                for _ in range(5):  # Each instance opens new connections for requests and for the admin API.
                    proxy = self.instance()
                    self.assert_pays(proxy, count=2)
                    self.assertIsNone(proxy.stop())
            finally:
                stop.set()
        for client in clients:
            client.result()
        self.assert_no_statement_failed()

    def test_transaction_that_arrives_in_parts_stays_on_its_session(self):
        self.start_pooler(6, rotates=True)
        self.check_transactions_that_arrive_in_parts()


class WithPreparedStatements(PoolCase):
    """PgBouncer prepares each text once in a session, for all of its clients."""

    def setUp(self):
        if not supports_prepared_statements():
            self.skipTest("this test needs PgBouncer 1.21 or later, as in Debian 13")
        super().setUp()
        self.start_pooler(2, rotates=True, max_prepared_statements=200)

    def prepared_lookups(self):
        """Returns the number of executions of each prepared form of lookup.sql in both sessions together.

        The sessions take turns, so all lookups can run in either of them."""
        query = ("SELECT statement, generic_plans + custom_plans FROM pg_prepared_statements "
                 "WHERE starts_with(statement, 'SELECT r.id, r.full_id, now_ms()')")
        counts = collections.Counter()
        with contextlib.ExitStack() as clients:  # Each open transaction keeps its session.
            for _ in range(2):
                counts.update(dict(clients.enter_context(psycopg.connect(self.store_url())).execute(query).fetchall()))
        return list(counts.values())

    def test_two_schemas_each_have_their_own_prepared_statements(self):
        first = self.instance(schema="first")
        self.assert_pays(first)
        self.assert_pays(first, self.instance(schema="second"))
        self.assertEqual([count > 1 for count in self.prepared_lookups()], [True, True])
        self.assert_no_statement_failed()

    def test_transaction_that_arrives_in_parts_stays_on_its_session(self):
        self.check_transactions_that_arrive_in_parts()

    def check_restore(self, url):
        proxy = self.instance()
        self.assert_pays(proxy)
        first = proxy.post("k", BODY)
        self.assertIsNone(proxy.stop())
        dump = f"{self.directory}/oncegate.dump"
        for program, *arguments in (("pg_dump", "--schema=oncegate", "--format=custom", f"--file={dump}", url),
                                    ("pg_restore", "--clean", "--if-exists", f"--dbname={url}", dump)):
            subprocess.run([f"{bin_directory()}/{program}", *arguments], check=True)
        proxy.restart()
        self.assert_replay_of(first, proxy.post("k", BODY))
        self.assert_pays(proxy)
        self.assertNotIn("restore", proxy.stderr_text())
        self.assert_no_statement_failed()

    def test_instance_works_after_a_restore_on_the_server(self):
        self.check_restore(self.direct_url)

    def test_instance_works_after_a_restore_through_the_pooler(self):
        self.check_restore(self.store_url())

    def test_instance_continues_when_the_pooler_stops_managing_statements(self):
        proxy = self.instance()
        self.assert_pays(proxy)
        self.pooler.command("SET max_prepared_statements = 0")
        self.assert_pays(proxy)

    def test_instance_continues_when_a_column_gets_another_type(self):
        """PgBouncer keeps the outdated statement, even if a client prepares the text under a new name."""
        proxy = self.instance()
        proxy.reload()
        psql(self.direct_url, "ALTER TABLE oncegate.maintenance_leader ALTER in_flight TYPE integer",
             "ALTER TABLE oncegate.routes ALTER settings TYPE varchar")
        proxy.reload()
        self.assert_pays(proxy)
        self.assertNotIn("cached plan", proxy.stderr_text())

    def test_previous_release_shares_the_pool(self):
        if not PREVIOUS:
            self.skipTest("ONCEGATE_TEST_PREVIOUS_BIN is not set")
        other = self.instance(schema="other")
        self.assert_pays(other)
        self.assert_pays(other, self.instance(program=PREVIOUS), self.instance())
        self.assert_no_statement_failed()
