"""Tests verified callers end to end, with oidc-provider, opaque access tokens, two instances and PostgreSQL."""

import base64
import concurrent.futures
import dataclasses
import json
import random
from urllib.parse import urlencode

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.programs import NodeServer
from tests.harness.tokens import bearer
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until
from tests.system.callers.new_token_test import MISMATCH, key_forms

USERS = ("alice", "bob")


class Provider(NodeServer):
    def __init__(self):
        super().__init__("oidc_userinfo.mjs")
        self.refresh_tokens = {user: self.call("GET", f"/login/{user}").body.decode() for user in USERS}

    def call(self, method, path, **form):
        fields = [("Authorization", "Basic " + base64.b64encode(b"app:secret").decode()),
                  ("Content-Type", "application/x-www-form-urlencoded")]
        with Connection(self.port) as connection:
            return connection.request(method, path, fields, urlencode(form).encode() if form else None)

    def new_token(self, user):
        response = self.call("POST", "/token", grant_type="refresh_token", refresh_token=self.refresh_tokens[user])
        return response.json()["access_token"]


@dataclasses.dataclass
class Operation:
    user: str
    key: str
    body: bytes
    target: str
    name: str  # The service echoes it. It is in a header that no comparison reads.
    first_token: str = ""


@pytest.mark.needs("node")
class Userinfo(OnPostgres, SystemCase):
    def setUp(self):
        super().setUp()
        self.provider = Provider()
        self.addCleanup(self.provider.stop)
        self.random = random.Random(1)
        self.gates = {}
        self.app = self.upstream(self.execute)

    def execute(self, request):
        name = request.get("X-Request-Id")
        if name in self.gates:
            self.gates[name].wait(60)
        return response_bytes(201, json.dumps({"operation": name}).encode())

    def executions(self, operation):
        return sum(request.get("X-Request-Id") == operation.name for request in list(self.app.requests))

    def settings(self, **policy):
        config = self.config(self.app, {"scope": None, **policy})
        if policy:
            config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{self.provider.port}/me",
                                                "headers": ["Authorization"], "forward": {"X-User": "json:/sub"}}
        return config

    def operations(self, phase):
        """Returns an operation of each user for each form of key. All users and phases share the fixed keys."""
        result = []
        for user in USERS:
            for number, (key, body, target) in enumerate(key_forms()):
                body = json.dumps({**json.loads(body), "customer": user, "phase": phase}).encode()
                result.append(Operation(user, key, body, target, f"{phase}-{user}-{number}"))
        return result

    def fields(self, operation, token):
        return [*bearer(token), ("X-Request-Id", operation.name)]

    def send(self, proxy, operation, token=None, user=None):
        token = token or self.provider.new_token(user or operation.user)
        return proxy.post(operation.key, operation.body, operation.target, self.fields(operation, token))

    def lose_response(self, proxy, operation):
        """Sends the first attempt, and disconnects while the service is executing it."""
        gate = self.gates[operation.name] = Gate()
        operation.first_token = self.provider.new_token(operation.user)
        fields = keyed(operation.key, self.fields(operation, operation.first_token))
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", operation.target, fields, operation.body))
            wait_until(lambda: self.executions(operation), "the first attempt executes")
        gate.set()

    def retry(self, proxy, operation, token=None):
        """Returns whether the operation received its replay. The only other permitted result is a refusal."""
        response = self.retry_while_in_flight(lambda: self.send(proxy, operation, token))
        if response.status != 201:
            self.assert_problem(response, MISMATCH)
            return False
        self.assertEqual((response.json(), response.replayed), ({"operation": operation.name}, True))
        return True

    def run_clients(self, proxies, operations, during=lambda: None):
        """Returns the number of replays for a new token on each instance, while `during` runs."""
        def run(operation, first):
            self.lose_response(first, operation)
            replays = sum(self.retry(proxy, operation) for proxy in proxies)
            self.assertTrue(self.retry(first, operation, operation.first_token))
            return replays

        with concurrent.futures.ThreadPoolExecutor(3) as clients:
            calls = [clients.submit(run, operation, self.random.choice(proxies)) for operation in operations]
            wait_until(lambda: any(call.done() for call in calls), "a client has finished")
            during()
            return sum(call.result() for call in calls)

    def test_instances_switch_verification_on_and_off(self):
        plain, verified = self.settings(), self.settings(credentials={"identity": ["auth:X-User"]})
        proxies = [self.proxy(plain), self.proxy(plain)]
        earlier = []

        def switch(phase, proxy, config):
            operations = self.operations(phase)
            self.run_clients(proxies, operations, lambda: proxy.reload(config))
            earlier.extend(operations)

        switch("on1", proxies[0], verified)
        switch("on2", proxies[1], verified)
        operations = self.operations("both")
        self.assertEqual(self.run_clients(proxies, operations), 2 * len(operations))
        # The other user sends exactly the same requests.
        for operation in operations:
            other = USERS[operation.user == USERS[0]]
            self.assert_problem(self.send(self.random.choice(proxies), operation, user=other), MISMATCH)
        earlier.extend(operations)
        switch("off1", proxies[0], plain)
        switch("off2", proxies[1], plain)

        proxies[0].reload(verified)
        self.assertTrue(all(self.retry(proxies[0], operation) for operation in operations))
        for operation in earlier:
            self.retry(self.random.choice(proxies), operation)
            self.assertEqual(self.executions(operation), 1, operation)

    def test_verified_scope_on_a_new_route(self):
        config = self.settings(scope=["auth:X-User"])
        proxies = [self.proxy(config), self.proxy(config)]
        operations = self.operations("new")
        self.assertEqual(self.run_clients(proxies, operations), 2 * len(operations))
        self.assertEqual([self.executions(operation) for operation in operations], [1] * len(operations))
        self.assertEqual({request.get("X-User") for request in self.app.requests}, set(USERS))

        # Another user's equal request is another operation.
        equal = dataclasses.replace(operations[1], user="bob", name="equal")
        self.assertEqual(self.send(proxies[0], equal).json(), {"operation": "equal"})

        token = operations[0].first_token
        self.assertEqual(self.provider.call("POST", "/token/revocation", token=token).status, 200)
        self.assertEqual([self.send(proxy, operations[0], token).status for proxy in proxies], [401, 401])
