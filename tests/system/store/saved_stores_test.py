"""Tests that the records of each release keep their behavior after `oncegate migrate`.

To add the dumps of a release to tests/data/stores, run this file with its program and ONCEGATE_SAVE_STORES=VERSION.
Never change the dumps of an earlier release, or the requests and responses below.
"""

import os
import socket

from tests.harness.cases import merge_config
from tests.harness.client import Response
from tests.harness.http import response_bytes
from tests.harness.responses import HEAD, chunked
from tests.harness.saved_stores import (POLICY, ROUTES, STORES, SavedCitusCase, SavedPostgresCase, SavedSqliteCase,
                                        saved_request, send)
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

CONVERTED = "0.5.0-converted"  # A store of 0.5.0 after `oncegate migrate` of 1.0.0.
BEFORE_1_5 = {CONVERTED, "1.0.0", "1.1.0", "1.2.0", "1.3.0", "1.4.0"}
BEFORE_1_6 = {*BEFORE_1_5, "1.5.0"}
BEFORE_1_7 = {*BEFORE_1_6, "1.6.0"}

FIELDS = [("Date", "Mon, 01 Jan 2024 00:00:00 GMT"), ("X-Tag", "a"), ("location", "/pay/1"), ("X-Tag", b"\xe9")]
RESPONSES = {"binary": response_bytes(201, bytes(range(256)), FIELDS),
             "3f2b8c1e-7d4a-4e96-b05c-9a61d8e7f243": response_bytes(204, b"", FIELDS),
             "chunks": response_bytes(200, bytes(range(251)) * 1100, FIELDS),
             "encrypted": response_bytes(200, b'{"amount": 1.10}', FIELDS)}
CREATED = response_bytes(201, b"saved")
WITH_RECEIPT = response_bytes(201, b"new", [("Idempotency-Receipt", "committed")])
PAY = "/pay?currency=EUR"
SUPPLEMENT_KEY = "c41d7a52-9b3e-4f08-a6d1-5e27b8f0c964"
CERTIFICATE_KEY = "5a9e3c07-61fb-4d28-8c45-d0b7e2f19a63"
TRAILER = b"X-Export-Status: complete"
OPERATOR_NOTE = "in the bank's log; see C:\\Zürich: 100%"
# Each key is a dead letter with version 1. The value is the version of the event that passes it.
PASSED = {"equal-version": 1, "out-of-order": 2}
LISTED_MEMBERS = ("id", "route", "state", "attempt", "created_at", "expires_at", "request", "labels")


def certificate(digest, workload="shop"):
    return [("X-Forwarded-Client-Cert", f"Hash={digest};URI=spiffe://mesh/sa/{workload}")]


def event(entity, version):
    return b'{"id":"%s","version":%d}' % (entity.encode(), version)


def user_of(request):
    """Returns the user of a token of the form USER-VERSION."""
    return request.get("Authorization").removeprefix("Bearer ").partition("-")[0]


def name_user(request):
    """Responds as an authorization service."""
    return response_bytes(200, b"", [("X-User", user_of(request))])


def serve_accounts(request):
    """Responds as a service with an identity lookup."""
    return response_bytes(200, b'{"id":"%s"}' % user_of(request).encode()) if request.method == "GET" else CREATED


# The additional headers for each key on the route with receipts.
RECEIPTS = {"receipt": [], "8e03978e-40d5-43e8-bc93-6894a57f9324": [], "mesh-receipt": certificate("aa")}
# Version 0.5.0 compared JSON as bytes, so these requests get other operation IDs once their records are released. Like
# the dumps, these values were saved from the program, and must not change.
OPERATIONS_AFTER_0_5_0 = {
    "killed-receipts": "00b766fc28c90c8bfebd9fa0136cbb63",
    "receipt": "8ec63f5d4322bfd6ca24f17ce5e63d9f",
    "8e03978e-40d5-43e8-bc93-6894a57f9324": "2395dd7618b9facc6522c845b3f6d01e",
    "mesh-receipt": "c931905ca5caa7db0e262d0e6436ee4c"}


class Saving:
    """Writes records in every state."""

    def saved_config(self, app, **options):
        """Adds routes for newer values. Other tests run the inherited routes on earlier releases."""
        config = super().saved_config(app, **options)
        queue = next(route for route in config["routes"] if route["name"] == "queue")
        queue["headers"] = {"request": {"set": {"X-Gateway-Token": "internal"}}}
        config["upstreams"]["accounts"] = {"servers": [f"http://127.0.0.1:{self.upstream(serve_accounts).port}"]}
        config["routes"].insert(0, {
            "name": "identified", "match": {"methods": ["POST"], "path": "/identified"}, "upstream": "accounts",
            "idempotency": {**POLICY, "credentials": {"identity": {"get": "/me", "id": "json:/id"}}}})
        config["routes"].insert(0, {
            "name": "verified", "match": {"methods": ["POST"], "path": "/verified"}, "upstream": "app",
            "authorize": {"url": f"http://127.0.0.1:{self.upstream(name_user).port}/", "forward": ["X-User"]},
            "idempotency": {**POLICY, "credentials": {"identity": ["auth:X-User"]}}})
        config["routes"].insert(0, {
            "name": "passed", "match": {"methods": ["POST"], "path": "/passed"}, "upstream": "app",
            "idempotency": merge_config(merge_config(POLICY, ROUTES["ordered"]), ROUTES["dead"])})
        return config

    def fill_store(self):
        """Fills a new store, and returns what the upstream and the operator have observed."""
        self.set_time(0)
        self.use_new_store()
        self.migrate()
        self.app = self.upstream(response_bytes(503))
        self.gate = self.start(self.app, key=None)
        self.write_finished_records()
        self.write_values_of_1_5()
        self.write_values_of_1_6()
        self.write_values_of_1_7()
        self.write_unknown_outcomes()
        self.write_events()
        wait_until(lambda: self.query("SELECT state FROM records WHERE route = 'brief'") == "tombstone",
                   "the expired record is a tombstone", 90, 0.5)
        self.assertIsNone(self.gate.stop())

        self.gate = self.start(self.app)
        self.write(RESPONSES["encrypted"], PAY, "encrypted")
        self.write(CLOSE, "/probe", '"encrypted-probe"')
        self.enqueue("/queue", "encrypted-event", b"secret")
        records = [{name: record[name] for name in LISTED_MEMBERS} for record in self.records(self.gate)]
        self.app.respond_with(Gate())
        for route in ("pay", "retry", "receipts"):
            count = self.app.hits()
            self.enterContext(self.gate.connect()).send(saved_request(f"/{route}", f"killed-{route}"))
            self.app.wait_for(count + 1)
        self.gate.kill()
        operations = {request.key: request.get("Idempotency-Operation") for request in self.app.requests
                      if request.target == "/receipts"}
        return {"records": records, "operations": operations, "instance": socket.gethostname()}

    def write(self, step, *request, **options):
        """Sends a request, to which the upstream responds with `step`."""
        count = self.app.hits()
        self.app.respond_once(step)
        send(self.gate, *request, **options)
        self.app.wait_for(count + 1)

    def record(self, key):
        return self.single_record(self.gate, label=f"name={key}")

    def wait_for_state(self, key, state):
        """Waits until the key's only record has `state`. A listing can omit a record while its state changes."""
        wait_until(lambda: [record["state"] for record in self.records(self.gate, label=f"name={key}")] == [state],
                   f"{key} is {state}", pause_seconds=0.1)

    def write_finished_records(self):
        self.write(CREATED, "/brief", "tombstone")
        for key, response in RESPONSES.items():
            if key != "encrypted":
                self.write(response, PAY, key)
        self.write(CREATED, PAY, "mesh", fields=certificate("aa"))
        self.write(response_bytes(201, b"", [("Cache-Control", "no-store")]), PAY, "no-store")
        self.write(CREATED, "/small", "too-large")
        self.write(response_bytes(307, b"", [("Location", "/pay/new")]), "/pay/old", "redirect")
        self.write(CREATED, "/pay/new", "redirect")
        self.write(CLOSE, "/fail", "failed")
        self.write(CLOSE, PAY, "resolved")
        self.change(self.gate, self.record("resolved"), "resolve", status=201, body_text="found", reason=OPERATOR_NOTE)

    def write_values_of_1_5(self):
        self.write(CREATED, "/verified", "verified", caller="alice-1")
        self.write(CREATED, PAY, SUPPLEMENT_KEY, caller="shop", fields=[("X-Member-Id", "17")])
        self.write(chunked(HEAD, b"rows", trailers=TRAILER + b"\r\n"), PAY, "trailers")
        self.write(CREATED, PAY, "digest", name="found-by-key")

    def write_values_of_1_6(self):
        self.assertEqual(send(self.gate, "/identified", "identified", caller="alice-1").status, 201)
        self.write(CREATED, PAY, CERTIFICATE_KEY, fields=[("X-ARR-ClientCert", "shop")])

    def write_values_of_1_7(self):
        """Writes a sequence value with an arrival time, and one that is marked as out of order."""
        for key, version in PASSED.items():
            self.enqueue("/passed", key, event(key, 1))
            self.wait_for_state(key, "undelivered")
            self.write(CREATED, "/passed", f"after-{key}", event(key, version))
            self.wait_for_state(f"after-{key}", "completed")
        count = self.app.hits()
        self.assertEqual(self.change(self.gate, self.record("out-of-order"), "redeliver", out_of_order=True).status,
                         200)
        self.app.wait_for(count + 1)
        self.wait_for_state("out-of-order", "undelivered")

    def write_unknown_outcomes(self):
        self.write(CLOSE, PAY, "held")
        self.write(response_bytes(504), PAY, "held-504")
        self.write(CLOSE, "/retry", "retried")
        self.write(CLOSE, "/probe", '"quoted"')
        self.write(CLOSE, "/probe", "not-executed")
        for key, fields in RECEIPTS.items():
            self.write(CLOSE, "/receipts", key, fields=fields)

    def enqueue(self, target, key, body, reason="status 503"):
        self.assertEqual(send(self.gate, target, key, body).status, 202)
        wait_until(lambda: reason in str(self.record(key)["delivery"]), f"{key} is postponed")

    def write_events(self):
        self.write(CREATED, "/ordered", "delivered", event("a", 5))
        self.wait_for_state("delivered", "completed")
        self.enqueue("/queue", "queued", b"message")
        self.enqueue("/ordered", "first", event("b", 1))
        self.enqueue("/ordered", "second", event("b", 1), reason="waiting")
        self.enqueue("/dead", "dead", b"dead letter")


class SavedStores(Saving):
    def test_records_keep_their_behavior(self):
        if version := os.environ.get("ONCEGATE_SAVE_STORES"):
            self.save(version, self.fill_store())
        suffix = f".{self.backend}.sql.gz"
        versions = {path.name.removesuffix(suffix) for path in STORES.glob("*" + suffix)}
        self.assertLessEqual({*BEFORE_1_7, "1.7.0"}, versions)
        for version in sorted(versions):
            with self.subTest(version):
                observed = self.restore(version)
                self.migrate()
                self.check_store(observed, version)

    def check_store(self, observed, version):
        self.app = self.upstream(WITH_RECEIPT)
        self.check_routes()
        self.gate = self.start(self.app)
        self.check_listing(observed["records"])
        self.check_search()
        self.check_replays()
        if version == CONVERTED:  # An upstream transaction of 0.5.0 stored this response.
            self.assert_replayed(send(self.gate, "/committed", "committed"), 201, b"saved")
        self.check_refusals()
        if version not in BEFORE_1_5:
            self.check_values_of_1_5()
        if version not in BEFORE_1_6:
            self.check_values_of_1_6()
        self.assertEqual(self.record("killed-pay")["instance"], None if version in BEFORE_1_7 else observed["instance"])
        self.assertEqual(self.app.requests, [])
        # The guard of a newer record refuses an equal request with another token.
        self.execute(PAY, "binary", caller="bob", **({} if version in BEFORE_1_5 else {"body": b"{}"}))
        self.check_further_attempts()
        self.check_events()
        if version not in BEFORE_1_7:
            self.check_passed_events()
        saved = observed["operations"]
        self.check_operation_ids(saved, OPERATIONS_AFTER_0_5_0 if version == CONVERTED else saved)
        self.assertIsNone(self.gate.stop())

    def check_routes(self):
        """The stored settings protect the records from a change during the upgrade."""
        proxy = self.start(self.app, pay={"scope": ["route"]}, until="alive")
        proxy.assert_logged("route 'pay' has unexpired keys")
        self.assert_problem(send(proxy, PAY, "binary"), "route-changed")
        self.assertIsNone(proxy.stop())

    def check_search(self):
        self.assertEqual(self.single_record(self.gate, q="old")["status"], 307)
        self.assertEqual(self.single_record(self.gate, q="encrypted", path="pay", status="2xx")["status"], 200)
        tombstones = self.gate.admin_request("GET", "/v1/records?q=brief&state=tombstone").json()
        self.assertEqual(tombstones["unreadable"], 1)

    def check_listing(self, saved):
        listed = {record["id"]: record for record in self.records(self.gate)}
        for record in saved:
            record["state"] = record["state"].replace("awaiting_retry", "unknown")  # Only 0.5.0 shows that name.
            # Each check whether a waiting message is next counts as an attempt.
            changing = {"attempt", "expires_at"} if record["labels"].get("name") == "second" else set()
            for name in record.keys() - changing:
                self.assertEqual(listed[record["id"]][name], record[name], record)
        for key, text in (("resolved", OPERATOR_NOTE), ("held-504", "504"), ("dead", "503")):
            self.assertIn(text, self.record(key)["reason"])
        blocked = {record["labels"]["name"] for record in self.records(self.gate, state="blocked")}
        self.assertEqual(blocked & {"held", "killed-pay", "killed-receipts", *RECEIPTS}, {"held", "killed-pay"})

    def assert_replayed(self, response, status, body):
        self.assertEqual((response.status, response.body, response.replayed), (status, body, True))

    def check_replays(self):
        for key, response in RESPONSES.items():
            head, separator, body = response.partition(b"\r\n\r\n")
            original = Response(head + separator)
            original.body = body
            self.assert_replay_of(original, send(self.gate, PAY, key))
        self.assert_replayed(send(self.gate, PAY, "resolved"), 201, b"found")
        for digest in ("aa", "bb"):
            self.assert_replayed(send(self.gate, PAY, "mesh", fields=certificate(digest)), 201, b"saved")
        redirect = send(self.gate, "/pay/old", "redirect")
        self.assert_replayed(redirect, 307, b"")
        self.assert_replayed(send(self.gate, redirect.get("Location"), "redirect"), 201, b"saved")
        failure = send(self.gate, "/fail", "failed")
        self.assertEqual((failure.status // 100, failure.replayed), (5, True))

    def check_refusals(self):
        for target, key, problem in ((PAY, "held", "outcome-unknown"), (PAY, "held-504", "outcome-unknown"),
                                     ("/pay", "killed-pay", "outcome-unknown"), (PAY, "no-store", "not-replayable"),
                                     ("/small", "too-large", "not-replayable"), ("/brief", "tombstone", "key-expired")):
            self.assert_problem(send(self.gate, target, key), problem)
        self.assert_problem(send(self.gate, PAY, "binary", b"{}"), "key-reused")
        self.assert_problem(send(self.gate, PAY, "mesh", fields=certificate("aa", "bank")), "credentials-mismatch")

    def check_values_of_1_5(self):
        """Checks a guard, the digests of a verified caller and of a key, a supplement, and trailers."""
        self.assert_problem(send(self.gate, PAY, "binary", caller="bob"), "credentials-mismatch")
        self.assert_replayed(send(self.gate, "/verified", "verified", caller="alice-2"), 201, b"saved")
        self.assert_problem(send(self.gate, "/verified", "verified", caller="bob-1"), "credentials-mismatch")
        self.assertEqual(self.single_record(self.gate, search="digest")["labels"]["name"], "found-by-key")
        owner, other = (send(self.gate, PAY, SUPPLEMENT_KEY, caller="shop", fields=[("X-Member-Id", member)])
                        for member in ("17", "18"))
        self.assert_replayed(owner, 201, b"saved")
        self.assert_problem(other, "credentials-mismatch")
        replay = send(self.gate, PAY, "trailers")
        self.assertEqual((replay.body, replay.trailers, replay.replayed), (b"rows", [TRAILER], True))

    def check_values_of_1_6(self):
        """Checks the user that a lookup has named, and a header that earlier releases did not compare."""
        self.assert_replayed(send(self.gate, "/identified", "identified", caller="alice-2"), 201, b"saved")
        self.assert_problem(send(self.gate, "/identified", "identified", caller="bob-1"), "credentials-mismatch")
        owner, other = (send(self.gate, PAY, CERTIFICATE_KEY, fields=[("X-ARR-ClientCert", client)])
                        for client in ("shop", "bank"))
        self.assert_replayed(owner, 201, b"saved")
        self.assert_problem(other, "credentials-mismatch")

    def execute(self, target, key, **options):
        """Asserts that a request is executed once and then replayed. Returns it as the upstream has received it."""
        count = self.app.hits(key)
        response = send(self.gate, target, key, **options)
        self.assertEqual((response.status, response.replayed), (201, False), response)
        self.assert_replayed(send(self.gate, target, key, **options), 201, b"new")
        methods = [request.method for request in self.app.requests if request.key == key]
        self.assertEqual(methods[count:].count("POST"), 1)
        return self.app.requests[-1]

    def check_further_attempts(self):
        def respond(request):
            if request.method == "POST":
                return WITH_RECEIPT
            is_known = request.target in ("/probe/%22quoted%22", "/probe/%22encrypted-probe%22")
            return response_bytes(200, b"found") if is_known else response_bytes(404)

        self.app.respond_with(respond)
        for key in ("retried", "killed-retry"):
            self.assertEqual(self.execute("/retry", key).get("Idempotency-Attempt"), "2")
        for key in ("quoted", "encrypted-probe"):  # Only the record shows that the first attempt had quotes.
            self.assertEqual(send(self.gate, "/probe", key).body, b"found")
        self.execute("/probe", "not-executed")

    def check_events(self):
        def received(target):
            return [(request.key, request.body) for request in self.app.requests if request.target == target]

        self.assertIsNone(self.gate.stop())
        self.set_time(3 * 3600)
        self.gate.restart()
        self.assertEqual(send(self.gate, "/ordered", "outdated", event("a", 4)).status, 202)
        for key in ("queued", "encrypted-event", "first", "second"):
            self.wait_for_state(key, "completed")
        self.wait_for_state("outdated", "not_replayable")
        self.assertCountEqual(received("/queue"), [("queued", b"message"), ("encrypted-event", b"secret")])
        self.assertEqual({request.get("X-Gateway-Token") for request in self.app.requests
                          if request.target == "/queue"}, {"internal"})
        self.assertEqual(received("/ordered"), [("first", event("b", 1)), ("second", event("b", 1))])
        self.assertEqual(received("/dead"), [])
        self.assertEqual(self.change(self.gate, self.record("dead"), "redeliver").status, 200)
        self.wait_for_state("dead", "completed")
        self.assertEqual(received("/dead"), [("dead", b"dead letter")])

    def check_passed_events(self):
        for key in PASSED:
            record = self.record(key)
            self.assertEqual((record["state"], self.change(self.gate, record, "redeliver").status),
                             ("undelivered", 409))
            self.assertEqual(self.change(self.gate, record, "redeliver", out_of_order=True).status, 200)
            self.wait_for_state(key, "completed")
        self.assertEqual([request.body for request in self.app.requests if request.target == "/passed"],
                         [event(key, 1) for key in PASSED])

    def check_operation_ids(self, saved, derived):
        """The ID is first read from the record. After a release, it is derived from the request again."""
        for key, fields in {"killed-receipts": [], **RECEIPTS}.items():
            self.assertRegex(saved[key], "^[0-9a-f]{32}$")
            self.assertEqual(self.execute("/receipts", key, fields=fields).get("Idempotency-Operation"), saved[key])
            release = self.change(self.gate, self.record(key), "release", state="completed")
            self.assertEqual(release.status, 200, release)
            self.assertEqual(self.execute("/receipts", key, fields=fields).get("Idempotency-Operation"), derived[key],
                             f"{key} after a release")


class SavedSqlite(SavedStores, SavedSqliteCase):
    pass


class SavedPostgres(SavedStores, SavedPostgresCase):
    pass


class SavedCitus(SavedStores, SavedCitusCase):
    pass
