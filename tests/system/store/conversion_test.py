"""Tests how `oncegate migrate` converts a store of version 0.5.0. saved_stores_test.py checks the converted records."""

import contextlib
import fcntl
import os
import re
import signal
import subprocess

import pytest
from harness.open_transaction import open_transaction
from harness.postgres import psql
from harness.processes import spawn
from harness.proxy import binary
from harness.saved_stores import SavedCitusCase, SavedPostgresCase, SavedSqliteCase, send
from harness.waiting import wait_until


class Conversion:
    """A subclass provides schema(), used_by_instance() and kill_conversion()."""

    def setUp(self):
        super().setUp()
        self.restore("0.5.0")

    @contextlib.contextmanager
    def assert_unchanged(self):
        before = sorted(self.dump().splitlines())
        yield
        self.assertEqual(sorted(self.dump().splitlines()), before)

    def assert_refused(self, result, *texts):
        self.assertEqual(result.returncode, 2, result)
        for text in texts:
            self.assertIn(text, result.stderr)

    def assert_not_served(self, *texts):
        proxy = self.start(self.upstream(), until="alive")
        wait_until(lambda: all(text in proxy.stderr_text() for text in texts), f"the log contains {texts}")
        self.assertEqual(proxy.admin("/readyz").status, 503)
        self.assert_problem(send(proxy, "/pay", "new"), "store-unavailable")
        self.assertIsNone(proxy.stop())

    def assert_usable(self):
        app = self.upstream()
        proxy = self.start(app)
        replay = send(proxy, "/committed", "committed")
        self.assertEqual((replay.start_line, replay.body, replay.replayed), (b"HTTP/1.1 201 Created", b"saved", True))
        self.assertIsNone(self.single_record(proxy, route="committed")["reason"])
        self.assertEqual([send(proxy, "/pay", "new").replayed for _ in range(2)], [False, True])
        self.assertEqual(app.hits(), 1)
        self.assertIsNone(proxy.stop())

    @contextlib.contextmanager
    def running_conversion(self):
        """Starts a conversion, and kills it at the end of the `with` block."""
        with spawn([binary(), "migrate", "-c", self.config_file()], stdout=subprocess.DEVNULL,
                   env={**os.environ, **self.clock.environment}) as process:
            try:
                yield
            finally:
                process.kill()
        self.assertEqual(process.returncode, -signal.SIGKILL)

    def test_converted_schema_equals_a_new_one(self):
        self.migrate()
        converted = self.schema(), self.query("SELECT version, name FROM schema_migrations")
        self.use_new_store()
        self.migrate()
        self.assertEqual(converted[0], self.schema())
        self.assertEqual(converted[1], self.query("SELECT version, name FROM schema_migrations"))

    def test_killed_conversion_can_be_repeated(self):
        with self.assert_unchanged():
            self.kill_conversion()
        self.assertIn("converted", self.migrate().stdout)
        with self.assert_unchanged():
            self.migrate()
        self.assert_usable()

    def test_unconverted_store_is_not_served(self):
        with self.assert_unchanged():
            self.assert_not_served("`oncegate migrate`")

    @pytest.mark.full
    def test_older_store_is_refused(self):
        self.query("DELETE FROM schema_migrations WHERE version > 10")
        with self.assert_unchanged():
            self.assert_refused(self.try_migrate(), "`oncegate migrate`", "with version 0.5.0")
            self.assert_not_served("`oncegate migrate`", "with version 0.5.0")

    def test_store_in_use_is_refused(self):
        with self.used_by_instance() as settings, self.assert_unchanged():
            self.assert_refused(self.try_migrate(store=settings), "is in use")

    def test_unfinished_upstream_transactions_are_refused(self):
        self.set_time(200)  # In the other tests, these two records have expired.
        with self.assert_unchanged():
            result = self.try_migrate()
        self.assert_refused(result, "version 0.5.0", "`oncegate keys resolve`", "`oncegate keys release`")
        self.assertCountEqual(re.findall(r"record \S+ of route '(\w+)'", result.stderr), ["token", "checkpoint"])

    def test_encryption_key_is_required(self):
        with self.assert_unchanged():
            for key in (None, bytes(32)):
                self.assert_refused(self.try_migrate(key=key), "store.encryption_key_file")


class SqliteConversion(Conversion, SavedSqliteCase):
    def schema(self):
        """Returns the tokens of each definition, because ALTER TABLE does not align the columns."""
        return re.findall(r"\w+|\S", self.query("SELECT name, sql FROM sqlite_master ORDER BY name"))

    @contextlib.contextmanager
    def used_by_instance(self):
        with open(f"{self.path}-lock", "wb") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            yield {"timeout": "200ms"}

    def kill_conversion(self):
        """A trigger on the last statement overflows the cache, so that changes reach the disk, and then never ends."""
        self.run_dump("""
            CREATE TABLE filler (bytes);
            CREATE VIEW endless AS WITH RECURSIVE r (n) AS (SELECT 1 UNION ALL SELECT n FROM r) SELECT n FROM r;
            CREATE TRIGGER pause AFTER UPDATE ON schema_migrations BEGIN
                INSERT INTO filler VALUES (zeroblob(24000000));
                SELECT count(*) FROM endless;
            END""")
        log = self.path.with_name(self.path.name + "-wal")
        with self.running_conversion():
            wait_until(lambda: log.exists() and log.stat().st_size > 2_000_000, "uncommitted changes are on disk")
        self.run_dump("DROP TRIGGER pause; DROP VIEW endless; DROP TABLE filler")

    def test_record_that_cannot_be_compared_is_not_executed_again(self):
        """The update changes the version of the fingerprint's settings to one that no program knows."""
        with self.connect() as database:
            database.create_function("changed", 1, lambda value: re.sub(rb"\d auto method", b"0 auto method", value))
            database.execute("UPDATE records SET fingerprint = changed(fingerprint)")
        self.migrate()
        app = self.upstream()
        proxy = self.start(app)
        for target, key in (("/committed", "committed"), ("/retry", "retried")):
            self.assertEqual(send(proxy, target, key).status, 409)
        self.assertEqual(app.hits(), 0)


class ServerConversion(Conversion):
    def schema(self):
        return self.dump("--schema-only").splitlines()

    @contextlib.contextmanager
    def used_by_instance(self):
        self.query("SELECT in_each_partition('UPDATE maintenance_leader SET until_ms = now_ms() + 3600000')")
        yield {}

    def kill_conversion(self):
        """The conversion drops the table `instances` after it has changed all records."""
        waiting = "SELECT pid FROM pg_locks WHERE relation = 'instances'::regclass AND NOT granted"
        with open_transaction(self.url, "SELECT count(*) FROM oncegate.instances"), self.running_conversion():
            wait_until(lambda: self.query(waiting), "the conversion waits for the lock", pause_seconds=0.1)

    def test_privileges_are_kept(self):
        """An instance works with a role that owns nothing, and other roles gain no privilege."""
        schemas = self.query("SELECT array_to_string(partition_schemas() || 'oncegate'::text, ', ')")
        psql(self.url, "CREATE ROLE instance LOGIN", f"GRANT USAGE ON SCHEMA {schemas} TO instance",
             f"GRANT SELECT, INSERT, UPDATE, DELETE ON ALL TABLES IN SCHEMA {schemas} TO instance",
             f"REVOKE ALL ON ALL FUNCTIONS IN SCHEMA {schemas} FROM PUBLIC",
             f"GRANT EXECUTE ON ALL FUNCTIONS IN SCHEMA {schemas} TO instance")
        self.migrate()
        self.assertEqual(self.query("SELECT proname FROM pg_proc WHERE pronamespace::regnamespace::text ~ '^oncegate' "
                                    "AND has_function_privilege('public', oid, 'EXECUTE')"), "")
        self.url = self.url.replace("postgres@", "instance@")
        self.assertEqual(self.query("SELECT state FROM record_status WHERE route = 'committed'"), "completed")
        self.assert_usable()

    @pytest.mark.full
    def test_view_of_an_operator_is_not_deleted(self):
        self.query("CREATE VIEW report AS SELECT reason FROM record_status")
        with self.assert_unchanged():
            self.assert_refused(self.try_migrate(), "depend")


@pytest.mark.ci
class PostgresConversion(ServerConversion, SavedPostgresCase):
    @pytest.mark.full
    def test_source_of_a_copy_must_be_converted_first(self):
        target = {"url": self.server.new_database()}
        with self.assert_unchanged():
            self.assert_refused(self.try_migrate("--from", self.url, store=target), "`oncegate migrate` on the source")
        self.migrate()
        self.migrate("--from", self.url, store=target)
        self.url = target["url"]
        self.assert_usable()


class CitusConversion(ServerConversion, SavedCitusCase):
    pass
