"""Tests that a key stays blocked while its retries are refused, and only for that time."""

import concurrent.futures
import dataclasses
import os
import time
import unittest
import uuid

import pytest

from tests.harness.cases import OnPostgres, on_both_stores
from tests.harness.http import response_bytes
from tests.harness.records_case import RecordsCase
from tests.harness.tokens import HmacSigner, bearer
from tests.harness.upstream import CLOSE
from tests.harness.variants import with_long_variant
from tests.harness.waiting import let_time_pass, wait_until

pytestmark = pytest.mark.ci

# A key stays blocked during a pause of the test that is shorter than nine tenths of the TTL.
TTL_SECONDS = 4
POLICY = {"lease": "1s", "ttl": f"{TTL_SECONDS}s"}
CALLER = [("X-Api-Key", "alice")]
PREVIOUS = os.environ.get("ONCEGATE_TEST_PREVIOUS_BIN")
BODY = b'{"amount":100}'
CREATED = response_bytes(201, b"{}")
LARGE = response_bytes(201, b"x" * 300_000)
NOT_STORED = response_bytes(201, b"{}", [("Cache-Control", "no-store")])
OLD, NEW = bearer("old-0123456789abcdef"), bearer("new-0123456789abcdef")
MISMATCH = "credentials-mismatch"


@on_both_stores
class RetriedBlock(RecordsCase):
    def block(self, policy, *steps):
        self.app, self.instance = self.setup_pair(*steps, policy=policy)
        self.app.respond_once(CLOSE)
        self.assert_problem(self.retry(), "upstream-failed")

    def retry(self, proxy=None):
        return (proxy or self.instance).post("k", fields=CALLER)

    def retry_beyond_the_ttl(self, retry=None):
        end, deadlines = time.monotonic() + TTL_SECONDS + 1, set()
        while True:
            is_last = time.monotonic() > end
            self.assert_problem(refusal := (retry or self.retry)(), "outcome-unknown")
            self.assertLessEqual(int(refusal.get("Retry-After")), TTL_SECONDS / 2)
            deadlines.add(refusal.json()["retry_before"])
            if is_last:
                break
            let_time_pass(0.2, "the block gets older")
        self.assertEqual(len(deadlines), 1)
        self.assertEqual([request.method for request in self.app.requests].count("POST"), 1)

    def test_retried_key_stays_blocked_and_then_expires(self):
        self.block(POLICY)
        self.retry_beyond_the_ttl()
        # Requests with another body do not extend the block, whatever their credentials.
        wait_until(lambda: [self.instance.post("k", b"[]", fields=fields).status for fields in (CALLER, [])] !=
                   [422, 409], "the key expires", pause_seconds=0.1)
        self.assertEqual(self.app.hits(), 2)

    def test_inconclusive_probes_keep_the_key_blocked(self):
        self.block({**POLICY, "unknown_outcome": "ask", "ask": {"get": "/status/{key}"}}, response_bytes(500))
        self.retry_beyond_the_ttl()

    def test_new_token_is_refused_while_the_old_one_extends_the_block(self):
        self.app, proxy = self.setup_pair(CLOSE, policy={**POLICY, "scope": None})
        self.assert_problem(proxy.post("order-17", fields=bearer("old")), "upstream-failed")
        self.retry_beyond_the_ttl(lambda: proxy.post("order-17", fields=bearer("old")))
        self.assert_problem(proxy.post("order-17", fields=bearer("new")), "credentials-mismatch")

    def test_erasure_removes_an_extended_block(self):
        self.block(POLICY)
        self.retry_beyond_the_ttl()
        erased = self.instance.admin_request("POST", "/v1/records/erase", {"route": "pay", "reason": "closed"})
        self.assertEqual((erased.json()["erased"], self.retry().status), (1, 201))

    def test_many_retries_cause_few_writes(self):
        self.block({"lease": "1s", "ttl": "20s"})
        instances = [self.instance, self.peer(self.instance)]
        expiry = self.single_record(self.instance)["expires_at"]
        let_time_pass(2, "a tenth of the TTL passes")
        start = time.monotonic()
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            self.assertEqual({response.status for response in pool.map(self.retry, instances * 100)}, {409})
        periods = 1 + (time.monotonic() - start) // 2
        self.assertGreater(self.single_record(self.instance)["expires_at"], expiry)
        for proxy in instances:
            self.assertLessEqual(proxy.metric("oncegate_store_duration_seconds_count", operation="extend_block"),
                                 periods)


def random_key():
    return str(uuid.uuid4())


@dataclasses.dataclass
class Operation:
    """A request that is redirected along `targets`, and whose last target responds with `ending`."""

    key: str
    ending: object
    first: list = dataclasses.field(default_factory=lambda: OLD)
    retry: list = dataclasses.field(default_factory=lambda: NEW)
    problem: str = MISMATCH
    targets: tuple = ("/pay",)
    retried_target: int = -1
    retried_body: bytes = BODY

    def start(self, app, proxy):
        for location in self.targets[1:]:
            app.respond_once(response_bytes(307, b"", [("Location", location)]))
        app.respond_once(self.ending)
        self.response = [proxy.post(self.key, BODY, target, self.first) for target in self.targets][-1]

    def send_retry(self, proxy):
        return proxy.post(self.key, self.retried_body, self.targets[self.retried_target], self.retry)


class ExtensionCase(RecordsCase):
    """Retries many keys in one period, because each period takes longer than the TTL."""

    def settings(self):
        self.app = self.upstream(CREATED)
        return self.config(self.app, {**POLICY, "scope": None, "record": {"respect_no_store": True}})

    def check(self, writer, refuser, blocked, expiring=()):
        """`writer` executes the operations, `refuser` receives their retries, and `writer` then the first requests."""
        for operation in (*expiring, *blocked):
            operation.start(self.app, writer)
        end, is_last = time.monotonic() + TTL_SECONDS + 1, False
        while not is_last:
            is_last = time.monotonic() > end and (not self.is_long or writer.metric("oncegate_reaped_total") > 0)
            for operation in blocked:
                self.assertEqual(operation.send_retry(refuser).summary(), (409, operation.problem), operation)
            for operation in expiring:
                operation.send_retry(refuser)
            let_time_pass(0.2, "the records get older")
        for operation in blocked:
            for target in reversed(operation.targets):
                response = writer.post(operation.key, BODY, target, operation.first)
                if operation.ending in (CREATED, LARGE) and target == operation.targets[-1]:
                    self.assert_replay_of(operation.response, response)
            self.assertEqual(self.app.hits(operation.key), len(operation.targets), operation)
        for operation in expiring:
            self.assertGreater(self.app.hits(operation.key), len(operation.targets), operation)


@on_both_stores
class RefusedRetries(ExtensionCase):
    @with_long_variant()
    def test_new_credentials(self):
        """The long variant continues until the expired records, and their guards and responses, are deleted."""
        proxy, signer, in_path = self.proxy(self.settings()), HmacSigner(self.directory), random_key()
        cookies = [("Cookie", "session=old")], [("Cookie", "session=new")]
        jwts = [bearer(signer.token(iss=f"https://a.example/{path}", sub="7")) for path in ("login", "refresh")]
        blocked = [
            Operation("token", CLOSE), Operation("cookie", CLOSE, *cookies), Operation("jwt", CLOSE, *jwts),
            Operation(random_key(), CLOSE), Operation(random_key(), CREATED), Operation(random_key(), LARGE),
            Operation(random_key(), CREATED, *cookies), Operation("pay:01ARZ3NDEKTSV4RRFFQ69G5FAV", CREATED),
            Operation(in_path, CREATED, targets=(f"/pay/{in_path}",)), Operation(random_key(), NOT_STORED),
            Operation(random_key(), NOT_STORED, retry=OLD, problem="not-replayable")]
        expiring = [
            Operation("daily-report", CREATED), Operation("daily-export", NOT_STORED, retry=OLD),
            Operation("daily-mail", CREATED, *cookies), Operation("other-body", CLOSE, retry=OLD, retried_body=b"[]"),
            Operation(random_key(), CLOSE, retried_body=b"[]"), Operation(random_key(), CREATED, retried_body=b"[]"),
            Operation(random_key(), CREATED, retry=OLD)]
        self.check(proxy, self.peer(proxy), blocked, expiring)

    @with_long_variant()
    def test_redirects(self):
        proxy = self.proxy(self.settings())
        one, two, slash = ("/pay/a", "/pay/b"), ("/pay/a", "/pay/b", "/pay/c"), ("/pay/a", "/pay/a/")
        unknown = {"retry": OLD, "problem": "outcome-unknown"}
        blocked = [
            Operation("one", CLOSE, targets=one, **unknown), Operation("two", CLOSE, targets=two, **unknown),
            Operation("first", CLOSE, targets=two, retried_target=0),
            Operation("cookie", CLOSE, [("Cookie", "session=old")], [("Cookie", "session=new")], targets=one),
            Operation(random_key(), CLOSE, targets=two), Operation(random_key(), CREATED, targets=one),
            Operation(random_key(), CREATED, targets=slash),
            Operation(random_key(), CREATED, targets=two, retried_target=0)]
        expiring = [Operation("daily-report", CREATED, targets=one),
                    Operation("daily-export", CREATED, targets=one, retried_target=0),
                    Operation("other-body", CLOSE, retry=OLD, targets=one, retried_body=b"[]")]
        self.check(proxy, self.peer(proxy), blocked, expiring)

    @pytest.mark.full
    def test_new_token_at_the_location_extends_the_redirect(self):
        proxy = self.proxy(self.settings())
        self.check(proxy, self.peer(proxy), [Operation("order-17", CLOSE, targets=("/pay/a", "/pay/b"))])


@pytest.mark.full
@unittest.skipUnless(PREVIOUS, "ONCEGATE_TEST_PREVIOUS_BIN is not set")
class TwoVersions(OnPostgres, ExtensionCase):
    def test_records_of_the_previous_release_are_extended_for_both_releases(self):
        config = self.settings()
        self.check(self.proxy(config, program=PREVIOUS), self.proxy(config),
                   [Operation("token", CLOSE), Operation(random_key(), CREATED),
                    Operation(random_key(), CLOSE, targets=("/pay/a", "/pay/b"))],
                   [Operation("daily-report", CREATED)])
