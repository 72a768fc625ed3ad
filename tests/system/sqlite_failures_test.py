"""The embedded store in trouble: a second process, a full disk, a file that is taken away, a log that was torn by a crash."""

import ctypes
import os
import random
import shutil
import sqlite3
import sys
import unittest

from harness.cases import SystemCase
from harness.client import keyed
from harness.http import request_bytes, response_bytes
from harness.proxy import run_command
from harness.upstream import Gate
from harness.waiting import wait_until

BODY = b'{"amount":100}'
QUICK = {"timeout": "500ms"}
COULD_NOT_RUN = 2
CLONE_NEWNS, CLONE_NEWUSER, MS_REC, MS_PRIVATE = 0x20000, 0x10000000, 0x4000, 0x40000
LIBC = ctypes.CDLL(None, use_errno=True)


def own_mounts():
    """This process sees mounts of its own from now on; False where that is not allowed."""
    user, group = os.getuid(), os.getgid()
    if LIBC.unshare(CLONE_NEWNS) != 0:
        if LIBC.unshare(CLONE_NEWNS | CLONE_NEWUSER) != 0:
            return False
        for name, text in (("setgroups", "deny"), ("uid_map", f"0 {user} 1"), ("gid_map", f"0 {group} 1")):
            with open(f"/proc/self/{name}", "w", encoding="ascii") as file:
                file.write(text)
    return LIBC.mount(None, b"/", None, MS_REC | MS_PRIVATE, None) == 0


MOUNTS = own_mounts()


class Embedded(SystemCase):
    def file(self):
        return self.store_url().removeprefix("sqlite:")

    def begin(self, proxy, key='"k"'):
        connection = proxy.connect()
        self.addCleanup(connection.close)
        connection.send(request_bytes("POST", "/pay", keyed(key), BODY))
        return connection

    def until_served(self, proxy, key):
        return wait_until(lambda: (answer := proxy.post(key, BODY)).status == 201 and answer, "the store is back")


class AnotherFolder(Embedded):
    def test_a_new_database_is_told_of(self):
        """A start in another folder knows none of the keys: the log says that it began a database, and where."""
        proxy = self.proxy(self.config(self.upstream(), store={"url": "sqlite:here.db"}))

        def said():
            return [line for line in proxy.stderr_text().splitlines() if "a new database" in line]

        self.assertEqual(len(said()), 1)
        self.assertIn(f"{os.path.realpath(self.directory)}/here.db", said()[0])
        self.assertIsNone(proxy.stop())
        proxy.restart()
        self.assertEqual(len(said()), 1)


class SecondProcess(Embedded):
    def test_refused_at_the_start(self):
        """With `store.required` exit 2, and the words name the file and its holder; the first goes on."""
        upstream, first = self.setup_pair()
        second = self.proxy(self.config(upstream, store={**QUICK, "required": True}), until="spawned")
        self.assertEqual(second.wait(), COULD_NOT_RUN)
        self.assertIn(f"records{self._stores}.db is in use by process {first.process.pid} on ", second.stderr_text())
        self.assertEqual(first.post('"k"', BODY).status, 201)
        self.assertEqual(upstream.hits(), 1)

    def test_waits_unready_and_takes_over(self):
        """Without it: keyed requests are 503 until the first has gone, which the second notices by itself."""
        upstream, first = self.setup_pair()
        before = first.post('"k"', BODY)
        second = self.proxy(self.config(upstream, store=QUICK), until="alive")
        self.assert_problem(second.post('"k"', BODY), "store-unavailable")
        ready = second.admin("/readyz")
        self.assertEqual(ready.status, 503)
        self.assertIn(f"process {first.process.pid}".encode(), ready.body)
        first.kill()
        self.assert_replay_of(before, self.until_served(second, '"k"'))
        self.assertEqual(upstream.hits(), 1)

    def test_migrate_beside_a_running_proxy(self):
        """The command says why it does nothing."""
        _, proxy = self.setup_pair(store=QUICK)
        done = run_command("migrate", "-c", proxy.config_path)
        self.assertEqual(done.returncode, COULD_NOT_RUN)
        self.assertIn(f"is in use by process {proxy.process.pid}", done.stderr)


@unittest.skipUnless(MOUNTS, "no mounts of one's own here")
class FullDisk(Embedded):
    def setUp(self):
        super().setUp()
        self.disk = os.path.join(self.directory, "disk")
        os.mkdir(self.disk)
        if LIBC.mount(b"tmpfs", self.disk.encode(), b"tmpfs", 0, b"size=2m") != 0:
            self.skipTest("no tmpfs of one's own here")
        self.addCleanup(LIBC.umount2, self.disk.encode(), 2)

    def store_url(self):
        return f"sqlite:{self.disk}/records.db"

    def fill(self):
        """Takes what room there is."""
        ballast = os.path.join(self.disk, "ballast")
        with open(ballast, "ab", buffering=0) as file:
            for size in (65536, 4096, 512, 1):
                try:
                    while True:
                        file.write(b"x" * size)
                except OSError:
                    pass
        return ballast

    def until_refused(self, proxy):
        """Claims until the log has used up what was allocated to it."""
        for number in range(3000):
            answer = proxy.post(f'"filler-{number}"', BODY)
            if answer.status != 201 or answer.get("Idempotency-Recorded") == "false":
                return answer
        raise AssertionError("the disk did not become full")

    def test_full(self):
        """[R57][R70][R72] Claims 503, replays as ever, an answer under way is given and recorded later, no damage."""
        upstream, proxy = self.setup_pair(response_bytes(201, b"done"))
        first = proxy.post('"before"', BODY)
        gate = Gate()
        upstream.answer_next(gate, response_bytes(201, b"late"))
        waiting = self.begin(proxy, '"late"')
        upstream.wait_for(2)
        ballast = self.fill()
        self.until_refused(proxy)
        wait_until(lambda: proxy.post('"none"', BODY).status == 503, "claims are refused")
        self.assert_problem(proxy.post('"none"', BODY), "store-unavailable")
        self.assertEqual(upstream.hits('"none"'), 0)
        self.assert_replay_of(first, proxy.post('"before"', BODY))
        gate.set()
        answer = waiting.receive()
        self.assertEqual((answer.status, answer.body, answer.get("Idempotency-Recorded")), (201, b"late", "false"))
        self.assert_replay_of(first, proxy.post('"before"', BODY))
        os.remove(ballast)
        self.until_served(proxy, '"fresh"')
        replay = self.until_served(proxy, '"late"')
        self.assertEqual((replay.body, replay.replayed), (b"late", True))
        self.assertEqual(upstream.hits('"late"'), 1)
        self.assertIsNone(proxy.stop())
        with sqlite3.connect(self.file()) as database:
            self.assertEqual(database.execute("PRAGMA integrity_check").fetchall(), [("ok",)])
        database.close()


class TakenAway(Embedded):
    def test_file_removed(self):
        """[R57] Nothing is recorded into a file without a name; a restart is needed to begin anew."""
        upstream, proxy = self.setup_pair(store=QUICK)
        proxy.post('"before"', BODY)
        os.remove(self.file())
        for key in ('"a"', '"b"'):
            self.assert_problem(proxy.post(key, BODY), "store-unavailable")
        self.assertEqual((upstream.hits('"a"'), upstream.hits('"b"')), (0, 0))
        wait_until(lambda: b"removed or replaced" in proxy.admin("/readyz").body, "readyz says why")
        self.assertFalse(os.path.exists(self.file()))


class TornByACrash(Embedded):
    def killed_with_records(self, count=40):
        upstream, proxy = self.setup_pair(response_bytes(201, b"done"), policy={"lease": "1s"})
        first = {f'"{number}"': proxy.post(f'"{number}"', BODY) for number in range(count)}
        proxy.kill()
        return upstream, proxy, first

    def test_torn_log(self):
        """[R57] The last frames of the log cut off or damaged: the start works, and what was written before is there."""
        chance = random.Random(7)
        for damage in ("cut", "flipped", "garbage behind"):
            with self.subTest(damage):
                upstream, proxy, first = self.killed_with_records()
                log = self.file() + "-wal"
                size = os.path.getsize(log)
                with open(log, "r+b") as file:
                    if damage == "cut":
                        file.truncate(size - chance.randrange(1, 4000))
                    elif damage == "flipped":
                        file.seek(size - 2000)
                        file.write(bytes(chance.randrange(256) for _ in range(64)))
                    else:
                        file.seek(size)
                        file.write(bytes(chance.randrange(256) for _ in range(9000)))
                proxy.restart()
                for key, answer in list(first.items())[:-1]:
                    self.assert_replay_of(answer, proxy.post(key, BODY))
                self.assertEqual(upstream.hits('"0"'), 1)
                self.assertIsNone(proxy.stop())

    def test_damaged_database(self):
        """A header that is none: a clear error that names the file, not a crash."""
        _, proxy, _ = self.killed_with_records(3)
        with open(self.file(), "r+b") as file:
            file.write(b"\0" * 4096)
        os.remove(self.file() + "-wal")
        proxy._config["store"]["required"] = True
        proxy.start("spawned")
        self.assertEqual(proxy.wait(), COULD_NOT_RUN)
        self.assertIn(f"{self.file()}: file is not a database", proxy.stderr_text())

    def test_copy_of_a_backup(self):
        """A backup taken while the proxy works is a store that another start takes, once it is private."""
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


if __name__ == "__main__":
    unittest.main(verbosity=2, argv=sys.argv)
