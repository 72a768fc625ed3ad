"""Runs the conformance cases on the FastAPI example, and tests what is specific to FastAPI and SQLAlchemy."""

import itertools
import re
import unittest

import pytest

from tests.harness.waiting import wait_until
from tests.receipts.conformance import OnPostgres
from tests.receipts.examples import FromExample
from tests.receipts.probe import ROLLBACK, action, catch, once, query, sql, throw, transaction, with_and_without_key
from tests.receipts.stacks import EXAMPLES

pytestmark = [pytest.mark.full, pytest.mark.needs(modules=["fastapi", "uvicorn"])]
COMMIT, SESSION_ROLLBACK = action("session-commit"), action("session-rollback")
ADD_INVALID = action("add", reference=None)
STRICT_FILTER = "error:Connection is already established"


def session(*actions):
    """Performs actions in a session that begins its transactions implicitly."""
    return action("session", *actions)


class Fastapi(OnPostgres, FromExample):
    queries_before_commit = True

    def test_dependency_commits_after_the_response(self):
        self.assert_replaced(self.attempt(once(self.pay, self.violate_at_commit()), target="/dependency"))
        wait_until(lambda: not self.database.has_open_transaction(), "the commit fails")
        self.assert_rows(0, 0)
        self.assert_replaced(self.attempt(self.pay_once, target="/dependency"))
        wait_until(self.count_payments, "the dependency commits")
        self.assert_saved(self.attempt(self.pay_once, target="/dependency"), self.attempt())

    @with_and_without_key
    def test_commit_inside_the_function_is_refused(self):
        for call in (once(self.pay, COMMIT), once(transaction(self.pay, COMMIT)), transaction(once(self.pay, COMMIT)),
                     once(SESSION_ROLLBACK, self.pay, COMMIT), once(self.pay, catch(COMMIT), throw(400))):
            self.assert_replaced(self.attempt(session(call, COMMIT), error_status=400))
        self.assertIn("instead of session.commit()", self.service.log_text())
        self.assert_retry_executes()

    @with_and_without_key
    def test_function_can_commit_its_own_savepoint(self):
        self.assert_response(self.attempt(session(once(transaction(self.pay)), COMMIT)), 201, "committed")
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_commit_without_the_receipt_confirms_nothing(self):
        for actions in ([self.pay_once, SESSION_ROLLBACK], [self.pay_once, catch(self.violate_key)],
                        [sql("SAVEPOINT raw"), self.pay_once, sql("ROLLBACK TO raw")],
                        [catch(once(SESSION_ROLLBACK, self.pay))]):
            self.assert_replaced(self.attempt(session(*actions, COMMIT), error_status=400))
        self.assert_retry_executes()

    def listener_calls(self, *later_actions, event="after_commit", **options):
        """Registers a listener inside `once`. Returns how many committed payments there were at each of its calls."""
        self.new_operation()
        options = {"once": False, "guarded": False, "late": False, **options}
        listen = action("listen", event=event, reference=self.operation, **options)
        self.attempt(transaction(once(self.pay, listen), *later_actions))
        return [int(count) for count in re.findall(rf"{self.operation} {event}: (\d)", self.service.log_text())]

    @with_and_without_key
    def test_commit_listener_runs_once_for_the_real_commit(self):
        """The README of 1.2.0 recommended a guard, which a listener may still have."""
        for is_once, is_guarded in itertools.product((False, True), repeat=2):
            self.assertEqual(self.listener_calls(once=is_once, guarded=is_guarded), [1])
        self.assertEqual(self.listener_calls(event="before_commit"), [0])
        self.assertEqual(self.listener_calls(late=True), [1])
        self.assertEqual(self.listener_calls(ROLLBACK), [])

    @with_and_without_key
    def test_jobs_of_a_savepoint_run_only_if_it_is_committed(self):
        kept, failed = (action("job", label=f"{name}-{self.operation}") for name in ("kept", "failed"))
        self.attempt(transaction(catch(once(self.pay, failed, throw(409))), once(self.pay, kept)))
        self.assert_rows(1, 1)
        self.assertEqual(re.findall(rf"(\w+)-{self.operation}", self.service.log_text()), ["kept"])

    @with_and_without_key
    def test_pending_objects_are_flushed(self):
        self.assert_response(self.attempt(transaction(once(ADD_INVALID)), error_status=409), 409, "not-saved")
        self.assert_response(self.attempt(transaction(once(action("add", reference=self.operation)))), 201, "committed")
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_session_is_usable_after_the_function_has_failed(self):
        calls = transaction(once(ADD_INVALID)), once(SESSION_ROLLBACK, throw(409)), once(action("cancel"))
        for count, call in enumerate(calls, 1):
            self.assert_response(self.attempt(session(catch(call), self.pay, COMMIT), status=409), 409, "not-saved")
            self.assert_rows(count, 0)

    @with_and_without_key
    def test_transaction_of_a_test_suite_works_only_without_a_key(self):
        response = self.attempt(action("joined-session", self.pay_once, COMMIT))
        self.assert_response(response, 500 if self.keyed else 201, None)
        self.assert_rows(0, 0)

    @with_and_without_key
    def test_middleware_is_required_only_with_a_key(self):
        self.assert_response(self.attempt(target="/no-middleware"), 500 if self.keyed else 201, None)
        self.assert_rows(0 if self.keyed else 1, 0)

    def test_other_middleware_and_a_handler_for_all_exceptions(self):
        """An inner BaseHTTPMiddleware commits. Another one and CORSMiddleware are outside."""
        options = {"target": "/layered", "fields": [("Origin", "https://shop.example")], "error_status": 400}
        self.assert_replaced(self.attempt(once(self.pay, self.violate_at_commit()), **options))
        replaced = self.attempt(transaction(self.pay_once, ROLLBACK), **options)
        self.assert_replaced(replaced)
        self.assertEqual(replaced.get("Access-Control-Allow-Origin"), "*")
        self.assert_saved(self.attempt(self.pay_once, **options), self.attempt(self.pay_once, **options))

    def test_background_task_follows_the_response_and_cannot_call_once(self):
        gate = self.gate()
        self.assert_response(self.attempt(background=[gate, transaction(self.pay_once)]), 201, "committed")
        gate.open()
        wait_until(lambda: "must precede the response" in self.service.log_text(), "the call fails")
        self.assert_rows(1, 1)

    def test_table_of_version_1_0(self):
        self.database.rows("CREATE TABLE old (id varchar(128) PRIMARY KEY, status smallint, headers bytea[][], "
                           "body bytea, created_at timestamptz NOT NULL DEFAULT now())")
        service = self.another_instance(RECEIPTS_TABLE="old")
        for _ in range(2):
            self.assert_response(self.attempt(service=service), 201, "committed")
        self.assert_rows(1, 0)

    @with_and_without_key
    def test_exception_discards_only_the_pending_objects_of_the_function(self):
        add = action("add", reference=self.operation)
        response = self.attempt(session(add, catch(once(add, add, throw(409))), COMMIT), status=409)
        self.assert_response(response, 409, "not-saved")
        self.assert_rows(1, 0)

    @with_and_without_key
    def test_misuse_never_has_a_successful_response(self):
        self.assert_replaced(self.attempt(session(action("wrong-await", self.pay), COMMIT), error_status=400))
        for mistake in ("wrong-function", "wrong-session"):
            self.assert_replaced(self.attempt(session(catch(action(mistake, self.pay)), COMMIT)))
        self.assert_retry_executes()

    @pytest.mark.needs(modules=["aiosqlite"])
    def test_error_names_an_unsupported_database(self):
        self.keyed = False
        self.assert_replaced(self.attempt(action("sqlite-session", once(), COMMIT), error_status=400))
        self.assertIn("supports only PostgreSQL, but the session uses sqlite", self.service.log_text())

    def test_strict_filter_detects_an_ignored_isolation_level(self):
        self.assertIn(STRICT_FILTER, (EXAMPLES / "../../docs/how-to/receipts.md").read_text())
        strict = self.another_instance(PYTHONWARNINGS=STRICT_FILTER)
        serializable, level = action("serializable"), query("SHOW transaction_isolation")
        around, inside = transaction(once(serializable, level)), transaction(serializable, once(level))
        for self.keyed in (True, False):
            self.assertEqual(self.attempt(around).json(), {"value": "read committed"})
            self.new_operation()
            self.assert_response(self.attempt(around, service=strict), 500, None)
            self.assertEqual(self.attempt(inside, service=strict).json(), {"value": "serializable"})


class FastapiPostgres(Fastapi, unittest.TestCase):
    has_parallel = True

    @with_and_without_key
    def test_final_call_does_not_hide_a_step_that_was_not_awaited(self):
        step = action("wrong-await", self.pay, step="ride")
        self.assert_replaced(self.attempt(transaction(step), transaction(self.pay_once), error_status=400))
        self.assert_retry_executes()


@pytest.mark.needs(modules=["psycopg2"])
class FastapiSyncPostgres(Fastapi, unittest.TestCase):
    @with_and_without_key
    def test_function_cannot_end_the_savepoint_of_a_default_session(self):
        for actions in ([self.pay, COMMIT], [SESSION_ROLLBACK, self.pay], [SESSION_ROLLBACK, self.pay, COMMIT]):
            self.assert_replaced(self.attempt(action("default-session", catch(once(*actions)), COMMIT)))
        self.assert_retry_executes()
