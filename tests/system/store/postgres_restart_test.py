"""Tests PostgreSQL restarts and crashes under load. The proxy must return 503 and then recover within seconds."""

import os
import signal
import time

import pytest

from tests.harness.cases import SystemCase
from tests.harness.load import Load, ResourceMonitor, report, unique_response
from tests.harness.postgres import NO_FSYNC, Postgres
from tests.harness.time_limits import assert_time_limit
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.ci


class UnderLoad(SystemCase):
    @classmethod
    def setUpClass(cls):
        cls.postgres = Postgres(NO_FSYNC).start()
        cls.addClassCleanup(cls.postgres.remove)

    def setUp(self):
        super().setUp()
        self.postgres.ensure_running()
        self.use_new_store()

    def use_new_store(self):
        self._url = self.postgres.new_database()

    def store_url(self):
        return self._url

    def database(self):
        return self._url.rpartition("/")[2].partition("?")[0]

    def start_pair(self):
        upstream = self.upstream(unique_response())
        return upstream, self.proxy(self.config(upstream, store={"timeout": "1s"}))

    def check_outage(self, stop, start):
        """Calls `stop` and then `start` under load, and checks that the proxy recovers."""
        upstream, proxy = self.start_pair()
        with ResourceMonitor(proxy) as monitor, Load(upstream, [proxy]) as load:
            load.wait_for(50)
            stop()
            stopped_at = time.monotonic()
            load.wait_for(50, (503, "store-unavailable"))
            load.seconds_until_first(stopped_at, (503, "store-unavailable"))
            self.assertEqual(wait_until(lambda: self.not_ready(proxy), "/readyz returns 503").status, 503)
            start()
            restarted_at = time.monotonic()
            seconds = load.wait_for_recovery(restarted_at)
            load.wait_for(50)
        assert_time_limit(max(result.seconds for result in load.all_results()), 4, "the slowest response")
        wait_until(lambda: proxy.admin("/readyz").status == 200, "ready again")
        unknown = load.verify(self)
        self.assertLess(monitor.descriptors, monitor.descriptors_before + 60)
        report(self, seconds_to_first_success=round(seconds, 3), unknown=len(unknown),
               memory_growth_kib=monitor.memory_growth >> 10, descriptors=monitor.descriptors)

    @staticmethod
    def not_ready(proxy):
        response = proxy.admin("/readyz")
        return response if response.status == 503 else None

    @pytest.mark.timed
    def test_recovers_after_fast_shutdown(self):
        """Equivalent to `pg_ctl stop -m fast`."""
        self.check_outage(self.postgres.stop, self.postgres.start)

    @pytest.mark.timed
    @pytest.mark.default
    def test_recovers_after_immediate_shutdown(self):
        """`pg_ctl stop -m immediate` forces crash recovery at the next start."""
        self.check_outage(self.postgres.crash, self.postgres.start)

    @pytest.mark.timed
    def test_recovers_after_postmaster_is_killed(self):
        """Only the postmaster receives SIGKILL. Its child processes then exit."""
        self.check_outage(self.postgres.kill, self.postgres.start)

    @pytest.mark.timed
    def test_recovers_after_backend_is_killed(self):
        """When a backend receives SIGKILL, PostgreSQL closes all sessions and runs crash recovery."""
        upstream, proxy = self.start_pair()
        with Load(upstream, [proxy]) as load:
            for _ in range(3):
                load.wait_for(30)
                pids = wait_until(lambda: self.postgres.sessions(self.database()), "a session")
                os.kill(pids[0], signal.SIGKILL)
                wait_until(self.postgres.is_ready, "the server has recovered")
                load.wait_for_recovery(time.monotonic())
        load.verify(self)

    def test_recovers_after_repeated_session_termination(self):
        """The proxy recovers when its PostgreSQL sessions are terminated repeatedly under load."""
        upstream, proxy = self.start_pair()
        with Load(upstream, [proxy]) as load:
            for _ in range(10):
                load.wait_for(10)
                self.postgres.sql("postgres", "SELECT count(pg_terminate_backend(pid)) FROM pg_stat_activity "
                                              f"WHERE datname = '{self.database()}'")
        load.verify(self)
