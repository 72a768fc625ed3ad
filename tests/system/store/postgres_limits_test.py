"""Tests a PostgreSQL server that runs out of connections, runs out of disk space or hangs. The proxy must reject
requests promptly, use bounded memory and recover automatically."""

import os
import random
import threading
import time
import unittest

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.load import BODY, Load, RequestResult, ResourceMonitor, report, unique_response
from tests.harness.postgres import NO_FSYNC, Postgres
from tests.harness.postgres_sessions import exhaust_connections
from tests.harness.proxy import is_sanitized_build
from tests.harness.relay import Relay
from tests.harness.time_limits import assert_time_limit
from tests.harness.upstream import Gate
from tests.harness.waiting import let_time_pass, wait_until

# These tests have 300 concurrent clients, for which an instrumented program needs the whole machine.
pytestmark = [pytest.mark.serial_with_sanitizers, pytest.mark.early, pytest.mark.full, pytest.mark.every_build]

MIB = 1 << 20


class PostgresCase(SystemCase):
    settings = ()
    disk_size = None

    @classmethod
    def setUpClass(cls):
        try:
            cls.postgres = Postgres([*NO_FSYNC, *cls.settings], disk_size=cls.disk_size)
        except OSError as error:
            raise unittest.SkipTest(f"cannot create a size-limited file system: {error}") from None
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

    def start_pair(self, *steps, until="ready", timeout="1s", threads=2):
        upstream = self.upstream(*(steps or [unique_response()]))
        config = self.config(upstream, store={"timeout": timeout}, server={"threads": threads},
                             upstreams={"app": {"pool": {"max_connections": 500}}})
        return upstream, self.proxy(config, until=until)


class ConnectionCount(PostgresCase):
    """Compares pg_stat_activity with the manual's highest number for an instance, store.connections + 2."""

    def check_peak(self, expected, threads, connections=0):
        delays = random.Random(1)

        def respond(_):
            let_time_pass(delays.random(), "the clients become unsynchronized, so they need separate batches")
            return response_bytes(201, b"")

        upstream = self.upstream(respond)
        link = Relay(self.postgres.port, delay=0.05)  # On a distant database, few calls justify a full pool.
        self.addCleanup(link.stop)
        url = self.store_url().replace(f":{self.postgres.port}/", f":{link.port}/")
        proxy = self.proxy(self.config(upstream, store={"url": url, "connections": connections, "timeout": "60s"},
                                       server={"threads": threads}))
        # A pool grows only while its connections are busy.
        self.postgres.sql(self.database(), """
            CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(0.2); RETURN NEW; END';
            CREATE TRIGGER delay BEFORE INSERT ON oncegate.records FOR EACH ROW EXECUTE FUNCTION delay()""")
        counts = []

        def sample():
            self.assertEqual(proxy.keys("list").returncode, 0)
            counts.append(len(self.postgres.sessions(self.database())))
            return counts[-1]

        with Load(upstream, [proxy], workers=48, attempts=1) as load:
            wait_until(lambda: sample() >= expected, "the pools are full", 60, pause_seconds=0.5)
            for _ in range(5):
                load.wait_for(40)
                sample()
        self.assertEqual(max(counts), expected)

    def test_default_with_one_thread(self):
        self.check_peak(10, threads=1)

    def test_default_with_two_threads(self):
        self.check_peak(10, threads=2)

    def test_smaller_pool(self):
        self.check_peak(6, threads=2, connections=4)

    def test_pool_that_the_threads_share(self):
        self.check_peak(6, threads=8, connections=4)


class ConnectionsExhausted(PostgresCase):
    settings = ("max_connections=12",)

    def occupy_slots(self):
        """Occupies all non-superuser connection slots until the test ends, and returns the sessions."""
        sessions = exhaust_connections(self.postgres.port, "app", "postgres")
        self.addCleanup(lambda: [session.close() for session in sessions])
        return sessions

    def evict_proxy(self, proxy, sessions):
        """Terminates the proxy's sessions and occupies their slots. Returns True once the proxy has no sessions and
        is not ready."""
        if (pids := self.postgres.sessions(self.database())):
            self.postgres.sql("postgres", f"SELECT pg_terminate_backend(pid, 1000) FROM unnest(ARRAY{pids}) pid")
        sessions += self.occupy_slots()
        return not pids and proxy.admin("/readyz").status == 503

    def test_recovers_from_exhaustion_at_startup(self):
        """The proxy starts and returns 503 until a connection slot is available."""
        sessions = self.occupy_slots()
        upstream, proxy = self.start_pair(until="alive")
        self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        self.assertEqual(upstream.hits(), 0)
        self.assertIn(b"connection", proxy.admin("/readyz").body)
        for session in sessions:
            session.close()
        wait_until(lambda: proxy.post('"k"', BODY).status == 201, "the proxy connects to the store")
        self.assertEqual(upstream.hits(), 1)

    @pytest.mark.timed
    def test_recovers_from_exhaustion_under_load(self):
        """The proxy loses its connections, and other clients occupy every slot."""
        upstream, proxy = self.start_pair()
        with ResourceMonitor(proxy) as monitor, Load(upstream, [proxy]) as load:
            load.wait_for(40)
            sessions = self.occupy_slots()
            load.wait_for(20)  # Existing connections keep working.
            wait_until(lambda: self.evict_proxy(proxy, sessions), "the proxy has no store connections")
            load.wait_for(20, (503, "store-unavailable"))
            for session in sessions:
                session.close()
            seconds = load.wait_for_recovery(time.monotonic())
            load.wait_for(20)
        load.verify(self)
        self.assertLess(monitor.descriptors, monitor.descriptors_before + 60)
        report(self, seconds_to_first_success=round(seconds, 3), descriptors=monitor.descriptors)


class DiskFull(PostgresCase):
    # A checkpoint can free enough space for an automatic restart, which would end the outage before a test observes it.
    settings = ("max_wal_size=4MB", "min_wal_size=2MB", "autovacuum=off", "restart_after_crash=off")
    disk_size = "80M"

    @pytest.mark.timed
    def test_recovers_after_disk_space_is_freed(self):
        """While the disk is full, requests get 503 or a response marked as unrecorded. PostgreSQL may or may not
        crash."""
        upstream, proxy = self.start_pair(self.padded(unique_response()))
        with ResourceMonitor(proxy) as monitor, Load(upstream, [proxy]) as load:
            load.wait_for(40)
            self.postgres.disk.fill()
            load.wait_for(40, (503, "store-unavailable"))
            self.assertEqual(proxy.admin("/healthz").status, 200)
            self.postgres.disk.free()
            self.postgres.ensure_running()
            seconds = load.wait_for_recovery(time.monotonic())
            load.wait_for(40)
        self.assertIn("No space left on device", self.postgres.log_text())
        unknown = load.verify(self)
        self.assertLess(monitor.descriptors, monitor.descriptors_before + 60)
        report(self, seconds_to_first_success=round(seconds, 3), unknown=len(unknown),
               server_panicked="PANIC" in self.postgres.log_text(),
               memory_growth_kib=monitor.memory_growth >> 10)

    @pytest.mark.timed
    def test_recovers_after_wal_write_failure(self):
        """PostgreSQL panics when it cannot write the WAL, and the operator restarts it after freeing space."""
        upstream, proxy = self.start_pair()
        with Load(upstream, [proxy]) as load:
            load.wait_for(40)
            self.postgres.disk.fill()
            wait_until(self.fill_wal, "PostgreSQL panics")
            load.wait_for(20, (503, "store-unavailable"))
            self.postgres.disk.free()
            self.postgres.ensure_running()
            seconds = load.wait_for_recovery(time.monotonic())
            load.wait_for(40)
        unknown = load.verify(self)
        report(self, seconds_to_first_success=round(seconds, 3), unknown=len(unknown))

    def fill_wal(self):
        """Writes padding to the WAL. Returns True if the server has panicked."""
        try:
            self.postgres.sql("postgres", "SELECT count(pg_logical_emit_message(true, 'x', repeat('x', 900000)))")
        except AssertionError:
            return "PANIC" in self.postgres.log_text()
        return False

    @staticmethod
    def padded(respond):
        """Wraps the handler `respond` to append 4 KiB of random text, so that records use up disk space."""
        return lambda request: response_bytes(
            201, respond(request).partition(b"\r\n\r\n")[2] + os.urandom(2048).hex().encode())


class Paused(PostgresCase):
    CLIENTS = 300

    def setUp(self):
        super().setUp()
        self.addCleanup(self.postgres.resume)

    @pytest.mark.timed
    def test_hung_server_causes_prompt_503_for_all_clients(self):
        """With 300 clients sending repeatedly, every request gets its response while the server is still paused.
        Memory and file descriptors stay bounded."""
        upstream, proxy = self.start_pair(timeout="1s")
        self.assertEqual(proxy.post('"before"', BODY).status, 201)
        results, lock = [], threading.Lock()

        def work(number):
            with Connection(proxy.port) as connection:
                for iteration in range(6):
                    start = time.monotonic()
                    result = RequestResult(connection.request("POST", "/pay", keyed(f'"{number}-{iteration}"'), BODY),
                                           start)
                    with lock:
                        results.append(result)

        self.postgres.pause()
        with ResourceMonitor(proxy) as monitor:
            threads = [threading.Thread(target=work, args=(number,)) for number in range(self.CLIENTS)]
            for thread in threads:
                thread.start()
            for thread in threads:
                thread.join()
        self.assertEqual(len(results), 6 * self.CLIENTS)
        self.assertEqual({result.summary for result in results}, {(503, "store-unavailable")})
        self.assertTrue(all(result.retry_after for result in results))
        slowest = max(result.seconds for result in results)
        assert_time_limit(slowest, 4, "the slowest response")
        self.assertEqual(upstream.hits(), 1)
        self.assertLess(monitor.memory_growth, (400 if is_sanitized_build() else 60) * MIB)
        self.assertLess(monitor.descriptors, monitor.descriptors_before + self.CLIENTS + 40)
        self.postgres.resume()
        resumed = time.monotonic()
        wait_until(lambda: proxy.post('"after"', BODY).status == 201, "the store recovers")
        assert_time_limit(time.monotonic() - resumed, 5, "the recovery")
        self.assertEqual(upstream.hits('"after"'), 1)
        report(self, slowest_response_seconds=round(slowest, 3), memory_growth_kib=monitor.memory_growth >> 10,
               descriptors=monitor.descriptors, seconds_to_first_success=round(time.monotonic() - resumed, 3))

    @pytest.mark.timed
    def test_unrecorded_responses_are_delivered_with_bounded_memory(self):
        """400 responses of 200 KiB arrive while PostgreSQL is paused. Each is delivered and marked as unrecorded. Up to
        64 MiB of them are queued and recorded later, and no request is executed twice."""
        gate = Gate()
        body = b"x" * (200 << 10)
        # All 400 claims must succeed within the timeout before the server is paused.
        upstream, proxy = self.start_pair(gate, response_bytes(201, body), timeout="3s", threads=1)
        keys = [f'"{number}"' for number in range(400)]
        connections = [Connection(proxy.port) for _ in keys]
        self.addCleanup(lambda: [connection.close() for connection in connections])
        for key, connection in zip(keys, connections):
            connection.send(request_bytes("POST", "/pay", keyed(key), BODY))
        upstream.wait_for(len(keys))
        with ResourceMonitor(proxy) as monitor:
            self.postgres.pause()
            start = time.monotonic()
            gate.set()
            responses = [connection.receive() for connection in connections]
            elapsed = time.monotonic() - start
            assert_time_limit(elapsed, 15, "the delivery of all responses")
            self.assertEqual({(response.status, response.get("Idempotency-Recorded")) for response in responses},
                             {(201, "false")})
            self.assertTrue(all(response.body == body for response in responses))
            self.assert_problem(proxy.post('"new"', BODY), "store-unavailable")
        self.assertGreater(proxy.metric("oncegate_store_errors_total", kind="overloaded"), 0, "the queue must overflow")
        self.postgres.resume()
        recorded = wait_until(lambda: (count := self.count_replays(proxy, keys, body)) >= 250 and count,
                              "the queued responses are recorded")
        self.assertEqual(upstream.hits(), len(keys))
        self.assertLess(monitor.memory_growth, (800 if is_sanitized_build() else 200) * MIB)
        report(self, seconds_for_all_responses=round(elapsed, 3), recorded=recorded, total=len(keys),
               memory_growth_kib=monitor.memory_growth >> 10)

    def count_replays(self, proxy, keys, body):
        """Retries each key and returns the number of replays. All other retries must be rejected."""
        count = 0
        with proxy.connect() as connection:
            for key in keys:
                response = connection.request("POST", "/pay", keyed(key), BODY)
                if response.status == 201:
                    self.assertTrue(response.replayed and response.body == body)
                    count += 1
                else:
                    self.assertIn(response.summary(), {(503, "store-unavailable"), (409, "in-flight")})
        return count
