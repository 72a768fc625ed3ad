"""Tests incident response with `oncegate keys` and the admin API: filters, preconditions and bulk changes."""

import base64
import contextlib
import datetime
import gzip
import json
import os
import pty
import re
import select
import shlex
import sqlite3
import subprocess
import time
from urllib.parse import quote, urlencode

import pytest

from tests.harness.cases import on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.proxy import binary, run_command
from tests.harness.records_case import RecordsCase, audit_events
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, let_time_pass, wait_until

LABELS = {"record": {"labels": {"order": "json:/order", "account": "header:X-Account"}}}
RETRY = {**LABELS, "unknown_outcome": "retry"}


def order_body(order):
    return json.dumps({"order": order}).encode()


def orders(records):
    return sorted(record["labels"]["order"] for record in records)


def precondition(record):
    return {name: record[name] for name in ("state", "attempt", "created_at")}


class IncidentCase(RecordsCase):
    def send(self, proxy, order, account="acme"):
        fields = [("X-Account", account), ("X-Request-Id", f"req-{order}")]
        return proxy.post(f"key-{order}", order_body(order), fields=fields)

    def keys_json(self, proxy, *arguments):
        result = proxy.keys(*arguments, "--json")
        self.assertEqual(result.returncode, 0, result)
        return json.loads(result.stdout)

    def dry_run(self, proxy, *arguments):
        """Returns the arguments of the command that a dry run prints."""
        result = proxy.keys(*arguments, "--dry-run")
        self.assertEqual(result.returncode, 0, result)
        program, *command = shlex.split(result.stdout.splitlines()[-1])
        self.assertEqual(program, "oncegate")
        return command

    @contextlib.contextmanager
    def prompt(self, proxy, *arguments):
        """Runs `oncegate keys` on a terminal until it prompts. Yields a function that types an answer and returns the
        exit code, the standard output and the error output that follows the prompt."""
        keyboard, terminal = pty.openpty()
        command = [binary(), "keys", *arguments, "--admin", f"127.0.0.1:{proxy.admin_port}"]
        with subprocess.Popen(command, stdin=terminal, stdout=subprocess.PIPE, stderr=subprocess.PIPE) as process:
            def answer(text):
                os.write(keyboard, text.encode() + b"\n")
                out, err = process.communicate(timeout=DEFAULT_TIMEOUT)
                return process.returncode, out.decode(), err.decode()

            try:
                shown = b""
                while not shown.endswith(b"type their number: "):
                    self.assertTrue(select.select([process.stderr], [], [], DEFAULT_TIMEOUT)[0], shown)
                    shown += (data := os.read(process.stderr.fileno(), 4096))
                    self.assertTrue(data, shown)
                yield answer
            finally:
                process.kill()
                os.close(keyboard)
                os.close(terminal)


@on_both_stores
@pytest.mark.ci_on_postgres
class Incidents(IncidentCase):
    @pytest.mark.default
    def test_three_interrupted_customers_are_told_apart_and_resolved(self):
        """After `kill -9`, the reference in each customer's 409 leads to that customer's order."""
        upstream, proxy = self.setup_pair(Gate(), policy={**LABELS, "lease": "1s"})
        paths = {"alice": "/pay/charges", "bob": "/pay/refunds", "carol": "/pay/payouts"}
        requests = {name: ("POST", f"{path}?token=secret", keyed(f"key-{name}", [("X-Account", name)]),
                           order_body(f"order-{name}")) for name, path in paths.items()}
        with contextlib.ExitStack() as clients:
            for request in requests.values():
                clients.enter_context(proxy.connect()).send(request_bytes(*request))
            upstream.wait_for(3)
            proxy.kill()
        proxy.restart()
        upstream.respond_with(response_bytes(201, b"executed"))
        references = {}
        for name, request in requests.items():
            response = self.retry_while_in_flight(lambda: proxy.request(*request))
            self.assert_problem(response, "outcome-unknown")
            references[name] = response.json()["reference"]

        listed = proxy.keys("list", "--state", "unknown").stdout
        rows = {row.split()[0]: row.split() for row in listed.splitlines()[1:]}
        for name, path in paths.items():
            *_, method, shown_path, first_label, second_label = rows[references[name]]
            self.assertEqual((method, shown_path, {first_label, second_label}),
                             ("POST", path, {f"order=order-{name}", f"account={name}"}))
        self.assertNotIn("secret", listed)
        shown = proxy.keys("show", references["alice"]).stdout
        for line in (r"request +POST api\.example\.com/pay/charges", "label +order=order-alice", "upstream +app"):
            self.assertRegex(shown, f"(?m)^{line}$")

        resolved = proxy.keys("resolve", references["alice"], "--status", "201", "--body", "paid", "--reason", "found")
        self.assertEqual(resolved.returncode, 0, resolved)
        released = run_command(*self.dry_run(proxy, "release", "--label", "account=bob", "--reason", "not found"))
        self.assertEqual(released.returncode, 0, released)
        self.assertEqual([proxy.request(*requests[name]).body for name in ("alice", "bob")], [b"paid", b"executed"])
        self.assert_problem(proxy.request(*requests["carol"]), "outcome-unknown")
        self.assertEqual([upstream.hits(f"key-{name}") for name in paths], [1, 2, 1])

    def test_filters(self):
        """Each filter selects its records, and several filters must all match."""
        upstream, proxy = self.setup_pair(policy=LABELS)
        self.send(proxy, "1")
        upstream.respond_with(CLOSE)
        self.send(proxy, "2")
        self.send(proxy, "3", account="a=b c")
        self.send(proxy, "4")
        self.change(proxy, self.single_record(proxy, label="order=4"), "resolve", status=200)
        created = {record["labels"]["order"]: record["created_at"] for record in self.records(proxy)}
        middle = created["3"]
        in_india = datetime.datetime.fromisoformat(middle.replace("Z", "+00:00")).astimezone(
            datetime.timezone(datetime.timedelta(hours=5, minutes=30))).isoformat()
        earlier = "".join(sorted(order for order, time in created.items() if time < middle))
        later = "".join(sorted(set(created) - set(earlier)))
        for query, expected in (
                ("state=unknown", "23"), ("state=unknown,completed", "1234"),
                ("state=undelivered&state=completed", "14"),
                ("label=account=acme", "124"), ("label=account=acme&label=order=2", "2"), ("label=account=acm", ""),
                ("label=account=a%3Db%20c", "3"), ("label=other=1", ""), ("request_id=req-3", "3"),
                ("reason=TICKET+47", "4"), ("reason=ticket&state=unknown", ""), ("route=pay&since=1h", "1234"),
                ("until=1h", ""), (f"since={middle}", later), (f"until={middle}", earlier),
                (f"since={quote(in_india)}", later), ("until=1970-01-01T00:00:00Z", "")):
            page = proxy.admin_request("GET", "/v1/records?" + query).json()
            self.assertEqual(("".join(orders(page["records"])), page["next"]), (expected, None), query)
        for query in ("state=unknown,odd", "since=yesterday", "until=2026-02-30T00:00:00Z", "label=order", "label==1"):
            self.assertEqual(proxy.admin_request("GET", "/v1/records?" + query).status, 400, query)
        paged = self.records(proxy, label="account=acme", limit=1)
        self.assertEqual(orders(paged), ["1", "2", "4"])
        self.assertEqual(len(proxy.admin_request("GET", "/v1/records?label=account=acme&limit=2").json()["records"]), 2)
        listed = self.keys_json(proxy, "list", "--state", "unknown,completed", "--route", "pay", "--since", "1h",
                                "--label", "account=acme", "--reason-contains", "ticket", "--request-id", "req-4")
        self.assertEqual(orders(listed["records"]), ["4"])

    def test_precondition(self):
        """A change fails with 412 if a member of `if` differs. `if` does not replace the confirmation."""
        _, proxy = self.setup_pair(CLOSE, policy=LABELS)
        self.send(proxy, "1")
        record = self.single_record(proxy)
        for action, members in (("release", {}), ("redeliver", {}), ("resolve", {"status": 200})):
            for other in ({"state": "undelivered"}, {"attempt": 2}, {"created_at": "2020-01-01T00:00:00Z"}):
                response = self.change(proxy, record, action, **members, **{"if": {**precondition(record), **other}})
                self.assertEqual(response.status, 412, (action, other))
        for invalid in ("unknown", {"attempts": 1}, {"attempt": "1"}, {"state": "odd"}, {"created_at": "1h"}):
            self.assertEqual(self.change(proxy, record, "release", **{"if": invalid}).status, 400, invalid)
        self.assertEqual(self.single_record(proxy), record)
        self.assertEqual([audit["outcome"] for audit in audit_events(proxy, 9)], ["rejected: precondition failed"] * 9)
        self.assertEqual(self.change(proxy, record, "resolve", status=200, **{"if": precondition(record)}).status, 200)
        unchanged = {"if": precondition(self.single_record(proxy))}
        self.assertEqual(self.change(proxy, record, "release", **unchanged).status, 409)
        self.assertEqual(self.change(proxy, record, "release", state="completed", **unchanged).status, 200)

    def test_bulk_release_changes_only_the_previewed_records(self):
        """The printed command ignores newer records. Completed records are selected only with --state."""
        upstream, proxy = self.setup_pair(policy=LABELS)
        self.send(proxy, "done")
        upstream.respond_with(CLOSE)
        for order in "12":
            self.send(proxy, order)
        self.send(proxy, "other", account="b")
        release = ("release", "--label", "account=acme", "--reason", "it's not in the ledger", "--actor", "alice")
        previewed = self.records(proxy, label="account=acme", state="unknown")
        command = self.dry_run(proxy, *release)
        for confirmation in ((), ("--confirm", "2")):
            self.assertEqual(proxy.keys(*release, *confirmation).returncode, 1)
        self.assertEqual((len(self.records(proxy)), audit_events(proxy, 0)), (4, []))

        self.send(proxy, "newer")
        result = run_command(*command)
        self.assertEqual((result.returncode, result.stdout), (0, "2 of 2 records released, 0 skipped, 0 failed\n"))
        self.assertRegex(result.stderr, r"^\[1/2\] \w{32}: unknown -> released\n\[2/2\] ")
        self.assertEqual(orders(self.records(proxy)), ["done", "newer", "other"])
        self.assertCountEqual([(audit["record"], audit["outcome"], audit["reason"], audit["actor"])
                               for audit in audit_events(proxy, len(previewed))],
                              [(record["id"], "released", "it's not in the ledger", "alice") for record in previewed])
        self.assertEqual(run_command(*self.dry_run(proxy, *release, "--state", "completed")).returncode, 0)
        self.assertEqual(orders(self.records(proxy)), ["newer", "other"])

    def test_confirmation_does_not_apply_to_another_set_of_the_same_size(self):
        """After the dry run, one record is replaced by another, or has had another attempt."""
        _, proxy = self.setup_pair(CLOSE, policy=RETRY)
        for order in "12":
            self.send(proxy, order)

        def replace_record():
            self.change(proxy, self.single_record(proxy, label="order=1"), "release")
            self.send(proxy, "3")

        for change in (replace_record, lambda: self.send(proxy, "2")):
            value = self.keys_json(proxy, "release", "--all", "--dry-run")["confirm"]
            change()
            result = proxy.keys("release", "--all", "--reason", "r", "--confirm", value)
            self.assertEqual(result.returncode, 1, result)
            self.assertIn("nothing was changed", result.stderr)
            self.assertEqual(orders(self.records(proxy, state="unknown")), ["2", "3"])

    def test_records_that_change_after_the_preview_are_skipped(self):
        """While the prompt waits, clients retry and another operator releases a key that is then reused."""
        upstream, proxy = self.setup_pair(CLOSE, policy=RETRY)
        for order in ("unchanged", "retried", "completed", "reused"):
            self.send(proxy, order)
        with self.prompt(proxy, "release", "--route", "pay", "--reason", "bulk") as answer:
            self.assertEqual(answer("y")[0], 1)
        self.assertEqual(audit_events(proxy, 0), [])
        with self.prompt(proxy, "release", "--route", "pay", "--reason", "bulk") as answer:
            self.change(proxy, self.single_record(proxy, label="order=reused"), "release")
            for order in ("retried", "reused", "new"):
                self.send(proxy, order)
            upstream.respond_once(response_bytes(201))
            self.send(proxy, "completed")
            code, summary, progress = answer("4")
        self.assertEqual((code, summary), (1, "1 of 4 records released, 3 skipped, 0 failed\n"), progress)
        self.assertEqual(orders(self.records(proxy)), ["completed", "new", "retried", "reused"])
        self.assertCountEqual([audit["outcome"] for audit in audit_events(proxy, 5) if audit["reason"] == "bulk"],
                              ["released", *["rejected: precondition failed"] * 3])


class ReleaseEffects(IncidentCase):
    def test_a_bulk_release_discards_dead_letters_only_if_their_state_is_given(self):
        upstream = self.upstream(CLOSE)
        config = self.config(upstream, LABELS)
        config["routes"].insert(0, {"name": "inbox", "match": {"path": "/inbox"}, "upstream": "app", "idempotency": {
            "key": {"syntax": "any"}, "scope": ["route"], "delivery": "async", "unknown_outcome": "hold"}})
        proxy = self.proxy(config)
        for order in "ab":
            self.send(proxy, order)
        for number in range(5):
            self.assertEqual(proxy.post(f"event-{number}", target="/inbox").status, 202)
        wait_until(lambda: len(self.records(proxy, state="undelivered")) == 5, "five dead letters")

        release = ("release", "--since", "1h", "--reason", "not in the ledger")
        self.assertNotIn("discard", proxy.keys(*release, "--dry-run").stdout)
        self.assertEqual(run_command(*self.dry_run(proxy, *release)).returncode, 0)
        self.assertEqual([record["state"] for record in self.records(proxy)], ["undelivered"] * 5)

        release += ("--state", "undelivered")
        self.assertRegex(proxy.keys(*release, "--dry-run").stdout, "5 of them.*discards it.*cannot be redelivered")
        self.assertEqual(run_command(*self.dry_run(proxy, *release)).returncode, 0)
        self.assertEqual(self.records(proxy), [])

    def test_a_preview_says_once_whether_a_retry_executes(self):
        for receipts, statement in ((False, "A retry will execute again"), (True, "only if the service has no receipt")):
            with self.subTest(receipts=receipts):
                _, proxy = self.setup_pair(response_bytes(201), policy={**LABELS, "receipts": receipts})
                self.send(proxy, "a")
                preview = proxy.keys("release", "--state", "completed", "--reason", "r", "--dry-run").stdout
                line, = (line for line in preview.splitlines() if "retry" in line)
                self.assertIn(statement, line)


class GroupCase(IncidentCase):
    def groups(self, proxy, query=""):
        """Returns each group with the orders that its filter selects."""
        result = proxy.admin_request("GET", f"/v1/incidents?{query}").json()
        self.assertTrue(result["complete"])
        for group in result["incidents"]:
            page = proxy.admin_request("GET", "/v1/records?" + urlencode(group["filter"], True, quote_via=quote)).json()
            group["orders"] = orders(page["records"])
            self.assertEqual(group["count"], len(group["orders"]), group)
        return result["incidents"]


@on_both_stores
class Groups(GroupCase):
    def test_one_command_releases_one_group(self):
        """Issue 48: a 503 that takes more than 250 ms blocks its key. Another cause occurs in the same period."""
        def shed(_):
            let_time_pass(0.3, "the response is no longer prompt")
            return response_bytes(503)

        upstream, proxy = self.setup_pair(shed, policy=LABELS)
        started = time.monotonic()
        self.send(proxy, "shed-1")
        upstream.respond_once(CLOSE)
        self.send(proxy, "closed")
        self.send(proxy, "shed-2", account="b")
        elapsed = time.monotonic() - started
        slow, closed = self.groups(proxy)
        self.assertEqual((slow["orders"], closed["orders"]), (["shed-1", "shed-2"], ["closed"]))
        number, unit = re.fullmatch(r"2 keys: 503 after ([\d.]+) (m?s) from app", slow["summary"]).groups()
        self.assertTrue(0.29 <= float(number) / (1000 if unit == "ms" else 1) <= elapsed, slow)
        self.assertIn("Retry-After", slow["remedy"])
        self.assertNotIn("Retry-After", closed["remedy"])
        self.assertEqual(self.groups(proxy, "state=completed"), [])

        listed = proxy.keys("list")
        self.assertEqual(len(listed.stdout.splitlines()), 4)
        lines = [line.strip() for line in listed.stderr.splitlines()]
        instances, remedy, _, resolve, _, command = lines[lines.index(slow["summary"]) + 1:][:6]
        self.assertRegex(instances, r"^Keys by instance: \S+ \(2\)$")
        self.assertRegex(resolve, r"^oncegate keys resolve REFERENCE --status STATUS .* --admin ")
        self.assertEqual(remedy, slow["remedy"])
        preview = run_command(*shlex.split(command)[1:], "--reason", "not in the ledger").stdout
        self.assertIn("may already have executed 2 of them", preview)
        self.assertEqual(len(self.records(proxy)), 3)
        self.assertEqual(run_command(*shlex.split(preview.splitlines()[-1])[1:]).returncode, 0)
        self.assertEqual(orders(self.records(proxy)), ["closed"])


class GroupBoundaries(GroupCase):
    def test_each_filter_selects_exactly_its_group(self):
        """Only a gap of more than a minute ends a group. One reason can be the beginning of another."""
        _, proxy = self.setup_pair(CLOSE, policy=LABELS)
        rows = {"a": ("pay", "", 0, 1000), "b": ("pay", "", 60_000, 9000), "c": ("pay", "", 120_000, 200),
                "later": ("pay", "", 180_001, 50), "longer": ("pay", "see the ledger", 2, 50),
                "removed": ("old", "", 1, 50)}
        for order in rows:
            self.send(proxy, order, account="b" if order == "b" else "acme")
        ids = {record["labels"]["order"]: bytes.fromhex(record["id"]) for record in self.records(proxy)}
        start = int(time.time() - 600) * 1000
        path = self.store_url().removeprefix("sqlite:")
        with contextlib.closing(sqlite3.connect(path, timeout=DEFAULT_TIMEOUT)) as database, database:
            for order, (route, note, offset, duration) in rows.items():
                database.execute(
                    "UPDATE records SET route = ?, cause = 'status', cause_status = 503, note = ?, created_ms = ?, "
                    "lease_until_ms = ? WHERE id = ?",
                    (route, note, start + offset, start + offset + duration, ids[order]))
        groups = self.groups(proxy)
        self.assertEqual([group["orders"] for group in groups], [["a", "b", "c"], ["later"], ["longer"], ["removed"]])
        self.assertEqual((groups[0]["summary"], groups[3]["summary"]),
                         ("3 keys: 503 after 1.0 s from app", "1 key: 503 after 50 ms"))
        self.assertEqual([group["orders"] for group in self.groups(proxy, "label=account%3Dacme&route=pay")],
                         [["later"], ["c"], ["longer"], ["a"]])
        self.assertIn("--label account=b ", proxy.keys("list", "--label", "account=b").stderr)


class Command(IncidentCase):
    def test_list_follows_cursors(self):
        """A page has at most 1,000 records, and the command must combine pages without losing any."""
        _, proxy = self.setup_pair(policy=LABELS)
        self.send(proxy, "oldest")
        self.send(proxy, "filler")
        path = self.store_url().removeprefix("sqlite:")
        # Copying a row is much faster than sending 1,010 requests.
        with contextlib.closing(sqlite3.connect(path, timeout=DEFAULT_TIMEOUT)) as database, database:
            columns = database.execute("SELECT name FROM pragma_table_info('records') WHERE name != 'id' AND NOT pk")
            names = ", ".join(name for name, in columns)
            database.execute(f"""
                WITH RECURSIVE copies(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM copies WHERE n < 1010)
                INSERT INTO records (id, {names}) SELECT randomblob(32), {names} FROM copies, records
                WHERE records.rowid = (SELECT max(rowid) FROM records)""")
            database.execute("""
                INSERT OR IGNORE INTO responses SELECT records.number, head, body FROM records, responses
                WHERE responses.number = (SELECT max(number) FROM responses)""")
        listed = self.keys_json(proxy, "list", "--label", "order=filler", "--limit", "1005")
        rest = self.keys_json(proxy, "list", "--label", "order=filler", "--cursor", listed["next"])
        self.assertEqual((len(listed["records"]), len(rest["records"]), rest["next"]), (1005, 6, None))
        self.assertEqual(len({record["id"] for record in listed["records"] + rest["records"]}), 1011)
        self.assertIn("order=oldest", proxy.keys("list", "--label", "order=oldest", "--limit", "1").stdout)

    def test_unknown_route_is_an_error_unless_it_has_records(self):
        upstream, proxy = self.setup_pair(CLOSE, policy=LABELS)
        self.assertRegex(proxy.keys("list", "--route", "pay").stderr, r"^No records match\. .*\n$")
        self.send(proxy, "1")
        renamed = self.config(upstream, LABELS)
        renamed["routes"][0]["name"] = "charge"
        proxy.reload_abandoning_keys(renamed)
        for command in (("list",), ("release", "--dry-run"), ("redeliver", "--dry-run")):
            result = proxy.keys(*command, "--route", "pya")
            self.assertEqual(result.returncode, 1, result)
            self.assertIn("unknown route 'pya'", result.stderr)
        self.assertEqual(orders(self.keys_json(proxy, "list", "--route", "pay")["records"]), ["1"])
        self.assertEqual(self.keys_json(proxy, "list", "--route", "pay", "--state", "completed")["records"], [])

    def test_ambiguous_selections_change_nothing(self):
        """In particular, --dry-run with a record ID must not release the record."""
        _, proxy = self.setup_pair(CLOSE, policy=LABELS)
        self.send(proxy, "1")
        record = self.single_record(proxy)
        for arguments in ((), (record["id"], "--dry-run"), (record["id"], "--label", "order=2"),
                          ("--route", "pay", "--scope", "caller=a", "--dry-run")):
            self.assertEqual(proxy.keys("release", *arguments, "--reason", "r").returncode, 1, arguments)
        self.assertEqual(self.single_record(proxy), record)

    def test_bulk_change_stops_if_the_admin_api_is_unreachable(self):
        """The summary accounts for every record."""
        _, proxy = self.setup_pair(CLOSE, policy=LABELS)
        for order in "123":
            self.send(proxy, order)
        with self.prompt(proxy, "release", "--all", "--reason", "r") as answer:
            proxy.kill()
            self.assertEqual(answer("3")[:2], (2, "0 of 3 records released, 0 skipped, 1 failed, 2 not attempted\n"))

    def test_labels_cannot_control_the_terminal(self):
        """A client must not inject escape sequences, rows or a change of text direction."""
        _, proxy = self.setup_pair(policy=LABELS)
        proxy.post("k", order_body("\x1b[2J\nforged\u009b2J\u202e café"))
        listed, shown = proxy.keys("list").stdout, proxy.keys("show", self.single_record(proxy)["id"]).stdout
        self.assertEqual(len(listed.splitlines()), 2)
        for output in (listed, shown):
            self.assertIn(r'\u202e café"', output)
            self.assertNotRegex(output, "[\x1b\u009b\u202e]")

    def test_resolve_rejects_malformed_json(self):
        """JSON is defined by RFC 8259, and the suffix +json by RFC 6839."""
        _, proxy = self.setup_pair(CLOSE, policy=LABELS)
        plain = {"Content-Type": "application/json"}
        compressed = {**plain, "Content-Encoding": "gzip"}
        for order, (expected, status, headers, body) in enumerate((
                (400, 201, plain, b"{id:1}"), (400, 201, plain, b'{"id":1} x'), (400, 201, plain, b""),
                (400, 201, plain, b'"\xff"'), (400, 422, {"content-type": "Application/Problem+JSON; a=b"}, b"{"),
                (400, 201, compressed, gzip.compress(b"{")), (400, 201, compressed, b"{}"),
                (400, 201, [["Content-Type", "text/plain"], ["Content-Type", "application/json"]], b"{"),
                (200, 201, plain, b' [1, {"a": null}]\n'), (200, 201, compressed, gzip.compress(b"{}")),
                (200, 204, plain, b""), (200, 201, {"Content-Type": "application/x-ndjson"}, b"{}\n{}\n"),
                (200, 200, {"Content-Type": "application/grpc+json", "grpc-status": "0"}, b""))):
            self.send(proxy, str(order))
            record = self.single_record(proxy, label=f"order={order}")
            response = self.change(proxy, record, "resolve", status=status, headers=headers,
                                   body=base64.b64encode(body).decode())
            state = self.single_record(proxy, label=f"order={order}")["state"]
            self.assertEqual((response.status, state), (expected, "completed" if expected == 200 else "unknown"),
                             (headers, body))

    def test_resolve_reports_unreadable_body_file(self):
        _, proxy = self.setup_pair(CLOSE, policy=LABELS)
        self.send(proxy, "1")
        record = self.single_record(proxy, label="order=1")
        result = proxy.keys("resolve", record["id"], "--status", "201", "--body-file", self.directory, "--reason", "r")
        self.assertEqual(result.returncode, 1)
        self.assertIn(f"cannot read file '{self.directory}': Is a directory", result.stderr)

    def test_empty_filter_does_not_select_every_record(self):
        _, proxy = self.setup_pair(policy=LABELS)
        self.send(proxy, "1")
        for option in ("--route", "--since", "--until", "--request-id", "--reason-contains", "--status", "--path"):
            result = proxy.keys("release", "--state", "completed", option, "", "--dry-run")
            self.assertEqual(result.returncode, 1, result)
        self.assertIn("has executed 1 of them", proxy.keys("release", "--state", "completed", "--dry-run").stdout)

    def test_each_subcommand_has_examples(self):
        for name in ("list", "show", "release", "resolve", "redeliver", "erase"):
            self.assertIn(f"Examples:\n  oncegate keys {name} ", run_command("keys", name, "--help").stdout)
