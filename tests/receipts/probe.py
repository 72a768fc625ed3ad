"""Sends lists of actions to the probe endpoint of a service. tests/receipts/README.md defines the actions."""

import contextlib
import functools
import json
import pathlib
import select
import socket
import uuid

from tests.harness.http import request_bytes
from tests.harness.relay import Relay
from tests.harness.waiting import wait_until
from tests.receipts.stacks import AUTHORIZATION, temporary_directory

TABLE = "payment_receipts"  # No statement of a service may depend on the default name.
ROLLBACK = {"do": "rollback"}


def action(name, *actions, **members):
    return {"do": name, "actions": actions, **members}


def sql(text):
    return action("sql", text=text)


def query(text):
    return action("query", text=text)


def value(result):
    return action("value", value=result)


def throw(status):
    return action("throw", status=status)


def catch(*actions):
    return action("catch", *actions)


def transaction(*actions, serializable=False):
    return action("transaction", *actions, serializable=serializable)


def once(*actions, step=""):
    return action("once", *actions, step=step)


class Gate(dict):
    """An action at which handlers wait until the test opens it."""

    def __init__(self, directory):
        super().__init__(action("gate", file=f"{directory}/{uuid.uuid4().hex}"))
        self._reached = pathlib.Path(f"{self['file']}.reached")
        self._reached.touch()

    def arrivals(self):
        return self._reached.stat().st_size

    def wait(self, handlers=1):
        wait_until(lambda: self.arrivals() >= handlers, f"{handlers} handlers reach the gate")

    def open(self):
        pathlib.Path(self["file"]).touch()


class CommitRelay(Relay):
    """Loses a message on the last connection that has sent MARKER. It does not look for the text COMMIT, because a
    driver that has prepared this statement sends only its name."""

    MARKER = "next-is-the-commit"
    _marked = _failing = _after_query = None

    def lose_next(self, message, after_query=False):
        """Resets the marked connection instead of forwarding its next 'request' or 'reply'.

        With `after_query`, the relay first waits until PostgreSQL has completed a query with one row."""
        self._after_query = after_query and message
        if not after_query:
            self._failing = self._marked if message == "request" else self._peers[self._marked]

    def _forward(self, sock):
        with contextlib.suppress(OSError):
            if sock.getsockname()[1] == self.port and self.MARKER.encode() in sock.recv(4096, socket.MSG_PEEK):
                self._marked = sock
            if (self._after_query and sock is self._peers.get(self._marked)
                    and b"SELECT 1\0" in sock.recv(4096, socket.MSG_PEEK)):
                self.lose_next(self._after_query)
                return super()._forward(sock)
        return self._drop(sock) if sock is self._failing else super()._forward(sock)


def with_and_without_key(test):
    """Runs a test twice. Without a key, the assertions expect no receipt and no Idempotency-Receipt header."""
    @functools.wraps(test)
    def run_twice(self):
        for self.keyed in (True, False):
            with self.subTest(keyed=self.keyed):
                self.new_operation()
                test(self)

    return run_twice


def with_and_without_key_if_confirmed(test):
    """Runs a test with a key, and also without one if `confirms_without_key` is true."""
    @functools.wraps(test)
    def run(self):
        (with_and_without_key(test) if self.confirms_without_key else test)(self)

    return run


def has_response(connection, seconds=0):
    return bool(select.select([connection.sock], [], [], seconds)[0])


class Probe:
    """A base of test classes that starts a service and its database.

    A subclass defines the class methods `database_class()` and `start_service(resources, url, environment)`."""

    keyed = True
    has_parallel = False  # whether the probe has the action `parallel`
    saves_after_overlap = False  # whether the outer call must save its receipt after an inner call has failed
    confirms_without_key = True  # whether the service detects a missing commit in a request without a key
    queries_before_commit = False  # whether the service checks its receipt with one query when it commits

    @classmethod
    def setUpClass(cls):
        resources = cls.enterClassContext(contextlib.ExitStack())
        cls.directory, cls.database = temporary_directory(resources), cls.database_class()(resources)
        cls.relay = cls.database.port and CommitRelay(cls.database.port)
        if cls.relay:
            resources.callback(cls.relay.stop)
        url = cls.database.url(cls.relay and cls.relay.port)
        cls.service = cls.start_service(resources, url, {"RECEIPTS_TABLE": TABLE})

    def setUp(self):
        self.new_operation()

    def new_operation(self):
        self.operation = uuid.uuid4().hex

    def another_instance(self, **environment):
        return self.service.another_instance(self.enterContext(contextlib.ExitStack()), **environment)

    # --- Actions

    @property
    def pay(self):
        """Inserts a payment whose reference is the current operation ID."""
        return sql(f"INSERT INTO payments (reference, amount) VALUES ('{self.operation}', 1)")

    @property
    def pay_once(self):
        """Pays inside `once`, and returns a value that differs in each attempt."""
        return once(self.pay, value(uuid.uuid4().hex))

    @property
    def violate_key(self):
        """Violates the primary key of the payments, if the operation has paid."""
        return sql(f"INSERT INTO payments SELECT * FROM payments WHERE reference = '{self.operation}'")

    def gate(self):
        gate = Gate(self.directory)
        self.addCleanup(gate.open)
        return gate

    # --- Requests

    def send(self, *actions, method="POST", target="/probe", fields=(AUTHORIZATION,), service=None, **plan):
        """Sends an attempt of the current operation, and returns its connection. By default, it pays once."""
        fields = [*fields, ("Content-Type", "application/json")]
        if self.keyed:
            fields.append(("Idempotency-Operation", self.operation))
        plan = {"actions": actions or [transaction(self.pay_once)], "status": 201, "error_status": 500, "stream": False,
                **plan}
        connection = self.enterContext((service or self.service).connect())
        connection.send(request_bytes(method, target, fields, json.dumps(plan).encode()))
        return connection

    def attempt(self, *actions, **options):
        return self.send(*actions, **options).receive()

    def pause_attempt(self, *later_actions, **options):
        """Starts an attempt that pays and then waits inside `once`. Returns its connection and its Gate."""
        gate = self.gate()
        connection = self.send(transaction(once(self.pay, gate, *later_actions, value("paused"))), **options)
        gate.wait()
        return connection, gate

    def lose_commit(self, message, enclose=transaction, **options):
        """Sends an attempt, loses the 'request' or the 'reply' of its commit, and returns the response."""
        gate, marker = self.gate(), query(f"SELECT '{CommitRelay.MARKER} {uuid.uuid4()}'")
        connection = self.send(enclose(once(self.pay, value("first")), marker, gate), **options)
        gate.wait()
        self.relay.lose_next(message, self.queries_before_commit)
        gate.open()
        return connection.receive()

    # --- Assertions

    def count_payments(self, reference=None):
        (count,), = self.database.rows(
            f"SELECT count(*) FROM payments WHERE reference = '{reference or self.operation}'")
        return int(count)

    def assert_rows(self, payments, receipts):
        self.assertEqual(self.database.rows(
            f"SELECT (SELECT count(*) FROM payments WHERE reference = '{self.operation}'), "
            f"(SELECT count(*) FROM {TABLE} WHERE id LIKE '{self.operation}%')"),
            [[str(payments), str(receipts if self.keyed else 0)]])

    def assert_response(self, response, status, receipt):
        self.assertEqual((response.status, response.get("Idempotency-Receipt")),
                         (status, receipt if self.keyed else None), self.service.log_text()[-2000:])

    def assert_saved(self, first, second):
        self.assert_response(first, first.status, "committed")
        self.assert_response(second, first.status, "committed")
        self.assertEqual(second.body, first.body)
        self.assert_rows(1, 1)

    def assert_retry_executes(self):
        self.assert_rows(0, 0)
        self.assert_response(self.attempt(), 201, "committed")
        self.assert_rows(1, 1)

    def assert_replaced(self, response):
        """Asserts that the response hook has replaced the handler's status, headers and body."""
        self.assert_response(response, 500, None)
        self.assertEqual(response.all("Set-Cookie") + response.all("Location"), [])
        self.assertNotIn(b"value", response.body)
