"""Runs the conformance cases on the Spring example, and tests what is specific to Spring and to servlets."""

import unittest

import pytest

from conformance import OnMariadb, OnPostgres
from examples import FromExample
from harness.waiting import wait_until
from probe import ROLLBACK, action, catch, once, query, sql, throw, transaction, with_and_without_key

pytestmark = [pytest.mark.full, pytest.mark.needs("javac")]


def respond(how, status=201):
    return action("respond", how=how, status=status)


# Each of these actions makes the container send the headers.
SENDS = [respond("send-redirect", 302), respond("flush"),
         *(respond(f"{verb}-{output}") for verb in ("flush", "close", "fill") for output in ("stream", "writer"))]


class Transactions(FromExample):
    def lose_commit(self, message, **options):
        """`once` sends a statement just before the commit, so the marker must follow in a later callback."""
        return super().lose_commit(
            message, lambda call, *rest: transaction(call, action("before-commit", *rest)), **options)

    @with_and_without_key
    def test_annotation_without_a_transaction_is_refused(self):
        for call in (action("supports", query("SELECT 1"), self.pay_once), action("self-invocation", self.pay_once),
                     transaction(action("not-supported", self.pay_once))):
            self.assert_replaced(self.attempt(call, error_status=400))
        self.assert_retry_executes()

    @with_and_without_key
    def test_joined_transaction_is_confirmed_by_the_outer_commit(self):
        for name in ("required", "supports"):
            self.new_operation()
            call = action(name, self.pay_once)
            self.assert_replaced(self.attempt(transaction(call, ROLLBACK)))
            self.assert_replaced(self.attempt(catch(transaction(call, catch(action(name, throw(409)))))))
            self.assert_response(self.attempt(transaction(call)), 201, "committed")
            self.assert_rows(1, 1)

    @with_and_without_key
    def test_requires_new_confirms_only_its_own_call(self):
        self.assert_replaced(self.attempt(transaction(self.pay_once, action("requires-new"), ROLLBACK)))
        self.assert_replaced(self.attempt(transaction(action("requires-new", self.pay_once, ROLLBACK))))
        response = self.attempt(transaction(action("requires-new", self.pay_once), ROLLBACK))
        self.assert_response(response, 201, "committed")
        self.assert_rows(1, 1)

    def test_call_can_be_repeated_after_a_nested_rollback(self):
        first = self.attempt(transaction(transaction(self.pay_once, ROLLBACK), self.pay_once))
        self.assert_saved(first, self.attempt())

    def test_transaction_that_ends_after_the_call_is_not_confirmed(self):
        self.assert_replaced(self.attempt(transaction(self.pay_once, sql("ROLLBACK"))))
        self.assert_retry_executes()

    @with_and_without_key
    def test_transaction_of_another_data_source_is_refused(self):
        other = action("other-data-source", self.pay_once)
        for call in (other, action("other-data-source", sql("BEGIN"), catch(self.pay_once), sql("COMMIT")),
                     transaction(other, ROLLBACK)):
            self.assert_replaced(self.attempt(call, error_status=400))
        self.assert_rows(0, 0)
        response = self.attempt(transaction(action("read-other-data-source"), self.pay_once))
        self.assert_response(response, 201, "committed")

    def test_checked_exception_inside_the_function_rolls_back(self):
        response = self.attempt(transaction(once(self.pay, action("throw-checked"))), error_status=409)
        self.assert_response(response, 409, "not-saved")
        self.assert_retry_executes()

    def test_checked_exception_after_the_call_commits_the_receipt(self):
        response = self.attempt(transaction(self.pay_once, action("throw-checked")), error_status=409)
        self.assert_response(response, 409, None)
        self.assert_rows(1, 1)

    def test_failing_callback_does_not_hide_the_commit(self):
        response = self.attempt(catch(transaction(action("after-commit", throw(503)), self.pay_once)))
        self.assert_response(response, 201, "committed")

    def test_call_in_a_callback_is_not_confirmed_by_the_earlier_commit(self):
        self.assert_replaced(self.attempt(transaction(action("after-commit", self.pay_once))))

    def test_generic_type_keeps_a_decimal(self):
        for amount in ("1.10", "2"):
            self.assertEqual(self.attempt(transaction(action("prices", text=amount))).json(), {"value": "1.10"})

    @with_and_without_key
    def test_unserializable_value_rolls_back(self):
        self.assert_replaced(self.attempt(transaction(once(self.pay, action("unserializable"))), error_status=400))
        self.assert_retry_executes()

    def test_transactional_test_works_only_without_a_key(self):
        for self.keyed, status in ((True, 500), (False, 200)):
            self.assert_response(self.attempt(action("required", self.pay_once), target="/probe-test"), status, None)
            self.assert_rows(0, 0)


class Responses(FromExample):
    @with_and_without_key
    def test_every_kind_of_response_is_checked(self):
        for response in (*SENDS, respond("empty", 204)):
            with self.subTest(response["how"]):
                self.new_operation()
                self.assert_replaced(self.attempt(transaction(self.pay_once, ROLLBACK), response))
                self.assert_response(self.attempt(transaction(self.pay_once), response), response["status"],
                                     "committed")

    def test_response_inside_the_transaction_is_replaced(self):
        for response in SENDS:
            self.new_operation()
            self.assert_replaced(self.attempt(transaction(self.pay_once, response)))
            wait_until(self.count_payments, "the handler continues and commits")

    def test_call_after_the_response_fails(self):
        self.assert_response(self.attempt(respond("flush"), transaction(self.pay_once)), 201, None)
        wait_until(lambda: "must precede the response" in self.service.log_text(), "the call fails")
        self.assert_rows(0, 0)

    def test_send_error(self):
        for error in (respond("send-error", 402), respond("send-message", 402)):
            self.new_operation()
            self.assert_replaced(self.attempt(transaction(self.pay_once, ROLLBACK), error))
            refusal = self.attempt(catch(transaction(once(throw(402)))), error)
            self.assert_response(refusal, 402, "not-saved")
            self.assertEqual(refusal.json(), {"value": "error page"})
            self.assert_response(self.attempt(transaction(self.pay_once), error), 402, None)

    def test_status_of_an_error_page_is_checked(self):
        for error in (throw(503), respond("send-error", 503)):
            self.assert_replaced(self.attempt(transaction(self.pay_once, ROLLBACK), error, error_page=400))
        self.assert_response(self.attempt(transaction(once(throw(503))), error_page=402), 402, "not-saved")

    def test_error_after_a_buffered_write_removes_the_header(self):
        for status in (429, 500):
            for plan, body in (({"keep_headers": True}, "error"), ({"error_page": status}, "error page")):
                response = self.attempt(transaction(self.pay_once), respond("partial"), throw(status), **plan)
                self.assert_response(response, status, None)
                self.assertEqual(response.json(), {"value": body})

    @with_and_without_key
    def test_asynchronous_handler(self):
        for target in ("/probe-callable", "/probe-future"):
            self.new_operation()
            for end in ([], [respond("empty")], [throw(400)]):
                self.assert_replaced(self.attempt(transaction(self.pay_once, ROLLBACK), *end, target=target))
            self.assert_response(self.attempt(transaction(once(throw(402))), target=target), 402, "not-saved")
            self.assert_response(self.attempt(target=target), 201, "committed")
            self.assert_rows(1, 1)


@pytest.mark.needs("mariadbd")
class SpringMariadb(OnMariadb, Transactions, Responses, unittest.TestCase):
    pass


class SpringPostgres(OnPostgres, Transactions, Responses, unittest.TestCase):
    @with_and_without_key
    def test_ignored_database_error_after_the_call_is_not_confirmed(self):
        self.assert_replaced(self.attempt(catch(transaction(self.pay_once, catch(self.violate_key)))))
        self.assert_retry_executes()
