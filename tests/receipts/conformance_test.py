"""Runs the same cases against each middleware in deploy/examples/receipts, without the proxy.

The files in `probes` add POST /probe to the examples. Its handler applies the members of the JSON body in this order:

    reference     Insert a payment.
    sql           Run these statements, and ignore their errors.
    gate          Create this file, and wait until the test deletes it.
    error         Raise an exception that becomes 404 (not-found), 302 (redirect) or 500 (unhandled).
    stream        Stream a response.
    status, body  Respond with this status, this hexadecimal body, a Location and two cookies.
"""

import contextlib
import datetime
import json
import os
import select
import socket
import subprocess
import unittest
import uuid

import pytest

from harness.http import request_bytes
from harness.relay import Relay
from harness.waiting import wait_until
from stacks import AUTHORIZATION, STACKS, Service, temporary_directory


class CommitRelay(Relay):
    """Resets the connection at the next COMMIT. `lose` selects what is lost: 'request' or 'reply'."""

    lose = _committing = None

    def _forward(self, sock):
        with contextlib.suppress(OSError):
            if self.lose and b"COMMIT" in sock.recv(4096, socket.MSG_PEEK).replace(b"COMMITTED", b""):
                self._committing, self.lose = sock if self.lose == "request" else self._peers[sock], None
        return self._drop(sock) if sock is self._committing else super()._forward(sock)


class Conformance:
    """The cases for every stack. The name of the test class selects the stack."""

    @classmethod
    def setUpClass(cls):
        resources = cls.enterClassContext(contextlib.ExitStack())
        framework, database = STACKS[cls.__name__]
        cls.directory, cls.database = temporary_directory(resources), database(resources)
        cls.relay = cls.database.port and CommitRelay(cls.database.port)
        cls.service = Service(resources, framework, cls.database.url(cls.relay and cls.relay.port), probe=True)

    def setUp(self):
        self.new_operation()

    def new_operation(self):
        self.operation = uuid.uuid4().hex

    def send(self, fields=None, target="/probe", **plan):
        """Sends an attempt of the current operation, and returns its connection."""
        fields = fields or [AUTHORIZATION, ("Idempotency-Operation", self.operation)]
        plan = {"reference": self.operation, "sql": [], "gate": "", "error": "", "stream": False, "status": 201,
                "body": uuid.uuid4().hex, **plan}
        connection = self.enterContext(self.service.connect())
        connection.send(request_bytes("POST", target, [*fields, ("Content-Type", "application/json")],
                                      json.dumps(plan).encode()))
        return connection

    def attempt(self, **options):
        return self.send(**options).receive()

    def pause_attempt(self, **plan):
        """Starts an attempt that waits in its handler. Returns its connection and a function that resumes it."""
        gate = f"{self.directory}/{self.operation}"
        connection = self.send(gate=gate, **plan)
        wait_until(lambda: os.path.exists(gate), "the handler runs")
        return connection, lambda: os.remove(gate)

    def overlap(self, **plan):
        """Sends a second attempt while the first is in its handler, and returns both responses."""
        first, resume = self.pause_attempt(**plan)
        second = self.send()
        if self.database.port:
            wait_until(self.database.has_lock_wait, "the second attempt waits")
        responded, _, _ = select.select([first.sock, second.sock], [], [], 0.3)  # SQLite does not report a wait.
        resume()
        self.assertEqual(responded, [])
        return first.receive(), second.receive()

    def assert_rows(self, payments, receipts):
        self.assertEqual(self.database.rows(
            f"SELECT (SELECT count(*) FROM payments WHERE reference = '{self.operation}'), "
            f"(SELECT count(*) FROM receipts WHERE id = '{self.operation}')"), [[str(payments), str(receipts)]])

    def assert_response(self, response, status, *confirmations):
        self.assertEqual(response.status, status, self.service.log_text()[-2000:])
        self.assertIn(response.get("Idempotency-Receipt"), confirmations)

    def assert_saved(self, first, second):
        def content(response):
            return response.body, sorted(line for line in response.end_to_end() if line[:5].lower() != b"date:")

        self.assert_response(second, first.status, "committed")
        self.assertEqual(content(second), content(first))
        self.assert_rows(1, 1)

    def assert_retry_executes(self):
        self.assert_rows(0, 0)
        self.assert_response(self.attempt(), 201, "committed")
        self.assert_rows(1, 1)

    def assert_failed_commit(self, response):
        self.assert_response(response, 500, None)
        self.assertEqual(response.all("Set-Cookie") + response.all("Location"), [])

    def test_example_endpoint(self):
        self.assert_response(self.attempt(target="/payments"), 422, "rolled-back")
        first = self.attempt(target="/payments", amount=5)
        self.assert_response(first, 201, "committed")
        self.assert_saved(first, self.attempt(target="/payments", amount=5))

    def test_binary_body_and_cookies_are_saved(self):
        body = bytes(range(256)) * 150
        first = self.attempt(body=body.hex())
        self.assertEqual(first.body, body)
        self.assertEqual([cookie.strip().split("=")[0] for cookie in first.all("Set-Cookie")], ["first", "second"])
        self.assert_saved(first, self.attempt())

    def test_empty_response_and_redirect_are_saved(self):
        for status in (204, 303):
            self.new_operation()
            first = self.attempt(status=status, body="")
            self.assert_response(first, status, "committed")
            self.assert_saved(first, self.attempt())

    def test_authentication_precedes_the_saved_response(self):
        self.assert_response(self.attempt(), 201, "committed")
        fields = [("Authorization", "Bearer wrong"), ("Idempotency-Operation", self.operation)]
        self.assert_response(self.attempt(fields=fields), 401, None)

    def test_request_without_the_header_always_executes(self):
        before = self.database.rows("SELECT count(*) FROM receipts")
        for _ in range(2):
            self.assert_response(self.attempt(fields=[AUTHORIZATION]), 201, None)
        self.assert_rows(2, 0)
        self.assertEqual(self.database.rows("SELECT count(*) FROM receipts"), before)

    def test_error_status_rolls_back(self):
        for status in (400, 402, 503):
            response = self.attempt(status=status, body=b"declined".hex())
            self.assert_response(response, status, "rolled-back")
            self.assertEqual(response.body, b"declined")
        self.assert_retry_executes()

    def test_exception_rolls_back_whatever_its_response(self):
        self.assert_response(self.attempt(error="not-found"), 404, "rolled-back")
        self.assert_response(self.attempt(error="redirect"), 302, "rolled-back", None)
        self.assert_response(self.attempt(error="unhandled"), 500, "rolled-back", None)
        self.assert_retry_executes()

    def test_streamed_response_is_refused(self):
        response = self.attempt(stream=True)
        self.assert_response(response, 500, "rolled-back", None)
        self.assertNotIn(b"first part", response.body)
        wait_until(lambda: "cannot hold a streamed response" in self.service.log_text(), "the log has the reason")
        self.assert_retry_executes()

    def test_ignored_database_error(self):
        """PostgreSQL aborts the transaction, and then accepts COMMIT. The other databases undo only the statement."""
        response = self.attempt(sql=["INSERT INTO payments (reference, amount) VALUES (NULL, 1)"])
        if isinstance(self, OnPostgres):
            self.assert_failed_commit(response)
            self.assert_retry_executes()
        else:
            self.assert_response(response, 201, "committed")
            self.assert_saved(response, self.attempt())

    def test_transaction_that_ended_early_is_not_confirmed(self):
        self.assert_failed_commit(self.attempt(sql=["ROLLBACK"]))
        self.assert_retry_executes()

    def test_receipt_without_a_response_prevents_another_execution(self):
        self.attempt(sql=["COMMIT"], status=503)
        self.assert_response(self.attempt(), 500, None)
        self.assert_rows(1, 1)

    def test_failed_insert_is_not_confirmed(self):
        self.database.rows("ALTER TABLE receipts RENAME TO renamed")
        response = self.attempt()
        self.database.rows("ALTER TABLE renamed RENAME TO receipts")
        self.assert_response(response, 500, None)
        self.assert_retry_executes()

    def test_overlapping_attempt_receives_the_first_response(self):
        self.assert_saved(*self.overlap())

    def test_overlapping_attempt_executes_if_the_first_rolls_back(self):
        first, second = self.overlap(status=503)
        self.assert_response(first, 503, "rolled-back")
        self.assert_response(second, 201, "committed")
        self.assert_saved(second, self.attempt())

    def test_disconnect_during_the_handler(self):
        connection, resume = self.pause_attempt()
        connection.reset()
        second = self.send()
        resume()
        self.assert_saved(second.receive(), self.attempt())

    def test_crash_during_the_handler(self):
        self.pause_attempt()
        self.service.kill()
        self.service.start()
        self.assert_retry_executes()

    def test_only_old_receipts_are_deleted(self):
        self.attempt()
        for days, receipts in ((29, 1), (31, 0)):
            created = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(days)
            self.database.rows(f"UPDATE receipts SET created_at = '{created:%F %T}' WHERE id = '{self.operation}'")
            self.service.run_command("prune")
            self.assert_rows(1, receipts)


class WithDeferredConstraints(Conformance):
    def test_rejected_commit(self):
        self.database.rows("CREATE TABLE refunds (payment int REFERENCES payments (id) DEFERRABLE INITIALLY DEFERRED)")
        self.assert_failed_commit(self.attempt(sql=["INSERT INTO refunds VALUES (-1)"]))
        self.assert_retry_executes()


class WithDatabaseServer(Conformance):
    def test_lost_commit(self):
        self.relay.lose = "request"
        self.assert_failed_commit(self.attempt())
        self.assert_retry_executes()

    def test_lost_reply_to_the_commit(self):
        self.relay.lose = "reply"
        self.assert_failed_commit(self.attempt(body=b"first".hex()))
        retry = self.attempt()
        self.assert_response(retry, 201, "committed")
        self.assertEqual(retry.body, b"first")
        self.assert_rows(1, 1)


class OnPostgres(WithDeferredConstraints, WithDatabaseServer):
    pass


class DjangoSqlite(WithDeferredConstraints, unittest.TestCase):
    pass


@pytest.mark.full
class DjangoPostgres(OnPostgres, unittest.TestCase):
    pass


@pytest.mark.full
class FastapiPostgres(OnPostgres, unittest.TestCase):
    def test_session_cannot_commit_after_its_rollback(self):
        self.assert_failed_commit(self.attempt(rollback_first=True))
        self.assert_retry_executes()


@pytest.mark.full
class ExpressMariadb(WithDatabaseServer, unittest.TestCase):
    def test_write_after_an_ignored_deadlock_is_not_committed(self):
        """InnoDB rolls back the transaction that has changed fewer rows."""
        self.database.rows("CREATE TABLE accounts (id int PRIMARY KEY)")
        with subprocess.Popen(self.database.client, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as other:
            print("BEGIN; INSERT INTO accounts SELECT seq FROM seq_1_to_100; SELECT 1;", file=other.stdin, flush=True)
            other.stdout.readline()
            connection = self.send(sql=["INSERT INTO accounts VALUES (200)", "INSERT INTO accounts VALUES (1)",
                                        f"INSERT INTO payments (reference, amount) VALUES ('{self.operation}', 1)"])
            wait_until(self.database.has_lock_wait, "the handler waits")
            other.communicate("INSERT INTO accounts VALUES (200);")
        self.assert_failed_commit(connection.receive())
        self.assertIn("ER_LOCK_DEADLOCK", self.service.log_text())
        self.assert_retry_executes()


@pytest.mark.full
class ExpressPostgres(OnPostgres, unittest.TestCase):
    def test_response_through_the_request_object_is_committed(self):
        self.assert_response(self.attempt(through_request=True), 201, "committed")
        self.assert_rows(1, 1)


@pytest.mark.full
class GoSqlite(WithDeferredConstraints, unittest.TestCase):
    pass


@pytest.mark.full
class GoPostgres(OnPostgres, unittest.TestCase):
    pass
