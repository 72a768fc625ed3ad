"""PostgreSQL has no connection left, no disk left, or answers nobody: refusals in time, bounded memory, nothing lost, back by itself."""

import os
import subprocess
import threading
import time
import unittest

from harness.cases import SystemCase
from harness.client import Connection, keyed
from harness.http import request_bytes, response_bytes
from harness.load import BODY, Ask, Load, Watch, report, unique_answer
from harness.postgres import UNSYNCED, Postgres
from harness.postgres_sessions import take_all
from harness.proxy import sanitized
from harness.upstream import Gate
from harness.waiting import wait_until

MIB = 1 << 20


class OnServer(SystemCase):
    settings = ()
    disk_size = None

    @classmethod
    def setUpClass(cls):
        try:
            cls.postgres = Postgres([*UNSYNCED, *cls.settings], disk_size=cls.disk_size)
        except OSError as error:
            raise unittest.SkipTest(f"no file system of a bounded size can be made here: {error}") from None
        cls.addClassCleanup(cls.postgres.remove)
        cls.postgres.start()
        cls.postgres.sql("postgres", "CREATE ROLE app LOGIN")

    def setUp(self):
        super().setUp()
        self.postgres.ensure_running()
        self._url = self.postgres.new_database("app")

    def store_url(self):
        return self._url

    def database(self):
        return self._url.rpartition("/")[2]

    def pair(self, *steps, until="ready", timeout="1s", threads=2):
        upstream = self.upstream(*(steps or [unique_answer()]))
        config = self.config(upstream, store={"timeout": timeout}, server={"threads": threads},
                             upstreams={"app": {"pool": {"max_connections": 500}}})
        return upstream, self.proxy(config, until=until)


class ConnectionsExhausted(OnServer):
    settings = ("max_connections=12",)

    def taken(self):
        """All that the server has for roles that are no superuser, a hold on which is given back at the test's end."""
        sessions = take_all(self.postgres.port, "app", "postgres")
        self.addCleanup(lambda: [session.close() for session in sessions])
        return sessions

    def all_taken(self, proxy, sessions):
        """Ends the program's sessions, and has somebody else take their place, until it says that it has none."""
        if (own := self.postgres.sessions(self.database())):
            self.postgres.sql("postgres", f"SELECT pg_terminate_backend(pid, 1000) FROM unnest(ARRAY{own}) pid")
        sessions += self.taken()
        return not own and proxy.admin("/readyz").status == 503

    def test_at_the_start(self):
        """[R70] The program starts, refuses, and works once there is room."""
        sessions = self.taken()
        upstream, proxy = self.pair(until="alive")
        self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        self.assertEqual(upstream.hits(), 0)
        self.assertIn(b"connection", proxy.admin("/readyz").body)
        for session in sessions:
            session.close()
        wait_until(lambda: proxy.post('"k"', BODY).status == 201, "there is room")
        self.assertEqual(upstream.hits(), 1)

    def test_meanwhile(self):
        """[R57][R70] Other clients take every connection while the program has lost its own."""
        upstream, proxy = self.pair()
        with Watch(proxy) as watch, Load(upstream, [proxy]) as load:
            load.wait_for(40)
            sessions = self.taken()
            load.wait_for(20)  # the connections that stand go on
            wait_until(lambda: self.all_taken(proxy, sessions), "the program has lost its connections to others")
            load.wait_for(20, (503, "store-unavailable"))
            for session in sessions:
                session.close()
            seconds = load.first_after(time.monotonic())
            load.wait_for(20)
        self.assertLess(seconds, 5)
        load.settle(self)
        self.assertLess(watch.descriptors, watch.descriptors_before + 60)
        report(self, seconds_to_first_success=round(seconds, 3), descriptors=watch.descriptors)


class DiskFull(OnServer):
    settings = ("max_wal_size=4MB", "min_wal_size=2MB", "autovacuum=off")
    disk_size = "80M"

    def test_no_byte_is_left(self):
        """[R57][R70][R72] 503 and nothing forwarded, or the answer marked as not recorded; back when there is room, whether the
        server lived or ended itself."""
        upstream, proxy = self.pair(self.padded(unique_answer()))
        with Watch(proxy) as watch, Load(upstream, [proxy]) as load:
            load.wait_for(40)
            self.postgres.disk.fill()
            load.wait_for(40, (503, "store-unavailable"))
            self.assertEqual(proxy.admin("/healthz").status, 200)
            self.postgres.disk.free()
            self.postgres.ensure_running()
            seconds = load.first_after(time.monotonic())
            load.wait_for(40)
        self.assertIn("No space left on device", self.postgres.log_text())
        self.assertLess(seconds, 5)
        unknown = load.settle(self)
        self.assertLess(watch.descriptors, watch.descriptors_before + 60)
        report(self, seconds_to_first_success=round(seconds, 3), unknown=len(unknown), server_ended_itself="PANIC" in self.postgres.log_text(),
               memory_growth_kib=watch.memory_growth >> 10)

    def test_no_room_for_the_log_of_changes(self):
        """[R57][R70] The server cannot write its log and ends itself, again at each start, until there is room."""
        upstream, proxy = self.pair()
        with Load(upstream, [proxy]) as load:
            load.wait_for(40)
            self.postgres.disk.fill()
            wait_until(self.log_is_full, "the server has ended itself")
            load.wait_for(20, (503, "store-unavailable"))
            self.postgres.disk.free()
            self.postgres.ensure_running()
            seconds = load.first_after(time.monotonic())
            load.wait_for(40)
        self.assertLess(seconds, 5)
        unknown = load.settle(self)
        report(self, seconds_to_first_success=round(seconds, 3), unknown=len(unknown))

    def log_is_full(self):
        """Writes to it what no table needs."""
        try:
            self.postgres.sql("postgres", "SELECT count(pg_logical_emit_message(true, 'x', repeat('x', 900000)))")
        except subprocess.CalledProcessError:
            return "PANIC" in self.postgres.log_text()
        return False

    @staticmethod
    def padded(answer):
        """Answers that need room: 4 KiB of what no compression makes small."""
        return lambda request: response_bytes(201, answer(request).partition(b"\r\n\r\n")[2] + os.urandom(2048).hex().encode())


class Paused(OnServer):
    CLIENTS = 300

    def setUp(self):
        super().setUp()
        self.addCleanup(self.postgres.resume)

    def test_many_clients_meet_a_server_that_does_not_answer(self):
        """[R70] Each of 300 connections gets its refusal within the store's time, again and again; memory and descriptors stay."""
        upstream, proxy = self.pair(timeout="1s")
        self.assertEqual(proxy.post('"before"', BODY).status, 201)
        asks, lock = [], threading.Lock()

        def work(number):
            with Connection(proxy.port) as connection:
                for turn in range(6):
                    begun = time.monotonic()
                    ask = Ask(connection.ask("POST", "/pay", keyed(f'"{number}-{turn}"'), BODY), begun)
                    with lock:
                        asks.append(ask)

        self.postgres.pause()
        with Watch(proxy) as watch:
            threads = [threading.Thread(target=work, args=(number,)) for number in range(self.CLIENTS)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
        self.assertEqual(len(asks), 6 * self.CLIENTS)
        self.assertEqual({ask.summary for ask in asks}, {(503, "store-unavailable")})
        self.assertTrue(all(ask.retry_after for ask in asks))
        slowest = max(ask.seconds for ask in asks)
        self.assertLess(slowest, 1 + 3)
        self.assertEqual(upstream.hits(), 1)
        self.assertLess(watch.memory_growth, (400 if sanitized() else 60) * MIB)
        self.assertLess(watch.descriptors, watch.descriptors_before + self.CLIENTS + 40)
        self.postgres.resume()
        resumed = time.monotonic()
        wait_until(lambda: proxy.post('"after"', BODY).status == 201, "the store is back")
        self.assertLess(time.monotonic() - resumed, 5)
        self.assertEqual(upstream.hits('"after"'), 1)
        report(self, slowest_answer_seconds=round(slowest, 3), memory_growth_kib=watch.memory_growth >> 10,
               descriptors=watch.descriptors, seconds_to_first_success=round(time.monotonic() - resumed, 3))

    def test_answers_that_cannot_be_recorded_are_given_and_kept_within_bounds(self):
        """[R72] 400 answers of 200 KiB come while the server is stopped: each client has its own in time, marked. What fits the bounds
        (64 MiB wait to be recorded) is recorded afterwards, the rest stays without an answer, and none is executed again."""
        gate = Gate()
        body = b"x" * (200 << 10)
        # All 400 claims must succeed within the timeout before the server is paused.
        upstream, proxy = self.pair(gate, response_bytes(201, body), timeout="3s", threads=1)
        keys = [f'"{number}"' for number in range(400)]
        connections = [Connection(proxy.port) for _ in keys]
        self.addCleanup(lambda: [connection.close() for connection in connections])
        for key, connection in zip(keys, connections):
            connection.send(request_bytes("POST", "/pay", keyed(key), BODY))
        upstream.wait_for(len(keys))
        with Watch(proxy) as watch:
            self.postgres.pause()
            begun = time.monotonic()
            gate.set()
            answers = [connection.receive() for connection in connections]
            took = time.monotonic() - begun
            self.assertEqual({(answer.status, answer.get("Idempotency-Recorded")) for answer in answers}, {(201, "false")})
            self.assertTrue(all(answer.body == body for answer in answers))
            self.assertLess(took, 15)
            self.assert_problem(proxy.post('"new"', BODY), "store-unavailable")
        self.assertGreater(proxy.metric("oncegate_store_errors_total", kind="overloaded"), 0, "the queue's bound was met")
        self.postgres.resume()
        recorded = wait_until(lambda: (found := self.replayed(proxy, keys, body)) >= 250 and found, "what waited is recorded")
        self.assertEqual(upstream.hits(), len(keys))
        self.assertLess(watch.memory_growth, (800 if sanitized() else 200) * MIB)
        report(self, seconds_for_all_answers=round(took, 3), recorded=recorded, of=len(keys), memory_growth_kib=watch.memory_growth >> 10)

    def replayed(self, proxy, keys, body):
        """How many are; the others are refused."""
        found = 0
        with proxy.connect() as connection:
            for key in keys:
                answer = connection.ask("POST", "/pay", keyed(key), BODY)
                if answer.status == 201:
                    self.assertTrue(answer.replayed and answer.body == body)
                    found += 1
                else:
                    self.assertIn(answer.summary(), {(503, "store-unavailable"), (409, "in-flight")})
        return found


if __name__ == "__main__":
    unittest.main(verbosity=2)
