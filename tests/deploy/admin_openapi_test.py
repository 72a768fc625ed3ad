"""Checks the OpenAPI description of the admin API against the OpenAPI schema, the routing table and a running proxy."""

import json
import re
import subprocess
import unittest
from urllib.parse import quote, urlencode

import pytest

from tests.deploy.documents import load_document, read_text, repo_path
from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

DOCUMENT = load_document("deploy/docs/reference/admin-api.openapi.yaml")
OPERATIONS = {(method.upper(), path) for path, item in DOCUMENT["paths"].items() for method in item
              if method != "parameters"}
AUDIT = {"reason": "test", "actor": "alice"}
TOKEN = "0123456789abcdef"


def validate(document, values=()):
    """Returns the errors in `document`, and those of each (JSON pointer to a schema, value) pair."""
    data = {"document": document, "values": [{"pointer": pointer, "value": value} for pointer, value in values]}
    result = subprocess.run(["node", repo_path("tests/deploy/node/openapi.mjs")], input=json.dumps(data), text=True,
                            stdout=subprocess.PIPE, timeout=4 * DEFAULT_TIMEOUT, check=True)
    errors = json.loads(result.stdout)
    return errors["document"], errors["values"]


def pointer_to(*names):
    return "".join("/" + quote(name.replace("/", "~1")) for name in names)


class Description(unittest.TestCase):
    def test_operations_are_those_of_the_routing_table(self):
        routes = re.findall(r'Endpoint\{"(\w+)", "([^"]+)"', read_text("src/admin/routes.cpp"))
        self.assertCountEqual([(method, re.sub(r"\{\w+\}", "{}", path)) for method, path in OPERATIONS], routes)

    @pytest.mark.needs("node")
    def test_validator_reports_errors(self):
        schema, problem = "/components/schemas/Problem", {"title": "Gone", "status": 410, "detail": "text"}
        values = (problem, {**problem, "undeclared": 1}, {**problem, "status": "410"}, {})
        document_errors, errors = validate({**DOCUMENT, "info": {}}, [(schema, value) for value in values])
        self.assertTrue(document_errors)
        self.assertEqual([bool(found) for found in errors], [False, True, True, True])


@pytest.mark.needs("node")
class Responses(SystemCase):
    def test_real_requests_and_responses_match_the_description(self):
        with open(f"{self.directory}/token", "w", encoding="ascii") as file:
            file.write(TOKEN)
        self.app = self.upstream()
        config = self.config(self.app, {"record": {"labels": {"key": "key"}}},
                             admin={"token_file": f"{self.directory}/token"})
        config["routes"].insert(0, {
            "name": "inbox", "match": {"methods": ["POST"], "path": "/inbox"}, "upstream": "app",
            "idempotency": {"key": {"syntax": "any"}, "scope": ["route"], "delivery": "async"}})
        self.instance = self.proxy(config)
        self.values, self.succeeded = [], set()
        self.call_record_operations()
        self.list_running_request()
        self.call_status_operations()
        self.assertEqual(self.succeeded, OPERATIONS)
        self.call_without_token()

        document_errors, errors = validate(DOCUMENT, self.values)
        self.assertEqual(document_errors, [])
        self.assertEqual([(pointer, found) for (pointer, _), found in zip(self.values, errors) if found], [])

    def call(self, status, method, path, parameter="", body=None, query=None, token=TOKEN):
        """Calls an operation, checks its status and media type, and keeps its JSON bodies for validation."""
        target = re.sub(r"\{\w+\}", parameter, path) + (f"?{urlencode(query)}" if query else "")
        response = self.instance.admin_request(method, target, body, [("Authorization", f"Bearer {token}")])
        self.assertEqual(response.status, status, response)
        operation = DOCUMENT["paths"][path][method.lower()]
        location = ("paths", path, method.lower())
        if status < 400:
            self.succeeded.add((method, path))
            self.assertIn(str(status), operation["responses"])
            names = {declared.get("name") for declared in operation.get("parameters", ())}
            self.assertLessEqual(set(query or ()), names)
            if body is not None:
                schema = pointer_to(*location, "requestBody", "content", "application/json", "schema")
                self.values.append((schema, body))
        name = str(status) if str(status) in operation["responses"] else "default"
        described, location = operation["responses"][name], (*location, "responses", name)
        if "$ref" in described:
            location = described["$ref"].split("/")[1:]
            described = DOCUMENT["components"]["responses"][location[-1]]
        media_type = response.get("Content-Type").partition(";")[0]
        self.assertIn(media_type, described["content"], target)
        if not media_type.endswith("json"):
            return None
        self.values.append((pointer_to(*location, "content", media_type, "schema"), response.json()))
        return response.json()

    def create_record(self, key, step, route="pay"):
        self.app.respond_once(step)
        self.instance.post(key, target=f"/{route}")

        def ended_record():
            record = self.call(200, "POST", "/v1/records/lookup", body={"route": route, "key": key, "scope": {}})
            return record if record["state"] != "in_flight" else None

        return wait_until(ended_record, "the request has ended")

    def call_record_operations(self):
        completed = self.create_record("a", response_bytes(201, b"{}"))
        unknown = self.create_record("b", CLOSE)
        dead_letter = self.create_record("c", response_bytes(422), "inbox")
        self.assertEqual(len(self.call(200, "GET", "/v1/records")["records"]), 3)
        self.call(200, "GET", "/v1/records", query={"limit": 1})
        self.call(200, "GET", "/v1/incidents", query={"label": "key=b"})
        self.call(200, "GET", "/v1/records", query={
            "state": "unknown", "route": "other", "since": "1h", "until": "1s", "reason": "a", "label": "a=b",
            "request_id": "a", "cursor": ""})
        self.call(400, "GET", "/v1/records", query={"state": "odd"})
        self.call(404, "POST", "/v1/records/lookup", body={"route": "pay", "key": "missing"})
        self.call(404, "GET", "/v1/records/{id}", "0" * 64)
        self.call(404, "GET", "/v1/records/{id}/events", "odd")
        wait_until(lambda: self.call(200, "GET", "/v1/records/{id}/events", completed["id"])["events"], "an event")
        for action, record, members in (
                ("resolve", unknown, {"status": 200, "headers": {"A": "1"}, "trailers": [["B", "2"]], "body_text": ""}),
                ("redeliver", dead_letter, {"maybe_executed": True}), ("release", completed, {"state": "completed"})):
            path, body = f"/v1/records/{{id}}/{action}", {**AUDIT, **members}
            self.call(400, "POST", path, record["id"], members)
            self.call(412, "POST", path, record["id"], {**body, "if": {"attempt": 9}})
            self.call(409, "POST", path, dead_letter["id"] if action == "release" else completed["id"], body)
            unchanged = {name: record[name] for name in ("state", "attempt", "created_at")}
            self.call(200, "POST", path, record["id"], {**body, "if": unchanged})
        self.assertIn("trailers", self.call(200, "GET", "/v1/records/{id}", unknown["key_hash"]))
        self.app.wait_for(4)  # The redelivery must not take the response that the next step scripts.
        self.call(400, "POST", "/v1/records/erase", body=AUDIT)
        self.call(200, "POST", "/v1/records/erase", body={"route": "pay", "all": True, "dry_run": True, "until": "0s"})
        self.call(200, "POST", "/v1/records/erase", body={**AUDIT, "route": "pay", "all": True})

    def list_running_request(self):
        gate = Gate()
        self.app.respond_once(gate, CLOSE)
        number = self.app.hits() + 1
        with self.instance.connect() as client:
            client.send(request_bytes("POST", "/pay", keyed("d"), b"{}"))
            self.app.wait_for(number)
            self.assertEqual(len(self.call(200, "GET", "/v1/records", query={"state": "in_flight"})["records"]), 1)
            gate.set()
            client.receive()

    def call_status_operations(self):
        for key in "ef":  # The report then has a repeat.
            self.instance.post(key)
        for path in ("/healthz", "/readyz", "/metrics", "/v1/policies", "/v1/overview", "/v1/report", "/v1/log",
                     "/v1/requests", "/console"):
            self.call(200, "GET", path)
        self.call(200, "GET", "/v1/reload")
        self.assertEqual(self.instance.run_reload().returncode, 0)
        self.call(200, "GET", "/v1/reload")
        self.call(200, "PUT", "/v1/log", body={"level": "info", "route": "pay", "duration": "1m"})
        self.call(400, "PUT", "/v1/log", body={"level": "odd"})
        self.call(302, "GET", "/")
        for name in re.findall(r'(?:src|href)="/?console/([\w.-]+)"', self.instance.admin("/console").body.decode()):
            self.call(200, "GET", "/console/{file}", name)
        self.call(404, "GET", "/console/{file}", "missing.js")

    def call_without_token(self):
        """An operation requires the admin token if and only if the description says so."""
        for method, path in OPERATIONS:
            if DOCUMENT["paths"][path][method.lower()].get("security") == []:
                response = self.instance.admin_request(method, re.sub(r"\{\w+\}", "a", path))
                self.assertNotEqual(response.status, 401, path)
            else:
                self.call(401, method, path, "a", token="wrong")
