"""Tests how an operator finds the records of a customer, and learns why the customer's requests are refused."""

import json
import uuid

import pytest

from tests.harness.cases import on_both_stores
from tests.harness.load import unique_response
from tests.harness.proxy import run_command
from tests.harness.tokens import HmacSigner
from tests.system.callers.new_token_test import MISMATCH, pay
from tests.system.callers.verified_caller_test import VerifiedCase

APART = "these users cannot be told apart"
REMEDY = "a verified scope, such as [jwt:CLAIM] or [auth:NAME]"


def listed(proxy, *arguments):
    return json.loads(proxy.keys("list", *arguments, "--json").stdout)["records"]


@on_both_stores
@pytest.mark.ci_on_postgres
class Search(VerifiedCase):
    def test_key_is_found_under_any_scope_after_a_restart(self):
        for scope in (None, ["auth:X-User"]):
            with self.subTest(scope=scope):
                self.use_new_store()
                proxy = self.start(scope=scope, key={"ignore_uuid_case": True})
                random_key = str(uuid.uuid4())
                for token, key in (("alice-1", "order-17"), ("bob-1", '"order-17"'), ("alice-1", "order-1"),
                                   ("alice-1", random_key.upper())):
                    self.assertEqual(pay(proxy, token, key, json.dumps(token).encode()).status, 201)
                proxy.kill()
                proxy.restart()
                counts = {"order-17": 2, '"order-17"': 2, "order-1": 1, "order-": 0, random_key: 1,
                          random_key.upper(): 1}
                self.assertEqual({key: len(listed(proxy, key)) for key in counts}, counts)
                self.assertEqual(len(proxy.admin_request("GET", "/v1/records?search=order-17").json()["records"]), 2)

    def test_compound_key_is_found_by_each_part(self):
        proxy = self.start(key={"from": {"all": ["header:X-Shop", "header:Idempotency-Key"]}})
        for shop in ("north", "south"):
            self.assertEqual(pay(proxy, "alice-1", fields=[("X-Shop", shop)]).status, 201)
        self.assertEqual([len(listed(proxy, part)) for part in ("order-17", "north", "west")], [2, 1, 0])

    def test_digest_is_no_label_and_does_not_link_equal_keys(self):
        proxy = self.start(scope=["auth:X-User"])
        for token in ("alice-1", "bob-1"):
            pay(proxy, token)
        self.assertEqual([record["labels"] for record in listed(proxy)], [{}, {}])
        summaries = self.stored("SELECT summary FROM records").splitlines()
        self.assertEqual(len({summary[-21:] for summary in summaries}), 2)
        for text in ("order-17", b"order-17".hex()):
            self.assertNotIn(text, "".join(summaries))

    def test_records_are_listed_by_tenant(self):
        proxy = self.start(record={"labels": {"user": "auth:X-User"}})
        for number, token in enumerate(("alice-1", "alice-2", "bob-1")):
            pay(proxy, token, f"order-{number}", fields=[("X-User", "forged")])
        self.assertEqual([record["labels"] for record in listed(proxy, "--label", "user=alice")],
                         [{"user": "alice"}] * 2)


class Advice(VerifiedCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream(unique_response())
        self.signer = HmacSigner(self.directory)

    def test_log_refers_a_new_token_to_verification(self):
        for key in ("order-17", str(uuid.uuid4())):
            self.use_new_store()
            proxy = self.proxy(self.unverified_settings())
            pay(proxy, "alice-1", key)
            self.assert_problem(pay(proxy, "alice-2", key), MISMATCH)
            proxy.assert_logged("to give a new token its replay, set credentials.identity or --identify")

    def test_users_without_a_subject(self):
        proxy = self.proxy(self.unverified_settings())
        alice, bob = (self.signer.token(uid=user) for user in ("alice", "bob"))
        pay(proxy, alice, "order-1")
        self.assert_problem(pay(proxy, bob, "order-1", b"{}"), MISMATCH)
        for text in (APART, REMEDY):
            proxy.assert_logged(text)

        def explain(token):
            return run_command("explain", "-c", proxy.config_path, "POST", "/pay", "-H", "Idempotency-Key: order-1",
                               "-H", f"Authorization: Bearer {token}").stdout

        self.assertIn(f"{APART} and share their keys; use {REMEDY}", explain(alice))
        self.assertNotIn(APART, explain(self.signer.token(sub="alice")))

    def verify(self, proxy, *arguments, claim="uid"):
        alice, bob = (f"Authorization: Bearer {self.signer.token(**{claim: user})}" for user in ("alice", "bob"))
        return run_command("verify", f"http://127.0.0.1:{proxy.port}/pay", "-H", alice, "--other-caller", bob,
                           "--data", "{}", "--retries", "1", *arguments)

    @pytest.mark.ci
    def test_verify_reports_users_without_a_subject(self):
        proxy = self.proxy(self.unverified_settings())
        template = ("--key-template", "order-{random}")
        for arguments, is_failure in ((template, True), ((), False)):
            result = self.verify(proxy, *arguments)
            self.assertEqual(result.returncode != 0, is_failure, result)
            for text in (APART, REMEDY):
                self.assertIn(text, result.stdout)
        result = self.verify(proxy, *template, claim="sub")
        self.assertEqual((result.returncode, APART in result.stdout), (0, False))
