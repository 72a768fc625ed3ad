"""Tests that a record names the instance that started its latest attempt."""

import contextlib
import os
import socket
import sqlite3
import unittest

from tests.harness.cases import OnPostgres, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes
from tests.harness.records_case import RecordsCase
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

HOST = socket.gethostname()
PREVIOUS = os.environ.get("ONCEGATE_TEST_PREVIOUS_BIN")


@on_both_stores
class InstanceName(RecordsCase):
    def change_records(self, statement):
        if isinstance(self, OnPostgres):
            self.sql_in_partitions(statement)
            return
        with contextlib.closing(sqlite3.connect(self.store_url().removeprefix("sqlite:"))) as database, database:
            database.execute(statement)

    def test_the_record_and_its_group_name_the_instance_that_crashed(self):
        upstream, proxy = self.setup_pair(Gate(), policy={"lease": "1s"})
        with proxy.connect() as client:
            client.send(request_bytes("POST", "/pay", keyed("k"), b"{}"))
            upstream.wait_for(1)
            proxy.kill()
        # The same host reads the record, so the stored name must differ from its own.
        self.change_records("UPDATE records SET instance = instance || '-old'")
        proxy.start()
        record, = wait_until(lambda: self.records(proxy, state="unknown"), "the lease has expired")
        self.assertEqual((record["cause"], record["instance"]), ("lease_expired", f"{HOST}-old"))
        self.assertIn(f"\ninstance        {HOST}-old\n", proxy.keys("show", record["id"]).stdout)
        self.assertIn(f"Keys by instance: {HOST}-old (1)\n", proxy.keys("list").stderr)

    def test_the_name_of_an_earlier_attempt_is_not_shown(self):
        _, proxy = self.setup_pair(CLOSE)
        proxy.post("a")
        proxy.stop()
        self.change_records("UPDATE records SET attempt = attempt + 1")  # As in a takeover by 1.6.0.
        proxy.start().post("b")
        record = self.single_record(proxy, search="a")
        self.assertIsNone(record["instance"])
        self.assertIsNone(proxy.admin_request("GET", f"/v1/records/{record['id']}").json()["instance"])
        group, = proxy.admin_request("GET", "/v1/incidents").json()["incidents"]
        self.assertEqual(group["instances"], [{"host": None, "count": 1}, {"host": HOST, "count": 1}])


@unittest.skipUnless(PREVIOUS, "ONCEGATE_TEST_PREVIOUS_BIN is not set")
class PreviousRelease(OnPostgres, RecordsCase):
    def test_both_releases_take_over_the_records_of_the_other(self):
        config = self.config(self.upstream(CLOSE), {"unknown_outcome": "retry"})
        old = self.proxy(config, program=PREVIOUS)
        new = self.proxy(config)
        for attempt, proxy in enumerate((old, new, old, new), 1):
            proxy.post("k")
            record = self.single_record(new)
            self.assertEqual(record["attempt"], attempt)
            # A later previous release records its name too.
            self.assertEqual(record["instance"], HOST if "instance" in self.single_record(proxy) else None)
