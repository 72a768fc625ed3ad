"""Tests a service's part of the receipt protocol through HTTP and SQL, without the proxy.

deploy/docs/reference/receipts.md defines the protocol, the probe endpoints that a service adds for these tests, and the
command that tests another implementation. The files in `probes` add the endpoints to the examples.
"""

import contextlib
import datetime
import functools
import json
import os
import pathlib
import select
import signal
import socket
import subprocess
import sys
import unittest
import uuid

import pytest

from harness.http import request_bytes
from harness.relay import Relay
from harness.waiting import wait_until
from stacks import (AUTHORIZATION, EXAMPLES, PROBE_MODULES, STACKS, Example, Mariadb, Postgresql, Service, Sqlite,
                    temporary_directory)

# This number of concurrent requests exceeds the threads and the pooled connections of every example.
MANY = 30
LOGGED_OUT = [AUTHORIZATION, ("Probe-Login", "expired")]
PLAN = {"before": [], "inner": "", "hook": "", "hook_fails": False, "sql": [], "gate": "", "error": "", "stream": False,
        "status": 201}


class CommitRelay(Relay):
    """Resets the connection at the next COMMIT. `lose` selects what is lost: 'request' or 'reply'."""

    lose = _committing = None

    def _forward(self, sock):
        with contextlib.suppress(OSError):
            if self.lose and b"COMMIT" in sock.recv(4096, socket.MSG_PEEK).replace(b"COMMITTED", b""):
                self._committing, self.lose = sock if self.lose == "request" else self._peers[sock], None
        return self._drop(sock) if sock is self._committing else super()._forward(sock)


def with_and_without_key(test):
    """Runs a test twice. Without a key, the assertions expect no receipt and no Idempotency-Receipt header."""
    @functools.wraps(test)
    def run_twice(self):
        for self.keyed in (True, False):
            with self.subTest(keyed=self.keyed):
                self.new_operation()
                test(self)

    return run_twice


def requires(**plan):
    """Skips a test if another implementation responds to `plan` with 501. The examples never skip a test."""
    def decorate(test):
        @functools.wraps(test)
        def run_if_supported(self):
            if isinstance(self, FromCommand) and self.attempt(**plan).status == 501:
                self.skipTest("the framework does not have this feature")
            test(self)

        return run_if_supported

    return decorate


def has_response(connection, seconds=0):
    return bool(select.select([connection.sock], [], [], seconds)[0])


class Probe:
    """Starts a service and its database, and sends requests to the probe endpoints."""

    keyed = True
    after_exception = ("rolled-back",)  # the permitted values of Idempotency-Receipt if an exception becomes a 4xx

    @classmethod
    def setUpClass(cls):
        resources = cls.enterClassContext(contextlib.ExitStack())
        cls.directory, cls.database = temporary_directory(resources), cls.database_class()(resources)
        cls.relay = cls.database.port and CommitRelay(cls.database.port)
        cls.service = cls.start_service(resources, cls.database.url(cls.relay and cls.relay.port))

    def setUp(self):
        self.new_operation()

    def new_operation(self):
        self.operation = uuid.uuid4().hex

    def another_instance(self, **environment):
        return self.service.another_instance(self.enterContext(contextlib.ExitStack()), **environment)

    def send(self, fields=(AUTHORIZATION,), target="/probe", service=None, **plan):
        """Sends an attempt of the current operation, and returns its connection."""
        fields = [*fields, ("Content-Type", "application/json")]
        if self.keyed:
            fields.append(("Idempotency-Operation", self.operation))
        plan = {**PLAN, "reference": self.operation, "body": uuid.uuid4().hex, **plan}
        connection = self.enterContext((service or self.service).connect())
        connection.send(request_bytes("POST", target, fields, json.dumps(plan).encode()))
        return connection

    def attempt(self, **options):
        return self.send(**options).receive()

    def pause_attempt(self, **options):
        """Starts an attempt that waits in its handler. Returns its connection and a function that resumes it."""
        gate = pathlib.Path(self.directory, uuid.uuid4().hex)
        self.addCleanup(gate.unlink, missing_ok=True)
        connection = self.send(gate=str(gate), **options)
        wait_until(gate.exists, "the handler runs")
        return connection, gate.unlink

    def overlap(self, service=None, **plan):
        """Sends a second attempt while the first is in its handler, and returns both responses."""
        def try_overlap():
            self.new_operation()
            first, resume = self.pause_attempt(service=service, **plan)
            second = self.send(service=service)
            if self.database.port:
                wait_until(lambda: self.database.has_lock_wait() or has_response(second), "the second attempt waits")
            responded = has_response(second, 0 if self.database.port else 0.3)  # SQLite does not report a wait.
            self.assertFalse(has_response(first))
            resume()
            responses = first.receive(), second.receive()
            if self.database.port and responses[1].status == 503:  # On a slow machine, the wait can expire.
                return None
            self.assertFalse(responded)
            return responses

        return wait_until(try_overlap, "the second attempt waits for the end of the first")

    def duplicate_payment(self):
        """Returns a statement that violates the primary key of the payments."""
        return f"INSERT INTO payments SELECT * FROM payments WHERE reference = '{self.operation}'"

    def assert_rows(self, payments, receipts):
        self.assertEqual(self.database.rows(
            f"SELECT (SELECT count(*) FROM payments WHERE reference = '{self.operation}'), "
            f"(SELECT count(*) FROM receipts WHERE id = '{self.operation}')"),
            [[str(payments), str(receipts if self.keyed else 0)]])

    def assert_response(self, response, status, *confirmations):
        self.assertEqual(response.status, status, self.service.log_text()[-2000:])
        self.assertIn(response.get("Idempotency-Receipt"), confirmations if self.keyed else [None])

    def assert_busy(self, response):
        self.assert_response(response, 503, None)
        self.assertEqual(response.get("Retry-After"), "1")

    def assert_saved(self, first, second):
        def content(response):
            per_request = (b"date:", b"x-request-id:", b"x-runtime:")  # The server adds these outside the wrapper.
            return response.body, sorted(line for line in response.end_to_end()
                                         if not line.lower().startswith(per_request))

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


class Conformance(Probe):
    """The cases for every service and database."""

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

    def test_operation_id_of_128_characters(self):
        self.operation = f"{self.operation}:".ljust(128, "x")
        self.assert_saved(self.attempt(), self.attempt())

    def test_key_changes_only_the_receipt_header(self):
        def content(response):
            names = {name.lower() for name, _ in response.pairs()}
            return response.status, response.body, names - {b"idempotency-receipt"}

        for status in (201, 303, 422, 503):
            self.new_operation()
            self.keyed = True
            with_key = self.attempt(status=status, body="00ff")
            self.keyed = False
            self.assertEqual(content(self.attempt(status=status, body="00ff")), content(with_key))

    def test_authentication_precedes_the_saved_response(self):
        self.assert_response(self.attempt(), 201, "committed")
        self.assert_response(self.attempt(fields=[("Authorization", "Bearer wrong")]), 401, None)
        self.assert_response(self.attempt(fields=LOGGED_OUT), 302, None)

    @with_and_without_key
    def test_login_redirect_is_not_saved(self):
        self.assert_response(self.attempt(fields=LOGGED_OUT), 302, None)
        self.assert_retry_executes()

    def test_request_without_the_header_always_executes(self):
        self.keyed = False
        before = self.database.rows("SELECT count(*) FROM receipts")
        for _ in range(2):
            self.assert_response(self.attempt(), 201, None)
        self.assert_rows(2, 0)
        self.assertEqual(self.database.rows("SELECT count(*) FROM receipts"), before)

    @with_and_without_key
    def test_returned_4xx_commits_its_writes_without_a_receipt(self):
        """The payments represent a count of wrong PINs."""
        for count, status in enumerate((400, 403, 499), 1):
            response = self.attempt(status=status, body=b"wrong PIN".hex())
            self.assert_response(response, status, "not-saved")
            self.assertEqual(response.body, b"wrong PIN")
            self.assert_rows(count, 0)
        self.assert_response(self.attempt(), 201, "committed")
        self.assert_rows(4, 1)

    @with_and_without_key
    def test_returned_5xx_rolls_back(self):
        for status in (500, 503):
            response = self.attempt(status=status, body=b"unavailable".hex())
            self.assert_response(response, status, "rolled-back")
            self.assertEqual(response.body, b"unavailable")
        self.assert_retry_executes()

    @with_and_without_key
    def test_exception_rolls_back_whatever_its_response(self):
        self.assert_response(self.attempt(error="not-found"), 404, *self.after_exception)
        self.assert_response(self.attempt(error="redirect"), 302, "rolled-back", None)
        self.assert_response(self.attempt(error="unhandled"), 500, "rolled-back", None)
        self.assert_retry_executes()

    @with_and_without_key
    def test_streamed_response_is_refused(self):
        response = self.attempt(stream=True)
        self.assert_response(response, 500, "rolled-back", None)
        self.assertNotIn(b"first part", response.body)
        self.assert_retry_executes()

    @with_and_without_key
    def test_ignored_database_error(self):
        """PostgreSQL aborts the transaction, and then accepts COMMIT. The other databases undo only the statement."""
        response = self.attempt(sql=[self.duplicate_payment()])
        if isinstance(self.database, Postgresql):
            self.assert_failed_commit(response)
            self.assert_retry_executes()
        else:
            self.assert_response(response, 201, "committed")
            self.assert_rows(1, 1)
            if self.keyed:
                self.assert_saved(response, self.attempt())

    @with_and_without_key
    def test_4xx_after_a_caught_database_error_is_returned(self):
        response = self.attempt(sql=[self.duplicate_payment()], status=409, body=b"exists".hex())
        aborted = isinstance(self.database, Postgresql)
        self.assert_response(response, 409, "rolled-back" if aborted else "not-saved")
        self.assertEqual(response.body, b"exists")
        self.assert_rows(0 if aborted else 1, 0)

    @with_and_without_key
    def test_transaction_that_ended_early_is_not_confirmed(self):
        self.assert_failed_commit(self.attempt(sql=["ROLLBACK"]))
        self.assert_response(self.attempt(sql=["ROLLBACK"], status=409), 409, "rolled-back")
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

    def test_overlapping_attempt_executes_after_a_4xx(self):
        first, second = self.overlap(status=403)
        self.assert_response(first, 403, "not-saved")
        self.assert_response(second, 201, "committed")
        self.assert_rows(2, 1)

    @with_and_without_key
    def test_concurrent_handlers_read_and_then_write(self):
        """The wrapper must need only one pooled connection. On SQLite, it must take the write lock first."""
        connections = []
        for _ in range(MANY):
            self.new_operation()
            connections.append(self.send(before=["SELECT count(*) FROM payments"] * 10))
        for connection in connections:
            self.assert_response(connection.receive(), 201, "committed")

    def test_get_does_not_wait_for_a_writer(self):
        connection, resume = self.pause_attempt()
        self.assert_response(self.service.request("GET", "/probe", [AUTHORIZATION]), 200, None)
        resume()
        self.assert_response(connection.receive(), 201, "committed")

    def test_disconnect_during_the_handler(self):
        connection, resume = self.pause_attempt()
        connection.reset()
        second = self.send()
        resume()
        response = second.receive()
        if self.database.port and response.status == 503:  # On a slow machine, the wait can expire.
            response = self.attempt()
        self.assert_saved(response, self.attempt())

    def test_crash_during_the_handler(self):
        self.pause_attempt()
        self.service.kill()
        self.service.start()
        self.assert_retry_executes()


class WithInnerTransactions(Probe):
    """The cases for a framework that can nest transactions."""

    @requires(inner="unused")
    @with_and_without_key
    def test_inner_transaction_is_a_savepoint(self):
        for status, confirmation, receipts in ((422, "not-saved", 0), (201, "committed", 1)):
            self.new_operation()
            self.assert_response(self.attempt(inner=self.operation, status=status), status, confirmation)
            self.assert_rows(1, receipts)


class WithHooks(Probe):
    """The cases for a framework that has after-commit hooks. A hook appends the member `body` to a file."""

    @property
    def hook(self):
        return f"{self.directory}/{self.operation}.hook"

    def assert_hooks(self, *bodies):
        def lines():
            return pathlib.Path(self.hook).read_text().split() if os.path.exists(self.hook) else []

        wait_until(lambda: set(bodies) <= set(lines()), "the hooks run")
        self.assertCountEqual(lines(), bodies)

    @requires(hook=os.devnull)
    @with_and_without_key
    def test_hook_runs_once_after_the_outer_commit(self):
        connection, resume = self.pause_attempt(hook=self.hook, body="01")
        self.assert_hooks()
        resume()
        self.assert_response(connection.receive(), 201, "committed")
        self.assert_hooks("01")
        if self.keyed:
            self.assert_response(self.attempt(hook=self.hook, body="02"), 201, "committed")
            self.assert_hooks("01")

    @requires(hook=os.devnull)
    @with_and_without_key
    def test_hook_runs_only_if_the_writes_commit(self):
        self.attempt(hook=self.hook, body="01", status=503)
        self.attempt(hook=self.hook, body="02", error="not-found")
        self.attempt(hook=self.hook, body="03", sql=["ROLLBACK"])
        if self.relay:
            self.relay.lose = "request"
            self.attempt(hook=self.hook, body="04")
        self.attempt(hook=self.hook, body="05", status=403)
        self.attempt(hook=self.hook, body="06")
        self.assert_hooks("05", "06")

    @requires(hook=os.devnull)
    @with_and_without_key
    def test_failed_hook_is_not_reported_as_a_rollback(self):
        response = self.attempt(hook=self.hook, hook_fails=True, body="01")
        self.assert_response(response, *((201, "committed") if response.status == 201 else (500, None)))
        self.assert_hooks("01")
        self.assert_rows(1, 1)
        if self.keyed:
            self.assertEqual(self.attempt().body, b"\x01")


class WithDeferredConstraints(Conformance):
    @with_and_without_key
    def test_rejected_commit(self):
        self.database.rows("CREATE TABLE IF NOT EXISTS refunds "
                           "(payment int REFERENCES payments (id) DEFERRABLE INITIALLY DEFERRED)")
        for status in (201, 403):
            self.assert_failed_commit(self.attempt(sql=["INSERT INTO refunds VALUES (-1)"], status=status))
        self.assert_retry_executes()


class WithDatabaseServer(Conformance):
    """A subclass sets `lock_timeout` and `idle_timeout` to SQL expressions for these settings, in seconds."""

    @with_and_without_key
    def test_lost_commit(self):
        for status in (201, 403):
            self.relay.lose = "request"
            self.assert_failed_commit(self.attempt(status=status))
        self.assert_retry_executes()

    def test_lost_reply_to_the_commit(self):
        self.relay.lose = "reply"
        self.assert_failed_commit(self.attempt(body=b"first".hex()))
        retry = self.attempt()
        self.assert_response(retry, 201, "committed")
        self.assertEqual(retry.body, b"first")
        self.assert_rows(1, 1)

    def test_concurrent_attempts_with_a_4xx(self):
        responses = [connection.receive() for connection in [self.send(status=403) for _ in range(MANY)]]
        for response in responses:
            if response.status == 503:
                self.assert_busy(response)
            else:
                self.assert_response(response, 403, "not-saved")
        self.assert_rows(sum(response.status == 403 for response in responses), 0)

    def test_retries_for_a_frozen_instance_do_not_block_another(self):
        frozen, operation = self.another_instance(IDLE_TRANSACTION_SECONDS="600"), self.operation
        first, resume = self.pause_attempt(service=frozen)
        frozen.send_signal(signal.SIGSTOP)
        retries = [self.send() for _ in range(MANY)]
        self.new_operation()
        self.assert_retry_executes()
        for retry in retries:
            self.assert_busy(retry.receive())
        frozen.send_signal(signal.SIGCONT)
        resume()
        self.operation = operation
        self.assert_saved(first.receive(), self.attempt())

    @with_and_without_key
    def test_transaction_of_a_frozen_instance_expires(self):
        frozen = self.another_instance(IDLE_TRANSACTION_SECONDS="2")
        first, resume = self.pause_attempt(service=frozen)
        frozen.send_signal(signal.SIGSTOP)
        wait_until(lambda: not self.database.has_open_transaction(), "the database ends the transaction")
        self.assert_retry_executes()
        frozen.send_signal(signal.SIGCONT)
        resume()
        self.assert_failed_commit(first.receive())
        self.assert_rows(1, 1)
        self.new_operation()
        self.assert_response(self.attempt(service=frozen), 201, "committed")

    def test_retry_executes_if_an_instance_freezes_during_a_statement(self):
        """A driver can prepare a statement in a way that does not start PostgreSQL's idle timeout."""
        frozen, healthy = (self.another_instance(IDLE_TRANSACTION_SECONDS="2") for _ in range(2))
        with self.database.lock_payments():
            first = self.send(service=frozen)
            wait_until(self.database.count_table_waits, "the handler waits")
            frozen.send_signal(signal.SIGSTOP)
        wait_until(lambda: self.attempt(service=healthy).status == 201, "a retry executes")
        frozen.send_signal(signal.SIGCONT)
        self.assertEqual(first.receive().status, 500)
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_handler_has_the_idle_timeout_and_its_own_lock_timeout(self):
        self.assert_response(self.attempt(sql=[
            f"INSERT INTO payments (reference, amount) VALUES ('{self.operation}:{name}', {setting})"
            for name, setting in (("idle", self.idle_timeout), ("lock", self.lock_timeout))]), 201, "committed")
        self.assertEqual(
            self.database.rows(f"SELECT amount FROM payments WHERE reference LIKE '{self.operation}:%' ORDER BY id"),
            [["60"], *self.database.rows(f"SELECT {self.lock_timeout}")])

    @with_and_without_key
    def test_timeouts_do_not_remain_on_pooled_connections(self):
        query = f"SELECT concat({self.idle_timeout}, ' ', {self.lock_timeout})"
        (expected,), = self.database.rows(query)
        for plan in ({"status": 403}, {"status": 503}, {"error": "not-found"}, {}, {}):
            self.attempt(**plan)
            for _ in range(MANY):
                self.assertEqual(self.attempt(target="/query", query=query).body.decode(), expected)


class OnPostgres(WithDeferredConstraints, WithDatabaseServer):
    lock_timeout = "(SELECT setting::int / 1000 FROM pg_settings WHERE name = 'lock_timeout')"
    idle_timeout = "(SELECT setting::int / 1000 FROM pg_settings WHERE name = 'idle_in_transaction_session_timeout')"

    @classmethod
    def start_service(cls, resources, url):
        cls.database.rows("ALTER DATABASE postgres SET lock_timeout = '100s'")  # The wrapper must not restore 0.
        return super().start_service(resources, url)

    def test_overlap_with_repeatable_read(self):
        """The snapshot of the second attempt does not contain the receipt."""
        self.database.rows("ALTER DATABASE postgres SET default_transaction_isolation = 'repeatable read'")
        self.addCleanup(self.database.rows, "ALTER DATABASE postgres RESET default_transaction_isolation")
        service = self.another_instance()
        first, resume = self.pause_attempt(service=service)
        second = self.send(service=service)
        wait_until(lambda: self.database.has_lock_wait() or has_response(second), "the second attempt waits")
        resume()
        saved, response = first.receive(), second.receive()
        if response.status == 503:
            self.assert_busy(response)
            response = self.attempt(service=service)
        self.assert_saved(saved, response)


class OnMariadb(WithDatabaseServer):
    lock_timeout, idle_timeout = "@@innodb_lock_wait_timeout", "@@idle_transaction_timeout"

    @with_and_without_key
    def test_write_after_an_ignored_deadlock_is_not_committed(self):
        """InnoDB rolls back the transaction that has changed fewer rows."""
        self.database.rows("CREATE OR REPLACE TABLE accounts (id int PRIMARY KEY)")
        with subprocess.Popen(self.database.client, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as other:
            print("BEGIN; INSERT INTO accounts SELECT seq FROM seq_1_to_100; SELECT 1;", file=other.stdin, flush=True)
            other.stdout.readline()
            connection = self.send(sql=["INSERT INTO accounts VALUES (200)", "INSERT INTO accounts VALUES (1)",
                                        f"INSERT INTO payments (reference, amount) VALUES ('{self.operation}', 1)"])
            wait_until(self.database.has_lock_wait, "the handler waits")
            other.communicate("INSERT INTO accounts VALUES (200);")
        self.assert_failed_commit(connection.receive())
        self.assertIn("LATEST DETECTED DEADLOCK", str(self.database.rows("SHOW ENGINE INNODB STATUS")))
        self.assert_retry_executes()


# --- Another implementation

COMMAND = os.environ.get("RECEIPTS_COMMAND")
DATABASE, CASES = {
    "postgresql": (Postgresql, OnPostgres),
    "mariadb": (Mariadb, OnMariadb),
    "sqlite": (Sqlite, WithDeferredConstraints),
}[os.environ.get("RECEIPTS_DATABASE", "postgresql")]


class FromCommand(Probe):
    after_exception = ("rolled-back", None)

    @classmethod
    def database_class(cls):
        return DATABASE

    @classmethod
    def start_service(cls, resources, url):
        return Service(resources, COMMAND, url)


class Port(CASES, WithInnerTransactions, WithHooks, FromCommand, unittest.TestCase):
    """Tests the service that the shell command in RECEIPTS_COMMAND starts."""

    __test__ = bool(COMMAND)


@pytest.mark.full
def test_command_for_another_implementation():
    """Runs the documented command from the folder of a service."""
    environment = {"RECEIPTS_DATABASE": "sqlite", "PYTHONPATH": PROBE_MODULES, "PYTHONDONTWRITEBYTECODE": "1",
                   "RECEIPTS_COMMAND": f"{sys.executable} app.py init; "
                                       f"{sys.executable} -m gunicorn --threads 8 -b 127.0.0.1:$PORT django_probe"}
    result = subprocess.run([sys.executable, "-m", "pytest", f"{__file__}::Port"], cwd=EXAMPLES / "django", check=False,
                            env={**os.environ, **environment}, capture_output=True, text=True)
    assert result.returncode == 0 and "skipped" not in result.stdout, result.stdout + result.stderr


# --- The examples

class FromExample(Probe):
    """The cases for the parts of an example that the protocol does not require. `stack` defaults to the class name."""

    stack = environment = None
    after_invalid_payment = "not-saved"

    @classmethod
    def database_class(cls):
        return STACKS[cls.stack or cls.__name__][1]

    @classmethod
    def start_service(cls, resources, url):
        return Example(resources, STACKS[cls.stack or cls.__name__][0], url, True, cls.environment)

    def test_example_endpoint(self):
        self.assert_response(self.attempt(target="/payments"), 422, self.after_invalid_payment)
        first = self.attempt(target="/payments", amount=5)
        self.assert_response(first, 201, "committed")
        self.assert_saved(first, self.attempt(target="/payments", amount=5))

    def test_log_explains_a_refused_stream(self):
        start = len(self.service.log_text())
        self.attempt(stream=True)
        wait_until(lambda: "cannot hold a streamed response" in self.service.log_text()[start:], "the reason is logged")

    def test_only_old_receipts_are_deleted(self):
        self.attempt()
        for days, receipts in ((29, 1), (31, 0)):
            created = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(days)
            self.database.rows(f"UPDATE receipts SET created_at = '{created:%F %T}' WHERE id = '{self.operation}'")
            self.service.run_command("prune")
            self.assert_rows(1, receipts)


class WithNestedHandlers(Probe):
    @with_and_without_key
    def test_handler_can_call_another_wrapped_handler(self):
        self.assert_response(self.attempt(target="/nested"), 201, "committed")
        self.assert_rows(1, 1)


class Django(WithInnerTransactions, WithHooks, FromExample):
    after_exception = (None,)  # Django creates this response after the decorator has returned.

    @with_and_without_key
    def test_transaction_that_is_marked_for_rollback(self):
        for cause in ("orm-error", "no-savepoint", "set-rollback"):
            self.assert_failed_commit(self.attempt(mark=cause))
            self.assert_response(self.attempt(mark=cause, status=409), 409, "rolled-back")
        self.assert_retry_executes()

    @with_and_without_key
    def test_deferred_response_is_rendered_before_the_commit(self):
        self.assert_response(self.attempt(render="fails"), 500, "rolled-back", None)
        self.assert_rows(0, 0)
        first = self.attempt(render="succeeds")
        self.assert_response(first, 201, "committed")
        self.assertEqual(first.json(), {"reference": self.operation})
        if self.keyed:
            self.assert_saved(first, self.attempt())


class DjangoSqlite(WithDeferredConstraints, Django, unittest.TestCase):
    def test_decorator_refuses_to_precede_the_authentication_of_a_class(self):
        for target in ("/misplaced/dispatch", "/misplaced/as-view"):
            start = len(self.service.log_text())
            self.assert_response(self.attempt(target=target), 500, None)
            self.assertIn("would precede", self.service.log_text()[start:])
        self.assert_rows(0, 0)


@pytest.mark.full
@pytest.mark.needs(modules=["psycopg2"])
class DjangoPostgres(OnPostgres, WithNestedHandlers, Django, unittest.TestCase):
    pass


@pytest.mark.full
@pytest.mark.needs(modules=["psycopg2"])
class DjangoClassWithAtomicRequests(OnPostgres, Django, unittest.TestCase):
    stack, environment = "DjangoPostgres", {"PROBE_VIEW": "class", "PROBE_ATOMIC_REQUESTS": "1"}


@pytest.mark.full
@pytest.mark.needs(modules=["rest_framework"])
class DjangoRestFramework(WithDeferredConstraints, Django, unittest.TestCase):
    stack, environment = "DjangoSqlite", {"PROBE_VIEW": "rest"}
    after_exception = ("rolled-back",)


@pytest.mark.full
@pytest.mark.needs(modules=["psycopg2", "rest_framework"])
class DjangoRestFrameworkWithAtomicRequests(OnPostgres, Django, unittest.TestCase):
    stack, environment = "DjangoPostgres", {"PROBE_VIEW": "rest", "PROBE_ATOMIC_REQUESTS": "1"}
    after_exception = ("rolled-back",)


@pytest.mark.full
@pytest.mark.needs(modules=["fastapi", "uvicorn"])
class FastapiPostgres(OnPostgres, WithInnerTransactions, WithHooks, WithNestedHandlers, FromExample, unittest.TestCase):
    after_invalid_payment = None  # FastAPI validates the request before it calls the endpoint.

    @with_and_without_key
    def test_session_cannot_commit_after_its_rollback(self):
        self.assert_failed_commit(self.attempt(rollback_first=True))
        self.assert_retry_executes()

    @with_and_without_key
    def test_dependency_with_oauth_scopes_shares_the_session(self):
        self.assert_response(self.attempt(target="/scoped"), 201, "committed")
        self.assert_rows(1, 1)
        self.assert_response(self.attempt(target="/scoped", fields=LOGGED_OUT), 302, None)

    @with_and_without_key
    def test_invalid_response_model_rolls_back(self):
        self.assert_response(self.attempt(target="/invalid-model"), 400, "rolled-back")
        self.assert_retry_executes()

    @with_and_without_key
    def test_background_task_can_commit_the_session(self):
        self.assert_response(self.attempt(target="/background"), 201, "committed")
        self.database.wait_for_row(f"SELECT 1 FROM payments WHERE reference = '{self.operation}'")


class Express(WithInnerTransactions, WithHooks, WithNestedHandlers, FromExample):
    def test_vary_of_earlier_middleware_is_kept(self):
        for _ in range(2):
            self.assertEqual(self.attempt().get("Vary"), "Origin, Accept")

    def test_response_through_the_request_object_is_committed(self):
        self.assert_response(self.attempt(through_request=True), 201, "committed")
        self.assert_rows(1, 1)

    @with_and_without_key
    def test_handler_that_rolls_back_the_knex_transaction(self):
        self.assert_failed_commit(self.attempt(knex_rollback=True))
        self.assert_response(self.attempt(knex_rollback=True, status=409), 409, "rolled-back")
        self.assert_retry_executes()


@pytest.mark.full
@pytest.mark.needs("mariadbd", "node")
class ExpressMariadb(OnMariadb, Express, unittest.TestCase):
    pass


@pytest.mark.full
@pytest.mark.needs("node")
class ExpressPostgres(OnPostgres, Express, unittest.TestCase):
    pass


@pytest.mark.full
@pytest.mark.needs("go")
class GoSqlite(WithDeferredConstraints, FromExample, unittest.TestCase):
    pass


@pytest.mark.full
@pytest.mark.needs("go")
class GoPostgres(OnPostgres, FromExample, unittest.TestCase):
    pass


@pytest.mark.full
@pytest.mark.needs("puma")
class RailsPostgres(OnPostgres, WithInnerTransactions, WithHooks, FromExample, unittest.TestCase):
    """The member `scenario` names a method in probes/rails_probe.ru."""

    @with_and_without_key
    def test_failed_save_is_a_savepoint(self):
        self.assert_response(self.attempt(scenario="failed_save", file=self.hook), 201, "committed")
        self.assert_rows(1, 1)

    def test_transaction_inside_an_inner_transaction_still_joins_it(self):
        self.assert_response(self.attempt(scenario="joined_rollback"), 201, "committed")
        self.assert_rows(2, 1)

    @with_and_without_key
    def test_each_save_runs_the_hooks_that_it_runs_without_the_concern(self):
        expected = ["created:1", "updated:2", "updated:3", "destroyed:3", "created:5", "rolled-back:6"]
        self.attempt(target="/unwrapped", scenario="several_saves", file=self.hook)
        self.assertEqual(pathlib.Path(self.hook).read_text().split(), expected)
        self.new_operation()
        connection, resume = self.pause_attempt(scenario="several_saves", file=self.hook)
        self.assert_hooks("rolled-back:6")
        resume()
        self.assert_response(connection.receive(), 201, "committed")
        self.assertEqual(pathlib.Path(self.hook).read_text().split(), [expected[-1], *expected[:-1]])

    def test_rollback_hook_runs_after_the_outer_rollback(self):
        self.assert_response(self.attempt(scenario="one_save", file=self.hook, status=503), 503, "rolled-back")
        self.assert_hooks("rolled-back:1")

    @with_and_without_key
    def test_failed_hook_changes_neither_the_response_nor_later_hooks(self):
        self.assert_response(self.attempt(scenario="failing_hook", file=self.hook), 201, "committed")
        self.assert_hooks("created:2")
        self.assertIn("the first hook failed", self.service.log_text())

    def test_parent_is_touched_when_the_inner_transaction_ends(self):
        self.database.rows("CREATE TABLE parents (id serial PRIMARY KEY, lock_version int, updated_at timestamp)")
        self.assert_response(self.attempt(scenario="touch_parent"), 201, "committed")
        self.assertEqual(self.database.rows("SELECT lock_version FROM parents"), [["2"]])

    def test_commit_blocks_wait_for_the_outer_commit(self):
        connection, resume = self.pause_attempt(scenario="commit_blocks", file=self.hook)
        self.assert_hooks()
        resume()
        if connection.receive().status == 501:
            self.skipTest("commit blocks require Rails 7.2")
        self.assert_hooks("inner", "all")

    @with_and_without_key
    def test_action_does_not_continue_on_another_connection(self):
        for scenario in ("retried_deadlock", "retried_disconnect"):
            self.new_operation()
            committed = self.attempt(scenario=scenario).status == 201  # Rails 7.2 can continue after the deadlock.
            self.assert_rows(2 * committed, int(committed))

    def test_lost_connection_is_not_confirmed_as_a_rollback(self):
        """Another attempt can have saved a receipt since the transaction ended."""
        for plan in ({"error": "not-found"}, {"status": 409}, {"status": 503}):
            self.assert_failed_commit(self.attempt(sql=["SELECT pg_terminate_backend(pg_backend_pid())"], **plan))

    def test_query_cache_forgets_an_inner_rollback(self):
        self.assertEqual(self.attempt(scenario="cached_read").body, b"1")

    @with_and_without_key
    def test_rollback_or_throw_that_leaves_the_action(self):
        self.assert_response(self.attempt(scenario="bare_rollback"), 500, None)
        self.assert_response(self.attempt(scenario="thrown_login"), 302, None)
        self.assert_retry_executes()

    def test_redirect_from_a_later_callback_is_not_saved(self):
        for status in (302, 403):
            self.assert_response(self.attempt(halt=status), status, "not-saved")
        self.assert_retry_executes()
        self.assert_response(self.attempt(halt=404), 201, "committed")

    def test_saved_response_skips_the_callbacks_that_follow_the_action(self):
        self.assert_saved(self.attempt(verify=True), self.attempt(verify=True))

    def test_implicit_response_is_saved(self):
        first = self.attempt(scenario="implicit_response")
        self.assert_response(first, 204, "committed")
        self.assert_saved(first, self.attempt())

    def test_content_of_a_sent_file_is_saved(self):
        file = pathlib.Path(self.directory, "invoice.pdf")
        for content in (b"\xff\x00", b"changed"):
            file.write_bytes(content)
            response = self.attempt(scenario="download", file=str(file))
            self.assert_response(response, 200, "committed")
            self.assertEqual((response.body, response.get("Content-Type")), (b"\xff\x00", "application/pdf"))
        self.assert_rows(1, 1)

    def test_session_and_flash_are_sent_only_after_the_commit(self):
        self.relay.lose = "request"
        self.assert_failed_commit(self.attempt(scenario="flash_and_session"))
        response = self.attempt(scenario="flash_and_session")
        self.assert_response(response, 303, "committed")
        self.assertIn("session=", response.get("Set-Cookie"))

    def test_live_controller_is_refused(self):
        self.assert_response(self.attempt(target="/live"), 500, None)
        self.assert_retry_executes()
