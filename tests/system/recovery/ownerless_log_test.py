"""Tests the log lines for the requests that a killed instance has left."""

import datetime
import json

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.http import request_bytes
from tests.harness.upstream import Gate

MESSAGE = "request lost its owner"
LABELS = {"lease": "10m", "record": {"labels": {"order": "json:/order"}}}


class OwnerlessCase(SystemCase):
    def crash_during(self, app, proxy, count):
        for order in range(count):
            request = request_bytes("POST", "/pay", [("Idempotency-Key", f"k{order}")], b'{"order":%d}' % order)
            self.enterContext(proxy.connect()).send(request)
        app.wait_for(count)
        proxy.kill()

    def logged(self, proxy, count):
        return [json.loads(text) for text in proxy.assert_logged(MESSAGE, count).splitlines() if MESSAGE in text]


class OnSqlite(OwnerlessCase):
    def test_labels_are_not_logged_by_default(self):
        app, proxy = self.setup_pair(Gate(), policy=LABELS)
        self.crash_during(app, proxy, 1)
        proxy.restart()
        entry, = self.logged(proxy, 1)
        self.assertEqual(set(entry["record"]), {"key_hash", "route", "created_at"})
        self.assertIn("order=0", proxy.keys("show", entry["record"]["key_hash"]).stdout)


@pytest.mark.ci
class OnSharedStore(OnPostgres, OwnerlessCase):
    def test_another_instance_logs_each_request_at_a_limited_rate(self):
        app, proxy = self.setup_pair(Gate(), policy=LABELS)
        self.crash_during(app, proxy, 110)
        other = self.proxy(self.config(app, LABELS, log={"keys": "plain"}))
        self.sql_in_partitions("UPDATE records SET lease_until_ms = created_ms")
        entries = self.logged(other, 110)
        self.assertCountEqual([entry["record"]["labels"]["order"] for entry in entries], map(str, range(110)))
        first, last = (datetime.datetime.fromisoformat(entries[index]["time"]) for index in (0, 100))
        self.assertGreater((last - first).total_seconds(), 0.5)
