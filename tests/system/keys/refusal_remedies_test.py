"""Tests that the log names the remedy when a route refuses a legitimate request, and that each remedy works."""

import re
import time

import yaml

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes
from tests.harness.paths import ROOT
from tests.harness.tokens import RsaSigner, bearer

SECRET = "secret-of-the-client"


def post(proxy, target, token=SECRET):
    with proxy.connect() as connection:
        connection.send(request_bytes("POST", target, keyed("k", bearer(token)), b"{}"))
        return connection.receive()


class RefusalRemedies(SystemCase):
    def setUp(self):
        self.app = self.upstream()
        readme = re.search(r"^routes:\n(?: .*\n)+", (ROOT / "README.md").read_text(), re.MULTILINE)[0]
        self.settings = {**self.config(self.app), **yaml.safe_load(readme)}
        self.routes = self.settings["routes"]

    def assert_refused(self, proxy, target, problem, remedy, token=SECRET):
        """Checks that the log has `remedy` at most once a second, and no credential. Returns the problem's detail."""
        start = time.monotonic()
        for _ in range(10):
            response = post(proxy, f"{target}?token={token}", token)
            self.assert_problem(response, problem)
        seconds = time.monotonic() - start
        proxy.assert_logged(remedy)
        self.assertLessEqual(proxy.stderr_text().count(remedy), 1 + seconds)
        for part in token.split("."):
            self.assertNotIn(part, proxy.stderr_text())
        self.assertEqual(self.app.hits(), 0)
        return response.json()["detail"]

    def assert_protected(self, proxy, target):
        first = post(proxy, target)
        self.assert_replay_of(first, post(proxy, target))
        self.assertEqual((first.status, self.app.hits()), (201, 1))

    def test_earlier_route_accepts_an_expired_token(self):
        signer = RsaSigner(self.directory)
        for route in self.routes[:2]:
            route["jwt"] = {"keys": [signer.public_key]}
            route["idempotency"]["scope"] = ["jwt:sub"]
        proxy = self.proxy(self.settings)
        expired = signer.token(sub="alice", exp=int(time.time()) - 3600)
        self.assert_refused(proxy, "/auth/refresh", "unauthorized", "without jwt or idempotency", expired)
        match = {"methods": ["POST"], "path": "/auth/refresh"}
        self.routes.insert(0, {"name": "refresh", "match": match, "upstream": "app"})
        proxy.reload(self.settings)
        self.assertEqual(post(proxy, "/auth/refresh", expired).status, 201)
        self.assert_problem(post(proxy, "/v1/payments", expired), "unauthorized")

    def test_prefix_pattern_accepts_an_encoded_slash(self):
        self.routes[0]["match"]["path"] = "/invoices/{id}/pay"
        proxy = self.proxy(self.settings)
        target = f"/invoices/{SECRET}%2F7/pay"
        self.assert_refused(proxy, target, "bad-request", "/invoices/**, but only if its policy suits every handler")
        self.routes[0]["match"]["path"] = "/invoices/**"
        proxy.reload(self.settings)
        self.assert_protected(proxy, target)

    def test_double_slash_names_the_base_url_and_the_intended_path(self):
        proxy = self.proxy(self.settings)
        detail = self.assert_refused(proxy, "//v1/payments", "bad-request", "base URL")
        self.assertIn("variant of /v1/payments.", detail)
        self.assert_protected(proxy, "/v1/payments")
