"""Tests the search for records, the filters `status` and `path`, and how `oncegate keys` presents the results."""

import base64
import os
import pathlib
import pty
import select
import shlex
import subprocess
from urllib.parse import quote

import pytest

from tests.harness.cases import OnPostgres, on_both_stores
from tests.harness.http import response_bytes
from tests.harness.proxy import binary, run_command
from tests.harness.records_case import RecordsCase
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT

LABEL = {"record": {"labels": {"name": "header:X-Name"}}}
TRACE_ID = "4bf92f3577b34da6a3ce929d0e0e4736"
TRACEPARENT = ("traceparent", f"00-{TRACE_ID}-00f067aa0ba902b7-01")


class SearchCase(RecordsCase):
    def start(self, policy=LABEL, **sections):
        self.app, self.gate = self.setup_pair(policy=policy, **sections)

    def send(self, name, target="/pay", step=201, fields=()):
        self.app.respond_once(response_bytes(step) if isinstance(step, int) else step)
        return self.gate.post(f"key-{name}", target=target, fields=[("X-Name", name), *fields])

    def found(self, **parameters):
        """Returns the sorted labels of the matching records, joined into one string."""
        records = self.records(self.gate, **{name: quote(value) for name, value in parameters.items()})
        return "".join(sorted(record["labels"]["name"] for record in records))

    def get(self, target):
        return self.gate.admin_request("GET", "/v1/" + target).json()

    def encryption(self, name):
        path = pathlib.Path(self.directory, name)
        path.write_bytes(name.encode() + b":" + base64.b64encode(os.urandom(32)))
        return {"encryption_key_file": str(path)}

    def change_instance(self, **sections):
        if not isinstance(self, OnPostgres):
            self.gate.stop()
        self.gate = self.proxy(self.config(self.app, LABEL, **sections))


@on_both_stores
@pytest.mark.ci_on_postgres
class Search(SearchCase):
    def test_another_instance_finds_encrypted_records(self):
        store = self.encryption("key")
        self.start(store=store)
        self.send("a", "/pay/pay_17/capture?x=y", fields=[("X-Request-Id", "req-1"), TRACEPARENT])
        self.send("b", "/pay/pay_170/capture", 500)
        self.send("c", "/pay/x+y%40shop/2026%2F7", 501)
        self.send("d", "/pay/pay_17", 504)  # The outcome is unknown, so no status is recorded.
        self.send("e", "/pay/pay_9:capture", step=response_bytes(200, b"", [("grpc-status", "13")]))  # INTERNAL
        first = self.single_record(self.gate, label="name=a")
        self.change_instance(store=store)
        for text in ("key-a", "a", "name=a", "req-1", TRACE_ID, first["id"], first["key_hash"]):
            self.assertEqual((self.found(q=text), self.found(path=text)), ("a", ""), text)
        for text, expected in {"pay_17": "ad", "pay_1": "", "/pay_17/capture": "a", "pay/capture": "", "2026": "",
                               "x+y@shop": "c", "x%2by%40shop": "c", "2026/7": "c"}.items():
            self.assertEqual((self.found(q=text), self.found(path=text), self.found(search=text)),
                             (expected, expected, ""), text)
        for status, expected in {"500": "b", "5xx": "bce", "201,501": "ac", "4xx": "", "504": ""}.items():
            self.assertEqual(self.found(status=status), expected, status)
        self.assertEqual((self.found(q="pay_9"), self.found(path="pay_9")), ("e", ""))
        records = self.get("records")["records"]
        self.assertCountEqual([record["labels"]["name"] for record in records if "server_error" in record], "bce")
        self.assertEqual(self.found(status="5xx", q="capture"), "b")
        self.assertNotIn("unreadable", self.get("records?q=none&status=5xx"))
        for query in ("status=5", "status=50x", "status=,", "path=/"):
            self.assertEqual(self.get("records?" + query)["status"], 400, query)
        page = self.get("records?limit=2")
        self.assertEqual(page["searched_until"], page["records"][-1]["created_at"])

    def test_records_that_cannot_be_decrypted_are_counted(self):
        self.start(store=self.encryption("lost"))
        self.send("a", "/pay/1", 500)
        self.send("b", "/pay/1", CLOSE)
        self.change_instance(store=self.encryption("other"))
        for query, count in {"q=1": 2, "path=1": 2, "label=name=a": 2, "status=5xx": 1, "q=1&state=blocked": 1}.items():
            page = self.get("records?" + query)
            self.assertEqual((page["records"], page["unreadable"]), ([], count), query)
        self.assertEqual(self.get("incidents?path=1")["unreadable"], 1)
        self.assertIn("2 records could not be searched", self.gate.keys("list", "1").stderr)
        self.assertIn("1 record could not be searched", self.gate.keys("release", "--path", "1", "--dry-run").stderr)


class Commands(SearchCase):
    def test_truncated_value_is_neither_a_match_nor_a_mismatch(self):
        """The stored path ends after 256 bytes, with `pay_1`."""
        self.start()
        self.send("a" * 200, "/pay/" + "x" * 245 + "/pay_17")
        for query in ("path=pay_1", "q=pay_17", "search=" + "a" * 200):
            page = self.get("records?" + query)
            self.assertEqual((page["records"], page["unreadable"]), ([], 1), query)
        self.single_record(self.gate, path="x" * 245)

    def test_release_keeps_the_status_and_the_path(self):
        self.start()
        for name, action, status in (("a", "capture", 500), ("b", "capture", 201), ("c", "refund", 500),
                                     ("d", "capture", 500)):
            self.send(name, f"/pay/{action}", status)
        release = ("release", "--status", "5xx", "--path", "capture", "--reason", "r", "--dry-run")
        self.assertIn("add --state completed", self.gate.keys(*release).stderr)
        self.assertEqual(self.gate.keys("release", "capture", "--state", "completed", "--reason", "r").returncode, 1)
        preview = self.gate.keys(*release, "--state", "completed").stdout
        self.assertRegex(preview, "may already have executed 2 of them, even if it reported an error.*\nOnly the service's data")
        self.assertNotIn("has executed", preview)
        self.assertEqual(run_command(*shlex.split(preview.splitlines()[-1])[1:]).returncode, 0)
        self.assertEqual(self.found(), "bc")

    def test_group_keeps_its_filter_and_has_a_deadline(self):
        self.start()
        for name, target in (("a", "/pay/one"), ("b", "/pay/two"), ("c", "/pay/one")):
            self.send(name, target, CLOSE)
        deadline = self.single_record(self.gate, label="name=a")["expires_at"]
        for name in ("q", "path"):
            group, = self.get(f"incidents?{name}=one")["incidents"]
            self.assertEqual((group["count"], group["filter"][name], group["expires_at"]), (2, "one", deadline))
        self.assertRegex(self.gate.keys("list", "--path", "one").stderr, "keys release .* --path one .* --dry-run")
        advice = self.gate.keys("list", "one").stderr
        self.assertIn(deadline[:19].replace("T", " "), advice)
        self.assertIn("keys release REFERENCE", advice)
        self.assertNotIn("--dry-run", advice)

    def test_empty_result_is_explained(self):
        self.start()
        self.assertRegex(self.gate.keys("list", "a").stderr, "(?s)Expired and released .* 1.4.0 or earlier")
        self.assertEqual(self.gate.keys("list", "").returncode, 1)

    def test_printed_remedies_work(self):
        self.start(policy=None)
        self.send("a", step=CLOSE)
        reference = self.single_record(self.gate)["key_hash"]
        advice = self.gate.keys("list").stderr
        for output in (advice, self.gate.keys("show", reference).stdout):
            self.assertIn("record: { labels: { order: json:/order_id } }", output)
        command, = (line for line in advice.splitlines() if "keys resolve" in line)
        values = {"REFERENCE": reference, "STATUS": "201", "BODY": "{}"}
        run_command(*(values.get(word, word) for word in shlex.split(command)[1:]))
        replay = self.send("a")
        self.assertEqual((replay.status, replay.get("Content-Type")), (201, "application/json"))

    def test_trace_id_is_not_displayed_as_a_request_id(self):
        self.start(policy={"unknown_outcome": "retry"})
        self.send("first", fields=[TRACEPARENT])
        self.send("header", fields=[("X-Request-Id", TRACE_ID)])
        self.send("retried", step=CLOSE, fields=[TRACEPARENT])
        self.send("retried")
        for key, name in {"first": "trace_id", "header": "request_id", "retried": "request_or_trace_id"}.items():
            record = self.single_record(self.gate, search=f"key-{key}")
            self.assertEqual(record["request"]["request_id"], TRACE_ID)
            shown = self.gate.keys("show", record["id"]).stdout.splitlines()
            self.assertEqual([line.split()[0] for line in shown if TRACE_ID in line], [name])
            self.assertIn(f" {name}={TRACE_ID}", self.gate.keys("list", f"key-{key}").stdout)

    def test_matches_and_progress_appear_before_the_search_ends(self):
        """A scripted server returns a real first page, and then does not respond."""
        self.start()
        for name in "abc":
            self.send(name)
        page = self.gate.admin_request("GET", "/v1/records?limit=1")
        slow = self.upstream(Gate())
        slow.respond_once(response_bytes(200, page.body))
        screen, terminal = pty.openpty()
        for descriptor in (screen, terminal):
            self.addCleanup(os.close, descriptor)
        command = [binary(), "keys", "list", "--admin", f"127.0.0.1:{slow.port}"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, stderr=terminal, text=True) as process:
            try:
                slow.wait_for(2)
            finally:
                process.kill()
            self.assertIn("name=c", process.stdout.read())
        self.assertTrue(select.select([screen], [], [], DEFAULT_TIMEOUT)[0])
        self.assertIn(page.json()["searched_until"][:19].replace("T", " "), os.read(screen, 4096).decode())
