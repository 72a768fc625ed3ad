"""Tests --observe and the report of repeated writes. With --full, it also sends a million distinct paths."""

import concurrent.futures
import itertools
import json
import os
import re

import pytest
import yaml

from harness.http import request_bytes, response_bytes
from harness.programs import Nginx
from harness.proxy_command import ProxyCommandCase
from harness.upstream import Gate
from harness.waiting import let_time_pass, wait_until

ALICE = [("Authorization", "Bearer secret-of-alice")]
BOB = [("Authorization", "Bearer secret-of-bob")]


class ReportCase(ProxyCommandCase):
    def begin(self, *options, **environment):
        self.app = self.upstream(response_bytes(201, b"ok"))
        self.url = f"http://127.0.0.1:{self.app.port}"
        self.oncegate = self.start("--to", self.url, *options, **environment)

    def write(self, target="/orders", fields=ALICE, body=b"secret body", method="POST", times=1):
        return [self.oncegate.request(method, target, fields, body) for _ in range(times)][-1]

    def report(self):
        return self.oncegate.admin_request("GET", "/v1/report").json()

    def assert_total(self, **expected):
        total = self.report()["total"]
        self.assertEqual({name: total[name] for name in expected}, expected)


class Transparency(ReportCase):
    def test_messages_are_unchanged_without_a_writable_home(self):
        self.begin("--observe", HOME="/proc")
        response = response_bytes(200, b"ok", [("Date", "Thu, 01 Jan 2026 00:00:00 GMT")])
        self.app.respond_with(response)
        fields = [("Origin", "https://a.example"), ("Idempotency-Key", '"'), ("X-Forwarded-For", "192.0.2.1"),
                  ("Access-Control-Request-Method", "POST"), ("Access-Control-Request-Headers", "idempotency-key")]
        cases = [("POST", "/orders", b"a"), ("POST", "/orders", b"a"), ("OPTIONS", "/orders", None),
                 ("GET", "/.well-known/idempotency", None), ("PUT", "//a%2Fb/../c", b"a")]
        for number, (method, target, body) in enumerate(cases, 1):
            received = self.oncegate.request(method, target, fields, body)
            forwarded = self.app.wait_for(number)
            self.assertEqual(forwarded.raw + forwarded.body, request_bytes(method, target, fields, body))
            self.assertEqual(received.raw + received.body, response)
        self.assert_total(writes=3, keyed=3, repeats=0)

    def test_body_is_forwarded_before_it_is_complete(self):
        self.begin("--observe")
        for number, length in enumerate((10, 5 << 30), 1):
            with self.oncegate.connect() as client:
                client.send(request_bytes("POST", "/files", [("Content-Length", length)]) + b"a")
                self.app.wait_for_head(number)
        self.assertFalse(os.path.exists(f"{self.directory}/.local"))

    def test_printed_configuration_observes_and_cannot_gain_a_policy(self):
        app = self.upstream()
        printed = self.run_proxy("--to", f"http://127.0.0.1:{app.port}", "--observe", "--print-config")
        self.assertEqual(printed.stderr, "")
        config = yaml.safe_load(printed.stdout)
        del config["admin"], config["server"]["listeners"]
        self.oncegate = self.proxy(config)
        self.write()
        self.oncegate.reload()
        self.write()
        self.assert_total(forwarded=1)
        self.assertIn("only observes", self.oncegate.keys("list").stderr)
        config["routes"][0] |= {"upgrade": False, "limits": {}, "idempotency": {"scope": ["route"]}}
        self.oncegate.reload(config, expect="failure")
        self.assertIn("store.url: cannot be none", self.oncegate.stderr_text())

    def test_options_that_need_a_store_are_rejected(self):
        for option in ("--dedupe", "/orders"), ("--store", "sqlite:a.db"), ("--label", "a=json:/a"):
            code, message = self.fail_to_start("--to", "http://127.0.0.1:1", "--observe", *option)
            self.assertEqual(code, 1)
            self.assertIn(f"conflicts with {option[0]}", message)


class Report(ReportCase):
    def test_registered_safe_methods_are_not_writes(self):
        self.begin("--observe")
        for method in ("PROPFIND", "QUERY", "REPORT", "SEARCH", "PROPPATCH"):
            self.assertEqual(self.write(method=method, times=2).status, 201)
        self.assert_total(writes=2, repeats=1)

    def test_grpc_names_are_not_identifiers(self):
        self.begin("--observe")
        self.write("/etcdserverpb.KV/Put", [("Content-Type", "application/grpc")])
        self.write("/t42/s3.IAM/GetACL", [("Content-Type", "application/grpc-web+proto")])
        self.write("/etcdserverpb.KV/Txn", [("Content-Type", "application/proto"), ("Connect-Protocol-Version", "1")])
        self.write("/ann.B42/Put")
        self.assertCountEqual([row["endpoint"] for row in self.report()["endpoints"]],
                              ["POST /etcdserverpb.KV/Put", "POST /{id}/s3.IAM/GetACL", "POST /etcdserverpb.KV/Txn",
                               "POST /{id}/Put"])

    def test_cause_is_the_result_of_the_first_request(self):
        self.begin("--observe")
        for status in 201, 500, 504:
            self.app.respond_once(response_bytes(status))
            self.write(f"/orders/{status}", times=2)
        self.app.respond_once(Gate())
        with self.oncegate.connect() as client:
            client.send(request_bytes("POST", "/orders", ALICE, b""))
            self.app.wait_for(7)
            self.write(body=b"")
        wait_until(lambda: self.report()["total"]["writes"] == 8, "the proxy notices the disconnect")
        self.write(body=b"")
        self.assertEqual([example["cause"] for example in self.report()["examples"]],
                         ["disconnected", "running", "timed_out", "failed", "succeeded"])

    def test_only_the_same_write_with_a_new_key_is_a_repeat(self):
        """The request is forwarded, and the figures are the same in every mode."""
        for options in ["--observe"], [], ["--set", "routes[0].idempotency.mode=observe"]:
            self.begin(*options)
            keys = [[("Idempotency-Key", f"key-{number}")] for number in range(7)]
            self.write(fields=ALICE + keys[0], times=2)
            self.write(fields=BOB + keys[1])
            self.write(fields=ALICE + keys[2], body=b"other")
            self.write("/orders?a", ALICE + keys[3])
            self.write(fields=ALICE + keys[4] + [("Cookie", "sessionid=other")])
            self.write(method="GET", times=2)
            self.assert_total(writes=6, keyed=6, repeats=0)
            self.assertFalse(self.write(fields=ALICE + keys[5] + [("X-Request-Id", "2")]).replayed)
            self.assert_total(forwarded=1, new_key=1)
            self.assert_metric(self.oncegate, 1, "oncegate_repeated_writes_total", route="api", result="forwarded")

    def test_report_proposes_no_path_or_header(self):
        self.begin("--observe")
        self.write("/orders/secret7/refunds?secret", times=3)
        self.write("/a';$(id),b/items", times=2)
        self.write("/lock", method="PUT", times=2)
        for agent in "first client", "second client":
            self.write("/mcp", [*ALICE, ("User-Agent", agent)])
        self.write("/carts", [("X-Api-Key", "secret-of-all-visitors")], times=2)
        self.assert_total(forwarded=5, stopped=0, no_caller=1)
        text = self.oncegate.run("report", "--json").stdout
        self.assertNotIn("secret", text)
        self.assertFalse({"candidates", "command"} & json.loads(text).keys())
        table = self.oncegate.run("report").stdout
        self.assertIn("POST /{id}/items", table)
        self.assertNotRegex(text + table, "(?i)--dedupe|x-api-key")

    def test_report_explains_why_a_copy_on_a_listed_path_was_forwarded(self):
        self.begin("--dedupe", "/orders")
        for path in "/orders", "/carts":
            self.write(path, [("Git-Protocol", "version=2")], times=2)
        table = self.oncegate.run("report").stdout
        self.assertEqual(re.findall(r"Unprotected writes to (.*?)\. .*no credential", table), ["POST /orders: 2"])
        self.assertNotIn("git-protocol", (table + self.oncegate.stderr_text()).lower())

    def test_report_counts_what_dedupe_stops(self):
        form = [*ALICE, ("Content-Type", "application/x-www-form-urlencoded")]
        cases = {  # The values are the expected number of stopped copies, the first status, and both requests.
            "/bearer": (1, 201, {}, {}),
            "/session": (1, 201, *[{"fields": [("Cookie", "sessionid=a")]}] * 2),
            "/failed": (1, 500, {}, {}),
            "/unknown": (1, 524, {}, {}),
            "/invalid": (0, 422, {}, {}),
            "/limited": (0, 429, {}, {}),
            "/users": (0, 201, {}, {"fields": BOB}),
            "/agents": (0, 201, {}, {"fields": [*ALICE, ("User-Agent", "other")]}),
            "/addresses": (0, 201, {}, {"fields": [*ALICE, ("X-Forwarded-For", "192.0.2.1")]}),
            "/shared": (0, 201, *[{"fields": [("X-Api-Key", "public")]}] * 2),
            "/put": (0, 201, *[{"method": "PUT"}] * 2),
            "/override": (0, 201, *[{"fields": form, "body": b"_method=DELETE"}] * 2),
            "/escaped": (0, 201, *[{"fields": form, "body": b"%5Fmethod=DELETE"}] * 2),
            "/long": (0, 201, *[{"fields": form, "body": b"note=%s&_method=DELETE" % (b"a" * 2000)}] * 2)}
        expected = {f"POST {path}": 1 for path, case in cases.items() if case[0]}

        self.begin("--dedupe", ",".join(cases), "--window", "10m")
        for path, (_, status, first, second) in cases.items():
            self.app.respond_once(response_bytes(status))
            self.write(path, **first)
            self.write(path, **second)
        wait_until(lambda: self.report()["total"]["writes"] == 2 * len(cases), "all writes are counted")
        report = self.report()
        self.assertEqual({each["endpoint"]: each["stopped"] for each in report["endpoints"] if each["stopped"]},
                         expected)
        self.assertEqual(sum(minute["stopped"] for minute in report["history"]), len(expected))

    def test_resend_after_the_window_appears_in_the_intervals(self):
        app = self.upstream()
        proxies = [self.start("--to", f"http://127.0.0.1:{app.port}", "--observe", "--window", window)
                   for window in ("1s", "10m")]
        for self.oncegate in proxies:
            self.write()
        let_time_pass(1.3, "the shorter window ends")
        for repeats, self.oncegate in enumerate(proxies):
            self.write()
            self.assert_total(writes=2, repeats=repeats)
            interval, = (each for each in self.report()["intervals"] if each["count"])
            self.assertEqual((interval["count"], interval["below_seconds"] > 1), (1, True))
            self.assertRegex(self.oncegate.run("report").stdout, rf"below +{interval['below_seconds']} s +1\n")

    def test_repeat_can_be_traced_to_its_client(self):
        self.begin("--observe")
        for number in 1, 2:
            self.write(fields=[*ALICE, ("User-Agent", "shop/2.1"), ("X-Request-Id", f"request-{number}")])
            self.oncegate.access_log(number)
        self.assertEqual([entry.get("repeat") for entry in self.oncegate.access_log(2)], [None, "succeeded"])
        example, = self.report()["examples"]
        self.assertEqual((example["user_agent"], example["request_id"]), ("shop/2.1", "request-2"))
        self.assertRegex(self.oncegate.run("report").stdout, r"POST /orders .*request-2.*shop/2\.1")


class ManyPaths(ReportCase):
    @pytest.mark.full
    def test_million_paths_and_callers_add_less_than_64_mib(self):
        nginx = Nginx(self.directory, "server { listen 127.0.0.1:{port}; return 204; }")
        self.addCleanup(nginx.stop)
        self.oncegate = self.start("--to", f"http://127.0.0.1:{nginx.port}", "--observe", "--set", "log.access=false")
        self.write(times=2)
        before = self.oncegate.memory_bytes()
        words = ["".join(letters) for letters in itertools.product("ghijklmnop", repeat=3)]

        def send(first):
            with self.oncegate.connect() as client:
                client.send(b"".join(request_bytes("POST", f"/{first}/{word}", [("Authorization", first + word)], b"a")
                                     for word in words))
                return {client.receive().status for _ in words}

        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            self.assertEqual(set().union(*pool.map(send, words)), {204})
        self.assert_total(writes=1_000_002, repeats=1)
        self.assertEqual(self.report()["endpoints"][0]["endpoint"], "POST /orders")
        growth = self.oncegate.memory_peak_bytes() - before
        print(f"The peak memory grew by {growth / (1 << 20):.1f} MiB.")
        self.assertLess(growth, 64 << 20)
