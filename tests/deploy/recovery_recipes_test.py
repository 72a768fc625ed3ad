"""Runs the manual's examples of outcome probes: those that only confirm, and the recipe for a unique index."""

import contextlib
import json
import pathlib
import re
import uuid
from concurrent.futures import ThreadPoolExecutor
from urllib.parse import parse_qsl, urlsplit

import psycopg
import pytest

from tests.deploy.documents import read_text, yaml
from tests.deploy.snippets import BLOCK, read_blocks
from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.http import ProtocolError, response_bytes
from tests.harness.paths import matching_files
from tests.harness.postgres import Postgres, psql
from tests.harness.programs import Gunicorn, run
from tests.harness.tokens import bearer
from tests.harness.upstream import CLOSE
from tests.harness.waiting import wait_until

ASK = re.compile(r"^[ #]*(ask: \{.*?\})$", re.M | re.S)


def confirming_examples():
    """Returns every `ask` mapping in the manual and the shipped files, except that of the recipe."""
    texts = [block.text for path in matching_files("README.md", "deploy/docs/**/*.md") for block in read_blocks(path)]
    texts += map(read_text, matching_files("config/*.yaml"))
    examples = [yaml.safe_load(ask)["ask"] for text in texts for ask in ASK.findall(text)]
    return [ask for ask in examples if ask != recipe_routes()[0]["idempotency"]["ask"]]


def recipe_block(language):
    section = read_text("deploy/docs/how-to/policies.md").split("\n## Recover with a unique index\n")[1]
    return next(text for _, name, text in BLOCK.findall(section) if name == language)


def recipe_routes():
    return yaml.safe_load(recipe_block("yaml"))["routes"]


class ConfirmingExamples(SystemCase):
    """The service charges a card, may write a row, and crashes."""

    def look_up(self, request):
        url = urlsplit(request.target)
        rows = [row for row in self.rows if not row.get("hidden")]
        if url.path == "/v1/payments":
            filters = parse_qsl(url.query)
            rows = [row for row in rows if all(row.get(name, value) == value for name, value in filters)]
            return response_bytes(200, json.dumps({"data": rows}).encode())
        for row in rows:
            if url.path == f"/v1/payments/by-key/{row['idempotency_key']}" and row["status"] == "succeeded":
                return response_bytes(200, json.dumps(row).encode())
        return self.not_found

    def setUp(self):
        super().setUp()
        self.app, self.instance = self.upstream(self.look_up), None

    def retry_after_crash(self, ask, *rows, not_found=None):
        """Returns the response to the retry, after asserting that it was looked up and not forwarded. A row belongs to
        the request unless it has its own key."""
        key = f"k{self.app.hits()}"
        self.rows = [{"idempotency_key": key, **row} for row in rows]
        self.not_found = not_found or response_bytes(404)
        config = self.config(self.app, {"unknown_outcome": "ask", "ask": {**ask, "not_done_after": "0s"}})
        config["routes"][0]["match"]["path"] = "/v1/payments"
        if self.instance:
            self.instance.reload(config)
        else:
            self.instance = self.proxy(config)
        before = self.app.hits()
        self.app.respond_once(CLOSE)
        self.assertEqual(self.instance.post(key, b"{}", "/v1/payments").status, 502)
        retry = self.instance.post(key, b"{}", "/v1/payments")
        self.assertEqual([request.method for request in self.app.requests[before:]], ["POST", "GET"])
        return retry

    def test_only_a_final_payment_ends_the_block(self):
        paid = {"id": 1, "status": "succeeded"}
        other = {**paid, "id": 2, "idempotency_key": "other"}
        examples = confirming_examples()
        self.assertEqual(len(examples), 2)
        for ask in examples:
            mistyped = {**ask, "get": ask["get"].replace("payments", "paymnets")}
            mistyped_filter = {**ask, "get": ask["get"].replace("key", "kye", 1)}
            for name, retry in {
                "mistyped URL": self.retry_after_crash(mistyped, paid),
                "mistyped URL with a start page": self.retry_after_crash(mistyped, paid,
                                                                         not_found=response_bytes(200, b"<html>")),
                "mistyped filter": self.retry_after_crash(mistyped_filter, other),
                "hidden row": self.retry_after_crash(ask, {**paid, "hidden": True}),
                "charge before the row": self.retry_after_crash(ask),
                "pending row": self.retry_after_crash(ask, {**paid, "status": "pending"}),
            }.items():
                with self.subTest(name, ask=ask):
                    self.assert_problem(retry, "outcome-unknown")
            retry = self.retry_after_crash(ask, other, paid)
            self.assertEqual((retry.status, retry.json()), (201, self.rows[1]))


@pytest.mark.full
@pytest.mark.needs(modules=("rest_framework", "psycopg2"))
class UniqueIndex(OnPostgres, SystemCase):
    """Runs the recipe as written on two instances, in front of apps/drf_payments.py and its own database server."""

    path, status = "/items/payments", 200

    def routes(self):
        return recipe_routes()

    def payment_in(self, document):
        return document["data"]

    def setUp(self):
        super().setUp()
        self.database = Postgres().start()
        self.addCleanup(self.database.remove)
        self.url = f"postgresql://postgres@127.0.0.1:{self.database.port}/postgres"
        self.app = Gunicorn("drf_payments:application", "--preload", "--workers", "8", "--timeout", "0",
                            "-e", f"PAYMENTS_PORT={self.database.port}", "-e", f"PAYMENTS_FAULTS={self.directory}")
        self.addCleanup(self.app.stop)
        config = {**self.config(self.app), "routes": self.routes()}
        self.first, self.second = self.proxy(config), self.proxy(config)
        self.pool = self.enterContext(ThreadPoolExecutor(16))

    def pay(self, instance, order, user=None):
        """Sends a payment with a new token. Returns None if the connection fails."""
        fields = [("Content-Type", "application/json"), *bearer(f"{user or order}.{uuid.uuid4().hex}")]
        with contextlib.suppress(OSError, ProtocolError):
            return instance.request("POST", self.path, fields, json.dumps({"order_id": order, "amount": 100}).encode())

    def disturb(self, name, fault):
        """Starts a payment for each side of the commit, and returns their futures by order."""
        for moment in "before", "after":
            pathlib.Path(self.directory, f"{name}-{moment}.{moment}").write_text(fault)
        return {order: self.pool.submit(self.pay, self.first, order) for order in (f"{name}-before", f"{name}-after")}

    def lock(self):
        connection = self.enterContext(contextlib.closing(psycopg.connect(self.url, autocommit=True)))
        connection.execute("SELECT pg_advisory_lock(1)")
        return connection

    def wait_for_locks(self, count):
        wait_until(lambda: int(psql(self.url, "SELECT count(*) FROM pg_locks WHERE NOT granted")) == count,
                   f"{count} handlers wait", 90)

    def settle(self, instance, order):
        """Retries a payment as a client would, and returns its final response."""
        def attempt():
            response = self.pay(instance, order)
            return response if response and response.status != 409 and response.status < 500 else None

        return wait_until(attempt, f"{order} has a result", 120, 0.3)

    def retry(self, orders):
        """Retries each payment on both instances at once."""
        return [(order, self.pool.submit(self.settle, instance, order))
                for order in orders for instance in (self.first, self.second)]

    def assert_settled(self, retries):
        results = [(order, future.result()) for order, future in retries]
        rows = json.loads(psql(self.url, "SELECT json_agg(shop_payment) FROM shop_payment"))
        self.assertCountEqual([row["order_id"] for row in rows], {order for order, _ in results})
        by_order = {row["order_id"]: row for row in rows}
        for order, response in results:
            self.assertEqual(response.status, self.status, response)
            self.assertEqual(self.payment_in(response.json()), by_order[order])
            self.assertEqual(by_order[order]["owner"], order)
            self.assertIn(self.pay(self.second, order, "stranger").status, (400, 409))
        self.assertEqual(self.second.admin_request("GET", "/v1/records?state=unknown").json()["records"], [])

    def test_every_client_receives_its_own_payment(self):
        self.assertEqual(self.pay(self.first, "undisturbed").status, self.status)
        killed = self.disturb("service", "kill")
        self.assertEqual([future.result().status for future in killed.values()], [502, 502])

        self.lock()
        failed = self.disturb("database", "wait")
        self.wait_for_locks(2)
        self.database.crash()
        self.assertEqual([future.result().status for future in failed.values()], [500, 500])
        self.database.start()

        lock = self.lock()
        abandoned = self.disturb("proxy", "wait")
        self.wait_for_locks(2)
        self.first.kill()
        self.assertEqual([future.result() for future in abandoned.values()], [None, None])
        lock.close()
        self.first.restart()
        self.assert_settled(self.retry(["undisturbed", *killed, *failed, *abandoned]))


class UniqueIndexWithBareObjects(UniqueIndex):
    """Adapts the recipe to the defaults of Django REST framework, as the manual says."""

    path, status = "/payments", 201

    def routes(self):
        text = recipe_block("yaml").replace("envelope: data", "status: 201").replace("/items/", "/")
        return yaml.safe_load(text.replace("filter[order_id][_eq]", "order_id").replace("/data/*", "/*"))["routes"]

    def payment_in(self, document):
        return document

    def test_index_stops_the_retry_of_a_request_that_is_still_running(self):
        lock = self.lock()
        slow = self.disturb("slow", "wait")
        self.wait_for_locks(2)
        self.first.kill()
        self.first.restart()
        retries = self.retry(slow)
        self.wait_for_locks(3)  # The lookup has missed the uncommitted row, and the second INSERT waits for it.
        lock.close()
        self.assert_settled(retries)

    def test_command_shows_the_index(self):
        command = recipe_block("sh").replace("127.0.0.1:3000", f"127.0.0.1:{self.app.port}")
        self.assertEqual([run("sh", "-c", command, env={"TOKEN": "ann.1"}).split()[1] for _ in range(2)],
                         [b"200", b"400"])
