"""Tests that a client that fills the store is refused while other clients continue."""

import contextlib
import os
import sqlite3
import uuid

import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.client import Connection, keyed
from tests.harness.http import response_bytes
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

MAX_SIZE = 8 << 20
PAGE = response_bytes(404, os.urandom(60_000))  # The store would compress a repetitive page.
SMALL = response_bytes(201, b"done")


def new_key():
    return f'"{uuid.uuid4()}"'


@on_both_stores
class StorageBudget(SystemCase):
    def fill(self, upstream, proxy):
        """Sends new keys until one is refused, and returns the accepted keys."""
        upstream.respond_with(PAGE)
        keys = []
        while (response := proxy.post(key := new_key())).status == 404:
            keys.append(key)
            self.assertLess(len(keys) * len(PAGE), MAX_SIZE, "the client was not refused")
        self.assert_problem(response, "store-unavailable")
        self.assertEqual(upstream.hits(key), 0)
        return keys

    def assert_other_client_continues(self, upstream, proxy):
        upstream.respond_with(SMALL)
        with Connection(proxy.port, source="127.0.0.2") as other:
            for _ in range(5):
                response = other.request("POST", "/pay", keyed(new_key()), b"{}")
                self.assertEqual((response.status, response.get("Idempotency-Recorded")), (201, None))

    def test_largest_client_is_refused_also_after_a_restart(self):
        upstream, proxy = self.setup_pair(policy={"store_down": "pass"}, store={"max_size": f"{MAX_SIZE}B"})
        keys = self.fill(upstream, proxy)
        self.assertGreater(len(keys) * len(PAGE), 0.7 * MAX_SIZE)
        self.assertTrue(proxy.post(keys[0]).replayed)
        self.assert_other_client_continues(upstream, proxy)
        proxy.assert_logged("raise store.max_size")

        self.assertIsNone(proxy.stop())
        if isinstance(self, OnPostgres):
            self.require_single_server("its size is not measured")
            wait_until(lambda: int(self.sql("SELECT pg_stat_get_live_tuples('responses'::regclass)")) >= len(keys) + 5,
                       "the server has counted the rows")
        proxy.restart()
        self.assertLess(len(self.fill(upstream, proxy)), len(keys) / 5)
        self.assert_other_client_continues(upstream, proxy)

    @pytest.mark.full_on_postgres  # PostgreSQL's statistics take 20 seconds to settle.
    @pytest.mark.ci
    def test_expiry_frees_the_space(self):
        """The process does not know that the records expire early, so only the measurement can show it."""
        if isinstance(self, OnPostgres):
            self.require_single_server("its size is not measured")
        upstream, proxy = self.setup_pair(store={"max_size": f"{MAX_SIZE}B"})
        self.fill(upstream, proxy)
        expire = "UPDATE records SET expires_ms = created_ms"
        if isinstance(self, OnPostgres):
            self.sql(expire)
        else:
            with contextlib.closing(sqlite3.connect(self.store_url().removeprefix("sqlite:"))) as database, database:
                database.execute(expire)
        accepted = []

        def store_is_half_full():
            if proxy.post(new_key()).status == 404:
                accepted.append(len(PAGE))
            return sum(accepted) > MAX_SIZE / 2

        wait_until(store_is_half_full, "new keys are accepted", 4.5 * DEFAULT_TIMEOUT)
