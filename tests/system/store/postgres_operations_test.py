"""Tests routine PostgreSQL events that must not require a restart: a restore, a late start and a DNS failure."""

import signal

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.hanging_dns import HANGING_DNS
from tests.harness.load import BODY, Load, unique_response
from tests.harness.postgres import bin_directory
from tests.harness.programs import run
from tests.harness.proxy import preload
from tests.harness.proxy_command import ProxyCommand
from tests.harness.waiting import wait_until


class OwnServerCase(OnPostgres, SystemCase):
    def setUp(self):
        super().setUp()
        self.require_own_server()
        self.app = self.upstream(unique_response())


@pytest.mark.full
@pytest.mark.every_build
class Restore(OwnServerCase):
    def dump(self):
        return run(f"{bin_directory()}/pg_dump", "--schema=oncegate", "--format=custom", self.store_url())

    def restore(self, dump):
        run(f"{bin_directory()}/pg_restore", "--clean", "--if-exists", f"--dbname={self.store_url()}", stdin=dump)

    def test_every_connection_works_after_a_restore(self):
        """The proxy is suspended, so each connection first notices the restore when it reads a record."""
        proxy = self.proxy(self.config(self.app, server={"threads": 4}, store={"cache": {"size": 0}}))
        first = proxy.post("k", BODY)

        def read_on_all_connections():
            for _ in range(40):
                self.assert_replay_of(first, proxy.post("k", BODY))
            self.assertEqual(proxy.keys("list").returncode, 0)

        read_on_all_connections()
        dump = self.dump()
        with proxy.suspended():
            wait_until(lambda: self.sql("SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity "
                                        "WHERE datname = current_database() AND application_name = 'oncegate' "
                                        "AND xact_start IS NOT NULL") == "0", "the proxy holds no lock")
            self.restore(dump)
        wait_until(lambda: proxy.post("new", BODY).status == 201, "a new key is accepted")
        read_on_all_connections()

    def test_instance_recovers_after_a_restore_under_load(self):
        """The backup is older than the instance and its route."""
        self.migrate()
        dump = self.dump()
        proxy = self.proxy(self.config(self.app))
        with Load(self.app, [proxy]) as load:
            load.wait_for(30)
            self.restore(dump)
            load.wait_for(30)
        wait_until(lambda: proxy.admin("/readyz").status == 200, "the proxy is ready")
        self.assert_replay_of(proxy.post("k", BODY), proxy.post("k", BODY))

    def test_instance_that_can_claim_but_not_read_is_not_ready(self):
        """New keys do not use the renamed column."""
        proxy = self.proxy(self.config(self.app))
        self.sql_in_partitions("ALTER TABLE requests RENAME acknowledged TO renamed")
        wait_until(lambda: proxy.admin("/readyz").status == 503, "the proxy is not ready")
        self.sql_in_partitions("ALTER TABLE requests RENAME renamed TO acknowledged")
        wait_until(lambda: proxy.admin("/readyz").status == 200, "the proxy is ready")


@pytest.mark.full
@pytest.mark.every_build
class LateDatabase(OwnServerCase):
    def start_waiting(self):
        arguments = ("--to", f"http://127.0.0.1:{self.app.port}", "--store", self.store_url(), "--name", "orders")
        proxy = ProxyCommand(self.directory, arguments, {}, f"command{len(self._proxies)}")
        self._proxies.append(proxy.start("spawned"))
        wait_until(lambda: not proxy.running() or "waiting" in proxy.stderr_text(), "the command tries to connect")
        proxy.assert_log_matches("waiting up to 30s for the database: .*refused")
        return proxy

    def test_proxy_command_waits_for_the_database_or_a_stop_signal(self):
        self.addCleanup(self.postgres.ensure_running)
        self.postgres.stop()
        for number in (signal.SIGINT, signal.SIGTERM):
            stopped = self.start_waiting()
            stopped.process.send_signal(number)
            self.assertEqual(stopped.wait(), 0)
        proxy = self.start_waiting()
        self.postgres.start()
        proxy.assert_logged("listening on")
        self.assertEqual(proxy.wait_for_start("ready").order("k").status, 201)


@pytest.mark.full
@pytest.mark.every_build
class HangingName(OwnServerCase):
    def test_other_hosts_are_tried_at_startup_and_later(self):
        environment = preload(self.directory, "hanging_dns", HANGING_DNS)
        healthy = f"localhost:{self.postgres.port}"
        for hosts in (f"hangs.test,{healthy}", f"{healthy},hangs.test"):
            url = self.store_url().replace(f"127.0.0.1:{self.postgres.port}", hosts)
            proxy = self.proxy(self.config(self.app, store={"url": url, "timeout": "2s"}), environment=environment)
            self.sql("SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity "
                     "WHERE datname = current_database() AND application_name = 'oncegate'")
            wait_until(lambda: proxy.post(f"k{hosts.index(',')}", BODY).status == 201, "the proxy has reconnected")
            self.assertIsNone(proxy.stop())
