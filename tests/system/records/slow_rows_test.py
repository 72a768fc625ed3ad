"""Tests the commands that read a whole store in which each row takes 2 ms, and their progress on a terminal."""

import contextlib
import json
import os
import pathlib
import pty
import subprocess
import uuid

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.proxy import binary
from tests.harness.waiting import DEFAULT_TIMEOUT

pytestmark = pytest.mark.full

ALICE, BOB = "Bearer alice-0123456789abcdef", "Bearer bob-0123456789abcdef"


class SlowRows(OnPostgres, SystemCase):
    def setUp(self):
        super().setUp()
        self.require_single_server("the test replaces a view")
        self.settings = self.config(self.upstream(), {"scope": ["caller?"]}, store={"timeout": "2s"})
        self.settings["routes"].insert(0, {"name": "unused", "match": {"path": "/unused"}, "upstream": "app",
                                           "idempotency": {"scope": ["route"]}})
        self.gate = self.proxy(self.settings)
        self.pay(BOB)
        # The copies keep the beginning of the ID, which is that of the scope of random keys.
        self.sql("""INSERT INTO records SELECT copy.* FROM records model, generate_series(1, 3200) n,
                    LATERAL (SELECT substr(model.full_id, 1, 16) || substr(sha256(int8send(n)), 1, 16)) AS new (id),
                    jsonb_populate_record(model, jsonb_build_object(
                        'id', short_id(new.id), 'full_id', new.id, 'created_ms', model.created_ms - 600000 - n)) copy""")
        self.pay(ALICE)
        self.sql("""CREATE FUNCTION read_slowly() RETURNS boolean LANGUAGE sql AS 'SELECT pg_sleep(0.002) IS NOT NULL';
                    ALTER VIEW record_status RENAME TO fast_status;
                    CREATE VIEW record_status AS SELECT * FROM fast_status WHERE read_slowly()""")

    def pay(self, caller):
        self.assertEqual(self.gate.post(str(uuid.uuid4()), fields=[("Authorization", caller)]).status, 201)

    def run_on_terminal(self, *arguments):
        """Returns the exit code, the standard output, and what the terminal has received from standard error."""
        screen, terminal = pty.openpty()
        self.addCleanup(os.close, screen)
        result = subprocess.run([binary(), *arguments], stdout=subprocess.PIPE, stderr=terminal, text=True,
                                timeout=6 * DEFAULT_TIMEOUT, check=False)
        os.close(terminal)
        shown = b""
        with contextlib.suppress(OSError):  # The end of the output is reported as an error.
            while part := os.read(screen, 4096):
                shown += part
        return result.returncode, result.stdout, shown.decode()

    def test_an_erasure_finishes_and_shows_its_progress(self):
        code, output, shown = self.run_on_terminal("keys", "erase", "--route", "pay", "--scope", f"caller={ALICE}",
                                                   "--reason", "test", "--admin", f"127.0.0.1:{self.gate.admin_port}")
        self.assertEqual((code, output), (0, "1 record erased\n"), shown)
        self.assertRegex(shown, r"records? erased after [1-9]\d* s\.\.\.\r +\r$")

    def test_a_long_listing_finishes(self):
        result = self.gate.keys("list", "--limit", "1000", "--json")
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual(len(json.loads(result.stdout)["records"]), 1000)

    def test_check_shows_the_progress_of_its_search(self):
        self.settings["routes"][0]["idempotency"]["scope"] = ["route", "method"]
        path = pathlib.Path(self.directory, "next.yaml")
        path.write_text(json.dumps({**self.settings, "server": {"listeners": [{"bind": "127.0.0.1:1"}]}}), "utf-8")
        code, output, shown = self.run_on_terminal("check", "-c", path)
        self.assertEqual((code, output), (0, f"{path}: configuration is valid\n"), shown)
        self.assertRegex(shown, r"Searched back to [-\d: ]+ UTC for the keys of changed routes\.\.\.\r +\r$")
