"""Tests encryption at rest. The database must contain no plaintext responses. If the encryption key is missing or
wrong, a retry must fail instead of executing the request again."""

import base64
import glob
import os
import pathlib

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.proxy import run_command
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

SECRET = b"plainly-recognizable-secret"
BODY = b'{"amount":100}'
SMALL = b'{"card":"' + SECRET + b'"}'
LARGE = b"".join(b"%d %s\n" % (n, SECRET) for n in range(60_000))  # Exceeds 256 KiB, so it is stored in chunks.
NO_CACHE = {"cache": {"size": 0}}  # Forces every replay to read from the store.


def make_key(byte):
    return base64.b64encode(bytes([byte]) * 32).decode()


KEY_1, KEY_2, WRONG_KEY_1 = f"k1:{make_key(1)}", f"k2:{make_key(2)}", f"k1:{make_key(3)}"


class EncryptionCase(SystemCase):
    """Provides helpers for key files. Store-specific subclasses implement `dump_store()`."""

    def write_key_file(self, *lines):
        path = os.path.join(self.directory, "keys")
        with open(path + ".new", "w", encoding="ascii") as file:
            file.write("# store encryption keys\n" + "\n".join(lines) + "\n")
        os.replace(path + ".new", path)
        return path

    def setup_with_keys(self, *lines, **policy):
        """Returns (upstream, proxy) with `lines` as the key file, or without encryption if `lines` is empty."""
        store = {**NO_CACHE, **({"encryption_key_file": self.write_key_file(*lines)} if lines else {})}
        upstream = self.upstream()
        self.proxy_config = self.config(upstream, store=store, policy=policy)
        return upstream, self.proxy(self.proxy_config)

    def record_small_and_large(self, upstream, proxy):
        """Records a small and a large response with SECRET in a header and the body. Returns the responses by key."""
        fields = [("Content-Type", "application/json"), ("X-Card", SECRET.decode()), ("Set-Cookie", "a"),
                  ("set-cookie", "b")]
        upstream.respond_once(response_bytes(201, SMALL, fields))
        upstream.respond_once(response_bytes(201, LARGE, fields))
        first = {key: proxy.post(key, BODY) for key in ('"small"', '"large"')}
        self.assertEqual([(response.status, response.body) for response in first.values()],
                         [(201, SMALL), (201, LARGE)])
        return first

    def assert_replays(self, first, proxy):
        for key, response in first.items():
            self.assert_replay_of(response, proxy.post(key, BODY))

    def assert_unreadable(self, proxy, reason, keys=('"small"', '"large"')):
        """Asserts that each key returns 503 and that the error log has the record ID and `reason` but no plaintext."""
        errors_before = proxy.metric("oncegate_store_errors_total", kind="unreadable")
        for key in keys:
            self.assert_problem(proxy.post(key, BODY), "store-unavailable")
        self.assertEqual(proxy.metric("oncegate_store_errors_total", kind="unreadable"), errors_before + len(keys))
        proxy.assert_log_matches("record [0-9a-f]{64} cannot be read: " + reason)
        self.assertNotIn(SECRET.decode(), proxy.stderr_text())

    def restart(self, proxy, *lines, **store):
        """Restarts the proxy, optionally with a new key file or different store settings."""
        self.assertIsNone(proxy.stop())
        if lines:
            self.write_key_file(*lines)
        self.proxy_config["store"].update(store)
        proxy.restart()


@pytest.mark.ci_on_postgres
class EncryptedStore(EncryptionCase):
    @pytest.mark.default
    def test_store_contains_no_plaintext(self):
        """Responses are encrypted in the database and replayed byte for byte."""
        upstream, proxy = self.setup_with_keys(KEY_1)
        first = self.record_small_and_large(upstream, proxy)
        self.assertNotIn(SECRET, self.dump_store())
        self.assert_replays(first, proxy)
        self.restart(proxy)
        self.assert_replays(first, proxy)
        self.assertNotIn(SECRET, self.dump_store())
        self.assertEqual(upstream.hits(), 2)

    def test_request_summary_is_encrypted(self):
        """The path and labels are encrypted. Without the key, the record is listed without them."""
        secret = SECRET.decode()
        _, proxy = self.setup_with_keys(KEY_1, record={"labels": {"account": "header:X-Account"}})
        proxy.post("k1", BODY, f"/pay/{secret}", [("X-Account", secret)])
        self.assertNotIn(SECRET, self.dump_store())
        [listed] = proxy.admin_request("GET", "/v1/records").json()["records"]
        for record in (listed, proxy.admin_request("GET", f"/v1/records/{listed['id']}").json()):
            self.assertEqual((record["request"]["path"], record["labels"]), (f"/pay/{secret}", {"account": secret}))
        self.restart(proxy, KEY_2)
        [listed] = proxy.admin_request("GET", "/v1/records").json()["records"]
        self.assertEqual((listed["request"], listed["labels"]), (None, {}))

    def test_unencrypted_store_contains_no_secret_that_the_route_sets(self):
        running = Gate()
        upstream = self.upstream(running, response_bytes(201))
        config = self.config(upstream, {"delivery": "async"})
        config["routes"][0]["headers"] = {"request": {"set": {"X-Api-Key": SECRET.decode()}}}
        self.assertEqual(self.proxy(config).post('"k"', BODY).status, 202)
        self.assertEqual(upstream.wait_for(1).get("X-Api-Key"), SECRET.decode())
        stored = self.dump_store()
        running.set()
        self.assertTrue(BODY in stored or BODY.hex().encode() in stored, "the request is not in the store")
        self.assertFalse(SECRET in stored, "the secret is in the store")

    def test_enabling_and_disabling_encryption(self):
        """Plaintext records remain readable after encryption is enabled. Encrypted records are unreadable while it is
        disabled."""
        upstream, proxy = self.setup_with_keys()
        first = self.record_small_and_large(upstream, proxy)
        self.assertGreater(self.dump_store().count(SECRET), 1000)
        self.restart(proxy, KEY_1, encryption_key_file=os.path.join(self.directory, "keys"))
        self.assert_replays(first, proxy)
        encrypted = proxy.post('"encrypted"', BODY)
        self.restart(proxy, encryption_key_file=None)
        self.assert_replays(first, proxy)
        self.assert_unreadable(proxy, "encrypted with key k1, but store.encryption_key_file is not set",
                               ['"encrypted"'])
        self.restart(proxy, encryption_key_file=os.path.join(self.directory, "keys"))
        self.assert_replay_of(encrypted, proxy.post('"encrypted"', BODY))
        self.assertEqual(upstream.hits(), 3)

    def test_key_rotation(self):
        """The first key in the file encrypts, and any listed key can decrypt. Covers both restart and SIGHUP."""
        upstream, proxy = self.setup_with_keys(KEY_1)
        first = self.record_small_and_large(upstream, proxy)
        self.restart(proxy, KEY_2, KEY_1)
        self.assert_replays(first, proxy)
        second = proxy.post('"after-rotation"', BODY)
        self.write_key_file(KEY_2)
        proxy.reload()
        self.assert_replay_of(second, proxy.post('"after-rotation"', BODY))
        self.assert_unreadable(proxy, "encrypted with key k1, which is not in store.encryption_key_file")
        self.write_key_file(KEY_2, KEY_1)
        proxy.reload()
        self.assert_replays(first, proxy)
        self.assertEqual(upstream.hits(), 3)

    def test_wrong_key_returns_503(self):
        """The key has the right ID but the wrong value. The retry is not forwarded, even with `store_down: pass`."""
        upstream, proxy = self.setup_with_keys(KEY_1, store_down="pass")
        first = self.record_small_and_large(upstream, proxy)
        self.restart(proxy, WRONG_KEY_1)
        self.assert_unreadable(proxy,
                               "key k1 in store.encryption_key_file differs from the key that encrypted the data")
        self.assertEqual(upstream.hits(), 2)
        fresh = proxy.post('"fresh"', BODY)
        self.assert_replay_of(fresh, proxy.post('"fresh"', BODY))
        self.restart(proxy, KEY_1)
        self.assert_replays(first, proxy)
        self.assertEqual(upstream.hits(), 3)

    def test_key_rotation_during_response(self):
        """A response whose chunks use two different keys is replayed intact, including to a waiting duplicate."""
        gate = Gate()
        upstream, proxy = self.setup_with_keys(KEY_1, in_flight={"action": "wait", "wait": "20s"})
        head = b"HTTP/1.1 201 Created\r\nContent-Length: %d\r\nX-Card: %s\r\n\r\n" % (len(LARGE), SECRET)
        half = len(LARGE) // 2
        upstream.respond_once(head + LARGE[:half], gate, LARGE[half:])
        with proxy.connect() as owner, proxy.connect() as waiter:
            owner.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            wait_until(lambda: proxy.metric("oncegate_store_duration_seconds_count", operation="put_chunk") >= 1,
                       "a chunk is stored")
            waiter.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            self.write_key_file(KEY_2, KEY_1)
            proxy.reload()
            gate.set()
            first, waiter_response = owner.receive(), waiter.receive()
        self.assertEqual((first.status, first.body), (201, LARGE))
        self.assert_replay_of(first, waiter_response)
        self.assert_replay_of(first, proxy.post('"k"', BODY))
        self.assertNotIn(SECRET, self.dump_store())
        self.assertEqual(upstream.hits(), 1)


class EncryptedStoreOnSqlite(EncryptedStore):
    def dump_store(self):
        """Returns the contents of the database file and its write-ahead log."""
        paths = glob.glob(f"{self.directory}/records*.db*")
        self.assertTrue(paths)
        return b"".join(pathlib.Path(path).read_bytes() for path in paths)


class EncryptedStoreOnPostgres(OnPostgres, EncryptedStore):
    def dump_store(self):
        """Returns all rows of all tables as text, with hex-encoded occurrences of SECRET decoded."""
        tables = self.sql("SELECT format('%I.%I', schemaname, tablename) FROM pg_tables "
                          f"WHERE schemaname ~ '^{self.schema}(_p[0-9]+)?$'").split()
        rows = self.sql(*(f"SELECT t::text FROM {table} t" for table in tables))
        self.assertTrue(rows)
        return rows.replace(SECRET.hex(), SECRET.decode()).encode()


class KeyFiles(EncryptionCase):
    """Tests key file validation and reloading. Neither depends on the store, so only SQLite is used."""

    def test_invalid_key_file_is_rejected(self):
        """`check` and `serve` report the line number without revealing the key."""
        upstream = self.upstream()
        config = self.config(upstream,
                             store={"encryption_key_file": self.write_key_file(KEY_1, "k2:" + make_key(9)[:20])})
        proxy = self.proxy(config, until="spawned")
        self.assertEqual(proxy.wait(), 1)
        message = f"store.encryption_key_file: {self.directory}/keys:3: key k2 must have 32 bytes, not 15"
        proxy.assert_logged(message)
        result = run_command("check", "-c", proxy.config_path)
        self.assertEqual(result.returncode, 1)
        self.assertIn(message, result.stderr)
        self.assertNotIn(make_key(9)[:10], proxy.stderr_text() + result.stderr)

    def test_failed_reload_keeps_current_keys(self):
        """A reload fails if the file is invalid or the setting is removed, which requires a restart."""
        upstream, proxy = self.setup_with_keys(KEY_1)
        first = self.record_small_and_large(upstream, proxy)
        self.write_key_file("k1")
        proxy.reload(expect="failure")
        self.assert_replays(first, proxy)
        proxy.assert_logged("keys:2: must be KEYID:BASE64")
        config = self.proxy_config
        proxy.reload({**config, "store": {**config["store"], "encryption_key_file": None}}, expect="failure")
        proxy.assert_logged("changes to store require a restart")
        self.assert_replays(first, proxy)

    def test_replaced_key_file_is_reloaded_automatically(self):
        """As with certificates, no SIGHUP is needed."""
        upstream, proxy = self.setup_with_keys(KEY_1)
        reloads_before = proxy.reloads("success")
        self.write_key_file(KEY_2, KEY_1)
        wait_until(lambda: proxy.reloads("success") > reloads_before, "the key file is reloaded")
        first = self.record_small_and_large(upstream, proxy)
        self.restart(proxy, KEY_2)
        self.assert_replays(first, proxy)


del EncryptionCase, EncryptedStore  # Prevents unittest from running the base classes.
