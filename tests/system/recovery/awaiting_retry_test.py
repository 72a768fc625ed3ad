"""Tests when an unknown outcome on a route with receipts needs an operator, and what the operator is told."""

import contextlib
import sqlite3

from harness.cases import SystemCase, on_both_stores
from harness.upstream import CLOSE
from harness.waiting import DEFAULT_TIMEOUT, wait_until

TRUNCATED = (b"HTTP/1.1 201 Cre", CLOSE)


@on_both_stores
class AwaitingRetry(SystemCase):
    def expect(self, proxy, **counts):
        """Checks that the gauge, the listing and the incidents have these numbers of records by state."""
        for state, count in counts.items():
            wait_until(lambda: proxy.metric("oncegate_records", state=state) == count, f"{count} records are {state}")
            self.assertEqual(len(proxy.admin_request("GET", f"/v1/records?state={state}").json()["records"]), count)
        incidents = proxy.admin_request("GET", "/v1/incidents").json()["incidents"]
        self.assertEqual(sum(incident["count"] for incident in incidents), counts["unknown"])

    def age_records(self, minutes):
        statement = f"UPDATE records SET created_ms = created_ms - {minutes * 60_000}"
        if self.store_url().startswith("sqlite:"):
            path = self.store_url().removeprefix("sqlite:")
            with contextlib.closing(sqlite3.connect(path, timeout=DEFAULT_TIMEOUT)) as database, database:
                database.execute(statement)
        else:
            self.sql_in_partitions(statement)

    def test_a_record_needs_attention_after_15_minutes(self):
        app, proxy = self.setup_pair(*TRUNCATED, policy={"receipts": True})
        self.assertEqual(proxy.post("k").status, 502)
        self.expect(proxy, awaiting_retry=1, unknown=0)
        self.age_records(15)
        self.expect(proxy, unknown=1, awaiting_retry=0)
        self.assertIn("a retry resolves", proxy.keys("list", "--state", "unknown").stderr)
        record, = proxy.admin_request("GET", "/v1/records").json()["records"]
        self.assertEqual(app.requests[0].all("Idempotency-Operation"), [record["operation_id"]])
        self.assertIn(record["operation_id"], proxy.keys("show", record["id"]).stdout)

    def test_an_operator_can_change_a_younger_record(self):
        _, proxy = self.setup_pair(*TRUNCATED, policy={"receipts": True})
        self.assertEqual([proxy.post(key).status for key in "ab"], [502, 502])
        record, _ = proxy.admin_request("GET", "/v1/records?state=awaiting_retry").json()["records"]
        self.assertEqual(proxy.keys("resolve", record["id"], "--status", "204", "--reason", "test").returncode, 0)
        release = ("release", "--state", "awaiting_retry", "--reason", "test")
        self.assertIn("Receipts apply to 1 of them", proxy.keys(*release, "--dry-run").stdout)
        self.assertEqual(proxy.keys_confirmed(*release).returncode, 0)
        remaining, = proxy.admin_request("GET", "/v1/records").json()["records"]
        self.assertEqual(remaining["state"], "completed")

    def test_the_name_of_a_credential_cannot_hide_a_record(self):
        name = "receipt-request-id"
        include = ["header:receipt-*", "cookie:receipt-*", "query:token*"]
        _, proxy = self.setup_pair(*TRUNCATED, policy={"credentials": {"include": include}})
        responses = [proxy.post("header", fields=[(name, "1")]), proxy.post("cookie", fields=[("Cookie", f"{name}=1")]),
                     proxy.post("query", target=f"/pay?token%00%12{name}=1")]
        self.assertEqual([response.status for response in responses], [502] * 3)
        self.expect(proxy, unknown=3, awaiting_retry=0)
