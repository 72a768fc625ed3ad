"""Tests the configuration changes that lead from `oncegate proxy` to a production deployment."""

import itertools
import re
import uuid

import pytest
import yaml

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.http import response_bytes
from tests.harness.proxy_command import ProxyCommandCase
from tests.harness.tokens import HmacSigner, bearer
from tests.harness.upstream import CLOSE

pytestmark = pytest.mark.ci

OPERATION = "Idempotency-Operation"


def numbered_response():
    """Returns an upstream step that responds differently to each request, so that it hides no second attempt."""
    numbers = itertools.count()
    return lambda request: response_bytes(201, b"%d" % next(numbers),
                                          [("Idempotency-Receipt", "committed")] if request.get(OPERATION) else [])


class SingleSteps(OnPostgres, ProxyCommandCase):
    def assert_keys_execute_once(self):
        """Sends new keys, both random and predictable, and then retries every key that was ever sent."""
        def send(key, target):
            return self.gate.post(key, b'{"amount": 5}', target, bearer("api-key"))

        for target in ("/payments", "/orders"):
            for key in (str(uuid.uuid4()), f"order-{len(self.responses)}"):
                self.responses[key, target] = response = send(key, target)
                self.assertEqual((response.status, response.replayed), (201, False), response)
        for request, first in self.responses.items():
            self.assert_replay_of(first, send(*request))
        self.assertEqual(self.app.hits(), len(self.responses))

    def apply(self, config, restart):
        checked = self.run_with_config("check", config)
        self.assertEqual((checked.returncode, "notice" in checked.stdout), (0, False), checked)
        if restart:
            self.assertIsNone(self.gate.stop())
            self.gate = self.proxy(config)
        else:
            self.gate.reload(config)
        self.assert_keys_execute_once()

    def take_steps(self, restart):
        self.app, self.responses = self.upstream(numbered_response()), {}
        arguments = ("--to", f"http://127.0.0.1:{self.app.port}")
        self.gate = self.start(*arguments)
        self.assert_keys_execute_once()

        config = yaml.safe_load(self.run_proxy(*arguments, "--print-config").stdout)
        config["server"]["listeners"] = []
        self.apply(config, restart=True)

        route = {"name": "payments", "match": {"methods": ["POST"], "path": "/payments"}, "upstream": "app",
                 "idempotency": {}}
        config["routes"].insert(0, route)
        self.apply(config, restart)
        self.assert_problem(self.gate.request("POST", "/payments", body=b"{}"), "key-missing")

        for setting in ({"ttl": "72h"}, {"receipts": True}, {"completer": {"after": "15s"}}):
            route["idempotency"] |= setting
            self.apply(config, restart)
        self.assertEqual(sum(bool(request.get(OPERATION)) for request in self.app.requests), 4)

        config["routes"][1]["name"] = "other-writes"
        self.apply(config, restart)

        route |= {"name": "create-payment", "id": "payments"}  # Unfinished stored requests would need the ID.
        self.apply(config, restart)

        self.assertIsNone(self.gate.stop())
        source = config["store"]["url"]
        config["store"] |= self.store_config()
        moved = self.run_with_config("migrate", config, "--from", source)
        self.assertEqual(moved.returncode, 0, moved)
        self.apply(config, restart=True)

    def test_reloads_keep_every_key(self):
        self.take_steps(restart=False)

    @pytest.mark.ci
    def test_restarts_keep_every_key(self):
        self.take_steps(restart=True)


class VerifiedScope(SystemCase):
    """Follows "Switch to a verified scope" in the manual."""

    def start(self, **policy):
        """Starts a proxy with the default scope, and sends the key "old"."""
        self.app, self.signer = self.upstream(numbered_response()), HmacSigner(self.directory)
        self.token = self.signer.token(sub="alice")
        config = self.config(self.app, {"scope": None, **policy})
        self.gate = self.proxy(config)
        self.old = self.send("old")
        route = config["routes"][0]
        verified = {"jwt": {"keys": [self.signer.jwks]}, "idempotency": route["idempotency"] | {"scope": ["jwt:sub"]}}
        self.unverified, self.verified = route, route | verified

    def send(self, key, *fields):
        return self.gate.post(key, fields=[*bearer(self.token), *fields])

    def switch(self, *routes):
        config = self.config(self.app)
        config["routes"][:1] = routes
        checked = self.run_with_config("check", config)
        self.assertEqual(checked.returncode, 1, checked)
        acknowledgment = yaml.safe_load(re.search(r"add '(.*?)'", checked.stderr)[1])
        self.gate.reload({**config, "store": config["store"] | acknowledgment})
        self.gate.reload(config)

    def assert_refreshed_token_gets_a_replay(self, *fields):
        first = self.send("new", *fields)
        self.token = self.signer.token(sub="alice", jti="refreshed")
        self.assert_replay_of(first, self.send("new", *fields))

    def test_key_that_spans_the_switch_executes_once_more(self):
        self.start()
        random_key = str(uuid.uuid4())
        self.send(random_key)
        self.app.respond_once(CLOSE)
        self.assert_problem(self.send("unknown"), "upstream-failed")
        self.switch(self.verified)
        for key in ("old", random_key, "unknown"):
            self.assert_replay_of(self.send(key), self.send(key))
        self.assertEqual(self.app.hits(), 6)
        self.assert_refreshed_token_gets_a_replay()

    def test_switch_changes_the_operation_id_and_a_rollback_finds_the_old_record(self):
        self.start(receipts=True)
        self.switch(self.verified)
        self.send("old")
        self.assertNotEqual(*(request.get(OPERATION) for request in self.app.requests))
        self.send("new")
        self.switch(self.unverified)
        self.assert_replay_of(self.old, self.send("old"))
        self.assertFalse(self.send("new").replayed)

    def test_switch_by_header_repeats_nothing(self):
        self.start()
        version = ("Api-Version", "2")
        match = self.verified["match"] | {"headers": dict([version])}
        self.switch(self.verified | {"name": "verified", "match": match}, self.unverified)
        self.assert_replay_of(self.old, self.send("old"))
        self.assert_refreshed_token_gets_a_replay(version)
        self.assertEqual(self.app.hits(), 2)
