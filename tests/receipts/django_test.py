"""Runs the conformance cases on the Django example, and tests what is specific to Django and its REST framework."""

import sys
import unittest

import pytest

from tests.harness.programs import run
from tests.receipts.conformance import OnPostgres, OnSqlite
from tests.receipts.examples import FromExample, StartsExample
from tests.receipts.probe import ROLLBACK, TABLE, action, catch, once, throw, transaction, with_and_without_key
from tests.receipts.stacks import AUTHORIZATION, EXAMPLES, TOKEN

REQUEST_IN_TEST_CASE = """
import app
from django.test import Client
with app.transaction.atomic():
    print(Client().post("/payments", {"reference": "test", "amount": 1}, "application/json",
                        HTTP_AUTHORIZATION=app.AUTHORIZATION).status_code)"""


class Django(FromExample):
    @with_and_without_key
    def test_transaction_that_is_marked_for_rollback(self):
        for mark in (ROLLBACK, catch(action("failed-save"))):
            self.assert_replaced(self.attempt(transaction(once(self.pay, mark)), error_status=400))
            self.assert_replaced(self.attempt(transaction(self.pay_once, mark)))
        self.assert_retry_executes()

    @with_and_without_key
    def test_value_that_json_would_change_is_refused(self):
        self.assert_replaced(self.attempt(transaction(once(self.pay, action("decimal"))), error_status=400))
        self.assert_replaced(self.attempt(transaction(catch(once(self.pay, action("decimal"))))))
        self.assert_retry_executes()

    def test_failed_commit_hook_does_not_hide_the_receipt(self):
        self.assert_replaced(self.attempt(transaction(once(self.pay, action("on-commit", throw(400))))))
        self.assert_saved(self.attempt(), self.attempt())

    @with_and_without_key
    def test_atomic_requests(self):
        self.assert_replaced(self.attempt(once(self.pay, self.violate_at_commit()), target="/atomic", error_status=409))
        self.assert_replaced(self.attempt(transaction(self.pay_once), throw(402), target="/atomic"))
        self.assert_response(self.attempt(once(self.pay, throw(402)), target="/atomic"), 402, "not-saved")
        self.assert_response(self.attempt(self.pay_once, target="/atomic"), 201, "committed")
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_atomic_requests_with_a_caught_exception_discards_writes_and_commit_hooks(self):
        debit = self.pay, action("on-commit", self.pay)
        for _ in range(5):
            self.assert_response(self.attempt(catch(once(*debit, throw(502))), target="/atomic", status=502), 502, None)
        self.assert_rows(0, 0)
        self.assert_response(self.attempt(catch(once(*debit)), target="/atomic"), 201, "committed")
        self.assert_rows(2, 1)

    @with_and_without_key
    def test_durable_block_detects_a_new_outer_transaction(self):
        self.assert_response(self.attempt(transaction(once(action("durable", self.pay)))), 500, None)
        self.assert_response(self.attempt(action("durable", self.pay_once)), 201, "committed")
        self.assert_rows(1, 1)

    def test_existing_tests_of_an_application_need_no_commit(self):
        environment = {"PYTHONPATH": str(EXAMPLES / "django"), "API_TOKEN": TOKEN, "RECEIPTS_TABLE": TABLE,
                       "DATABASE_URL": self.database.url()}
        self.assertEqual(run(sys.executable, "-B", "-c", REQUEST_IN_TEST_CASE, env=environment), b"201\n")


class DjangoSqlite(OnSqlite, Django, unittest.TestCase):
    def test_writes_cannot_commit_after_the_receipt_was_rejected(self):
        """SQLite undoes only the statement that has failed."""
        self.database.rows(f"CREATE TRIGGER reject BEFORE UPDATE ON {TABLE} BEGIN SELECT raise(ABORT, 'no'); END")
        response = self.attempt(transaction(catch(self.pay_once)))
        self.database.rows("DROP TRIGGER reject")
        self.assert_replaced(response)
        self.assert_retry_executes()


@pytest.mark.full
@pytest.mark.needs(modules=["psycopg2"])
class DjangoPostgres(OnPostgres, Django, unittest.TestCase):
    pass


@pytest.mark.full
@pytest.mark.needs(modules=["psycopg2", "rest_framework"])
class RestFramework(StartsExample, unittest.TestCase):
    stack, environment = "DjangoPostgres", {"PROBE_REST_FRAMEWORK": "default"}

    def create(self, target="/mixin", **options):
        return self.attempt(target=target, reference=self.operation, amount=5, **options)

    def test_mixin_after_the_view_class_is_refused(self):
        source = "import app, receipts, rest_framework.views as views\nclass V(views.APIView, receipts.OnceMixin): pass"
        environment = {"PYTHONPATH": str(EXAMPLES / "django"), "DATABASE_URL": self.database.url(), "API_TOKEN": "x"}
        with self.assertRaisesRegex(AssertionError, "must precede the view class"):
            run(sys.executable, "-B", "-c", source, env=environment)

    def test_validation_does_not_reject_a_retry(self):
        self.assert_saved(self.create(), self.create())

    def test_control_that_validates_before_the_call_rejects_a_retry(self):
        self.assert_response(self.create("/validate-first"), 201, "committed")
        self.assert_response(self.create("/validate-first"), 400, None)

    def test_updates_and_deletion_execute_once(self):
        target = f"/mixin/{self.create().json()['id']}"
        for method, status in (("PUT", 200), ("PATCH", 200), ("DELETE", 204)):
            self.new_operation()
            first, second = (self.attempt(method=method, target=target, reference=self.operation, amount=amount)
                             for amount in (6, 7))
            self.assert_response(second, status, "committed")
            self.assertEqual((second.body, second.get("Content-Type")), (first.body, first.get("Content-Type")))

    def test_listed_action_keeps_its_headers_and_decimals(self):
        first, second = (self.attempt(self.pay, action("decimal"), target="/mixin/probe") for _ in range(2))
        self.assert_saved(first, second)
        self.assertEqual(second.get("Location"), "/payments/1")

    def test_other_action_calls_once_itself(self):
        self.assert_saved(self.attempt(target="/mixin/custom"), self.attempt(target="/mixin/custom"))

    def test_permission_check_precedes_the_saved_response(self):
        self.create()
        self.assert_response(self.create(fields=[AUTHORIZATION, ("Probe-Logged-Out", "1")]), 403, None)

    @with_and_without_key
    def test_errors_are_not_saved(self):
        self.assert_response(self.attempt(target="/mixin"), 400, "not-saved")
        self.assert_response(self.attempt(self.pay, target="/mixin/probe", status=503), 503, None)
        self.assert_rows(0, 0)
        self.assert_response(self.attempt(self.pay, target="/mixin/probe", status=403), 403, "not-saved")
        self.assert_rows(1, 0)

    @with_and_without_key
    def test_returned_4xx_runs_its_commit_hooks(self):
        response = self.attempt(action("on-commit", self.pay), target="/mixin/probe", status=403)
        self.assert_response(response, 403, "not-saved")
        self.assert_rows(1, 0)

    @with_and_without_key
    def test_returned_4xx_after_a_database_error_is_sent(self):
        for failure in (catch(action("failed-save")), catch(self.violate_key), ROLLBACK):
            self.assert_response(self.attempt(self.pay, failure, target="/mixin/probe", status=409), 409, "not-saved")
        self.assert_rows(0, 0)


class RestFrameworkWithAtomicRequests(RestFramework):
    environment = {"PROBE_REST_FRAMEWORK": "atomic"}
