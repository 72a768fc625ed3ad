"""Runs the conformance cases on the Node.js file with each library, and tests what is specific to that file."""

import re
import unittest

import pytest

from tests.harness.relay import Relay
from tests.harness.waiting import wait_until
from tests.receipts.conformance import OnMariadb, OnMysql, OnPostgres
from tests.receipts.examples import FromExample
from tests.receipts.probe import ROLLBACK, action, catch, once, transaction, with_and_without_key
from tests.receipts.stacks import EXAMPLES, PROBES

pytestmark = [pytest.mark.full, pytest.mark.needs("node")]

POOL_SIZE = 10


class Readme(unittest.TestCase):
    def test_query_functions_are_those_of_the_tests(self):
        def definitions(*paths):
            return [text.split() for path in paths for text in re.findall(r"const via = [^;]+", path.read_text())]

        documented = definitions(EXAMPLES / "README.md")
        self.assertEqual(len(documented), 6)
        self.assertCountEqual(documented, definitions(PROBES / "node/libraries.js", EXAMPLES / "express/app.js"))


class Node(FromExample):
    has_parallel = True

    @with_and_without_key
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

    @with_and_without_key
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
    pass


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
