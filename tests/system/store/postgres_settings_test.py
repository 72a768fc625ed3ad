"""Tests databases whose privileges or default settings differ from those of a new PostgreSQL installation."""

import os
import signal

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.load import BODY, unique_response
from tests.harness.pgbouncer import PgBouncer
from tests.harness.postgres import NO_FSYNC, Postgres, psql
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

pytestmark = [pytest.mark.postgres18, pytest.mark.ci]

SAME_KEY_CLIENTS = 30


class SettingsCase(SystemCase):
    owner = "postgres"

    @classmethod
    def setUpClass(cls):
        cls.postgres = Postgres(NO_FSYNC).start()
        cls.addClassCleanup(cls.postgres.remove)
        cls.postgres.sql("postgres", "CREATE ROLE app LOGIN")

    def setUp(self):
        super().setUp()
        self.postgres.ensure_running()
        self.direct_url = self.postgres.new_database(self.owner)
        self.database = self.direct_url.rpartition("/")[2]
        self.pooler = None

    def store_url(self):
        return self.pooler.url(self.direct_url) if self.pooler else self.direct_url

    def use_pooler(self):
        self.pooler = PgBouncer(self.postgres, 4).start()
        self.addCleanup(self.pooler.remove)

    def replace_pooled_sessions(self):
        """Makes PgBouncer open new server sessions, which lack any setting that the proxy made when it connected."""
        if self.pooler:
            self.postgres.sql("pgbouncer", "RECONNECT", port=self.pooler.port)

    def start_request(self, proxy, key):
        connection = proxy.connect()
        self.addCleanup(connection.close)
        connection.send(request_bytes("POST", "/pay", keyed(key), BODY))
        return connection


@pytest.mark.full
@pytest.mark.every_build
class Readiness(SettingsCase):
    owner = "app"

    def check_not_ready_until_restored(self, prevent_claims, restore):
        """Sends no keyed request until /readyz has changed, because an unready instance receives no traffic."""
        upstream, proxy = self.setup_pair()
        prevent_claims()
        wait_until(lambda: proxy.admin("/readyz").status == 503, "/readyz returns 503")
        self.assertEqual(psql(self.direct_url, "SELECT count(*) FROM oncegate.records"), "0")
        self.assert_problem(proxy.post('"rejected"', BODY), "store-unavailable")
        self.assertEqual((proxy.admin("/readyz").status, proxy.admin("/healthz").status), (503, 200))
        restore()
        wait_until(lambda: proxy.admin("/readyz").status == 200, "/readyz returns 200")
        first = wait_until(lambda: (response := proxy.post('"k"', BODY)).status == 201 and response, "a claim succeeds")
        self.assert_replay_of(first, proxy.post('"k"', BODY))
        self.assertEqual(upstream.hits(), 1)

    def set_read_only(self, value):
        psql(f"postgresql://postgres@127.0.0.1:{self.postgres.port}/postgres",
             f"ALTER SYSTEM SET default_transaction_read_only = {value}", "SELECT pg_reload_conf()")

    def test_not_ready_without_insert_privilege(self):
        """The database answers queries, but the claim statement cannot run."""
        self.check_not_ready_until_restored(
            lambda: self.postgres.sql(self.database, "REVOKE INSERT ON oncegate.records FROM app"),
            lambda: self.postgres.sql(self.database, "GRANT INSERT ON oncegate.records TO app"))

    def test_new_instance_is_not_ready_without_insert_privilege(self):
        """A startup probe must not accept an instance that rejects every keyed request."""
        upstream, first = self.setup_pair()
        self.assertIsNone(first.stop())
        self.postgres.sql(self.database, "REVOKE INSERT ON oncegate.records FROM app")
        proxy = self.proxy(self.config(upstream), until="alive")
        self.assertEqual(proxy.admin("/readyz").status, 503)
        self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        self.assertEqual(proxy.admin("/readyz").status, 503)
        self.postgres.sql(self.database, "GRANT INSERT ON oncegate.records TO app")
        wait_until(lambda: proxy.admin("/readyz").status == 200, "/readyz returns 200")

    def test_not_ready_while_database_is_read_only(self):
        """The database answers queries, but the claim statement cannot run."""
        self.addCleanup(self.set_read_only, "off")
        self.check_not_ready_until_restored(lambda: self.set_read_only("on"), lambda: self.set_read_only("off"))


class SerializableByDefault(SettingsCase):
    """At this isolation level, concurrent claims of one key would fail with a serialization error."""

    def check_concurrent_duplicates(self):
        self.postgres.sql("postgres",
                          f"ALTER DATABASE {self.database} SET default_transaction_isolation = serializable")
        self.assertEqual(psql(self.store_url(), "SHOW transaction_isolation"), "serializable")
        upstream = self.upstream(unique_response())
        proxies = [self.proxy(self.config(upstream)) for _ in range(3)]
        self.replace_pooled_sessions()
        for number in range(20):
            key = f'"{number}"'
            connections = [self.start_request(proxies[client % 3], key) for client in range(SAME_KEY_CLIENTS)]
            responses = [connection.receive() for connection in connections]
            for connection in connections:
                connection.close()
            self.assertLessEqual({response.summary() for response in responses}, {(201, None), (409, "in-flight")})
            first, = (response for response in responses if response.status == 201 and not response.replayed)
            self.assertEqual(first.all("Idempotency-Recorded"), [])
            for proxy in proxies:
                self.assert_replay_of(first, proxy.post(key, BODY))
            self.assertEqual(upstream.hits(key), 1)

    def test_concurrent_duplicates_execute_once(self):
        """The URL has no options."""
        self.check_concurrent_duplicates()

    @pytest.mark.needs("pgbouncer")
    def test_concurrent_duplicates_execute_once_through_pgbouncer(self):
        """In transaction mode, a session setting does not apply to the proxy's later transactions."""
        self.use_pooler()
        self.check_concurrent_duplicates()


@pytest.mark.needs("pgbouncer")
class AsynchronousCommitByDefault(SettingsCase):
    """The role has `synchronous_commit = off`, and the proxy connects through PgBouncer. The tests suspend the WAL
    writer, so an asynchronous commit stays in shared memory and a crash discards it."""

    def setUp(self):
        super().setUp()
        psql(self.direct_url, "CREATE TABLE control ()",
             f"ALTER ROLE postgres IN DATABASE {self.database} SET synchronous_commit = off")
        self.use_pooler()

    def start_without_wal_writer(self, *steps):
        upstream, proxy = self.setup_pair(*steps, store={"cache": {"size": 0}})
        self.replace_pooled_sessions()
        self.postgres.sql("postgres", "CHECKPOINT")  # The WAL writer holds no lock if it has nothing to write.
        self.wal_writer = int(self.find_wal_writer())
        os.kill(self.wal_writer, signal.SIGSTOP)
        self.addCleanup(self.kill_wal_writer)
        return upstream, proxy

    def find_wal_writer(self):
        return self.postgres.sql("postgres", "SELECT pid FROM pg_stat_activity WHERE backend_type = 'walwriter'")

    def kill_wal_writer(self):
        """Kills the suspended WAL writer, and then crashes the server."""
        if self.wal_writer:
            os.kill(self.wal_writer, signal.SIGKILL)
            self.wal_writer = None
            self.postgres.crash()

    def crash_and_restart(self, proxy):
        proxy.kill()  # A later synchronous commit would also write the earlier commits to disk.
        psql(self.direct_url, "INSERT INTO control DEFAULT VALUES")
        self.kill_wal_writer()
        self.postgres.start()
        self.assertEqual(psql(self.direct_url, "SELECT count(*) FROM control"), "0",
                         "the crash must discard an asynchronous commit")
        proxy.restart()

    def test_claim_survives_crash(self):
        """A request that reached the upstream is not forwarded again."""
        upstream, proxy = self.start_without_wal_writer()
        upstream.respond_once(Gate(), response_bytes(201, b"late"))
        self.start_request(proxy, '"k"')
        upstream.wait_for(1)
        self.crash_and_restart(proxy)
        self.assert_problem(proxy.post('"k"', BODY), "in-flight")
        self.assertEqual(upstream.hits(), 1)

    def test_response_survives_crash(self):
        """A response that the client received is replayed."""
        upstream, proxy = self.start_without_wal_writer(unique_response())
        first = proxy.post('"k"', BODY)
        self.crash_and_restart(proxy)
        self.assert_replay_of(first, proxy.post('"k"', BODY))
        self.assertEqual(upstream.hits(), 1)
