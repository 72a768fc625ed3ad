"""Tests what follows a crash: the warning, and recovery without an operator."""

import collections
import contextlib
import json
import sqlite3
import sys
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import ProtocolError, request_bytes
from tests.harness.programs import Gunicorn
from tests.harness.proxy_command import ProxyCommandCase
from tests.harness.upstream import CLOSE, Gate
from tests.harness.variants import with_long_variant
from tests.harness.waiting import wait_until

CLIENTS = 8
CALLER = [("Authorization", "Bearer alice")]
POLICY = "routes[0].idempotency"
RECOVER = ("--set", f"{POLICY}.key.from=json:/order_id", "--set", f"{POLICY}.unknown_outcome=ask", "--set",
           POLICY + '.ask={get: "/orders?order_id={key}", post: /orders, result: /*/order_id, release_if_empty: true}')


@on_both_stores
@pytest.mark.ci
class DjangoOrders(ProxyCommandCase):
    def send(self, order):
        """Sends an order, and returns whether it was confirmed."""
        with contextlib.suppress(OSError, ProtocolError):
            response = self.instance.request("POST", "/orders", CALLER, json.dumps({"order_id": order}).encode())
            if response and response.status < 300:
                self.confirmed[order] = response
        return order in self.confirmed

    def place_orders(self, prefix, stop):
        """Sends orders until `stop` is set or one fails, and returns the last one."""
        for number in range(1000):
            if not self.send(order := f"{prefix}-{number}") or stop.is_set():
                break
        return order

    def kill_during_writes(self):
        """Kills the proxy while Django waits for its database, so that some orders are certain to need a probe."""
        def running():
            return self.instance.admin_request("GET", "/v1/records?state=in_flight").json()["records"]

        with contextlib.closing(sqlite3.connect(f"{self.directory}/orders.db", timeout=60)) as database:
            database.execute("BEGIN IMMEDIATE")
            wait_until(lambda: len(records := running()) == CLIENTS and records == running(), "all clients wait")
            self.instance.kill()

    @with_long_variant()
    def test_every_order_exists_once(self):
        # One worker handles its connections in order, so no probe precedes a write, however slow the machine is.
        django = Gunicorn("django_order_api:application", "-e", f"ORDERS_DATABASE={self.directory}/orders.db")
        self.addCleanup(django.stop)
        store = [f"--set=store.{name}={value}" for name, value in self.store_config().items()]
        self.instance = self.start("--to", f"http://127.0.0.1:{django.port}", "--name", "shop", *store, *RECOVER,
                                   "--set", f"{POLICY}.lease=2s", "--set", f"{POLICY}.ask.not_done_after=500ms")
        rounds = 20 if self.is_long else 2
        self.confirmed, retries = {}, []
        with ThreadPoolExecutor(CLIENTS * (rounds + 1)) as pool:
            for crash in range(rounds):
                stop, goal = threading.Event(), len(self.confirmed) + 20 + 10 * crash
                clients = [pool.submit(self.place_orders, f"{client}-{crash}", stop) for client in range(CLIENTS)]
                wait_until(lambda: len(self.confirmed) >= goal, "the clients place orders")
                if crash == 0:
                    self.kill_during_writes()
                else:
                    self.instance.kill()
                stop.set()
                # The retries continue during later crashes, which can therefore interrupt a probe.
                retries += [pool.submit(wait_until, lambda order=client.result(): self.send(order), "a retry", 120, 0.2)
                            for client in clients]
                self.instance.restart()
            for retry in retries:
                retry.result()
        rows = self.instance.request("GET", "/orders").json()
        self.assertCountEqual([(row["order_id"], row["id"]) for row in rows],
                              [(order, response.json()["id"]) for order, response in self.confirmed.items()])
        self.assertEqual(self.instance.admin_request("GET", "/v1/records?state=unknown").json()["records"], [])
        statuses = collections.Counter(response.status for response in self.confirmed.values())
        print(f"{rounds} crashes, {len(rows)} orders, {statuses[200]} of them found by a probe", file=sys.stderr)
        self.assertGreater(statuses[200], 0)


class OwnerCase(SystemCase):
    def begin_request(self, app, proxy, key):
        count = app.hits()
        self.enterContext(proxy.connect()).send(request_bytes("POST", "/pay", keyed(key, CALLER), b"{}"))
        app.wait_for(count + 1)


class OwnersOnSqlite(OwnerCase):
    def test_record_has_no_owner_at_once_but_keeps_its_lease(self):
        app, proxy = self.setup_pair(Gate(), policy={"lease": "10m", "scope": ["route", "caller"]})
        self.begin_request(app, proxy, "lost")
        self.assertNotIn("without an owner", proxy.stderr_text())
        proxy.kill()
        proxy.restart()
        proxy.assert_logged("found 1 record without an owner")
        self.begin_request(app, proxy, "running")

        def find(query):
            return proxy.admin_request("GET", f"/v1/records?{query}").json()["records"]

        record, = find("state=in_flight&reason=no%20owner")
        self.assertEqual(proxy.keys("list").stdout.count("in_flight (no owner)"), 1)
        self.assert_problem(proxy.post("lost", b"{}", fields=CALLER), "in-flight")
        self.assertEqual(wait_until(lambda: find("search=lost"), "the retry makes the key searchable"), [record])
        release = proxy.admin_request("POST", f"/v1/records/{record['id']}/release", {"reason": "too early"})
        self.assertEqual(release.status, 409)


class OwnersOnPostgres(OnPostgres, OwnerCase):
    @pytest.mark.ci
    def test_another_instance_warns_when_the_lease_expires(self):
        app, proxy = self.setup_pair(Gate(), policy={"lease": "10m"})
        app.respond_once(CLOSE)
        self.assertEqual(proxy.post("failed").status, 502)
        self.begin_request(app, proxy, "lost")
        other = self.proxy(self.config(app, {"lease": "10m"}))
        self.assertNotIn("without an owner", other.stderr_text())
        proxy.kill()
        self.sql_in_partitions("UPDATE records SET lease_until_ms = created_ms")
        other.assert_logged("found 1 record without an owner")
