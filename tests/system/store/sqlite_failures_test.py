"""Tests SQLite store failures: a second process, a full disk, a deleted file and a corrupt write-ahead log."""

import os
import random
import shutil
import sqlite3
import uuid

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.mounts import LIBC
from tests.harness.offset_clock import OffsetClock
from tests.harness.proxy import run_command
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

BODY = b'{"amount":100}'
SHORT_TIMEOUT = {"timeout": "500ms"}
EXIT_STARTUP_ERROR = 2


class SqliteCase(SystemCase):
    def file(self):
        return self.store_url().removeprefix("sqlite:")

    def start_request(self, proxy, key='"k"'):
        connection = proxy.connect()
        self.addCleanup(connection.close)
        connection.send(request_bytes("POST", "/pay", keyed(key), BODY))
        return connection

    def retry_until_success(self, proxy, key):
        return wait_until(lambda: (response := proxy.post(key, BODY)).status == 201 and response, "the store recovers")


class NewDatabase(SqliteCase):
    def test_database_creation_is_logged_with_absolute_path(self):
        """With a relative path, starting in the wrong directory creates an empty database."""
        proxy = self.proxy(self.config(self.upstream(), store={"url": "sqlite:here.db"}))
        created = "created new database"

        def creation_messages():
            return [line for line in proxy.assert_logged(created).splitlines() if created in line]

        self.assertEqual(len(creation_messages()), 1)
        self.assertIn(f"{os.path.realpath(self.directory)}/here.db", creation_messages()[0])
        self.assertIsNone(proxy.stop())
        proxy.restart()
        self.assertEqual(len(creation_messages()), 1)


class SecondProcess(SqliteCase):
    def test_second_process_exits_if_store_is_required(self):
        """The error identifies the file and the process that holds the lock. That process is unaffected."""
        upstream, first = self.setup_pair()
        second = self.proxy(self.config(upstream, store={**SHORT_TIMEOUT, "required": True}), until="spawned")
        self.assertEqual(second.wait(), EXIT_STARTUP_ERROR)
        second.assert_logged(f"records{self._stores}.db is in use by process {first.process.pid} on ")
        self.assertEqual(first.post('"k"', BODY).status, 201)
        self.assertEqual(upstream.hits(), 1)

    def test_second_process_takes_over_when_first_exits(self):
        """Without `store.required`, the second process returns 503 until it acquires the lock."""
        upstream, first = self.setup_pair()
        before = first.post('"k"', BODY)
        second = self.proxy(self.config(upstream, store=SHORT_TIMEOUT), until="alive")
        self.assert_problem(second.post('"k"', BODY), "store-unavailable")
        ready = second.admin("/readyz")
        self.assertEqual(ready.status, 503)
        self.assertIn(f"process {first.process.pid}".encode(), ready.body)
        first.kill()
        self.assert_replay_of(before, self.retry_until_success(second, '"k"'))
        self.assertEqual(upstream.hits(), 1)

    def test_migrate_fails_while_proxy_holds_lock(self):
        _, proxy = self.setup_pair(store=SHORT_TIMEOUT)
        result = run_command("migrate", "-c", proxy.config_path)
        self.assertEqual(result.returncode, EXIT_STARTUP_ERROR)
        self.assertIn(f"is in use by process {proxy.process.pid}", result.stderr)


@pytest.mark.isolated(mounts=True)
@pytest.mark.ci
class FullDisk(SqliteCase):
    def setUp(self):
        super().setUp()
        self.disk = os.path.join(self.directory, "disk")
        os.mkdir(self.disk)
        if LIBC.mount(b"tmpfs", self.disk.encode(), b"tmpfs", 0, b"size=2m") != 0:
            self.skipTest("cannot mount tmpfs")
        self.addCleanup(LIBC.umount2, self.disk.encode(), 2)

    def store_url(self):
        return f"sqlite:{self.disk}/records.db"

    def fill(self):
        """Fills the disk with a file and returns its path."""
        filler = os.path.join(self.disk, "ballast")
        with open(filler, "ab", buffering=0) as file:
            for size in (65536, 4096, 512, 1):
                try:
                    while True:
                        file.write(b"x" * size)
                except OSError:
                    pass
        return filler

    def post_until_write_fails(self, proxy):
        """Sends new keys until one is refused or not recorded, and returns its response."""
        for _ in range(3000):
            response = proxy.post(f'"filler-{uuid.uuid4()}"', BODY)
            if response.status != 201 or response.get("Idempotency-Recorded") == "false":
                return response
        raise AssertionError("the disk did not become full")

    def test_full_disk_rejects_claims_and_recovers(self):
        """While the disk is full, new keys get 503 but recorded responses are still replayed. A request that was
        already forwarded gets its response. If it does not fit, it is recorded once space is freed."""
        upstream, proxy = self.setup_pair(response_bytes(201, b"done"))
        first = proxy.post('"before"', BODY)
        gate = Gate()
        late = b"late" * 62_000
        upstream.respond_once(gate, response_bytes(201, late))
        waiting = self.start_request(proxy, '"late"')
        upstream.wait_for(2)
        filler = self.fill()
        self.post_until_write_fails(proxy)
        wait_until(lambda: proxy.post('"none"', BODY).status == 503, "claims fail")
        self.assert_problem(proxy.post('"none"', BODY), "store-unavailable")
        self.assertEqual(upstream.hits('"none"'), 0)
        self.assert_replay_of(first, proxy.post('"before"', BODY))
        gate.set()
        response = waiting.receive()
        self.assertEqual((response.status, response.body, response.get("Idempotency-Recorded")),
                         (201, late, "false"))
        self.assert_replay_of(first, proxy.post('"before"', BODY))
        os.remove(filler)
        self.retry_until_success(proxy, '"fresh"')
        replay = self.retry_until_success(proxy, '"late"')
        self.assertEqual((replay.body, replay.replayed), (late, True))
        self.assertEqual(upstream.hits('"late"'), 1)
        self.assertIsNone(proxy.stop())
        with sqlite3.connect(self.file()) as database:
            self.assertEqual(database.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
        database.close()

    def test_new_keys_are_refused_while_attempts_can_still_be_recorded(self):
        """The log and the metrics warn before the first refusal."""
        upstream, proxy = self.setup_pair(response_bytes(201, bytes(20_000)), store={"cache": {"size": 0}})
        gate = Gate()
        upstream.respond_once(gate, response_bytes(201, bytes(30_000)))
        waiting = self.start_request(proxy, '"late"')
        upstream.wait_for(1)
        self.assertEqual(proxy.metric("oncegate_store_disk_bytes"), 2 << 20)
        with open(os.path.join(self.disk, "other"), "wb") as file:
            file.write(bytes(int(proxy.metric("oncegate_store_free_bytes")) - 150_000))
        proxy.assert_logged("the disk is nearly full")
        self.assertEqual(proxy.post('"early"', BODY).status, 201)
        self.assert_problem(self.post_until_write_fails(proxy), "store-unavailable")
        self.fill()
        gate.set()
        first = waiting.receive()
        self.assertIsNone(first.get("Idempotency-Recorded"))
        self.assert_replay_of(first, proxy.post('"late"', BODY))
        proxy.assert_logged("the disk is full")
        self.assertEqual(proxy.metric("oncegate_store_free_bytes"), 0)

    @pytest.mark.full
    @pytest.mark.every_build
    def test_expiry_recovers_a_full_disk_also_after_a_restart(self):
        """Another program takes all free space, including any that the proxy leaves when it exits."""
        clock = OffsetClock(self.directory, "proxy")
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream), environment=clock.environment)
        rounds = ((lambda: None, 2_000), (proxy.stop, 300_000), (proxy.kill, 20_000))
        for number, (stop, response_size) in enumerate(rounds, 1):
            with self.subTest(response_size=response_size):
                upstream.respond_with(response_bytes(201, bytes(response_size)))
                self.post_until_write_fails(proxy)
                stop()
                self.fill()
                clock.set_offset(number * 7200)  # The TTL is one hour.
                if not proxy.running():
                    proxy.restart()
                upstream.respond_with(response_bytes(201, b"done"))
                self.retry_until_success(proxy, f'"after-{number}"')
                self.assertTrue(self.retry_until_success(proxy, f'"after-{number}"').replayed)


class DeletedFile(SqliteCase):
    def test_deleted_database_makes_store_unavailable(self):
        """Writes to an unlinked file would be lost. Only a restart creates a new database."""
        upstream, proxy = self.setup_pair(store=SHORT_TIMEOUT)
        proxy.post('"before"', BODY)
        os.remove(self.file())
        for key in ('"a"', '"b"'):
            self.assert_problem(proxy.post(key, BODY), "store-unavailable")
        self.assertEqual((upstream.hits('"a"'), upstream.hits('"b"')), (0, 0))
        wait_until(lambda: b"removed or replaced" in proxy.admin("/readyz").body, "/readyz reports the deleted file")
        self.assertFalse(os.path.exists(self.file()))


class CrashRecovery(SqliteCase):
    def record_and_kill(self, count=40):
        upstream, proxy = self.setup_pair(response_bytes(201, b"done"), policy={"lease": "1s"})
        first = {f'"{number}"': proxy.post(f'"{number}"', BODY) for number in range(count)}
        proxy.kill()
        return upstream, proxy, first

    def test_earlier_records_survive_corrupt_wal_tail(self):
        """If the end of the SQLite write-ahead log is corrupt, earlier responses are replayed after a restart."""
        rng = random.Random(7)
        for corruption in ("truncated", "overwritten", "trailing garbage"):
            with self.subTest(corruption):
                upstream, proxy, first = self.record_and_kill()
                log = self.file() + "-wal"
                size = os.path.getsize(log)
                with open(log, "r+b") as file:
                    if corruption == "truncated":
                        file.truncate(size - rng.randrange(1, 4000))
                    elif corruption == "overwritten":
                        file.seek(size - 2000)
                        file.write(bytes(rng.randrange(256) for _ in range(64)))
                    else:
                        file.seek(size)
                        file.write(bytes(rng.randrange(256) for _ in range(9000)))
                proxy.restart()
                for key, response in list(first.items())[:-1]:
                    self.assert_replay_of(response, proxy.post(key, BODY))
                self.assertEqual(upstream.hits('"0"'), 1)
                self.assertIsNone(proxy.stop())

    def test_corrupt_database_header_fails_startup_with_file_name(self):
        _, proxy, _ = self.record_and_kill(3)
        with open(self.file(), "r+b") as file:
            file.write(b"\0" * 4096)
        os.remove(self.file() + "-wal")
        proxy._config["store"]["required"] = True
        proxy.start("spawned")
        self.assertEqual(proxy.wait(), EXIT_STARTUP_ERROR)
        proxy.assert_logged(f"{self.file()}: file is not a database")

    def test_online_backup_can_be_restored(self):
        """The restored file must be accessible only to its owner."""
        upstream, proxy = self.setup_pair(response_bytes(201, b"done"))
        first = proxy.post('"k"', BODY)
        source, copy = sqlite3.connect(self.file()), sqlite3.connect(self.file() + ".backup")
        source.backup(copy)
        source.close()
        copy.close()
        self.assertIsNone(proxy.stop())
        shutil.move(self.file() + ".backup", self.file())
        os.chmod(self.file(), 0o600)
        proxy.restart()
        self.assert_replay_of(first, proxy.post('"k"', BODY))
        self.assertEqual(upstream.hits(), 1)
