"""Encryption at rest: with a key file, nobody who reads the database reads an answer; without the right key, nobody gets one,
and nothing is executed again."""

import base64
import glob
import os
import pathlib
import unittest

from harness.cases import OnPostgres, SystemCase
from harness.client import keyed
from harness.http import request_bytes, response_bytes
from harness.proxy import run_command
from harness.upstream import Gate
from harness.waiting import wait_until

SECRET = b"plainly-recognisable-secret"
BODY = b'{"amount":100}'
SMALL = b'{"card":"' + SECRET + b'"}'
LARGE = b"".join(b"%d %s\n" % (n, SECRET) for n in range(60_000))  # in pieces of its own: over 256 KiB
ALONE = {"cache": {"size": 0}}  # nothing is remembered: every replay comes from the store


def key_of(byte):
    return base64.b64encode(bytes([byte]) * 32).decode()


KEY_1, KEY_2, OTHER_1 = f"k1:{key_of(1)}", f"k2:{key_of(2)}", f"k1:{key_of(3)}"


class Encryption(SystemCase):
    """The store's own content is shown by `lies()`; the two kinds of store show it their way."""

    def key_file(self, *lines):
        path = os.path.join(self.directory, "keys")
        with open(path + ".new", "w", encoding="ascii") as file:
            file.write("# keys of the store\n" + "\n".join(lines) + "\n")
        os.replace(path + ".new", path)
        return path

    def pair(self, *lines, **policy):
        """With these keys; none: without a key file."""
        store = {**ALONE, **({"encryption_key_file": self.key_file(*lines)} if lines else {})}
        upstream = self.upstream()
        self.written = self.config(upstream, store=store, policy=policy)
        return upstream, self.proxy(self.written)

    def record_both(self, upstream, proxy):
        """A small answer and one in pieces, each with a secret in a header, as they were given first."""
        fields = [("Content-Type", "application/json"), ("X-Card", SECRET.decode()), ("Set-Cookie", "a"), ("set-cookie", "b")]
        upstream.answer_next(response_bytes(201, SMALL, fields))
        upstream.answer_next(response_bytes(201, LARGE, fields))
        first = {key: proxy.post(key, BODY) for key in ('"small"', '"large"')}
        self.assertEqual([(answer.status, answer.body) for answer in first.values()], [(201, SMALL), (201, LARGE)])
        return first

    def assert_replays(self, first, proxy):
        for key, answer in first.items():
            self.assert_replay_of(answer, proxy.post(key, BODY))

    def assert_unreadable(self, proxy, why, keys=('"small"', '"large"')):
        """Each key gets 503, and the log says why: the record, the key's name, nothing of the content."""
        counted = proxy.metric("oncegate_store_errors_total", kind="unreadable")
        for key in keys:
            self.assert_problem(proxy.post(key, BODY), "store-unavailable")
        self.assertEqual(proxy.metric("oncegate_store_errors_total", kind="unreadable"), counted + len(keys))
        self.assertRegex(proxy.stderr_text(), "record [0-9a-f]{64} cannot be read: " + why)
        self.assertNotIn(SECRET.decode(), proxy.stderr_text())

    def restart(self, proxy, *lines, **store):
        """With another key file, or with other settings."""
        self.assertIsNone(proxy.stop())
        if lines:
            self.key_file(*lines)
        self.written["store"].update(store)
        proxy.restart()


class Sealed(Encryption):
    def test_nothing_lies_in_the_clear(self):
        """[R94][R74] What was recorded cannot be read where it lies, and comes back byte for byte."""
        upstream, proxy = self.pair(KEY_1)
        first = self.record_both(upstream, proxy)
        self.assertNotIn(SECRET, self.lies())
        self.assert_replays(first, proxy)
        self.restart(proxy)
        self.assert_replays(first, proxy)
        self.assertNotIn(SECRET, self.lies())
        self.assertEqual(upstream.hits(), 2)

    def test_without_keys_it_does_and_stays_readable(self):
        """[R94] The same without a key file is there for all to read; what lies so is replayed when encryption begins, and what
        was sealed is not when it ends."""
        upstream, proxy = self.pair()
        first = self.record_both(upstream, proxy)
        self.assertGreater(self.lies().count(SECRET), 1000)
        self.restart(proxy, KEY_1, encryption_key_file=os.path.join(self.directory, "keys"))
        self.assert_replays(first, proxy)
        sealed = proxy.post('"sealed"', BODY)
        self.restart(proxy, encryption_key_file=None)
        self.assert_replays(first, proxy)
        self.assert_unreadable(proxy, "sealed with key k1, and there is no store.encryption_key_file", ['"sealed"'])
        self.restart(proxy, encryption_key_file=os.path.join(self.directory, "keys"))
        self.assert_replay_of(sealed, proxy.post('"sealed"', BODY))
        self.assertEqual(upstream.hits(), 3)

    def test_rotation(self):
        """[R94] A new first key seals, the old ones open for as long as they are in the file; at a restart and at SIGHUP."""
        upstream, proxy = self.pair(KEY_1)
        first = self.record_both(upstream, proxy)
        self.restart(proxy, KEY_2, KEY_1)
        self.assert_replays(first, proxy)
        second = proxy.post('"by the second key"', BODY)
        self.key_file(KEY_2)
        proxy.reload()
        self.assert_replay_of(second, proxy.post('"by the second key"', BODY))
        self.assert_unreadable(proxy, "sealed with key k1, which is not in store.encryption_key_file")
        self.key_file(KEY_2, KEY_1)
        proxy.reload()
        self.assert_replays(first, proxy)
        self.assertEqual(upstream.hits(), 3)

    def test_a_wrong_key(self):
        """[R94][R70] A key of the right name and other bytes: told as such, 503, and never executed again, whatever the route
        does without a store."""
        upstream, proxy = self.pair(KEY_1, store_down="pass")
        first = self.record_both(upstream, proxy)
        self.restart(proxy, OTHER_1)
        self.assert_unreadable(proxy, "key k1 of store.encryption_key_file is not the one that sealed it")
        self.assertEqual(upstream.hits(), 2)
        fresh = proxy.post('"fresh"', BODY)
        self.assert_replay_of(fresh, proxy.post('"fresh"', BODY))
        self.restart(proxy, KEY_1)
        self.assert_replays(first, proxy)
        self.assertEqual(upstream.hits(), 3)

    def test_a_request_under_way_while_keys_are_rotated(self):
        """[R94] An answer whose pieces were sealed with two keys is whole, also for who waits for it."""
        gate = Gate()
        upstream, proxy = self.pair(KEY_1, in_flight={"action": "wait", "wait": "20s"})
        head = b"HTTP/1.1 201 Created\r\nContent-Length: %d\r\nX-Card: %s\r\n\r\n" % (len(LARGE), SECRET)
        half = len(LARGE) // 2
        upstream.answer_next(head + LARGE[:half], gate, LARGE[half:])
        with proxy.connect() as owner, proxy.connect() as waiter:
            owner.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            wait_until(lambda: proxy.metric("oncegate_store_duration_seconds_count", operation="put_chunk") >= 1, "a piece is stored")
            waiter.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            self.key_file(KEY_2, KEY_1)
            proxy.reload()
            gate.set()
            first, waited = owner.receive(), waiter.receive()
        self.assertEqual((first.status, first.body), (201, LARGE))
        self.assert_replay_of(first, waited)
        self.assert_replay_of(first, proxy.post('"k"', BODY))
        self.assertNotIn(SECRET, self.lies())
        self.assertEqual(upstream.hits(), 1)


class SealedOnSqlite(Sealed):
    def lies(self):
        """The bytes of the database and of its log."""
        paths = glob.glob(f"{self.directory}/records*.db*")
        self.assertTrue(paths)
        return b"".join(pathlib.Path(path).read_bytes() for path in paths)


class SealedOnPostgres(OnPostgres, Sealed):
    def lies(self):
        """Every row of every table, what is binary decoded."""
        database = self.store_url().rpartition("/")[2]
        tables = self.postgres.sql(database, "SELECT quote_ident(schemaname) || '.' || quote_ident(tablename) FROM pg_tables "
                                             "WHERE schemaname NOT IN ('pg_catalog', 'information_schema')").split()
        rows = "".join(self.postgres.sql(database, f"SELECT t::text FROM {table} t") for table in tables)
        self.assertTrue(rows)
        return rows.replace(SECRET.hex(), SECRET.decode()).encode()


class KeyFiles(Encryption):
    """Once, not for each kind of store."""

    def test_a_file_that_is_no_key_file(self):
        """[R94] Neither `check` nor `serve` takes it; both name the line and not what is in it."""
        upstream = self.upstream()
        config = self.config(upstream, store={"encryption_key_file": self.key_file(KEY_1, "k2:" + key_of(9)[:20])})
        proxy = self.proxy(config, until="spawned")
        self.assertEqual(proxy.wait(), 1)
        told = f"store.encryption_key_file: {self.directory}/keys:3: key k2 must have 32 bytes, not 15"
        self.assertIn(told, proxy.stderr_text())
        checked = run_command("check", "-c", proxy.config_path)
        self.assertEqual(checked.returncode, 1)
        self.assertIn(told, checked.stderr)
        self.assertNotIn(key_of(9)[:10], proxy.stderr_text() + checked.stderr)

    def test_a_reload_with_a_bad_file_changes_nothing(self):
        """[R94] The keys in force go on; a key file that comes or goes takes effect at a start."""
        upstream, proxy = self.pair(KEY_1)
        first = self.record_both(upstream, proxy)
        self.key_file("k1")
        proxy.reload(expect="failure")
        self.assert_replays(first, proxy)
        self.assertIn("keys:2: must be KEYID:BASE64", proxy.stderr_text())
        config = self.written
        proxy.reload({**config, "store": {**config["store"], "encryption_key_file": None}}, expect="failure")
        self.assertIn("store changed, which takes effect at a start only", proxy.stderr_text())
        self.assert_replays(first, proxy)

    def test_a_file_that_is_replaced_is_taken_without_a_signal(self):
        """[R94] As certificates are."""
        upstream, proxy = self.pair(KEY_1)
        taken = proxy.reloads("success")
        self.key_file(KEY_2, KEY_1)
        wait_until(lambda: proxy.reloads("success") > taken, "the keys were taken anew")
        first = self.record_both(upstream, proxy)
        self.restart(proxy, KEY_2)
        self.assert_replays(first, proxy)


del Encryption, Sealed  # the cases that run are their heirs

if __name__ == "__main__":
    unittest.main(verbosity=2)
