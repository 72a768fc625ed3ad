"""The cases that every implementation of the receipt protocol must pass. They use only HTTP and SQL.

deploy/docs/reference/receipts.md defines the protocol. A test class combines OnPostgres, OnMariadb, OnMysql or
OnSqlite with a class that starts the service.
"""

import signal
import subprocess
import uuid

from tests.harness.waiting import let_time_pass, wait_until
from tests.receipts.probe import (ROLLBACK, TABLE, Probe, action, catch, has_response, once, query, sql, throw,
                                  transaction, value, with_and_without_key, with_and_without_key_if_confirmed)
from tests.receipts.stacks import Postgresql

# This number of concurrent requests exceeds the threads and the pooled connections of every example.
MANY = 30


class Values(Probe):
    @with_and_without_key
    def test_value_is_returned_unchanged(self):
        for result in (None, False, 0, "", [], {"text": "é\u0000😀'\\" * 1000, "list": [1.5, 2 ** 53 - 1, None]}):
            self.new_operation()
            first = self.attempt(transaction(once(self.pay, value(result))))
            self.assert_response(first, 201, "committed")
            self.assertEqual(first.json(), {"value": result})
            if self.keyed:
                self.assert_saved(first, self.attempt())

    @with_and_without_key
    def test_response_after_the_commit_is_sent_unchanged(self):
        for status, stream in ((201, False), (200, True), (303, False)):
            response = self.attempt(transaction(once(value("paid"))), status=status, stream=stream)
            self.assert_response(response, status, "committed")
            self.assertEqual(response.json(), {"value": "paid"})
            self.assertIn("/payments/1", response.get("Location"))
            self.assertIn("first=1", response.get("Set-Cookie"))

    def test_request_without_the_header_always_executes(self):
        self.keyed = False
        before = self.database.rows(f"SELECT count(*) FROM {TABLE}")
        for _ in range(2):
            self.assert_response(self.attempt(), 201, None)
        self.assert_rows(2, 0)
        self.assertEqual(self.database.rows(f"SELECT count(*) FROM {TABLE}"), before)

    def test_handler_without_once_has_no_header(self):
        self.assert_response(self.attempt(transaction(self.pay)), 201, None)
        self.assert_response(self.attempt(throw(404)), 404, None)

    def test_authentication_precedes_the_saved_value(self):
        self.assert_response(self.attempt(), 201, "committed")
        self.assert_response(self.attempt(fields=[("Authorization", "Bearer wrong")]), 401, None)

    def test_row_that_once_did_not_save_prevents_an_execution(self):
        """The middleware of version 1.0 saved a status."""
        for change in ("status = 201", "body = NULL"):
            self.new_operation()
            self.attempt()
            self.database.rows(f"UPDATE {TABLE} SET {change} WHERE id = '{self.operation}'")
            self.assert_replaced(self.attempt(error_status=400))
            self.assert_replaced(self.attempt(transaction(catch(self.pay_once))))
            self.assert_rows(1, 1)

    def test_second_call_with_the_same_name_fails(self):
        self.assert_replaced(self.attempt(transaction(self.pay_once, self.pay_once), error_status=400))
        self.assert_rows(0, 0)
        for _ in range(2):
            self.assert_replaced(self.attempt(transaction(self.pay_once), transaction(self.pay_once), error_status=400))
            self.assert_rows(1, 1)

    @with_and_without_key
    def test_overlapping_call_in_one_request_fails(self):
        pairs = [once(self.pay, self.pay_once)]
        if self.has_parallel:
            pairs.append(action("parallel", self.pay_once, self.pay_once))
        for pair in pairs:
            self.assert_response(self.attempt(transaction(pair)), 500, None)
        self.assert_retry_executes()
        for pair in pairs[1:]:  # Both calls could now find the receipt of one payment.
            self.assert_replaced(self.attempt(transaction(pair), error_status=400))
            self.assert_rows(1, 1)

    @with_and_without_key
    def test_ignored_overlap_is_not_confirmed(self):
        """The outer call may fail or save its receipt, but the inner function must not run."""
        self.assert_replaced(self.attempt(transaction(once(self.pay, catch(self.pay_once))), error_status=400))
        if self.saves_after_overlap or self.count_payments():
            self.assert_rows(1, 1)
        else:
            self.assert_retry_executes()


class Errors(Probe):
    @with_and_without_key
    def test_call_without_a_transaction_fails(self):
        self.assert_replaced(self.attempt(self.pay_once, error_status=400))
        self.assert_retry_executes()

    @with_and_without_key
    def test_exception_is_not_saved(self):
        """The probe's error handler removes all headers."""
        for status, receipt in ((402, "not-saved"), (302, "not-saved"), (503, None)):
            response = self.attempt(transaction(once(self.pay, throw(status))))
            self.assert_response(response, status, receipt)
            self.assertEqual(response.json(), {"value": "error"})
        self.assert_retry_executes()

    @with_and_without_key
    def test_caught_exception_rolls_back_the_writes_of_the_function(self):
        for status, receipt in ((502, None), (403, "not-saved")):
            response = self.attempt(transaction(catch(once(self.pay, throw(status)))), status=status)
            self.assert_response(response, status, receipt)
        self.assert_retry_executes()
        self.attempt(transaction(catch(self.pay, throw(502))), status=502)  # Without `once`, the write commits.
        self.assert_rows(2, 1)

    @with_and_without_key
    def test_caught_exception_keeps_the_other_writes_of_the_transaction(self):
        response = self.attempt(transaction(self.pay, catch(once(self.pay, throw(403))), self.pay), status=403)
        self.assert_response(response, 403, "not-saved")
        self.assert_rows(2, 0)

    @with_and_without_key
    def test_count_in_its_own_transaction_survives_an_exception(self):
        response = self.attempt(catch(transaction(once(throw(403)))), transaction(self.pay), throw(403))
        self.assert_response(response, 403, "not-saved")
        self.assert_rows(1, 0)

    def test_error_after_a_committed_or_found_receipt_is_not_reported_as_its_result(self):
        for status in (429, 409, 401, 400, 503):
            self.new_operation()
            for _ in range(2):
                self.assert_response(self.attempt(status=status), status, "after-commit" if status < 500 else None)
            self.assert_saved(self.attempt(), self.attempt())

    @with_and_without_key_if_confirmed
    def test_rollback_after_the_call_replaces_the_response(self):
        for status, stream in ((201, False), (201, True), (303, False), (402, False)):
            self.assert_replaced(self.attempt(transaction(self.pay_once, ROLLBACK), status=status, stream=stream))
        self.assert_replaced(self.attempt(transaction(self.pay_once, throw(402))))
        self.assert_retry_executes()

    @with_and_without_key
    def test_server_error_is_never_replaced(self):
        response = self.attempt(transaction(self.pay_once, throw(503)))
        self.assert_response(response, 503, None)
        self.assertEqual(response.json(), {"value": "error"})

    def test_savepoint_around_the_call_is_rolled_back(self):
        for end in (ROLLBACK, throw(429)):
            for status in (201, 429):
                self.assert_replaced(self.attempt(transaction(catch(transaction(self.pay_once, end))), status=status))
        self.assert_retry_executes()

    def test_savepoint_that_the_framework_does_not_know_is_rolled_back(self):
        self.assert_replaced(self.attempt(transaction(sql("SAVEPOINT own"), self.pay_once, sql("ROLLBACK TO own"))))
        self.assert_retry_executes()

    @with_and_without_key_if_confirmed
    def test_savepoint_around_the_call_is_not_a_commit(self):
        self.assert_replaced(self.attempt(transaction(transaction(self.pay_once), ROLLBACK)))
        self.assert_response(self.attempt(transaction(transaction(self.pay_once))), 201, "committed")
        self.assert_rows(1, 1)

    @with_and_without_key_if_confirmed
    def test_commit_of_another_transaction_confirms_nothing(self):
        rolled_back = catch(transaction(self.pay_once, throw(409)))
        self.assert_replaced(self.attempt(rolled_back, transaction(query("SELECT 1"))))
        self.assert_retry_executes()

    @with_and_without_key
    def test_call_can_be_repeated_after_a_rollback(self):
        response = self.attempt(catch(transaction(self.pay_once, throw(409))), transaction(self.pay_once))
        self.assert_response(response, 201, "committed")
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_other_savepoints_can_roll_back(self):
        savepoints = transaction(self.pay, ROLLBACK), catch(transaction(self.violate_key))
        self.assert_response(self.attempt(transaction(once(self.pay, *savepoints), *savepoints)), 201, "committed")
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_ignored_database_error(self):
        """PostgreSQL aborts the transaction, and then accepts COMMIT. The other databases undo only the statement."""
        response = self.attempt(transaction(once(self.pay, catch(self.violate_key))), error_status=400)
        if isinstance(self.database, Postgresql):
            self.assert_replaced(response)
            self.assert_retry_executes()
        else:
            self.assert_response(response, 201, "committed")
            self.assert_rows(1, 1)

    @with_and_without_key
    def test_exception_after_a_database_error_reaches_the_caller(self):
        response = self.attempt(transaction(once(self.pay, catch(self.violate_key), throw(409))))
        self.assert_response(response, 409, "not-saved")
        self.assert_retry_executes()

    @with_and_without_key
    def test_function_that_rolls_back_is_not_confirmed(self):
        self.assert_replaced(self.attempt(transaction(once(self.pay, sql("ROLLBACK"))), error_status=400))
        self.assert_retry_executes()

    def test_function_that_commits_never_executes_again(self):
        for end in (value(1), throw(503)):
            self.new_operation()
            self.assertGreaterEqual(self.attempt(transaction(once(self.pay, sql("COMMIT"), end))).status, 500)
            self.assert_response(self.attempt(), 500, None)
            self.assert_rows(1, 1)

    def test_attempt_whose_transaction_has_ended_keeps_the_receipt_of_another(self):
        """MariaDB ends a transaction in this way after a deadlock."""
        for end in (value("stale"), throw(503)):
            self.new_operation()
            gate = self.gate()
            first = self.send(transaction(once(sql("ROLLBACK"), gate, end)))
            gate.wait()
            second = self.attempt()
            gate.open()
            self.assertGreaterEqual(first.receive().status, 500)
            self.assert_saved(second, self.attempt())

    def test_failed_insert_is_not_confirmed(self):
        self.database.rows(f"ALTER TABLE {TABLE} RENAME TO renamed")
        response = self.attempt(error_status=400)
        self.database.rows(f"ALTER TABLE renamed RENAME TO {TABLE}")
        self.assert_replaced(response)
        self.assert_retry_executes()


class Steps(Probe):
    def step(self, name, *actions):
        return transaction(once(self.pay, *actions, step=name))

    def test_retry_continues_with_the_next_step(self):
        self.assert_replaced(self.attempt(self.step("ride"), self.step("charge", throw(402))))
        self.assert_rows(1, 1)
        self.assert_replaced(self.attempt(self.step("ride"), self.step("charge"), self.step("", throw(402))))
        self.assert_rows(2, 2)
        for _ in range(2):
            self.assert_response(self.attempt(self.step("ride"), self.step("charge"), self.step("")), 201, "committed")
            self.assert_rows(3, 3)
        self.assertCountEqual(self.database.rows(f"SELECT id FROM {TABLE} WHERE id LIKE '{self.operation}%'"),
                              [[self.operation + suffix] for suffix in ("", ":ride", ":charge")])

    def test_step_returns_its_saved_value(self):
        for result in ("first", "second"):
            self.assertEqual(self.attempt(self.step("ride", value(result)), status=503).json(), {"value": "first"})

    @with_and_without_key
    def test_response_without_the_final_receipt_is_replaced(self):
        for _ in range(2):
            self.assert_replaced(self.attempt(self.step("ride")))

    def test_final_4xx_is_committed(self):
        for _ in range(2):
            self.assert_response(self.attempt(self.step("ride"), self.step(""), status=402), 402, "committed")

    def test_finished_operation_executes_no_new_step(self):
        """A deployment has divided the handler into steps."""
        self.attempt()
        self.assert_replaced(self.attempt(self.step("ride"), self.step(""), error_status=400))
        self.attempt(transaction(catch(once(self.pay, step="ride"))))
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_step_names_that_a_database_could_confuse_are_refused(self):
        """MariaDB ignores case and trailing spaces, and can truncate a long value."""
        for name in ("Ride", "ride ", "ride\n", "x" * 65):
            self.assert_response(self.attempt(self.step(name), self.step("")), 500, None)
        self.assert_rows(0, 0)
        self.assert_response(self.attempt(self.step("a-1_" * 16), self.step("")), 201, "committed")


class Concurrency(Probe):
    def overlap(self, *later_actions, second=None):
        """Sends a second attempt while the first is inside `once`, and returns both responses.

        `second` is a function that returns the action of the second attempt."""
        def try_overlap():
            self.new_operation()
            first, gate = self.pause_attempt(*later_actions)
            other = self.send(second()) if second else self.send()
            if self.database.port:
                wait_until(lambda: self.database.has_lock_wait() or has_response(other), "the second attempt waits")
            responded = has_response(other, 0 if self.database.port else 0.3)  # SQLite does not report a wait.
            gate.open()
            responses = first.receive(), other.receive()
            if self.database.port and responses[1].status == 500:  # On a slow machine, the wait can expire.
                return None
            self.assertFalse(responded)
            return responses

        return wait_until(try_overlap, "the second attempt waits for the end of the first")

    def test_overlapping_attempt_receives_the_first_value(self):
        self.assert_saved(*self.overlap())

    def test_overlapping_attempt_executes_if_the_first_rolls_back(self):
        first, second = self.overlap(throw(402))
        self.assert_response(first, 402, "not-saved")
        self.assert_saved(second, self.attempt())

    def test_concurrent_functions_read_and_then_write(self):
        """A request must need only one pooled connection. On SQLite, `once` must take the write lock first."""
        connections = []
        for _ in range(MANY):
            self.new_operation()
            connections.append(self.send(transaction(once(*[query("SELECT count(*) FROM payments")] * 10, self.pay))))
        for connection in connections:
            self.assert_response(connection.receive(), 201, "committed")

    def test_disconnect_inside_the_function(self):
        connection, gate = self.pause_attempt()
        connection.reset()
        gate.open()
        wait_until(lambda: self.attempt().status == 201, "a retry succeeds")
        self.assert_rows(1, 1)

    def test_crash_inside_the_function(self):
        self.pause_attempt()
        self.service.kill()
        self.service.start()
        self.assert_retry_executes()


class Races(Probe):
    """An account holds 100, and five different withdrawals of 100 arrive together."""

    def withdraw_together(self, handler):
        """Returns the number of withdrawals and the sorted statuses. `handler` receives the actions that check the
        balance and the action that withdraws, and returns the actions of a request."""
        account, gate, checked, connections = uuid.uuid4().hex, self.gate(), self.gate(), []
        has_funds = f"SELECT 1 WHERE NOT EXISTS (SELECT 1 FROM payments WHERE reference = '{account}')"
        check = action("require", text=has_funds), checked
        withdraw = sql(f"INSERT INTO payments (reference, amount) VALUES ('{account}', 100)")
        for _ in range(5):
            self.new_operation()
            connections.append(self.send(gate, *handler(check, withdraw)))
        gate.wait(5)
        gate.open()
        checked.wait()
        let_time_pass(0.1, "the other requests check the balance too, unless a lock stops them")
        checked.open()
        statuses = sorted(connection.receive().status for connection in connections)
        return self.count_payments(account), statuses

    def assert_never_overdrawn(self, handler, refusals):
        def control(check, withdraw):
            if self.database.port:
                return [transaction(once(*check, withdraw))]
            return [*check, transaction(once(withdraw))]  # Every transaction of SQLite is serializable.

        wait_until(lambda: self.withdraw_together(control)[0] > 1, "the control overdraws the account")
        for _ in range(10):
            withdrawals, (first, *others) = self.withdraw_together(handler)
            self.assertEqual((withdrawals, first), (1, 201))
            self.assertLessEqual(set(others), refusals)

    @with_and_without_key
    def test_serializable_transaction_protects_the_balance(self):
        self.assert_never_overdrawn(
            lambda check, withdraw: [transaction(once(*check, withdraw), serializable=True)], {402, 500})

    @with_and_without_key
    def test_mutex_protects_the_balance(self):
        self.assert_never_overdrawn(
            lambda check, withdraw: [action("mutex", transaction(once(*check, withdraw)))], {402})


class OnEveryDatabase(Values, Errors, Steps, Concurrency, Races):
    pass


class WithDeferredConstraints(Probe):
    def violate_at_commit(self):
        self.database.rows("CREATE TABLE IF NOT EXISTS refunds "
                           "(payment int REFERENCES payments (id) DEFERRABLE INITIALLY DEFERRED)")
        return sql("INSERT INTO refunds VALUES (-1)")

    @with_and_without_key
    def test_rejected_commit(self):
        rejected = transaction(once(self.pay, self.violate_at_commit()))
        self.assert_replaced(self.attempt(rejected, error_status=409))
        self.assert_replaced(self.attempt(catch(rejected)))
        self.assert_retry_executes()


class OnServer(OnEveryDatabase):
    """A subclass sets `lock_timeout` and `idle_timeout` to SQL expressions for these settings, in seconds."""

    @with_and_without_key
    def test_retry_loop_protects_the_balance(self):
        """In InnoDB, each attempt takes a shared lock that blocks the other withdrawals. Without a pause between the
        attempts, one of them can always hold that lock, and then no withdrawal ever commits."""
        pause = action("sleep", milliseconds=100)
        self.assert_never_overdrawn(lambda check, withdraw: [
            action("retry", pause, transaction(once(*check, withdraw), serializable=True))], {402})

    def create_account(self):
        """Inserts a row with the amount 0, and returns the condition that selects it by its primary key."""
        name = uuid.uuid4().hex
        self.database.rows(f"INSERT INTO payments (reference, amount) VALUES ('{name}', 0)")
        (account,), = self.database.rows(f"SELECT id FROM payments WHERE reference = '{name}'")
        return f"id = {account}"

    @with_and_without_key
    def test_row_lock_in_a_step_protects_the_balance(self):
        """InnoDB takes its snapshot at the first read without a lock, which must therefore follow the row lock."""
        lock = query(f"SELECT 1 FROM payments WHERE {self.create_account()} FOR UPDATE")
        self.assert_never_overdrawn(
            lambda check, withdraw: [transaction(once(lock, *check, withdraw, step="pay")), transaction(once())], {500})

    def test_steps_of_unrelated_operations_do_not_block_each_other(self):
        """A locking read of the absent final receipt would lock the gap in which the other IDs belong."""
        prefix, gate, connections = self.operation[:-1], self.gate(), []
        for digit in "321":
            self.operation = prefix + digit
            connections.append(self.send(transaction(once(self.pay, step="pay"), gate), transaction(once())))
            gate.wait(len(connections))
        gate.open()
        for connection in connections:
            self.assert_response(connection.receive(), 201, "committed")

    def guess_together(self, handler):
        """Sends wrong PINs for an account that permits three, and returns how many were checked. `handler` receives
        the actions that lock the account and check the PIN, and the action that counts a failure."""
        account, checked, connections = self.create_account(), self.gate(), []
        checked.open()
        lock = action("require", text=f"SELECT 1 FROM payments WHERE {account} AND amount < 3 FOR UPDATE")
        count = sql(f"UPDATE payments SET amount = amount + 1 WHERE {account}")
        for _ in range(MANY):
            self.new_operation()
            connections.append(self.send(handler([lock, checked, action("sleep", milliseconds=50)], count), status=403))
        for connection in connections:
            self.assertIn(connection.receive().status, (402, 403))
        return checked.arrivals()

    def test_count_inside_the_function_limits_wrong_pins(self):
        def count_after_exception(check, count):
            return transaction(catch(once(*check, throw(403))), count)

        if isinstance(self.database, Postgresql):  # InnoDB can keep a row lock after a rollback to a savepoint.
            wait_until(lambda: self.guess_together(count_after_exception) > 3, "the control exceeds the limit")
        self.assertEqual(self.guess_together(lambda check, count: transaction(once(*check, count, value("wrong")))), 3)

    def test_retry_loop_finds_the_receipt_of_an_overlapping_attempt(self):
        self.assert_saved(*self.overlap(second=lambda: action("retry", transaction(self.pay_once, serializable=True))))

    def test_receipt_can_be_newer_than_the_first_read(self):
        self.assert_saved(*self.overlap(
            second=lambda: action("retry", transaction(query("SELECT count(*) FROM payments"), self.pay_once))))

    @with_and_without_key
    def test_lost_commit(self):
        self.assert_replaced(self.lose_commit("request", error_status=409))
        self.assert_retry_executes()

    def test_lost_reply_to_the_commit(self):
        self.assert_replaced(self.lose_commit("reply", error_status=400))
        retry = self.attempt()
        self.assert_response(retry, 201, "committed")
        self.assertEqual(retry.json(), {"value": "first"})
        self.assert_rows(1, 1)

    def test_retries_for_a_frozen_instance_do_not_block_another(self):
        frozen, operation = self.another_instance(IDLE_TRANSACTION_SECONDS="600"), self.operation
        first, gate = self.pause_attempt(service=frozen)
        frozen.freeze()
        retries = [self.send(error_status=409) for _ in range(MANY)]
        self.new_operation()
        self.assert_retry_executes()
        for retry in retries:
            self.assert_replaced(retry.receive())
        frozen.send_signal(signal.SIGCONT)
        gate.open()
        self.operation = operation
        self.assert_saved(first.receive(), self.attempt())

    def test_transaction_of_a_frozen_instance_expires(self):
        frozen = self.another_instance(IDLE_TRANSACTION_SECONDS="2")
        first, gate = self.pause_attempt(service=frozen, error_status=400)
        frozen.freeze()
        wait_until(lambda: not self.database.has_open_transaction(), "the database ends the transaction")
        self.assert_retry_executes()
        frozen.send_signal(signal.SIGCONT)
        gate.open()
        self.assert_replaced(first.receive())
        self.assert_rows(1, 1)
        self.new_operation()
        self.assert_response(self.attempt(service=frozen), 201, "committed")

    def test_retry_executes_if_an_instance_freezes_during_a_statement(self):
        """A driver can prepare a statement in a way that does not start PostgreSQL's idle timeout."""
        frozen, healthy = (self.another_instance(IDLE_TRANSACTION_SECONDS="2") for _ in range(2))
        with self.database.lock_payments():
            first = self.send(service=frozen)
            wait_until(self.database.count_table_waits, "the handler waits")
            frozen.freeze()
        wait_until(lambda: self.attempt(service=healthy).status == 201, "a retry executes")
        frozen.send_signal(signal.SIGCONT)
        self.assertEqual(first.receive().status, 500)
        self.assert_rows(1, 1)

    def test_function_has_the_idle_timeout_and_its_own_lock_timeout(self):
        (lock_timeout,), = self.database.rows(f"SELECT {self.lock_timeout}")
        response = self.attempt(transaction(once(self.read_timeouts())))
        self.assertEqual(response.json(), {"value": f"60 {lock_timeout}"})

    def read_timeouts(self):
        return query(f"SELECT concat({self.idle_timeout}, ' ', {self.lock_timeout})")


class OnSqlite(WithDeferredConstraints, OnEveryDatabase):
    def test_read_before_the_call_cannot_cause_a_second_execution(self):
        """Unless the application has taken the write lock at the start, SQLite refuses the insert."""
        gate = self.gate()
        first = self.send(transaction(query("SELECT count(*) FROM payments"), gate, self.pay_once), error_status=400)
        gate.wait()
        second = self.send()
        has_response(second, 0.3)
        gate.open()
        self.assertIn(first.receive().status, (201, 500))
        self.assert_saved(second.receive(), self.attempt())


class OnPostgres(WithDeferredConstraints, OnServer):
    lock_timeout = "(SELECT setting::int / 1000 FROM pg_settings WHERE name = 'lock_timeout')"
    idle_timeout = "(SELECT setting::int / 1000 FROM pg_settings WHERE name = 'idle_in_transaction_session_timeout')"

    @classmethod
    def start_service(cls, resources, url, environment):
        cls.database.rows("ALTER DATABASE postgres SET lock_timeout = '100s'")  # `once` must not restore 0.
        return super().start_service(resources, url, environment)

    def test_database_error_that_is_ignored_after_the_call_is_not_confirmed(self):
        self.assert_replaced(self.attempt(transaction(self.pay_once, catch(self.violate_key)), error_status=400))
        self.assert_retry_executes()

    def test_timeouts_do_not_remain_on_pooled_connections(self):
        for actions in ([transaction(catch(once(throw(402))))], [], []):
            self.attempt(*actions)
            for _ in range(MANY):
                self.assertEqual(self.attempt(self.read_timeouts()).json(), {"value": "0 100"})

    def test_shorter_idle_timeout_of_the_application_is_kept(self):
        for setting, expected in (("45s", "45 100"), ("24h", "60 100")):
            self.new_operation()
            change = sql(f"SET LOCAL idle_in_transaction_session_timeout = '{setting}'")
            self.assertEqual(self.attempt(transaction(change, once(self.read_timeouts()))).json(), {"value": expected})

    def test_unrelated_serializable_operations_do_not_conflict(self):
        """PostgreSQL reads a small table without its index, and such a read conflicts with every insert."""
        self.database.rows(f"TRUNCATE {TABLE}")
        self.attempt()
        self.database.rows(f"ANALYZE {TABLE}")
        gates, connections = (self.gate(), self.gate()), []
        for _ in range(3):
            self.new_operation()
            connections.append(self.send(transaction(once(self.pay, gates[0]), gates[1], serializable=True)))
        for gate in gates:
            gate.wait(3)
            gate.open()
        for connection in connections:
            self.assert_response(connection.receive(), 201, "committed")


class OnMariadb(OnServer):
    lock_timeout, idle_timeout = "@@innodb_lock_wait_timeout", "@@idle_transaction_timeout"

    @with_and_without_key
    def test_ignored_deadlock_is_not_confirmed(self):
        """InnoDB rolls back the transaction that has changed fewer rows."""
        self.database.rows("DROP TABLE IF EXISTS accounts; CREATE TABLE accounts (id int PRIMARY KEY)")
        inserts = [catch(sql(f"INSERT INTO accounts VALUES ({account})")) for account in (200, 1)]
        with subprocess.Popen(self.database.client, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as other:
            rows = ",".join(f"({account})" for account in range(1, 101))
            print(f"BEGIN; INSERT INTO accounts VALUES {rows}; SELECT 1;", file=other.stdin, flush=True)
            other.stdout.readline()
            connection = self.send(transaction(once(self.pay, *inserts)), error_status=400)
            wait_until(self.database.has_lock_wait, "the handler waits")
            other.communicate("INSERT INTO accounts VALUES (200);")
        self.assert_replaced(connection.receive())
        self.assert_retry_executes()


class OnMysql(OnMariadb):
    idle_timeout = "@@wait_timeout"
