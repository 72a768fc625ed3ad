"""Tests which records `oncegate keys erase` deletes while the route is in use, and its dry run."""

import contextlib
import json
import sqlite3
import uuid
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.cases import OnPostgres, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.offset_clock import OffsetClock
from tests.harness.open_transaction import open_transaction
from tests.harness.proxy import run_command
from tests.harness.records_case import AUDIT_FIELDS, RecordsCase, audit_events
from tests.harness.tokens import make_token
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, let_time_pass, wait_until

BODY = b'{"amount":100}'
BY_CALLER = {"scope": ["caller?"]}
ALICE, BOB = "Bearer alice-0123456789abcdef", "Bearer bob-0123456789abcdef"
REQUEST_SECONDS = 5  # The time limit of one API request.


def jwt(**claims):
    return "Bearer " + make_token({"alg": "HS256"}, claims, lambda _: b"signature")


class ErasureCase(RecordsCase):
    def post(self, proxy, key, caller=ALICE):
        return proxy.post(key, BODY, fields=[("Authorization", caller)])

    def pay(self, proxy, count, caller=ALICE):
        """Makes `count` payments with random keys, and returns the keys."""
        keys = [str(uuid.uuid4()) for _ in range(count)]
        with proxy.connect() as client:
            for key in keys:
                response = client.request("POST", "/pay", keyed(key, [("Authorization", caller)]), BODY)
                self.assertEqual(response.status, 201)
        return keys

    def start_payment(self, upstream, proxy, key):
        """Starts a payment, and returns a function that lets it finish."""
        gate, number = Gate(), upstream.hits() + 1
        upstream.respond_once(gate, response_bytes(201))
        client = proxy.connect()
        self.addCleanup(client.close)
        client.send(request_bytes("POST", "/pay", keyed(key, [("Authorization", ALICE)]), BODY))
        upstream.wait_for(number)

        def finish():
            gate.set()
            self.assertEqual(client.receive().status, 201)

        return finish

    def erase(self, proxy, *arguments):
        return proxy.keys("erase", "--route", "pay", *arguments)

    def pages_read(self, proxy):
        return proxy.metric("oncegate_store_duration_seconds_count", operation="list_records")


@on_both_stores
@pytest.mark.ci
class ActiveRoute(ErasureCase):
    @contextlib.contextmanager
    def blocked_writes(self):
        if isinstance(self, OnPostgres):
            with open_transaction(self.store_url(), f"LOCK {self.schema}.records IN SHARE MODE; SELECT 1"):
                yield
        else:
            with contextlib.closing(sqlite3.connect(self.store_url().removeprefix("sqlite:"))) as database:
                database.execute("BEGIN IMMEDIATE")
                yield

    def request_slowly(self, proxy, body):
        """Sends an API request whose first deletions take longer than its time limit."""
        with ThreadPoolExecutor() as pool, self.blocked_writes():
            earlier = self.pages_read(proxy)
            response = pool.submit(proxy.admin_request, "POST", "/v1/records/erase", body)
            wait_until(lambda: self.pages_read(proxy) > earlier, "the erasure has read a page")
            let_time_pass(REQUEST_SECONDS + 0.1, "the API request reaches its time limit")
        return response.result()

    def check_erasure(self, *selection):
        """The command reaches the admin API through a relay, which acts between its first two requests."""
        if isinstance(self, OnPostgres):
            self.require_single_server("the test locks the table of a single server")
        upstream, proxy = self.setup_pair(policy=BY_CALLER, store={"timeout": "60s"})
        finish_oldest = self.start_payment(upstream, proxy, str(uuid.uuid4()))
        old_keys = self.pay(proxy, 350)
        responses, new_keys = [], []

        def relay(request):
            body = json.loads(request.body)
            if responses:
                responses.append(proxy.admin_request("POST", request.target, body).json())
            else:
                responses.append(self.request_slowly(proxy, body).json())
                finish_oldest()
                new_keys.extend(self.pay(proxy, 20))
            return response_bytes(200, json.dumps(responses[-1]).encode())

        result = run_command("keys", "erase", "--route", "pay", *selection, "--reason", "test", "--json", "--admin",
                             f"http://127.0.0.1:{self.upstream(relay).port}", seconds=3 * DEFAULT_TIMEOUT)
        self.assertEqual([self.post(proxy, key).replayed for key in new_keys], [True] * 20)
        self.assertTrue(responses[0]["more"])
        # A scope is read in the order of its IDs, so its first page can contain the running payment.
        skipped = responses[0]["in_flight"]
        totals = json.loads(result.stdout)
        self.assertEqual((totals["erased"], totals["in_flight"], result.returncode), (351 - skipped, skipped, skipped))
        self.assertEqual(len(self.records(proxy)), 20 + skipped)
        self.assertEqual({response["until"] for response in responses}, {totals["until"]})
        self.assertEqual(len(audit_events(proxy, len(responses))), len(responses))
        self.assertFalse(self.post(proxy, old_keys[0]).replayed)
        return skipped

    def test_erasure_of_a_route_keeps_later_payments_and_erases_one_that_finishes_meanwhile(self):
        self.assertEqual(self.check_erasure("--all"), 0)

    def test_erasure_of_a_caller_keeps_later_payments(self):
        self.check_erasure("--scope", f"caller={ALICE}")

    def test_erasure_of_a_caller_reads_the_records_of_others_once(self):
        _, proxy = self.setup_pair(policy=BY_CALLER)
        others = self.pay(proxy, 700, BOB)
        self.pay(proxy, 1)
        earlier = self.pages_read(proxy)
        result = self.erase(proxy, "--scope", f"caller={ALICE}", "--reason", "test")
        self.assertEqual(result.stdout, "1 record erased\n", result)
        self.assertLess((self.pages_read(proxy) - earlier) / self.partitions(), 700 / 100)
        self.assertTrue(self.post(proxy, others[0], BOB).replayed)

    def test_dense_records_after_sparse_ones_are_all_erased(self):
        """The pages grow while the caller's own scope is empty, and must shrink again in the shared scope."""
        _, proxy = self.setup_pair(policy=BY_CALLER)
        self.pay(proxy, 230)
        preview = json.loads(self.erase(proxy, "--scope", f"caller={ALICE}", "--dry-run", "--json").stdout)
        self.assertEqual((preview["selected"], len(preview["records"])), (230, 100))
        result = self.erase(proxy, "--scope", f"caller={ALICE}", "--reason", "test")
        self.assertEqual((result.stdout, self.records(proxy)), ("230 records erased\n", []))


@on_both_stores
@pytest.mark.ci_on_postgres
class Selection(ErasureCase):
    def test_skipped_record_fails_the_command_and_can_be_erased_without_newer_ones(self):
        upstream, proxy = self.setup_pair(policy=BY_CALLER)
        self.pay(proxy, 1)
        finish = self.start_payment(upstream, proxy, "running")
        result = self.erase(proxy, "--all", "--reason", "test")
        self.assertEqual(result.returncode, 1, result)
        self.assertRegex(result.stdout, r"^1 record erased\n1 in-flight records skipped; .* with --until \S+\n$")
        finish()
        newer, = self.pay(proxy, 1)
        again = self.erase(proxy, "--all", "--reason", "test", "--until", result.stdout.split()[-1])
        self.assertEqual((again.returncode, again.stdout), (0, "1 record erased\n"))
        self.assertTrue(self.post(proxy, newer).replayed)
        self.assertFalse(self.post(proxy, "running").replayed)

    def test_dry_run_warns_about_dead_letters(self):
        _, proxy = self.setup_pair(response_bytes(500), policy={"delivery": "async", "completer": {"attempts": 1}})
        self.assertEqual(proxy.post("k").status, 202)
        wait_until(lambda: [record["state"] for record in self.records(proxy)] == ["undelivered"], "the dead letter")
        self.assertIn("discards any dead letter", self.erase(proxy, "--all", "--dry-run").stdout)

    def test_dry_run_lists_the_records_and_changes_nothing(self):
        upstream, proxy = self.setup_pair(policy=BY_CALLER)
        self.pay(proxy, 2)
        upstream.respond_once(CLOSE)
        self.post(proxy, "broken")
        selected = self.records(proxy)
        self.pay(proxy, 1, BOB)
        finish = self.start_payment(upstream, proxy, "running")
        selection = ("--scope", f"caller={ALICE}")
        text = self.erase(proxy, *selection, "--dry-run")
        self.assertEqual(text.returncode, 0, text)
        for expected in ("3 records selected.", "1 more in flight", "Nothing was changed", selected[0]["key_hash"]):
            self.assertIn(expected, text.stdout)
        self.assertNotIn(ALICE, text.stdout)
        preview = json.loads(self.erase(proxy, *selection, "--dry-run", "--json").stdout)
        self.assertEqual((preview["selected"], preview["in_flight"]), (3, 1))
        self.assertCountEqual(preview["records"], selected)
        self.assertEqual(len(self.records(proxy)), 5)

        finish()
        self.pay(proxy, 1)
        self.assertIn("--reason is required", self.erase(proxy, *selection).stderr)
        result = self.erase(proxy, *selection, "--until", preview["until"], "--reason", "test")
        self.assertEqual((result.returncode, result.stdout), (0, "4 records erased\n"))
        self.assertEqual([json.loads(event["outcome"])["erased"] for event in audit_events(proxy, 1)], [4])


class Refusals(ErasureCase):
    def test_caller_that_names_no_user_is_refused(self):
        _, proxy = self.setup_pair(policy=BY_CALLER)
        callers = (jwt(uid=1), jwt(iss="https://id.example", uid=2), jwt(sub=None), "HMAC-SHA256 c2lnbmF0dXJl",
                   "timestamp=1&signature=c2ln")
        keys = [self.pay(proxy, 1, caller)[0] for caller in callers]
        for caller in (*callers, "jwt:#"):
            for mode in (("--reason", "test"), ("--dry-run",)):
                with self.subTest(caller=caller, mode=mode):
                    result = self.erase(proxy, "--scope", f"caller={caller}", *mode)
                    self.assertEqual((result.returncode, result.stdout), (1, ""))
                    self.assertIn("names no user", result.stderr)
        self.assertTrue(all(self.post(proxy, key, caller).replayed for key, caller in zip(keys, callers)))

    def test_caller_that_names_a_user_is_erased(self):
        _, proxy = self.setup_pair(policy=BY_CALLER)
        for caller in (jwt(sub="7"), "SharedKey account:c2lnbmF0dXJl", "Bearer key:", "Basic dXNlcjo="):
            with self.subTest(caller):
                self.pay(proxy, 1, caller)
                result = self.erase(proxy, "--scope", f"caller={caller}", "--reason", "test")
                self.assertEqual(result.stdout, "1 record erased\n", result)

    def test_invalid_cursor_or_time_erases_nothing(self):
        _, proxy = self.setup_pair()
        self.pay(proxy, 1)
        for members in ({"cursor": "17"}, {"cursor": "x:1"}, {"until": "yesterday"}, {"dry_run": "yes"}):
            body = {"route": "pay", "all": True, **AUDIT_FIELDS, **members}
            self.assertEqual(proxy.admin_request("POST", "/v1/records/erase", body).status, 400, members)
        self.assertEqual(len(self.records(proxy)), 1)


@pytest.mark.ci
class SharedStore(OnPostgres, ErasureCase):
    def test_erasure_begins_at_the_time_of_the_store(self):
        clock = OffsetClock(self.directory, "proxy")
        clock.set_offset(-600)
        proxy = self.proxy(self.config(self.upstream()), environment=clock.environment)
        self.pay(proxy, 1)
        self.assertEqual(self.erase(proxy, "--all", "--reason", "test").stdout, "1 record erased\n")

    def test_record_that_changes_its_state_during_a_page_is_erased(self):
        """When the scan reads the running record, the view returns the other record to that state, as a takeover
        does. That attempt's lease has ended, so the record can be erased."""
        self.require_single_server("the test replaces a view")
        upstream, proxy = self.setup_pair(policy=BY_CALLER)
        upstream.respond_once(CLOSE)
        self.post(proxy, "broken")
        finish = self.start_payment(upstream, proxy, "running")
        self.sql("""
            CREATE FUNCTION take_over_all() RETURNS boolean LANGUAGE sql AS $$
                UPDATE records SET state = 'in_flight', lease_until_ms = created_ms
                WHERE state = 'unknown' AND current_query() LIKE '%ORDER BY created_ms DESC, id DESC%';
                SELECT true $$;
            ALTER VIEW record_status RENAME TO unchanged_status;
            CREATE VIEW record_status AS SELECT * FROM unchanged_status WHERE take_over_all()""")
        counts = json.loads(self.erase(proxy, "--all", "--reason", "test", "--json").stdout)
        self.assertEqual((counts["erased"], counts["in_flight"]), (1, 1))
        finish()

    def test_key_that_is_used_again_during_the_erasure_is_kept(self):
        """The record is replaced after the erasure has listed it."""
        self.require_single_server("the test adds a trigger")
        _, proxy = self.setup_pair(policy=BY_CALLER)
        self.pay(proxy, 1)
        self.sql("""
            CREATE FUNCTION replace_record() RETURNS trigger LANGUAGE plpgsql AS $$
            BEGIN
                IF EXISTS (SELECT FROM replaced) THEN RETURN OLD; END IF;
                INSERT INTO replaced VALUES (true);
                UPDATE responses SET created_ms = now_ms() + 1;
                UPDATE records SET created_ms = now_ms() + 1;
                RETURN NULL;
            END $$;
            CREATE TABLE replaced (done boolean);
            CREATE TRIGGER replace_record BEFORE DELETE ON records FOR EACH ROW EXECUTE FUNCTION replace_record()""")
        result = self.erase(proxy, "--all", "--reason", "test")
        self.assertEqual((result.returncode, result.stdout), (0, "0 records erased\n"))
        self.assertEqual(len(self.records(proxy)), 1)
