"""Runs the conformance cases on the Rails example, and tests what is specific to Rails and Active Record."""

import pathlib
import shutil
import unittest

import pytest

from tests.harness.programs import run
from tests.harness.waiting import wait_until
from tests.receipts.conformance import MANY, OnPostgres
from tests.receipts.examples import FromExample
from tests.receipts.probe import ROLLBACK, TABLE, action, catch, once, sql, throw, transaction, with_and_without_key
from tests.receipts.stacks import EXAMPLES, PROBES

pytestmark = [pytest.mark.full, pytest.mark.needs("puma")]

DEADLOCK = sql("DO $$BEGIN RAISE deadlock_detected; END$$")
DISCONNECT = sql("SELECT pg_terminate_backend(pg_backend_pid())")
NOT_FOUND, RESPOND = action("not-found"), action("respond")


class RailsPostgres(OnPostgres, FromExample, unittest.TestCase):
    saves_after_overlap = True

    def assert_logged(self, message, service=None):
        wait_until(lambda: message in (service or self.service).log_text(), "the reason is logged")

    def repeat_deletion(self, path):
        """Deletes a new payment, and returns the response to a retry."""
        reference = self.operation
        target = f"{path}/{self.attempt(target='/payments', reference=reference, amount=5).json()['id']}"
        self.new_operation()
        self.assert_response(self.attempt(method="DELETE", target=target), 204, "committed")
        self.assertEqual(self.count_payments(reference), 0)
        return self.attempt(method="DELETE", target=target)

    def test_lookup_inside_the_block_does_not_reject_a_retry(self):
        self.assert_response(self.repeat_deletion("/payments"), 204, "committed")

    def test_control_with_the_lookup_in_a_before_action_rejects_a_retry(self):
        self.assert_response(self.repeat_deletion("/lookup_first"), 404, None)

    @with_and_without_key
    def test_exception_that_rails_maps_to_404(self):
        self.assert_response(self.attempt(method="DELETE", target="/payments/0"), 404, "not-saved")
        self.assert_replaced(self.attempt(transaction(self.pay_once, NOT_FOUND), target="/unhandled"))
        response = self.attempt(transaction(self.pay_once), NOT_FOUND, target="/unhandled")
        self.assert_response(response, 404, "after-commit")
        self.assert_rows(1, 1)

    def test_constants_do_not_hide_those_of_the_application(self):
        classes = self.attempt(target="/names").json()
        self.assertLessEqual({"Store", "Attempt", "Error"}, set(classes))
        self.assertEqual(classes, {name: name for name in classes})

    def test_missing_middleware_is_reported(self):
        service = self.another_instance(PROBE_WITHOUT_MIDDLEWARE="1")
        for self.keyed in (True, False):
            self.assert_response(self.attempt(service=service), 500, None)
        self.assert_logged("requires Receipts::Middleware", service)
        self.assert_rows(0, 0)

    def test_replaced_responses_do_not_exhaust_the_pool(self):
        for connection in [self.send(transaction(self.pay_once, ROLLBACK)) for _ in range(MANY)]:
            self.assert_replaced(connection.receive())
        # A live action runs in another thread, which cannot use a connection that a thread of the server still has.
        self.assert_response(self.attempt(target="/live"), 201, "committed")

    @with_and_without_key
    def test_only_next_can_end_the_block_early(self):
        for keyword in ("return", "break", "throw"):
            self.assert_replaced(self.attempt(transaction(action(f"once-{keyword}", self.pay)), error_status=400))
        self.assert_logged("instead of return, break or throw")
        self.assert_response(self.attempt(transaction(action("once-next", self.pay))), 201, "committed")
        self.assert_rows(1, 1)

    def test_return_from_the_transaction_after_the_call_commits(self):
        self.assert_saved(self.attempt(action("transaction-return", self.pay_once)), self.attempt())

    @with_and_without_key
    def test_render_must_follow_the_call(self):
        self.assert_replaced(self.attempt(transaction(once(self.pay, RESPOND)), target="/unhandled"))
        self.assert_logged("must not render")
        self.assert_replaced(self.attempt(RESPOND, transaction(self.pay_once), target="/unhandled"))
        self.assert_logged("must precede the response")
        self.assert_replaced(self.attempt(transaction(self.pay_once, RESPOND, ROLLBACK)))
        self.assert_response(self.attempt(transaction(self.pay_once, RESPOND)), 201, "committed")
        self.assert_rows(1, 1)

    def test_live_response_before_the_commit_is_replaced(self):
        self.assert_replaced(self.attempt(transaction(self.pay_once, RESPOND, self.gate()), target="/live"))

    @with_and_without_key
    def test_block_can_render_an_error_and_roll_back(self):
        self.assert_response(self.attempt(transaction(once(self.pay, RESPOND, ROLLBACK)), status=422), 422, "not-saved")
        self.assert_retry_executes()

    @with_and_without_key
    def test_rollback_in_a_joined_transaction_is_a_caught_exception(self):
        response = self.attempt(transaction(action("joined", once(self.pay, ROLLBACK))), status=422)
        self.assert_response(response, 422, "not-saved")
        self.assert_rows(0, 0)
        self.assert_response(self.attempt(transaction(action("joined", self.pay_once, ROLLBACK))), 201, "committed")
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_commit_callback_without_a_commit_confirms_nothing(self):
        self.assert_replaced(self.attempt(transaction(self.pay_once, catch(self.violate_key))))
        self.assert_replaced(self.attempt(transaction(self.pay_once, sql("ROLLBACK"))))
        self.assert_replaced(self.attempt(action("not-joinable", transaction(self.pay_once), ROLLBACK)))
        self.assert_retry_executes()

    @with_and_without_key
    def test_savepoint_in_a_lazy_transaction(self):
        """Rails 7.1 and later restart a transaction that has no statements instead of creating a savepoint."""
        self.assert_replaced(self.attempt(transaction(transaction(self.pay_once, ROLLBACK))))
        response = self.attempt(transaction(once(transaction(self.pay, ROLLBACK), self.pay)))
        self.assert_response(response, 201, "committed")
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_exception_discards_only_the_commit_callbacks_of_the_block(self):
        callback = action("after-commit", self.pay)
        self.assert_response(self.attempt(transaction(catch(once(callback, throw(402)))), status=402), 402, "not-saved")
        self.assert_rows(0, 0)
        self.attempt(transaction(callback, catch(once(throw(402)))), status=402)
        self.assert_rows(1, 0)
        self.assert_response(self.attempt(transaction(once(callback))), 201, "committed")
        self.assert_rows(2, 1)

    @with_and_without_key
    def test_rollback_in_the_block_reaches_the_outer_transaction(self):
        self.assert_response(self.attempt(transaction(self.pay, once(ROLLBACK)), status=422), 422, "not-saved")
        self.assert_retry_executes()

    def test_failed_commit_callback_does_not_hide_the_receipt(self):
        self.assert_replaced(self.attempt(transaction(once(self.pay, action("after-commit", throw(400))))))
        self.assert_saved(self.attempt(), self.attempt())

    @with_and_without_key
    def test_new_connection_confirms_nothing(self):
        for loss in (catch(DISCONNECT), catch(transaction(DISCONNECT)), action("reconnect")):
            self.assert_replaced(self.attempt(transaction(once(self.pay, loss)), error_status=400))
            self.assert_replaced(self.attempt(transaction(self.pay_once, loss), error_status=400))
        self.assert_retry_executes()

    @with_and_without_key
    def test_transaction_can_be_repeated_after_a_deadlock_or_a_lost_connection(self):
        for failure in (DEADLOCK, DISCONNECT):
            self.new_operation()
            response = self.attempt(catch(transaction(once(self.pay, failure))), transaction(self.pay_once))
            self.assert_response(response, 201, "committed")
            self.assert_rows(1, 1)

    def test_ignored_deadlock_in_a_savepoint(self):
        """Rails 6.1 discards the connection, and Rails 7.2 rolls back only the savepoint."""
        response = self.attempt(transaction(once(self.pay, catch(transaction(DEADLOCK)))), error_status=400)
        if self.count_payments():
            self.assert_saved(response, self.attempt())
        else:
            self.assert_replaced(response)
            self.assert_retry_executes()

    def test_query_cache_does_not_hide_the_writes_of_another_attempt(self):
        gate, count = self.gate(), action("cached-count", reference=self.operation)
        retry, control = self.send(count, gate, transaction(self.pay_once), count), self.send(count, gate, count)
        gate.wait(2)
        self.attempt()
        gate.open()
        self.assertEqual((retry.receive().json(), control.receive().json()), ({"value": 1}, {"value": 0}))

    @with_and_without_key
    def test_value_accepts_symbol_and_string_keys(self):
        for _ in range(2):
            self.assertEqual(self.attempt(transaction(action("keys"))).json(), {"value": ["1.5", "1.5"]})

    def test_existing_tests_of_an_application_need_no_commit(self):
        initializers = pathlib.Path(self.directory, "config/initializers")
        initializers.mkdir(parents=True)
        shutil.copy(EXAMPLES / "rails/receipts.rb", initializers)
        output = run("ruby", PROBES / "rails_application.rb", env={
            "APPLICATION_ROOT": self.directory, "RAILS_ENV": "test", "RECEIPTS_TABLE": TABLE,
            "DATABASE_URL": self.database.url()})
        self.assertRegex(output, rb"4 runs, \d+ assertions, 0 failures, 0 errors, 0 skips")
        self.assertEqual(self.count_payments("transactional"), 0)
