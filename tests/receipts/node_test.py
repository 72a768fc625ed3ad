"""Runs the conformance cases on the Node.js file with each library, and tests what is specific to that file."""

import unittest

import pytest

from tests.harness.pgbouncer import PgBouncer
from tests.harness.relay import Relay
from tests.harness.waiting import let_time_pass, wait_until
from tests.receipts.conformance import OnMariadb, OnMysql, OnPostgres
from tests.receipts.examples import FromExample
from tests.receipts.probe import (ROLLBACK, TABLE, action, catch, has_response, once, query, transaction,
                                  with_and_without_key)

pytestmark = [pytest.mark.full, pytest.mark.needs("node")]

POOL_SIZE = 10


class Node(FromExample):
    has_parallel = True
    confirms_without_key = False

    def test_confirmation_fails_inside_the_transaction(self):
        """With Sequelize, a statement for the pool joins the implicit transaction."""
        for confirm in (action("confirm"), action("confirm", pool=True)):
            for call in (self.pay_once, transaction(self.pay_once)):
                self.assert_replaced(self.attempt(transaction(call, catch(confirm), ROLLBACK)))
                self.assert_response(self.attempt(transaction(call, confirm), error_status=503), 503, None)
        self.assert_retry_executes()

    def fill_pool(self, *later_actions):
        """Returns the statuses of requests that hold all connections together, and then perform `later_actions`."""
        gate, connections = self.gate(), []
        for _ in range(POOL_SIZE):
            self.new_operation()
            connections.append(self.send(transaction(self.pay_once, gate, *later_actions)))
        gate.wait(POOL_SIZE)
        gate.open()
        return {connection.receive().status for connection in connections}

    @with_and_without_key
    def test_confirmation_with_a_full_pool(self):
        start = len(self.service.log_text())
        self.assertEqual(self.fill_pool(), {201})
        self.assertNotIn("timed out", self.service.log_text()[start:])

    def test_committed_request_without_a_key_does_not_wait_for_the_pool(self):
        self.keyed = False
        first_gate, is_queued, second_gate = self.gate(), self.gate(), self.gate()
        is_queued.open()
        first = [self.send(transaction(self.pay_once, first_gate)) for _ in range(POOL_SIZE)]
        first_gate.wait(POOL_SIZE)
        second = [self.send(is_queued, transaction(self.pay_once, second_gate)) for _ in range(POOL_SIZE)]
        is_queued.wait(POOL_SIZE)
        for gate, connections in ((first_gate, first), (second_gate, second)):
            gate.open()
            self.assertEqual({connection.receive().status for connection in connections}, {201})
        self.assert_rows(2 * POOL_SIZE, 0)

    def test_request_without_a_key_does_not_use_the_table(self):
        self.keyed = False
        self.database.rows(f"ALTER TABLE {TABLE} RENAME TO renamed")
        response = self.attempt()
        self.database.rows(f"ALTER TABLE renamed RENAME TO {TABLE}")
        self.assert_response(response, 201, None)
        self.assert_rows(1, 0)

    def test_early_confirmation_does_not_deadlock_a_full_pool(self):
        self.assertEqual(self.fill_pool(action("confirm", pool=True)), {500})
        self.assert_retry_executes()

    @with_and_without_key
    def test_overlapping_call_does_not_end_the_transaction_of_a_running_function(self):
        gate, has_paid = self.gate(), self.gate()
        has_paid.open()
        first = once(gate, action("sleep", milliseconds=200), catch(self.pay), has_paid)
        connection = self.send(transaction(action("parallel", first, action("retry", gate, once()))), error_status=400)
        gate.wait(2)
        gate.open()
        self.assert_replaced(connection.receive())
        has_paid.wait()
        self.assert_retry_executes()

    @with_and_without_key
    def test_value_that_cannot_be_serialized_rolls_back(self):
        response = self.attempt(transaction(catch(once(self.pay, action("bigint")))), status=400)
        self.assert_response(response, 400, "not-saved")
        self.assert_retry_executes()

    @with_and_without_key
    def test_response_inside_the_transaction_is_replaced(self):
        for plan in ({}, {"stream": True}, {"write_head": True}):
            self.new_operation()
            self.assert_replaced(self.attempt(transaction(self.pay_once, action("respond")), **plan))
            wait_until(self.count_payments, "the handler continues and commits")

    def test_call_after_the_response_fails(self):
        self.assert_response(self.attempt(action("respond"), transaction(self.pay_once)), 201, None)
        wait_until(lambda: "must precede the response" in self.service.log_text(), "the call fails")
        self.assert_rows(0, 0)


class Knex(Node):
    @with_and_without_key
    def test_call_with_the_arguments_of_version_1_1_fails(self):
        self.assert_response(self.attempt(transaction(action("old-once", self.pay))), 500, None)
        self.assertIn("pass a query function and the response", self.service.log_text())
        self.assert_rows(0, 0)

    def test_write_head(self):
        self.assert_replaced(self.attempt(transaction(self.pay_once, ROLLBACK), write_head=True))
        self.assert_response(self.attempt(write_head=True), 201, "committed")

    def test_handler_of_the_readme(self):
        self.assert_saved(*(self.attempt(target="/readme", reference=self.operation) for _ in range(2)))

    def test_transaction_without_a_callback(self):
        """Knex does not reject the promise of commit() if the commit fails."""
        self.assert_replaced(self.lose_commit("request", lambda *actions: action("knex-transaction", *actions)))
        self.assert_response(self.attempt(action("knex-transaction", self.pay_once)), 201, "committed")
        self.assert_rows(1, 1)


class WithPgDriver(OnPostgres):
    def test_service_survives_an_error_at_the_end_of_the_handshake(self):
        """Several libraries add their error listener only after pg has parsed all data from the same read.

        Every connection of the pool fails, so the test also detects a leak after a failed BEGIN."""
        self.database.rows("CREATE ROLE delayed SUPERUSER LOGIN")
        relay = Relay(self.database.port, delay=0.1)  # The delay combines the handshake and the error in one read.
        self.addCleanup(relay.stop)
        service = self.another_instance(DATABASE_URL=self.database.url(relay.port).replace("postgres@", "delayed@"))

        self.database.rows("ALTER ROLE delayed SET idle_session_timeout = '1ms'")
        relay.cut()
        relay.restore()
        for _ in range(2):  # The first round can still use a connection that the relay has reset.
            for connection in [self.send(service=service) for _ in range(POOL_SIZE)]:
                response = connection.receive()
                self.assertEqual(response and response.status, 500, service.log_text()[-2000:])

        self.database.rows("ALTER ROLE delayed RESET idle_session_timeout")
        wait_until(lambda: self.attempt(service=service).status == 201, "the service reconnects")
        self.assert_rows(1, 1)


class ExpressPostgres(WithPgDriver, Knex, unittest.TestCase):
    pass


@pytest.mark.needs("mariadbd")
class ExpressMariadb(OnMariadb, Knex, unittest.TestCase):
    pass


@pytest.mark.needs("mariadbd")
class ExpressMysql(OnMysql, Knex, unittest.TestCase):
    pass


class PgPostgres(WithPgDriver, Node, unittest.TestCase):
    pass


class PrismaPostgres(WithPgDriver, Node, unittest.TestCase):
    def pay_out_from_locked_account(self, enclose, await_timeout, service=None):
        """Sends a debit with a nested payout while the account is locked, and retries it after the lock has ended.

        Returns the balance, which starts at 100, and the number of payouts."""
        account = self.operation
        self.database.rows("CREATE TABLE IF NOT EXISTS accounts (id text PRIMARY KEY, balance int);"
                           "CREATE TABLE IF NOT EXISTS payouts (id serial PRIMARY KEY, account_id text);"
                           f"INSERT INTO accounts VALUES ('{account}', 100)")
        handler = enclose(once(action("prisma-nested-write", account=account)))
        with self.database.transaction(f"UPDATE accounts SET balance = balance WHERE id = '{account}'"):
            connection = self.send(handler, service=service)
            wait_until(self.database.has_lock_wait, "the handler waits")
            await_timeout(connection)
        self.assert_response(connection.receive(), 500, None)
        self.assert_response(self.attempt(handler, service=service), 201, "committed")
        (balance, payouts), = self.database.rows(
            f"SELECT balance, (SELECT count(*) FROM payouts WHERE account_id = '{account}') "
            f"FROM accounts WHERE id = '{account}'")
        return int(balance), int(payouts)

    def assert_one_payout(self, service=None):
        def await_response(connection):
            wait_until(lambda: has_response(connection), "the statement timeout expires", 60)

        self.assertEqual(self.pay_out_from_locked_account(transaction, await_response, service), (0, 1))

    def test_nested_write_that_waits_for_a_lock_pays_once(self):
        self.assert_one_payout()

    def test_control_with_the_default_timeout_pays_twice(self):
        result = self.pay_out_from_locked_account(lambda call: action("prisma-default-transaction", call),
                                                  lambda _: let_time_pass(7, "Prisma's timeout of 5 seconds expires"))
        self.assertEqual(result, (0, 2))

    @pytest.mark.needs("pgbouncer")
    def test_timeouts_apply_through_pgbouncer_and_end_with_the_transaction(self):
        pooler = PgBouncer(self.database.server, pool=1)
        self.addCleanup(pooler.remove)
        service = self.another_instance(DATABASE_URL=self.database.url(pooler.start().port))
        self.assert_one_payout(service)
        self.keyed = False
        timeouts = query("SELECT current_setting('statement_timeout') || ' ' || "
                         "current_setting('idle_in_transaction_session_timeout')")
        self.assertEqual(self.attempt(transaction(once(timeouts)), service=service).json(), {"value": "5s 1min"})
        self.assertEqual(self.attempt(timeouts, service=service).json(), {"value": "0 0"})

    def test_name_of_the_table_must_include_the_schema(self):
        self.database.rows("CREATE SCHEMA shop; CREATE TABLE shop.payments (LIKE payments INCLUDING ALL);"
                           f"CREATE TABLE shop.receipts (LIKE {TABLE} INCLUDING ALL)")
        for table, statuses in (("receipts", [500, 500]), ("shop.receipts", [201, 201])):
            service = self.another_instance(PROBE_PRISMA_SCHEMA="shop", RECEIPTS_TABLE=table)
            options = {"service": service, "target": "/payments", "reference": self.operation, "amount": 1}
            self.assertEqual([self.attempt(**options).status for _ in statuses], statuses)
        self.assertEqual(self.database.rows("SELECT reference FROM shop.payments"), [[self.operation]])


class DrizzlePostgres(WithPgDriver, Node, unittest.TestCase):
    pass


class TypeormPostgres(WithPgDriver, Node, unittest.TestCase):
    pass


@pytest.mark.needs("mariadbd")
class TypeormMariadb(OnMariadb, Node, unittest.TestCase):
    pass


@pytest.mark.needs("mariadbd")
class TypeormMysql(OnMysql, Node, unittest.TestCase):
    pass


class SequelizePostgres(WithPgDriver, Node, unittest.TestCase):
    pass


@pytest.mark.needs("mariadbd")
class SequelizeMariadb(OnMariadb, Node, unittest.TestCase):
    pass


@pytest.mark.needs("mariadbd")
class SequelizeMysql(OnMysql, Node, unittest.TestCase):
    pass
