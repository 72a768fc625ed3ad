"""Tests that each removed setting and option fails with a message that names its replacement."""

import json
import pathlib

from tests.harness.proxy import run_command
from tests.harness.proxy_command import ProxyCommandCase
from tests.harness.upstream import CLOSE

USE_A_KEY = "was removed.*send a key.*an ID in the body"


class RemovedSettings(ProxyCommandCase):
    def check(self, policy):
        """Runs `oncegate check` on a file whose route has `policy`, and returns the exit code and standard error."""
        config = self.config(self.upstream(), policy, server={"listeners": [{"bind": "127.0.0.1:1"}]})
        path = pathlib.Path(self.directory, "oncegate.yaml")
        path.write_text(json.dumps(config), encoding="utf-8")
        result = run_command("check", "-c", str(path))
        return result.returncode, result.stderr

    def assert_fails(self, result, message):
        self.assertEqual(result[0], 1, result[1])
        self.assertRegex(result[1], message)

    def test_removed_settings_fail(self):
        for policy, message in (
                ({"expose_token": True}, "expose_token: was removed.*use receipts: true"),
                ({"key": {"from": "content"}}, rf"key\.from: .*{USE_A_KEY}"),
                ({"key": {"from": {"any": ["header:Idempotency-Key", "content"]}}}, rf"from\.any\[1\]: .*{USE_A_KEY}"),
                ({"key": {"content_paths": ["/pay"]}}, rf"key\.content_paths: {USE_A_KEY}"),
                ({"key": {"content_window": "1m"}}, r"key\.content_window: was removed.*has fixed windows")):
            with self.subTest(policy):
                self.assert_fails(self.check(policy), message)

    def test_removed_options_fail(self):
        for option, variable, value, message in (
                ("--dedupe", "ONCEGATE_DEDUPE", "/orders", USE_A_KEY),
                ("--window", "ONCEGATE_WINDOW", "1m", "was removed.*has fixed windows")):
            with self.subTest(option):
                to = ("--to", "http://127.0.0.1:1")
                self.assert_fails(self.fail_to_start(*to, option, value), f"{option}.*{message}")
                self.assert_fails(self.fail_to_start(*to, "--observe", option, value, option, value), message)
                self.assert_fails(self.fail_to_start(*to, **{variable: value}), f"{variable}.*{message}")

    def test_setting_that_the_message_proposes_protects_a_request_without_a_key_header(self):
        app = self.upstream()
        to = ("--to", f"http://127.0.0.1:{app.port}")
        _, message = self.fail_to_start(*to, "--dedupe", "/orders")
        proxy = self.start(*to, "--set", message.partition("--set '")[2].partition("'")[0])
        self.assert_replay_of(*(proxy.request("POST", "/orders", body=b'{"order_id":7}') for _ in range(2)))
        self.assertEqual(app.hits(), 1)

    def test_expose_token_false_only_warns(self):
        code, errors = self.check({"expose_token": False})
        self.assertEqual(code, 0, errors)
        self.assertRegex(errors, "warning.*expose_token: was removed")
        _, proxy = self.setup_pair(policy={"expose_token": False})
        self.assert_replay_of(proxy.post("k"), proxy.post("k"))

    def test_brandur_requires_receipts(self):
        """A file for a service that used tokens must not make the proxy resend requests to that service."""
        for policy in {}, {"receipts": False}, {"expose_token": False}, {"unknown_outcome": "retry"}:
            with self.subTest(policy):
                self.assert_fails(self.check({"preset": "brandur", **policy}), "brandur requires receipts: true")
        app, proxy = self.setup_pair(policy={"preset": "brandur", "receipts": True})
        app.respond_once(CLOSE)
        self.assertEqual([proxy.post("k").status for _ in range(2)], [502, 201])
        first, second = (request.get("Idempotency-Operation") for request in app.requests)
        self.assertRegex(first, "^[0-9a-f]{32}$")
        self.assertEqual(second, first)
