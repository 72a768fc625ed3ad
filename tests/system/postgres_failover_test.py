"""A primary with a synchronous standby dies, is demoted, or comes back as if nothing had happened: no acknowledged answer is lost,
no key runs twice, and the program finds the server that takes writes by itself."""

import time
import unittest

from harness.cases import SystemCase
from harness.load import BODY, Load, Watch, report, unique_answer
from harness.client import keyed
from harness.http import request_bytes
from harness.postgres import UNSYNCED, Postgres
from harness.waiting import wait_until

BACK_WITHIN_SECONDS = 5
SESSIONS_MAX = 2 * 2 * 5  # two instances of two threads, each of which may leave four behind


class Replicated(SystemCase):
    def setUp(self):
        super().setUp()
        self.primary = Postgres(UNSYNCED).start()
        self.addCleanup(self.primary.remove)
        self.standby = Postgres([*UNSYNCED, "wal_retrieve_retry_interval=100ms"], standby_of=self.primary).start()
        self.addCleanup(self.standby.remove)
        self._name = self.primary.new_database().rpartition("/")[2]
        self.set_primary("synchronous_standby_names", "standby")
        wait_until(lambda: self.primary.sql("postgres", "SELECT sync_state FROM pg_stat_replication") == "sync", "a synchronous standby")

    def set_primary(self, name, value):
        self.primary.sql("postgres", f"ALTER SYSTEM SET {name} = '{value}'")
        self.primary.sql("postgres", "SELECT pg_reload_conf()")

    def store_url(self, options="?target_session_attrs=read-write"):
        return f"postgresql://postgres@127.0.0.1:{self.primary.port},127.0.0.1:{self.standby.port}/{self._name}{options}"

    def pair(self, timeout="1s", url=None):
        upstream = self.upstream(unique_answer())
        config = self.config(upstream, store={"timeout": timeout, "url": url or self.store_url()})
        return upstream, [self.proxy(config, name) for name in ("one", "two")]

    def sessions_on(self, server):
        return len(server.sessions(self._name))

    # --- the primary is lost

    def test_primary_killed_and_standby_promoted(self):
        """[R57][R70] kill -9, promotion, two instances; then the old primary comes back without having been told, and is not used."""
        upstream, proxies = self.pair()
        with Watch(proxies[0]) as watch, Load(upstream, proxies) as load:
            load.wait_for(100)
            self.primary.kill()
            load.wait_for(20, (503, "store-unavailable"))
            self.standby.promote()
            promoted = time.monotonic()
            seconds = load.first_after(promoted)
            load.wait_for(50)
            self.primary.start()
            for _ in range(3):  # whoever has to connect again goes where it was last
                self.standby.sql("postgres", f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{self._name}'")
                load.wait_for(20)
            self.assertEqual(self.sessions_on(self.primary), 0)
        self.assertLess(seconds, BACK_WITHIN_SECONDS)
        unknown = load.settle(self)
        report(self, seconds_from_promotion_to_success=round(seconds, 3), unknown=len(unknown), keys=len(load.asks),
               memory_growth_kib=watch.memory_growth >> 10, descriptors=watch.descriptors)

    def test_primary_that_hangs_is_replaced(self):
        """[R57][R70] Nobody hears from the primary, its connections stand, the standby is promoted; then the old one wakes up."""
        upstream, proxies = self.pair(timeout="500ms")
        with Load(upstream, proxies) as load:
            load.wait_for(50)
            self.primary.pause()
            load.wait_for(10, (503, "store-unavailable"))
            self.standby.promote()
            promoted = time.monotonic()
            seconds = load.first_after(promoted)
            load.wait_for(50)
            self.primary.resume()
            resumed = self.primary.sql("postgres", "SELECT clock_timestamp()")
            load.wait_for(50)
            # Sessions that were there wait for their standby for ever; none comes to them.
            wait_until(lambda: self.primary.sql("postgres", "SELECT count(*) FROM pg_stat_activity WHERE "
                                                f"datname = '{self._name}' AND backend_start > '{resumed}'") == "0", "none came")
        self.assertLess(seconds, BACK_WITHIN_SECONDS)
        unknown = load.settle(self)
        report(self, seconds_from_promotion_to_success=round(seconds, 3), unknown=len(unknown))

    def test_a_fenced_primary_is_not_used_by_a_program_that_starts(self):
        """[R70] The first server of the URL takes no writes: the second one serves, also when the URL does not ask for read-write."""
        self.primary.sql("postgres", "ALTER SYSTEM SET default_transaction_read_only = on")
        self.primary.crash()
        self.standby.promote()
        self.primary.start()
        for url in (self.store_url(), self.store_url("")):
            upstream, proxies = self.pair(timeout="10s", url=url)
            self.assertEqual(proxies[0].post('"k"', BODY).status, 201)
            self.assertGreater(self.sessions_on(self.standby), 0)
            self.assertEqual(self.sessions_on(self.primary), 0)
            for proxy in proxies:
                self.assertIsNone(proxy.stop())
            upstream.stop()

    def test_standby_first_in_the_url(self):
        """[R70] A standby answers reads; it is passed over, also when the URL does not ask for read-write."""
        url = f"postgresql://postgres@127.0.0.1:{self.standby.port},127.0.0.1:{self.primary.port}/{self._name}"
        upstream, proxies = self.pair(timeout="10s", url=url)
        self.assertEqual(proxies[0].post('"k"', BODY).status, 201)
        self.assertTrue(proxies[1].post('"k"', BODY).replayed)
        self.assertEqual(upstream.hits(), 1)

    # --- the primary is there and will not do

    def test_demoted_primary_is_left(self):
        """[R70] A planned change: sessions of the old primary become read-only under load, the standby is promoted."""
        upstream, proxies = self.pair()
        with Load(upstream, proxies) as load:
            load.wait_for(50)
            self.set_primary("default_transaction_read_only", "on")
            load.wait_for(20, (503, "store-unavailable"))
            self.standby.promote()
            promoted = time.monotonic()
            seconds = load.first_after(promoted)
            load.wait_for(50)
            self.assertEqual(self.sessions_on(self.primary), 0)
        self.assertLess(seconds, BACK_WITHIN_SECONDS)
        load.settle(self)
        report(self, seconds_from_promotion_to_success=round(seconds, 3))

    def test_standby_lost(self):
        """[R57][R70] Commits cannot become synchronous: 503, nothing forwarded; back when the standby is. Each commit that was given
        up is a session that goes on waiting in the server, so the program must stop opening more."""
        upstream, proxies = self.pair(timeout="200ms")
        with Load(upstream, proxies) as load:
            load.wait_for(20)
            self.standby.pause()
            paused = time.monotonic()
            load.wait_for(200, (503, "store-unavailable"))
            self.assertLess(max(ask.seconds for ask in load.every() if ask.at > paused), 2)
            sessions = self.sessions_on(self.primary)
            self.assertLessEqual(sessions, SESSIONS_MAX)
            self.standby.resume()
            load.first_after(time.monotonic())
            load.wait_for(20)
        load.settle(self)
        report(self, sessions_left_waiting=sessions)

    def test_a_commit_that_gave_up_waiting_is_not_taken_for_durable(self):
        """[R57] A session that is cancelled reports success with a mere warning: local, not replicated. Nothing is forwarded on it."""
        upstream, proxies = self.pair(timeout="15s")
        proxy = proxies[0]
        self.assertEqual(proxy.post('"before"', BODY).status, 201)
        self.standby.pause()
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            waiting = f"FROM pg_stat_activity WHERE datname = '{self._name}' AND wait_event = 'SyncRep'"
            wait_until(lambda: self.primary.sql("postgres", f"SELECT count(*) {waiting}") != "0", "a commit waits for the standby")
            self.primary.sql("postgres", f"SELECT pg_cancel_backend(pid) {waiting}")
            self.assert_problem(connection.receive(), "store-unavailable")
        self.assertEqual(upstream.hits('"k"'), 0)
        self.standby.resume()
        settled = wait_until(lambda: (answer := proxy.post('"k"', BODY)).status == 201 and answer, "the key is free again")
        self.assertFalse(settled.replayed)
        self.assertEqual(upstream.hits('"k"'), 1)


if __name__ == "__main__":
    unittest.main(verbosity=2)
