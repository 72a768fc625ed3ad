"""Tests a TCP relay that keeps its client's connection open after it has lost the other side. The relay's kernel
acknowledges TCP keepalives, so only the database can tell such a connection from one whose session has stalled."""

import contextlib
import time

import psycopg
import pytest

from tests.harness.cases import SystemCase
from tests.harness.load import Load, report, unique_response
from tests.harness.pgbouncer import PgBouncer
from tests.harness.postgres import NO_FSYNC, Postgres
from tests.harness.relay import Relay
from tests.harness.waiting import let_time_pass, wait_until

pytestmark = [pytest.mark.early, pytest.mark.postgres18, pytest.mark.full, pytest.mark.every_build]

LOSSES = 5
UNAVAILABLE = (503, "store-unavailable")
HIDE_ACTIVITY = "REVOKE EXECUTE ON FUNCTION pg_stat_get_activity FROM PUBLIC"


class RelayCase(SystemCase):
    """Each test has its own server, on which the instance logs in as `app`."""

    threads = 1

    def setUp(self):
        super().setUp()
        self.postgres = self.new_server()
        self.app = self.upstream(unique_response())

    def new_server(self):
        server = Postgres(NO_FSYNC).start()
        self.addCleanup(server.remove)
        for statement in ("CREATE ROLE app LOGIN", "ALTER DATABASE postgres OWNER TO app"):
            server.sql("postgres", statement)
        url = f"postgresql://app@127.0.0.1:{server.port}/postgres"
        self.assertEqual(self.run_with_config("migrate", self.config(self.upstream(), store={"url": url})).returncode, 0)
        return server

    def start(self, port=None, role="app", **store):
        """Starts the relay in front of `port` or of the server, and an instance that uses it."""
        self.link = Relay(port or self.postgres.port)
        self.addCleanup(self.link.stop)
        url = f"postgresql://{role}@127.0.0.1:{self.link.port}/postgres"
        return self.proxy(self.config(self.app, store={"url": url, "timeout": "1s", **store}))

    def start_behind_pooler(self):
        pooler = PgBouncer(self.postgres, 20).start()
        self.addCleanup(pooler.remove)
        return self.start(pooler.port, role="postgres")

    def lose_connections(self, proxy):
        """Makes the open connections dead, and waits until one of them has timed out."""
        def timeouts():
            return proxy.metric("oncegate_store_errors_total", kind="timeout")

        def lose_and_wait():
            self.link.hold_existing()
            repeat_at = time.monotonic() + 5
            wait_until(lambda: timeouts() > before or time.monotonic() > repeat_at, "the end of the attempt",
                       pause_seconds=0.05)
            return timeouts() > before

        # A late timeout from the previous loss closes all connections for a moment, in which a loss has no effect.
        before = timeouts()
        wait_until(lose_and_wait, "a call times out")

    def set_standby(self, name, server=None):
        """With the name of a standby that does not exist, each commit waits, even if its client has left."""
        for statement in (f"ALTER SYSTEM SET synchronous_standby_names = '{name}'", "SELECT pg_reload_conf()"):
            (server or self.postgres).sql("postgres", statement)

    @contextlib.contextmanager
    def stalled_commits(self):
        self.set_standby("absent")
        try:
            yield
        finally:
            self.set_standby("")

    def waiting_sessions(self, server=None):
        with psycopg.connect(host="127.0.0.1", port=(server or self.postgres).port, user="postgres") as session:
            return session.execute("SELECT count(*) FROM pg_stat_activity WHERE wait_event = 'SyncRep'").fetchone()[0]

    def wait_for_limit(self, proxy):
        wait_until(lambda: b"too many timed-out queries" in proxy.admin("/readyz").body,
                   "the instance sends no more calls", pause_seconds=0.05)

    def check_busy_instance_recovers(self, proxy):
        with Load(self.app, [proxy], attempts=1) as load:
            for _ in range(LOSSES):
                self.lose_connections(proxy)
                report(self, seconds_to_first_success=round(load.wait_for_recovery(time.monotonic()), 3))
                load.wait_for(20)
        self.assertEqual(load.errors, [])
        self.assertEqual(self.app.hits(), len({request.key for request in self.app.requests}))


class Losses(RelayCase):
    def check_idle_instance_recovers(self, proxy, losses, fails_over=False):
        for _ in range(losses):
            if fails_over:
                self.link.forward_to(self.new_server().port)
            self.link.hold_existing()
            wait_until(lambda: proxy.admin("/readyz").status == 503, "the probe times out", pause_seconds=0.02)
            wait_until(lambda: proxy.admin("/readyz").status == 200, "the instance is ready", pause_seconds=0.05)
        self.assertNotIn("too many timed-out queries", proxy.stderr_text())
        self.assertEqual(proxy.post("k").status, 201)

    def test_idle_instance_recovers_from_every_loss(self):
        self.check_idle_instance_recovers(self.start(), LOSSES)

    def test_idle_instance_recovers_if_each_loss_is_a_failover(self):
        self.check_idle_instance_recovers(self.start(), losses=3, fails_over=True)

    def test_idle_instance_recovers_if_its_login_role_sets_another_role(self):
        """The manual recommends this setup for password rotation. The current role cannot see the login's sessions."""
        self.postgres.sql("postgres", "CREATE ROLE app_clone LOGIN IN ROLE app; ALTER ROLE app_clone SET role app")
        self.check_idle_instance_recovers(self.start(role="app_clone"), losses=2)

    @pytest.mark.timed
    def test_busy_instance_recovers_from_every_loss(self):
        self.check_busy_instance_recovers(self.start())

    @pytest.mark.timed
    def test_busy_instance_recovers_if_the_role_may_not_read_the_activity(self):
        self.postgres.sql("postgres", HIDE_ACTIVITY)
        self.check_busy_instance_recovers(self.start())

    @pytest.mark.timed
    @pytest.mark.needs("pgbouncer")
    def test_busy_instance_recovers_behind_a_pooler(self):
        self.check_busy_instance_recovers(self.start_behind_pooler())

    @pytest.mark.needs("pgbouncer")
    def test_admin_api_recovers_behind_a_pooler(self):
        """Its connection commits nothing, so the commits of the requests must show that the server works."""
        proxy = self.start_behind_pooler()
        with Load(self.app, [proxy], attempts=1) as load:
            for _ in range(3):
                wait_until(lambda: proxy.admin_request("GET", "/v1/records").status == 200, "a search succeeds")
                self.link.hold_existing()
                proxy.admin_request("GET", "/v1/records")
                load.wait_for(20)
            wait_until(lambda: proxy.admin_request("GET", "/v1/records").status == 200, "a search succeeds")

    @pytest.mark.timed
    def test_instance_at_its_limit_recovers_after_a_loss_during_a_stall(self):
        """With one connection, the pool keeps at most two that have timed out."""
        proxy = self.start(connections=1)
        with Load(self.app, [proxy], workers=1) as load:
            with self.stalled_commits():
                self.wait_for_limit(proxy)
                self.link.hold_existing()
            load.wait_for_recovery(time.monotonic())
        load.verify(self)


class Stalls(RelayCase):
    """These sessions are really running, so closing their connections would let the instance fill the server."""

    def check_limit(self, proxy, servers):
        """Each server may have two stalled sessions, and one more if the pool had two connections."""
        with Load(self.app, [proxy], workers=1) as load:
            for server in servers:
                self.set_standby("absent", server)
            self.wait_for_limit(proxy)
            let_time_pass(8, "the instance checks the sessions again, and could send more commits")
            self.assertIn(max(map(self.waiting_sessions, servers)), (2, 3))
            for server in servers:
                self.set_standby("", server)
            load.wait_for(10)

    def test_stalled_sessions_are_limited_if_the_role_may_not_read_the_activity(self):
        self.postgres.sql("postgres", HIDE_ACTIVITY)
        self.check_limit(self.start(), [self.postgres])

    @pytest.mark.needs("pgbouncer")
    def test_stalled_sessions_are_limited_behind_a_pooler(self):
        self.check_limit(self.start_behind_pooler(), [self.postgres])

    def test_stalled_sessions_are_limited_with_two_stalled_primaries(self):
        """Neither server knows the sessions of the other."""
        other = self.new_server()
        url = f"postgresql://app@127.0.0.1:{self.postgres.port},127.0.0.1:{other.port}/postgres"
        self.check_limit(self.start(url=url), [self.postgres, other])

    def test_stalled_sessions_are_limited_with_two_primaries_behind_one_address(self):
        """The relay sends new connections to each server in turn."""
        other = self.new_server()
        proxy = self.start(connections=1)
        self.link.forward_to(other.port, self.postgres.port)
        self.check_limit(proxy, [self.postgres, other])
