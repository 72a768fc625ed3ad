"""Tests switchovers and failovers behind PgBouncer, which repeats the login parameters of its pool's first session."""

import contextlib
import pathlib
import re
import signal
import subprocess
import time

import psycopg
import pytest

from tests.harness.cases import SystemCase
from tests.harness.load import Load, report, unique_response
from tests.harness.namespace import NetworkNamespace
from tests.harness.paths import ROOT
from tests.harness.pgbouncer import PgBouncer
from tests.harness.postgres import NO_FSYNC, Postgres
from tests.harness.processes import find_program, spawn
from tests.harness.programs import HAPROXY_DEFAULTS, run
from tests.harness.waiting import let_time_pass, wait_until

pytestmark = [pytest.mark.early, pytest.mark.postgres18, pytest.mark.needs("pgbouncer"),
              pytest.mark.full, pytest.mark.every_build]

UNAVAILABLE = (503, "store-unavailable")


class PooledCase(SystemCase):
    threads = 1

    def setUp(self):
        super().setUp()
        self.primary = self.start_server()
        self.app = self.upstream(unique_response())

    def start_server(self, *settings, standby_of=None):
        server = Postgres([*NO_FSYNC, *settings], standby_of=standby_of).start()
        self.addCleanup(server.remove)
        return server

    def start_pooler(self, server, pool=10, **settings):
        """Starts PgBouncer, and lets it save the parameters that `server` reports now."""
        pooler = PgBouncer(server, pool, **settings).start()
        self.addCleanup(pooler.remove)
        server.sql("postgres", "SELECT 1", port=pooler.port)
        return pooler

    def config_for(self, *servers, options="", **store):
        hosts = ",".join(f"127.0.0.1:{server.port}" for server in servers)
        return self.config(self.app, store={"url": f"postgresql://postgres@{hosts}/postgres{options}",
                                            "cache": {"size": 0}, **store})

    def set_on_primary(self, name, value):
        for statement in (f"ALTER SYSTEM SET {name} = '{value}'", "SELECT pg_reload_conf()"):
            self.primary.sql("postgres", statement)

    def wait_for_standby(self, standby):
        position = self.primary.sql("postgres", "SELECT pg_current_wal_lsn()")
        wait_until(lambda: standby.sql("postgres", f"SELECT pg_last_wal_replay_lsn() >= '{position}'") == "t",
                   "the standby has caught up")

    def assert_commands_succeed(self, config):
        for command in ("check", "migrate"):
            result = self.run_with_config(command, config)
            self.assertEqual(result.returncode, 0, result)
            self.assertNotIn("cannot connect", result.stdout + result.stderr)


class Switchover(PooledCase):
    def check_switchover(self, options):
        standby = self.start_server(standby_of=self.primary)
        poolers = self.start_pooler(self.primary), self.start_pooler(standby)
        config = self.config_for(*poolers, options=options, timeout="4s")
        proxy = self.proxy(config)
        first = proxy.post("before")
        self.wait_for_standby(standby)
        self.primary.stop()
        standby.promote()
        self.primary.write("standby.signal", "")
        self.primary.start()

        wait_until(lambda: proxy.post("after").status == 201, "the instance uses the new primary", 60)
        self.assert_commands_succeed(config)
        for instance in (proxy, self.proxy(config)):
            self.assert_replay_of(first, instance.post("before"))
            self.assertTrue(instance.post("after").replayed)
        self.assertEqual(self.app.hits(), 2)

    def test_instance_moves_to_the_pooler_of_the_new_primary(self):
        self.check_switchover("")

    def test_instance_also_moves_if_the_url_requires_a_primary(self):
        self.check_switchover("?target_session_attrs=primary")

    def test_pooler_of_a_promoted_standby_is_accepted(self):
        standby = self.start_server(standby_of=self.primary)
        config = self.config_for(self.start_pooler(standby))
        refused = self.run_with_config("check", config)
        self.assertRegex(refused.stdout + refused.stderr, "cannot connect .*(is a standby|read-only)")
        standby.promote()
        self.assert_commands_succeed(config)
        self.assertEqual(self.proxy(config).post("k").status, 201)

    def test_commands_skip_a_standby_that_is_listed_first_without_a_pooler(self):
        self.assert_commands_succeed(self.config_for(self.start_server(standby_of=self.primary), self.primary))


class ReadOnlyServer(PooledCase):
    def test_refused_connections_leave_no_prepared_statement(self):
        def prepared_statements():
            return int(self.primary.sql("postgres", "SELECT count(*) FROM pg_prepared_statements", port=pooler.port))

        pooler = self.start_pooler(self.primary, pool=1)
        proxy = self.proxy(self.config_for(pooler))
        self.set_on_primary("default_transaction_read_only", "on")
        with Load(self.app, [proxy], attempts=1) as load:
            load.wait_for(20, UNAVAILABLE)
            before = prepared_statements()
            load.wait_for(300, UNAVAILABLE)
            let_time_pass(1, "the instance tries to connect about five times")
            self.assertEqual(prepared_statements(), before)
        self.set_on_primary("default_transaction_read_only", "off")
        wait_until(lambda: proxy.post("k").status == 201, "the instance writes again")

    def test_each_value_of_target_session_attrs_keeps_its_meaning(self):
        self.assert_commands_succeed(self.config_for(self.primary))
        self.set_on_primary("default_transaction_read_only", "on")
        for value, refusal in (("read-write", "is read-only"), ("standby", "not in hot standby mode"),
                               ("primary", None), ("any", None), ("read-only", None)):
            result = self.run_with_config("check", self.config_for(self.primary,
                                                                   options=f"?target_session_attrs={value}"))
            output = result.stdout + result.stderr
            self.assertEqual("cannot connect" in output, refusal is not None, (value, output))
            self.assertIn(refusal or "", output)


@pytest.mark.needs("haproxy")
class SilentPrimary(PooledCase):
    def start_remote_host(self):
        """Returns a network namespace whose port 5432 leads to the primary."""
        host = NetworkNamespace()
        self.addCleanup(host.close)
        self.primary = self.start_server(f"listen_addresses=127.0.0.1,{host.outer_address}")
        self.primary.allow(f"host all postgres {host.address}/32 trust", "host replication postgres 127.0.0.1/32 trust")
        path = pathlib.Path(self.directory, "haproxy.cfg")
        path.write_text(f"{HAPROXY_DEFAULTS}listen database\n  mode tcp\n  bind {host.address}:5432\n"
                        f"  server primary {host.outer_address}:{self.primary.port}\n")
        relay = spawn([*host.command_prefix, find_program("haproxy"), "-db", "-f", path], signal.SIGKILL,
                      stdin=subprocess.DEVNULL)
        self.addCleanup(relay.wait)
        self.addCleanup(relay.kill)
        return host

    def start_instance(self, pool):
        """Starts a standby, and an instance that reaches the remote host through PgBouncer with the manual's settings."""
        manual = (ROOT / "deploy/docs/how-to/store.md").read_text()
        self.host = self.start_remote_host()
        self.standby = self.start_server(standby_of=self.primary)
        self.pooler = self.start_pooler(self.primary, pool, **dict(re.findall(r"^(tcp_\w+) = (\w+)$", manual, re.M)))
        self.pooler.point_to(self.host.address, 5432)
        proxy = self.proxy(self.config_for(self.pooler, timeout="1s"))
        self.wait_for_standby(self.standby)
        return proxy

    def silence_host(self):
        run(*self.host.command_prefix, find_program("ip"), "address", "flush", "dev", "eth0")

    def assert_recovers_after_failover(self, proxy):
        self.standby.promote()
        self.pooler.point_to("127.0.0.1", self.standby.port)
        start = time.monotonic()
        wait_until(lambda: proxy.post("after").status == 201, "the instance accepts keys", 90, pause_seconds=0.2)
        report(self, seconds_to_first_success=round(time.monotonic() - start, 1))

    def test_instance_recovers_if_commits_have_stalled_before(self):
        """The host has acknowledged the queries, so only keepalives can end their connections."""
        proxy = self.start_instance(pool=20)
        with Load(self.app, [proxy], attempts=1) as load:
            load.wait_for(20)
            self.set_on_primary("synchronous_standby_names", "absent")
            wait_until(lambda: b"too many timed-out queries" in proxy.admin("/readyz").body,
                       "the instance keeps all the stalled connections that it may", 60, pause_seconds=0.1)
            self.silence_host()
            self.assert_recovers_after_failover(proxy)

    def test_instance_recovers_if_every_pooled_connection_has_sent_a_query_since(self):
        """TCP sends no keepalives while it retransmits data."""
        proxy = self.start_instance(pool=2)
        with contextlib.ExitStack() as clients:  # PgBouncer opens both of its connections.
            for _ in range(2):
                clients.enter_context(psycopg.connect(host="127.0.0.1", port=self.pooler.port, user="postgres")).execute(
                    "SELECT 1")
        self.silence_host()
        with Load(self.app, [proxy], attempts=1):
            wait_until(lambda: self.pooler.command("SHOW SERVERS").count("|active|") == 2, "the pool is exhausted")
            self.assert_recovers_after_failover(proxy)
