"""Runs the conformance cases on the Spring example, and tests what is specific to Spring and to servlets."""

import unittest

import pytest

from tests.harness.waiting import wait_until
from tests.receipts.conformance import OnMariadb, OnMysql, OnPostgres
from tests.receipts.examples import FromExample
from tests.receipts.probe import ROLLBACK, action, catch, once, query, sql, throw, transaction, with_and_without_key

pytestmark = [pytest.mark.full, pytest.mark.needs("javac")]


def respond(how, status=201):
    return action("respond", how=how, status=status)


# Each of these actions makes the container send the headers.
SENDS = [respond("send-redirect", 302), respond("flush"),
         *(respond(f"{verb}-{output}") for verb in ("flush", "close", "fill") for output in ("stream", "writer"))]


class Transactions(FromExample):
    saves_after_overlap = True

    def lose_commit(self, message, **options):
        """`once` sends a statement just before the commit, so the marker must follow in a later callback."""
        return super().lose_commit(
            message, lambda call, *rest: transaction(call, action("before-completion", *rest)), **options)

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
        self.assert_response(response, 409, "after-commit")
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_callback_of_a_failed_function_prevents_the_commit(self):
        mail = self.gate()
        mail.open()
        callback = action("after-commit", mail)
        self.assert_response(self.attempt(transaction(self.pay, catch(once(callback, throw(402))))), 500, None)
        self.assert_rows(0, 0)
        self.assertEqual(mail.arrivals(), 0)
        self.assert_response(self.attempt(transaction(callback, catch(once(throw(402)))), status=402), 402, "not-saved")
        self.assert_response(self.attempt(transaction(once(callback))), 201, "committed")
        self.assertEqual(mail.arrivals(), 2)

    @with_and_without_key
    def test_overload_without_the_request_fails_in_another_thread(self):
        call = transaction(action("once-without-request", self.pay))
        self.assert_response(self.attempt(call, target="/probe-future"), 500, None)
        self.assert_rows(0, 0)
        self.assert_response(self.attempt(call), 201, "committed")
        self.assert_rows(1, 1)

    def test_failing_callback_does_not_hide_the_commit(self):
        response = self.attempt(catch(transaction(action("after-commit", throw(503)), self.pay_once)))
        self.assert_response(response, 201, "committed")

    def test_call_in_a_callback_is_not_confirmed_by_the_earlier_commit(self):
        self.assert_replaced(self.attempt(transaction(action("after-commit", self.pay_once))))

    def test_array_of_records_keeps_a_decimal(self):
        for amount in ("1.10", "2"):
            self.assertEqual(self.attempt(transaction(action("prices", text=amount))).json(), {"value": "1.10"})

    @with_and_without_key
    def test_unserializable_value_rolls_back(self):
        self.assert_replaced(self.attempt(transaction(once(self.pay, action("unserializable"))), error_status=400))
        self.assert_replaced(self.attempt(transaction(catch(once(self.pay, action("unserializable"))))))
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
            self.assert_response(self.attempt(transaction(self.pay_once), error), 402, "after-commit")

    def test_status_of_an_error_page_is_checked(self):
        for error in (throw(503), respond("send-error", 503)):
            self.assert_replaced(self.attempt(transaction(self.pay_once, ROLLBACK), error, error_page=400))
        self.assert_response(self.attempt(transaction(once(throw(503))), error_page=402), 402, "not-saved")

    def test_error_after_a_buffered_write_corrects_the_header(self):
        for status in (429, 500):
            for plan, body in (({"keep_headers": True}, "error"), ({"error_page": status}, "error page")):
                response = self.attempt(transaction(self.pay_once), respond("partial"), throw(status), **plan)
                self.assert_response(response, status, "after-commit" if status < 500 else None)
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


@pytest.mark.needs("mariadb")
class SpringMysql(OnMysql, Transactions, unittest.TestCase):
    def test_pool_replaces_connections_that_wait_timeout_has_closed(self):
        service = self.another_instance(IDLE_TRANSACTION_SECONDS="2")
        session = self.attempt(query("SELECT connection_id()"), service=service).json()["value"]
        wait_until(lambda: not self.database.rows(f"SELECT 1 FROM information_schema.processlist WHERE id = {session}"),
                   "the database closes the idle connection")
        self.assert_response(self.attempt(service=service), 201, "committed")


class SpringPostgres(OnPostgres, Transactions, Responses, unittest.TestCase):
    @with_and_without_key
    def test_ignored_database_error_after_the_call_is_not_confirmed(self):
        mail = self.gate()
        mail.open()
        call = transaction(self.pay_once, action("after-commit", mail), catch(self.violate_key))
        self.assert_replaced(self.attempt(catch(call)))
        self.assertEqual(mail.arrivals(), 0)
        self.assert_retry_executes()

    @with_and_without_key
    def test_ignored_database_error_in_a_later_callback_is_not_confirmed(self):
        self.assert_replaced(self.attempt(transaction(self.pay_once, action("before-commit", catch(self.violate_key)))))
        self.assert_retry_executes()

    def test_validation_detects_an_outer_transaction_that_drops_serializable(self):
        strict = self.another_instance(PROBE_VALIDATE_TRANSACTIONS="1")
        isolation = query("SHOW transaction_isolation")
        mistake = transaction(once(transaction(isolation, serializable=True)))
        self.assert_response(self.attempt(mistake, service=strict), 500, None)
        self.assertIn("isolation level which is incompatible", strict.log_text())
        self.assertEqual(self.attempt(mistake).json(), {"value": "read committed"})
        self.new_operation()
        correct = transaction(once(isolation), serializable=True)
        self.assertEqual(self.attempt(correct, service=strict).json(), {"value": "serializable"})

    def test_unflushed_entity_of_a_failed_function_is_not_saved(self):
        jpa = self.another_instance(PROBE_JPA="1")
        for self.keyed in (True, False):
            self.new_operation()
            persist = action("persist", text=self.operation)
            failure = once(persist, throw(402))
            self.assert_response(self.attempt(transaction(catch(failure)), service=jpa), 500, None)
            self.assert_response(self.attempt(transaction(failure), service=jpa), 402, "not-saved")
            self.assert_rows(0, 0)
            self.assert_response(self.attempt(transaction(once(persist)), service=jpa), 201, "committed")
            self.assert_rows(1, 1)
