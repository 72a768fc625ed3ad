"""Runs the published SDKs that send a key in a header through `oncegate proxy`, and loses the first response."""

import json
import os
import uuid

import pytest

from tests.harness.certificates import CertificateAuthority
from tests.harness.http import response_bytes
from tests.harness.paths import ROOT
from tests.harness.programs import run
from tests.harness.proxy_command import ProxyCommandCase

pytestmark = [pytest.mark.full, pytest.mark.needs("node")]

SDKS = os.path.join(ROOT, "tests/system/sdks")

# These SDKs do not retry a POST request by default, so the application must supply the key and call again.
WITHOUT_RETRIES = {"@a2seven/yoo-checkout", "@adyen/api-library", "@paypal/paypal-server-sdk", "checkout-sdk-node",
                   "dwolla-v2", "fintoc", "gocardless-nodejs", "resend", "xero-node"}
WITHOUT_APPLICATION_KEYS = {"@azure/communication-call-automation", "@trigger.dev/sdk"}
# A new signature is another credential, so a retry can be rejected instead of replayed.
SIGNING = {"@aws-sdk/client-mediapackagev2", "@azure/communication-call-automation"}

# One body satisfies the token endpoints and the response validation of all SDKs.
BODY = {"id": "a", "resource": "payment", "callConnectionId": "a",
        "targets": [], "access_token": "a", "token_type": "Bearer", "expires_in": 3600}


class SdkChecks:
    def check_all_sdks(self, start_proxy):
        """`start_proxy()` returns the server to which the SDKs connect. It must forward to `self.service`."""
        # Without X-Trigger-Jwt, the SDK of Trigger.dev would send another request to obtain a token.
        fields = [("Content-Type", "application/json"), ("Request-Id", "req_1"), ("X-Trigger-Jwt", "a")]
        self.service = self.upstream(response_bytes(201, json.dumps(BODY).encode(), fields))
        self.instance = start_proxy()
        self.certificate = CertificateAuthority(self.directory).issue("gateway")
        with open(f"{SDKS}/package.json", encoding="utf-8") as file:
            names = json.load(file)["dependencies"]
        for number, name in enumerate(names):
            keys = [] if name in WITHOUT_APPLICATION_KEYS else [[str(uuid.uuid4())], [f"order-{number}"]]
            for key in keys + ([] if name in WITHOUT_RETRIES else [[]]):
                with self.subTest(name, key=key):
                    self.check(name, key)

    def executions(self):
        return sum(not request.target.endswith("/token") for request in self.service.requests)

    def check(self, name, key):
        before = self.executions()
        output = run("node", f"{SDKS}/client.mjs", str(self.instance.port), *self.certificate, name, *key)
        result = json.loads(output.splitlines()[-1])
        outcomes = ["replay" if attempt["replayed"] else attempt["status"] for attempt in result["attempts"]]
        print(name, *key, outcomes, flush=True)
        self.assertEqual(self.executions() - before, 1)
        self.assertGreater(len(outcomes), 1)
        if name not in SIGNING:
            self.assertEqual((set(outcomes[1:]), result["error"]), ({"replay"}, None))


class Sdks(SdkChecks, ProxyCommandCase):
    def test_no_sdk_executes_twice(self):
        self.check_all_sdks(lambda: self.start("--to", f"http://127.0.0.1:{self.service.port}"))
