"""Tests when an unknown outcome on a route with receipts needs an operator, and what the operator is told."""

import contextlib
import sqlite3

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.http import response_bytes
from tests.harness.upstream import CLOSE
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

TRUNCATED = (b"HTTP/1.1 201 Cre", CLOSE)
RECEIPTS = {"receipts": True}
KEY = "8e03978e-40d5-43e8-bc93-6894a57f9324"


@on_both_stores
@pytest.mark.ci_on_postgres
class ReceiptOutcomes(SystemCase):
    def expect(self, proxy, unknown, blocked):
        """Checks that the gauges, the listing and the incidents have these numbers of records."""
        wait_until(lambda: proxy.metric("oncegate_records", state="unknown") == unknown, "the records are counted")
        self.assertEqual(proxy.metric("oncegate_blocked_keys"), blocked)
        for state, count in (("unknown", unknown), ("blocked", blocked)):
            self.assertEqual(len(proxy.admin_request("GET", f"/v1/records?state={state}").json()["records"]), count)
            incidents = proxy.admin_request("GET", f"/v1/incidents?state={state}").json()["incidents"]
            self.assertEqual(sum(incident["count"] for incident in incidents), count)
            self.assertLessEqual({incident["filter"]["state"] for incident in incidents}, {state})

    def age_records(self, minutes):
        statement = f"UPDATE records SET created_ms = created_ms - {minutes * 60_000}"
        if self.store_url().startswith("sqlite:"):
            path = self.store_url().removeprefix("sqlite:")
            with contextlib.closing(sqlite3.connect(path, timeout=DEFAULT_TIMEOUT)) as database, database:
                database.execute(statement)
        else:
            self.sql_in_partitions(statement)

    @pytest.mark.default
    def test_an_abandoned_request_stays_listed_and_blocks_nothing(self):
        app, proxy = self.setup_pair(response_bytes(500, b""), policy=RECEIPTS)
        self.assertEqual(proxy.post("old").status, 500)
        self.age_records(60)
        self.assertEqual(proxy.post("new").status, 500)
        self.expect(proxy, unknown=2, blocked=0)
        self.assertIn("the next retry resolves", proxy.keys("list", "--state", "unknown").stderr)
        _, record = proxy.admin_request("GET", "/v1/records").json()["records"]
        self.assertEqual(app.requests[0].all("Idempotency-Operation"), [record["operation_id"]])
        self.assertIn(record["operation_id"], proxy.keys("show", record["id"]).stdout)

    def test_a_refused_retry_is_counted(self):
        def post(token, body=b"{}"):
            return proxy.post(KEY, body, fields=[("Authorization", f"Bearer {token}")]).status

        def refused():
            return proxy.metric("oncegate_refused_retries_total", route="pay")

        app, proxy = self.setup_pair(response_bytes(500, b""), policy={**RECEIPTS, "scope": ["route", "caller"]})
        self.assertEqual(([post("first"), post("first")], refused()), ([500, 500], 0))
        self.assertEqual((post("refreshed"), refused()), (409, 1))
        self.assertEqual((post("first", b"[]"), refused()), (422, 2))
        app.respond_once(response_bytes(404, b"from outside the middleware"))
        self.assertEqual((post("first"), refused()), (404, 3))
        proxy.assert_logged("refused retry on route")
        app.respond_once(response_bytes(201, b"{}", [("Idempotency-Receipt", "committed")]))
        self.assertEqual(([post("first"), post("refreshed")], refused()), ([201, 409], 3))

    def test_an_error_without_a_saved_receipt_ends_an_unknown_outcome(self):
        app, proxy = self.setup_pair(*TRUNCATED, policy=RECEIPTS)
        for value in ("not-saved", "rolled-back"):
            self.assertEqual(proxy.post(value).status, 502)
            app.respond_once(response_bytes(402, b"declined", [("Idempotency-Receipt", value)]))
            self.assert_replay_of(proxy.post(value), proxy.post(value))

    @pytest.mark.ci
    def test_saved_refusal_becomes_a_dead_letter_unless_its_status_is_recorded(self):
        """The guide to receipts therefore recommends 402 or 422 for a wrong PIN."""
        def refuse(request):
            return response_bytes(int(request.body), b"wrong PIN", [("Idempotency-Receipt", "after-commit")])

        def statuses(state):
            records = proxy.admin_request("GET", f"/v1/records?state={state}").json()["records"]
            return sorted(int(record["labels"]["status"]) for record in records)

        _, proxy = self.setup_pair(refuse, policy={**RECEIPTS, "completer": {"after": "10ms", "attempts": 1},
                                                   "record": {"labels": {"status": "key"}}})
        for status in (401, 402, 403, 409, 422):
            self.assertEqual(proxy.post(str(status), b"%d" % status).status, status)
        wait_until(lambda: statuses("undelivered") == [401, 403, 409], "the completer gives up")
        self.assertEqual(statuses("completed"), [402, 422])

    def test_only_a_2xx_without_a_receipt_is_counted_for_the_alert(self):
        def counts():
            return [proxy.metric(f"oncegate_{name}_total", route="pay")
                    for name in ("missing_receipts", "redirects_without_receipt")]

        app, proxy = self.setup_pair(response_bytes(201, b"{}"), policy=RECEIPTS)
        app.respond_once(response_bytes(302, b"", [("Location", "/login")]))
        self.assertEqual((proxy.post("anonymous").status, counts()), (302, [0, 1]))
        proxy.assert_logged("redirect without a receipt on route")
        self.assertEqual((proxy.post("payment").status, counts()), (201, [1, 1]))

    def test_an_operator_can_change_a_record(self):
        _, proxy = self.setup_pair(*TRUNCATED, policy=RECEIPTS)
        self.assertEqual([proxy.post(key).status for key in "ab"], [502, 502])
        record, _ = proxy.admin_request("GET", "/v1/records?state=unknown").json()["records"]
        self.assertEqual(proxy.keys("resolve", record["id"], "--status", "204", "--reason", "test").returncode, 0)
        release = ("release", "--state", "unknown", "--reason", "test")
        self.assertIn("Receipts apply to 1 of them", proxy.keys(*release, "--dry-run").stdout)
        self.assertEqual(proxy.keys_confirmed(*release).returncode, 0)
        remaining, = proxy.admin_request("GET", "/v1/records").json()["records"]
        self.assertEqual(remaining["state"], "completed")
