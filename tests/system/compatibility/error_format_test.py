"""Tests `server.errors`, which selects the content type of Oncegate's errors."""

import json
import uuid

import pytest

from tests.harness.http import response_bytes
from tests.harness.programs import node
from tests.harness.proxy_command import ProxyCommandCase
from tests.harness.tokens import RsaSigner
from tests.harness.upstream import CLOSE

JSON, PROBLEM = "application/json", "application/problem+json"


def with_json_errors(config):
    return {**config, "server": {**config["server"], "errors": "json"}}


class ErrorFormat(ProxyCommandCase):
    client_protocol = upstream_protocol = "http1"

    def test_a_reload_changes_only_the_content_type_of_every_error(self):
        config = self.config(self.upstream(CLOSE))
        config["routes"][1]["match"] = {"path": "/other"}
        proxy = self.proxy(config)
        proxy.post("k")

        def errors():
            return {"outcome-unknown": proxy.post("k"),
                    "key-missing": proxy.request("POST", "/pay", [], b"{}"),
                    "upstream-failed": proxy.request("GET", "/other"),
                    "no-route": proxy.request("GET", "/absent"),
                    "bad-request": proxy.request("GET", "/other", [("Content-Length", "x")]),
                    "head-too-large": proxy.request("GET", "/other", [("Connection", "x" * 2000)])}

        def other_fields(response):
            return [pair for pair in response.pairs() if pair[0] not in (b"Content-Type", b"Date", b"Retry-After")]

        before = errors()
        proxy.reload(with_json_errors(config))
        for code, response in errors().items():
            with self.subTest(code):
                self.assert_problem(before[code], code)
                self.assertEqual(response.all("Content-Type"), [JSON])
                self.assertEqual((response.status, other_fields(response), response.body),
                                 (before[code].status, other_fields(before[code]), before[code].body))

    def test_a_recorded_failure_has_the_content_type(self):
        _, proxy = self.setup_pair(CLOSE, policy={"unknown_outcome": "fail"}, server={"errors": "json"})
        first = proxy.post("k")
        self.assertEqual((first.status, first.get("Content-Type")), (502, JSON))
        self.assert_replay_of(first, proxy.post("k"))

    def test_templates_grpc_the_admin_api_and_the_upstream_keep_their_content_types(self):
        template = {"content_type": PROBLEM, "body": '{"code": "{code}"}'}
        _, proxy = self.setup_pair(response_bytes(400, b"{}", [("Content-Type", PROBLEM)]),
                                   policy={"errors": {"key-missing": template}}, server={"errors": "json"})
        for response in (proxy.request("POST", "/pay", [], b"{}"), proxy.post("k"), proxy.post("k"),
                         proxy.admin("/absent")):
            self.assertEqual(response.get("Content-Type"), PROBLEM, response)
        self.assertEqual(proxy.post("k", b"{}").get("Content-Type"), JSON, "this error has no template")
        call = proxy.request("POST", "/pay", [("Content-Type", "application/grpc")], b"")
        self.assertEqual(call.get("Content-Type"), "application/grpc")

    def test_a_misplaced_or_invalid_value_names_the_setting(self):
        for setting, message in (("routes[0].idempotency.errors=json", "server.errors"), ("server.errors=xml", "json")):
            with self.subTest(setting):
                code, error = self.fail_to_start("--to", "http://127.0.0.1:1", "--set", setting)
                self.assertEqual(code, 1)
                self.assertIn(message, error)

    def test_the_proxy_command_sets_it_for_all_routes(self):
        proxy = self.start("--to", f"http://127.0.0.1:{self.upstream(CLOSE).port}", "--receipts", "/pay",
                           "--set", "server.errors=json")
        for response in (proxy.order("k"), proxy.post("other"), proxy.request("GET", "/orders")):
            self.assertEqual((response.status, response.get("Content-Type")), (502, JSON))

    @pytest.mark.needs("node")
    def test_the_sdk_of_directus_reports_errors_only_with_json(self):
        app = self.upstream(response_bytes(200, b'{"data":{"id":7}}', [("Content-Type", JSON)]))
        signer = RsaSigner(self.directory)
        token = signer.token(sub="alice")
        config = self.config(app, {"scope": ["route", "jwt:sub"]})
        config["routes"][0] |= {"match": {"methods": ["POST"], "path": "/items/orders"},
                                "jwt": {"keys": [signer.public_key]}}
        proxy = self.proxy(config)

        def call_sdk():
            lost, new = str(uuid.uuid4()), str(uuid.uuid4())
            app.respond_once(CLOSE)
            app.respond_once(CLOSE)
            calls = [("orders", lost, "invalid"), ("orders", lost, token), ("orders", lost, token),
                     ("notes", lost, token), ("orders", new, token), ("orders", new, token)]
            calls = [dict(zip(("collection", "key", "token"), call, strict=True)) for call in calls]
            return json.loads(node("directus_client.mjs", proxy.port, json.dumps(calls)))

        created = [{"resolved": True, "id": 7}] * 2
        self.assertEqual(call_sdk(), [{"resolved": True, "id": None}] * 4 + created)
        proxy.reload(with_json_errors(config))
        errors = ((401, "unauthorized"), (502, "upstream-failed"), (409, "outcome-unknown"), (502, "upstream-failed"))
        self.assertEqual(call_sdk(),
                         [{"resolved": False, "status": status, "code": code} for status, code in errors] + created)
        self.assertEqual(app.hits(), 6)
