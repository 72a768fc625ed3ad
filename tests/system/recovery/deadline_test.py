"""Tests that an error which can last until the key expires tells the client when to stop retrying."""

import time
import uuid
from datetime import datetime

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.http import response_bytes
from tests.harness.waiting import wait_until

TTL_SECONDS = 3600


@on_both_stores
class Deadline(SystemCase):
    def setUp(self):
        super().setUp()
        self.key, self.started = str(uuid.uuid4()), int(time.time())

    def assert_deadline(self, response, problem):
        self.assert_problem(response, problem)
        text = response.json()["retry_before"]
        self.assertIn(f"Stop retrying before {text}", response.json()["error"]["message"])
        # The lease must not be included, because a resolved record expires without it.
        first_request = datetime.fromisoformat(text).timestamp() - TTL_SECONDS
        self.assertTrue(self.started <= first_request <= time.time(), text)

    def test_unknown_outcome_keeps_its_deadline_after_a_change_of_the_ttl(self):
        upstream, proxy = self.setup_pair(response_bytes(502))
        proxy.post(self.key)
        self.assert_deadline(proxy.post(self.key), "outcome-unknown")
        proxy.stop()
        self.assert_deadline(self.proxy(self.config(upstream, {"ttl": "72h"})).post(self.key), "outcome-unknown")

    def test_inconclusive_lookup(self):
        policy = {"unknown_outcome": "ask", "ask": {"get": "/status/{key}", "not_done_after": "0s"}}
        _, proxy = self.setup_pair(response_bytes(502), policy=policy)
        proxy.post(self.key)
        self.assert_deadline(proxy.post(self.key), "outcome-unknown")

    def test_other_credentials(self):
        _, proxy = self.setup_pair(response_bytes(201), policy={"scope": ["caller"]})
        proxy.post(self.key, fields=[("Authorization", "Bearer old")])
        for instance in (proxy, self.peer(proxy)):  # Only the first instance has the record in its cache.
            response = instance.post(self.key, fields=[("Authorization", "Bearer new")])
            self.assert_deadline(response, "credentials-mismatch")

    def test_expired_key_advises_a_check_of_the_result(self):
        policy = {"ttl": "1s", "lease": "1s", "tombstone": "1h", "after_ttl": "reject"}
        _, proxy = self.setup_pair(response_bytes(201), policy=policy)
        wait_until(lambda: proxy.post(self.key).status == 412, "the key has expired", pause_seconds=0.1)
        self.assertIn("check its result before you use a new key", proxy.post(self.key).json()["detail"])
