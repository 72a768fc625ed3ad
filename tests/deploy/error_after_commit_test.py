"""Tests the default errors of Express 5 and Fastify 5, and runs the recipe "Handle an error after the commit"."""

import itertools
import uuid

import pytest

from tests.deploy.documents import read_text, yaml
from tests.deploy.snippets import BLOCK
from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import response_bytes
from tests.harness.programs import Nginx, NodeServer

pytestmark = pytest.mark.needs("node")

COMPATIBILITY = "deploy/docs/concepts/compatibility.md"
STATUSES = (429, 503, 409, 401, 403)
RECOGNIZED_STATUSES = (429, 503, 409)
LIBRARIES = ("axios", "stripe")  # Their errors have the properties `status` and `statusCode`, respectively.
JSON = [("Content-Type", "application/json")]
TOKEN = [("Authorization", "Bearer 0123456789abcdef")]  # With a token, X-Refusal may change between attempts.
WEBHOOK = {"preset": "webhook", "scope": ["route"], "key": {"from": "header:Idempotency-Key"}}
NGINX_WITH_LIMIT = """
limit_req_zone $http_x_request_id zone=writes:1m rate=1r/m;
limit_req_status 429;
server { listen 127.0.0.1:{port}; location / { limit_req zone=writes; proxy_pass http://127.0.0.1:%d; } }
"""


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
    recognized = ()  # The libraries whose uncaught errors Oncegate recognizes.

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

    def send_three_times(self, library="axios", first_refusal=None, fields=()):
        """Sends a payment three times with one new key. Returns the (status, handling) of each response, and the number
        of payments made. `first_refusal` is the X-Refusal header of the first attempt."""
        key, before, results = str(uuid.uuid4()), self.payments(), []
        for extra in ([("X-Refusal", first_refusal)] if first_refusal else [], [], []):
            response = self.instance.request("POST", f"/pay/{library}", keyed(key, [*JSON, *TOKEN, *extra, *fields]), b"{}")
            results.append((response.status, "replayed" if response.replayed else "forwarded"))
        return results, self.payments() - before

    def assert_retry_pays_once(self, refusal, status):
        self.assertEqual(self.send_three_times(first_refusal=f"{refusal} {status}"),
                         ([(status, "forwarded"), (201, "forwarded"), (201, "replayed")], 1))

    def test_uncaught_exception_pays_once(self):
        self.start()
        for library, status, coding in itertools.product(self.recognized, RECOGNIZED_STATUSES, ("identity", "gzip", "br")):
            with self.subTest(library=library, status=status, coding=coding):
                self.mailer_status = status
                results, payments = self.send_three_times(library, fields=[("Accept-Encoding", coding)])
                # On a busy machine, the 503 can be slow, and then blocks the key.
                blocked = [[(503, "forwarded"), (409, "forwarded"), (409, "forwarded")]] if status == 503 else []
                self.assertIn(results, [recorded(status), *blocked])
                self.assertEqual(payments, 1)
        self.instance.assert_logged("add Retry-After to the response")

    def test_refusals_still_release_the_key(self):
        self.start()
        for refusal, status in (("throw", 429), ("throw", 503), ("status", 429), ("status", 409), ("throw-plain", 401)):
            with self.subTest(refusal=refusal, status=status):
                self.assert_retry_pays_once(refusal, status)
        limited = self.instance.request("POST", "/pay/axios", keyed("k", [("X-Limited", "1")]), b"{}")
        self.assertEqual((limited.status, self.instance.post("k", b"{}", "/pay/axios").status), (429, 201))

    def test_listed_status_and_receipts_still_release_the_key(self):
        for policy in ({"record": {"free_statuses": ["add 429"]}}, {"receipts": True}):
            self.use_new_store()
            self.start(policy)
            self.mailer_status = 429
            self.assertEqual(self.send_three_times(), (forwarded(429), 3))

    def test_control_for_the_errors_that_need_a_remedy(self):
        self.start()
        unrecognized = [(library, 429) for library in LIBRARIES if library not in self.recognized]
        for library, status in [*itertools.product(LIBRARIES, (401, 403)), *unrecognized]:
            with self.subTest(library=library, status=status):
                self.mailer_status = status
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
    recognized = LIBRARIES

    def test_replaced_list_does_not_declare_a_default_status(self):
        aws = yaml.safe_load(next(text for _, _, text in BLOCK.findall(read_text(COMPATIBILITY))
                                  if "aws-client-token" in text))["idempotency"]
        self.start()
        for policy in ({"record": {"free_statuses": [401, 402, 429]}}, aws):
            with self.subTest(policy):
                self.use_new_store()
                self.instance, self.mailer_status = self.proxy(self.config(self.app, policy)), 429
                self.assertEqual(self.send_three_times(), (recorded(429), 1))
                self.mailer_status = 200
                self.assert_retry_pays_once("status", 429)

    def test_replaced_list_declares_other_statuses_and_those_of_a_route_for_events(self):
        self.start()
        for policy, status in (({"record": {"free_statuses": [401, 402, 429]}}, 402),
                               ({**WEBHOOK, "record": {"free_statuses": [429]}}, 429)):
            with self.subTest(policy):
                self.use_new_store()
                self.instance = self.proxy(self.config(self.app, policy))
                self.assert_retry_pays_once("throw-plain", status)

    def test_thrown_refusal_needs_retry_after(self):
        self.start()
        self.assertEqual(self.send_three_times(first_refusal="throw-plain 429"), (recorded(429), 0))

    @pytest.mark.needs("nginx")
    def test_rate_limit_of_nginx_releases_the_key(self):
        app = self.upstream()
        gateway = Nginx(self.directory, NGINX_WITH_LIMIT % app.port)
        self.addCleanup(gateway.stop)
        proxy = self.proxy(self.config(gateway))
        statuses = [proxy.post(key, fields=[("X-Request-Id", bucket)]).status
                    for key, bucket in (("first", "a"), ("k", "a"), ("k", "b"))]
        self.assertEqual(statuses, [201, 429, 201])


class Fastify(ErrorAfterCommit, SystemCase):
    framework = "fastify"
    recognized = ("axios",)
