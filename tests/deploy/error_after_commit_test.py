"""Runs the code and the policy of the recipe "Handle an error after the commit" on Express 5 and Fastify 5."""

import itertools
import uuid

import pytest

from tests.deploy.documents import read_text, yaml
from tests.deploy.snippets import BLOCK
from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import response_bytes
from tests.harness.programs import NodeServer
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.needs("node")

STATUSES = (429, 503, 409, 401, 403)
LIBRARIES = ("axios", "stripe")  # Their errors have the properties `status` and `statusCode`, respectively.
JSON = [("Content-Type", "application/json")]
WEBHOOK = {"preset": "webhook", "scope": ["route"], "key": {"from": "header:Idempotency-Key"}}


def recipe_blocks(language):
    page = read_text("deploy/docs/how-to/recipes.md")
    section = page.split("\n## Handle an error after the commit\n")[1].split("\n## ")[0]
    return [text for _, name, text in BLOCK.findall(section) if name == language]


def recipe_policy():
    text, = recipe_blocks("yaml")
    return yaml.safe_load(text)["idempotency"]


def forwarded(status):
    return [(status, "forwarded")] * 3


def recorded(status):
    return [(status, "forwarded"), (status, "replayed"), (status, "replayed")]


class ErrorAfterCommit:
    framework = None

    def start(self, policy=None, with_error_handler=False):
        handler, function, express, fastify = recipe_blocks("js")
        error_handler = function + {"express": express, "fastify": fastify}[self.framework]
        self.mailer_status = 200
        mailer = self.upstream(lambda _: response_bytes(self.mailer_status, b'{"error":{"message":"refused"}}'))
        self.app = NodeServer("error_after_commit.mjs", self.framework, str(mailer.port), handler,
                              error_handler if with_error_handler else "")
        self.addCleanup(self.app.stop)
        self.instance = self.proxy(self.config(self.app, policy))

    def request_directly(self, *arguments):
        with Connection(self.app.port) as connection:
            return connection.request(*arguments)

    def payments(self):
        return self.request_directly("GET", "/count").json()["payments"]

    def send_three_times(self, library="axios", first_refusal=None):
        """Sends a payment three times with one new key. Returns the (status, handling) of each response, and the number
        of payments made. `first_refusal` is the X-Refusal header of the first attempt."""
        key, before, results = str(uuid.uuid4()), self.payments(), []
        for extra in ([("X-Refusal", first_refusal)] if first_refusal else [], [], []):
            response = self.instance.request("POST", f"/pay/{library}", keyed(key, JSON + extra), b"{}")
            results.append((response.status, "replayed" if response.replayed else "forwarded"))
        return results, self.payments() - before

    def assert_retry_pays_once(self, refusal, status):
        self.assertEqual(self.send_three_times(first_refusal=f"{refusal} {status}"),
                         ([(status, "forwarded"), (201, "forwarded"), (201, "replayed")], 1))

    def test_control_without_a_remedy_pays_three_times(self):
        self.start()
        for library, status in itertools.product(LIBRARIES, STATUSES):
            with self.subTest(library=library, status=status):
                self.mailer_status = status
                if status == 503:
                    # A 503 releases the key only within 250 ms, so a busy machine may need another key.
                    wait_until(lambda library=library: self.send_three_times(library) == (forwarded(503), 3),
                               "three prompt 503 responses cause three payments")
                else:
                    self.assertEqual(self.send_three_times(library), (forwarded(status), 3))

    def test_error_handler_pays_once(self):
        self.start(with_error_handler=True)
        for library, status in itertools.product(LIBRARIES, STATUSES):
            with self.subTest(library=library, status=status):
                self.mailer_status = status
                self.assertEqual(self.send_three_times(library), (recorded(500), 1))

    def test_error_handler_keeps_deliberate_refusals(self):
        self.start(with_error_handler=True)
        for refusal, status in itertools.product(("throw", "send"), STATUSES):
            with self.subTest(refusal=refusal, status=status):
                self.assert_retry_pays_once(refusal, status)

    def test_error_handler_keeps_the_errors_of_the_framework(self):
        self.start(with_error_handler=True)
        for path, body, status in (("/pay/axios", b"{", 400), ("/pay/%ff", b"{}", 400), ("/x", b"{}", 404)):
            with self.subTest(path=path):
                self.assertEqual(self.request_directly("POST", path, JSON, body).status, status)

    def test_error_handler_does_not_protect_a_webhook_route(self):
        self.start(WEBHOOK, with_error_handler=True)
        self.mailer_status = 429
        self.assertEqual(self.send_three_times(), (forwarded(500), 3))

    def test_policy_pays_once(self):
        self.start(recipe_policy())
        for library, status in itertools.product(LIBRARIES, STATUSES):
            with self.subTest(library=library, status=status):
                self.mailer_status = status
                self.assertEqual(self.send_three_times(library), (recorded(status), 1))

    def test_policy_replays_a_refusal_unless_it_is_declared(self):
        self.start(recipe_policy())
        for status in STATUSES:
            with self.subTest(status=status):
                self.assertEqual(self.send_three_times(first_refusal=f"send {status}"), (recorded(status), 0))
                self.assert_retry_pays_once("declare", status)

    def test_policy_loses_an_event_on_a_webhook_route(self):
        self.start({**WEBHOOK, **recipe_policy()})
        self.assertEqual(self.send_three_times(first_refusal="throw 500"), (recorded(500), 0))


class Express(ErrorAfterCommit, SystemCase):
    framework = "express"


class Fastify(ErrorAfterCommit, SystemCase):
    framework = "fastify"
