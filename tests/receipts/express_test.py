"""Runs the conformance cases on the Express example, and tests what is specific to Express and Knex."""

import unittest

import pytest

from conformance import OnMariadb, OnPostgres
from examples import FromExample
from harness.waiting import wait_until
from probe import ROLLBACK, action, transaction, with_and_without_key

pytestmark = [pytest.mark.full, pytest.mark.needs("node")]


class Express(FromExample):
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

    def test_write_head(self):
        self.assert_replaced(self.attempt(transaction(self.pay_once, ROLLBACK), write_head=True))
        self.assert_response(self.attempt(write_head=True), 201, "committed")

    @with_and_without_key
    def test_transaction_without_a_callback(self):
        """Knex does not reject the promise of commit() if the commit fails."""
        self.assert_replaced(self.lose_commit("request", lambda *actions: action("explicit-transaction", *actions)))
        self.assert_response(self.attempt(action("explicit-transaction", self.pay_once)), 201, "committed")
        self.assert_rows(1, 1)


@pytest.mark.needs("mariadbd")
class ExpressMariadb(OnMariadb, Express, unittest.TestCase):
    pass


class ExpressPostgres(OnPostgres, Express, unittest.TestCase):
    pass
