"""Tests that `oncegate check` compares the routes with the store without changing it."""

import concurrent.futures
import contextlib
import os
import pathlib
import socket
import sqlite3

import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.pgbouncer import PgBouncer
from tests.harness.ports import free_port

NEW_SCOPE = {"scope": ["route", "method"]}


class CheckCase(SystemCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream()

    def check(self, policy=None, **store):
        return self.run_with_config("check", self.config(self.app, policy, store=store))

    def assert_accepted(self, result):
        self.assertEqual(result.returncode, 0, result)
        self.assertNotIn("notice", result.stdout)

    def assert_refused(self, result):
        self.assertEqual((result.returncode, result.stdout), (1, ""), result)
        self.assertIn("route 'pay' has unexpired keys", result.stderr)

    def assert_notice(self, result, reason):
        self.assertEqual(result.returncode, 0, result)
        self.assertRegex(result.stdout, f"(?s)notice: cannot compare .*{reason}.*configuration is valid")


@on_both_stores
class Comparison(CheckCase):
    def test_result_agrees_with_that_of_a_running_instance(self):
        proxy = self.proxy(self.config(self.app))
        self.assert_accepted(self.check(NEW_SCOPE))
        proxy.post("k")
        self.assert_refused(refused := self.check(NEW_SCOPE))
        proxy.reload(self.config(self.app, NEW_SCOPE), expect="failure")
        (entry,) = proxy.requested_acknowledgment()
        self.assertIn(entry, refused.stderr)
        self.assert_accepted(permitted := self.check(NEW_SCOPE, abandon_keys=[entry]))
        self.assertIn(f"permits the change {entry}", permitted.stderr)
        self.assert_accepted(self.check())  # The previous command has not stored the new scope.
        proxy.reload(self.config(self.app, {"key": {"from": {"any": ["header:Idempotency-Key", "header:X-Key"]}}}))
        self.assert_accepted(warned := self.check())
        self.assertIn("warning: route 'pay' has changed", warned.stderr)


class Sqlite(CheckCase):
    @property
    def path(self):
        return pathlib.Path(self.store_url().removeprefix("sqlite:"))

    @contextlib.contextmanager
    def assert_files_unchanged(self):
        def files():
            return {file.name: hash(file.read_bytes()) for file in self.path.parent.glob("*.db*")}

        before = files()
        yield
        self.assertEqual(files(), before)

    def test_files_are_unchanged_after_a_crash_and_after_a_shutdown(self):
        link = self.path.with_name("link.db")
        link.symlink_to(self.path)
        for end in ("kill", "stop"):
            proxy = self.proxy(self.config(self.app))
            proxy.post("k")
            getattr(proxy, end)()
            pathlib.Path(f"{self.path}-lock").unlink()
            with self.assert_files_unchanged():
                self.assert_refused(self.check(NEW_SCOPE))
                self.assert_refused(self.check(NEW_SCOPE, url=f"sqlite:{link}"))

    @pytest.mark.full
    def test_comparison_waits_for_a_writer_that_is_updating_the_wal_index(self):
        proxy = self.proxy(self.config(self.app))
        proxy.post("k")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            # A writer updates the two copies of the header one after the other. Byte 8 is in the change counter.
            with proxy.suspended(), open(f"{self.path}-shm", "r+b", buffering=0) as index:
                original = os.pread(index.fileno(), 1, 8)
                os.pwrite(index.fileno(), bytes([original[0] ^ 0x80]), 8)
                checking = pool.submit(self.check, NEW_SCOPE)
                concurrent.futures.wait([checking], timeout=0.5)
                os.pwrite(index.fileno(), original, 8)
            self.assert_refused(checking.result())

    def test_missing_store_is_not_created(self):
        with self.assert_files_unchanged():
            self.assert_notice(self.check(), "No such file")

    def test_store_with_an_unsupported_schema_gives_a_notice(self):
        self.assertEqual(self.run_with_config("migrate", self.config(self.app)).returncode, 0)
        with contextlib.closing(sqlite3.connect(self.path)) as database:
            database.executescript("UPDATE schema_migrations SET version = version - 10")
        with self.assert_files_unchanged():
            self.assert_notice(self.check(), "migrates only version 20 or later")


class Postgres(OnPostgres, CheckCase):
    def test_missing_schema_is_not_created(self):
        self.assert_notice(self.check(schema="absent"), "no schema")
        self.assertEqual(int(self.sql("SELECT count(*) FROM pg_namespace WHERE nspname = 'absent'")), 0)

    @pytest.mark.needs("pgbouncer")
    def test_wrong_setting_behind_pgbouncer_is_a_failure(self):
        bouncer = PgBouncer(self.postgres, 2).start()
        self.addCleanup(bouncer.remove)
        for suffix, reason in (("_absent", "does not exist"), ("?options=-cjit%3Doff", "unsupported startup")):
            result = self.check(url=bouncer.url(self.store_url()) + suffix)
            self.assertEqual(result.returncode, 1, result)
            self.assertIn(reason, result.stderr)

    def test_missing_table_gives_a_notice(self):
        self.migrate()
        self.sql("DROP TABLE routes")
        self.assert_notice(self.check(), "routes")

    def test_required_store_is_not_awaited(self):
        result = self.check(url=f"postgresql://u:s3cret@127.0.0.1:{free_port()}/db", required=True)
        self.assert_notice(result, "cannot connect")
        self.assertNotIn("s3cret", result.stdout + result.stderr)

    @pytest.mark.full
    def test_unresponsive_server_gives_a_notice(self):
        with socket.create_server(("127.0.0.1", 0)) as server:
            self.assert_notice(self.check(url=f"postgresql://127.0.0.1:{server.getsockname()[1]}/db"), "cannot connect")
