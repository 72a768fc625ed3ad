# Last changed in Oncegate 1.2.0.
"""Receipts for Django, on PostgreSQL or SQLite.

Copy this file next to manage.py, and make "receipts.middleware" the first entry of MIDDLEWARE.
"""

import contextlib
import dataclasses
import json
import logging
import re
from datetime import datetime, timedelta, timezone

from django.core.exceptions import ImproperlyConfigured
from django.db import DEFAULT_DB_ALIAS, Error, connections, transaction
from django.http import HttpResponseServerError

# Each service needs its own table. With a shared table, one service can return the receipt of another.
TABLE = "receipts"
# The alias of the database that has the table and receives the writes.
DATABASE = DEFAULT_DB_ALIAS
# PostgreSQL ends a transaction with a receipt if it receives no statement for this time, so that a frozen process
# cannot block the retries.
IDLE_SECONDS = 60

# The function of OnceMixin returns this value to keep its writes without a receipt.
_NO_RECEIPT = object()


@dataclasses.dataclass
class Attempt:
    """The receipts of one request. `state` is None, "unconfirmed", or a value of Idempotency-Receipt."""

    state: str | None = None
    has_steps: bool = False
    is_running: bool = False
    has_overlap: bool = False
    used_ids: set = dataclasses.field(default_factory=set)


def once(request, work, *, step=None):
    """Calls `work` and saves its value in the current transaction, or returns what an earlier attempt committed.

        with transaction.atomic():
            payment = once(request, lambda: create_payment(fields))
        return JsonResponse(payment, status=201)

    All code outside `work` runs again in a retry, so put every write and every check of stored data inside it. The
    value always passes through JSON, and types such as Decimal raise TypeError. `work` runs in a nested atomic block,
    so an exception discards its writes, row locks and commit hooks. This function never begins or ends a transaction,
    and database errors propagate unchanged.

    If an operation has several transactions, give each call except the last a `step` name. Calls must not overlap."""
    operation = request.headers.get("Idempotency-Operation")
    if operation and not hasattr(request, "receipt_attempt"):
        raise ImproperlyConfigured("once() requires receipts.middleware in MIDDLEWARE")
    attempt = getattr(request, "receipt_attempt", Attempt())  # A test can call a view without any middleware.
    attempt.state = "unconfirmed"
    attempt.has_steps |= bool(step)
    if connections[DATABASE].vendor not in ("postgresql", "sqlite"):
        raise ImproperlyConfigured("once() supports only PostgreSQL and SQLite")
    if not connections[DATABASE].in_atomic_block:
        raise RuntimeError("once() requires a transaction")
    if step and not re.fullmatch("[a-z0-9_-]{1,64}", step):
        raise ValueError("a step name must match [a-z0-9_-]{1,64}")
    if attempt.is_running:
        attempt.has_overlap = True
        raise RuntimeError("another call of once() in this request has not finished")
    attempt.is_running = True
    try:
        return _find_or_save(attempt, operation, step, work)
    finally:
        attempt.is_running = False


def _find_or_save(attempt, operation, step, work):
    receipt_id = operation and (f"{operation}:{step}" if step else operation)

    def confirm():
        if not step:
            attempt.state = "committed"

    with transaction.atomic(DATABASE):  # The release of this savepoint fails if the transaction has failed or ended.
        if receipt_id and not _insert_receipt(receipt_id):
            if receipt_id in attempt.used_ids:  # A retry loop does not get here, because its rollback removes the row.
                raise RuntimeError(f"this request has already used the receipt {receipt_id}")
            status, body = _execute(f"SELECT status, body FROM {TABLE} WHERE id = %s", receipt_id)
            if status is not None or body is None:
                raise RuntimeError(f"once() did not save the receipt {receipt_id}")
            value = json.loads(bytes(body))
            attempt.used_ids.add(receipt_id)
            confirm()
            return value
        if receipt_id and step and _execute(f"SELECT 1 FROM {TABLE} WHERE id = %s", operation):
            raise RuntimeError(f"the operation {operation} has finished without the step {step}")
        try:
            value = work()
        except Exception:
            if not attempt.has_steps:
                attempt.state = "not-saved"
            raise
        if transaction.get_rollback(DATABASE):  # The block would discard the writes without an exception.
            raise RuntimeError("the function of once() has ignored a database error or called set_rollback()")
        body = None if value is _NO_RECEIPT else json.dumps(value).encode()

    with transaction.atomic(DATABASE, savepoint=False):  # After an error here, the caller cannot commit the writes.
        if value is _NO_RECEIPT:
            if receipt_id:
                _execute(f"DELETE FROM {TABLE} WHERE id = %s", receipt_id)
            if not attempt.has_steps:
                attempt.state = "not-saved"
            return None
        if receipt_id:
            # An UPDATE can scan a small table, and would then conflict with unrelated SERIALIZABLE transactions.
            _execute(f"INSERT INTO {TABLE} (id, body, created_at) VALUES (%s, %s, CURRENT_TIMESTAMP) "
                     "ON CONFLICT (id) DO UPDATE SET body = excluded.body", receipt_id, body)
    attempt.used_ids.add(receipt_id)

    def confirm_if_saved():
        # Django also runs this hook if an ignored database error or savepoint_rollback() has undone the receipt.
        if not receipt_id or _execute(f"SELECT 1 FROM {TABLE} WHERE id = %s AND body = %s", receipt_id, body):
            confirm()

    transaction.on_commit(confirm_if_saved, DATABASE)
    return json.loads(body)


def middleware(get_response):
    """Sets Idempotency-Receipt, or replaces the response with a 500 if the commit of a receipt is not confirmed."""
    def handle(request):
        attempt = request.receipt_attempt = Attempt()
        has_key = bool(request.headers.get("Idempotency-Operation"))
        if connections[DATABASE].in_atomic_block and not has_key:  # The transaction of a TestCase never commits.
            return get_response(request)
        response = get_response(request)
        status = response.status_code
        if attempt.state is None or status >= 500:
            return response
        if attempt.state == "unconfirmed" or attempt.has_overlap:
            logging.getLogger(__name__).error(
                "replacing the status %d with 500, because the commit of the receipt is not confirmed", status)
            return HttpResponseServerError()
        if has_key:
            # With "committed", Oncegate would replay even a 429 that the view has relayed from another service.
            is_later_error = attempt.state == "committed" and status >= 400 and not attempt.has_steps
            response["Idempotency-Receipt"] = "after-commit" if is_later_error else attempt.state
        return response

    return handle


class OnceMixin:
    """Runs the standard actions of a Django REST framework view that change data inside `once`.

        class Payments(OnceMixin, ModelViewSet): ...

    Authentication, throttling and the view's permission checks run first. The lookup of the object, its permission
    checks and the validation run inside `once`, so they cannot reject the retry of a finished operation. The receipt
    has the status, data and headers of the Response. A returned 4xx commits its writes, but is not saved.

    The mixin begins a transaction around the handler, as ATOMIC_REQUESTS does. That would disable an isolation level,
    a retry loop or a mutex of the handler, so any other action of a view set must call `once` itself."""

    once_actions = ("create", "update", "partial_update", "destroy")

    def __init_subclass__(cls, **kwargs):
        from rest_framework.views import APIView

        super().__init_subclass__(**kwargs)
        if APIView in cls.__mro__[:cls.__mro__.index(OnceMixin)]:  # The framework would never call initial() below.
            raise ImproperlyConfigured(f"OnceMixin must precede the view class in the bases of {cls.__name__}")

    def initial(self, request, *args, **kwargs):
        super().initial(request, *args, **kwargs)
        method = request.method.lower()
        standard = {"post": "create", "put": "update", "patch": "partial_update", "delete": "destroy"}.get(method)
        action = self.action if hasattr(self, "action_map") else standard  # Only a view set has actions.
        if standard and action in self.once_actions and hasattr(self, method):
            # The framework looks up the handler after this call, so this also covers an overridden action.
            handler = getattr(self, method)
            setattr(self, method, lambda *args, **kwargs: _respond_once(request, lambda: handler(*args, **kwargs)))


class _ErrorResponse(Exception):
    """Rolls back the writes of a handler that has returned an error."""


def _respond_once(request, handler):
    from rest_framework.response import Response
    from rest_framework.utils.encoders import JSONEncoder

    response = None

    def work():
        nonlocal response
        response = handler()
        if response.status_code >= 500:  # The client's retry would repeat the writes.
            raise _ErrorResponse
        if response.status_code >= 400:
            try:
                _execute("SELECT 1")
            except Error as error:  # The handler has turned a database error into a 4xx, so its writes cannot commit.
                raise _ErrorResponse from error
            return _NO_RECEIPT
        if not isinstance(response, Response) or response.cookies:
            raise TypeError("OnceMixin can save only a rest_framework.response.Response without cookies")
        return {"data": json.loads(json.dumps(response.data, cls=JSONEncoder)), "status": response.status_code,
                "headers": dict(response.items()), "content_type": response.content_type}

    with contextlib.suppress(_ErrorResponse), transaction.atomic(DATABASE):
        saved = once(request, work)
    return Response(**saved) if response is None else response


def create_table(*_):
    """Creates the table unless it exists. In a migration, write `migrations.RunPython(receipts.create_table)`."""
    binary = "bytea" if connections[DATABASE].vendor == "postgresql" else "blob"
    _execute(f"""CREATE TABLE IF NOT EXISTS {TABLE} (
        id varchar(128) PRIMARY KEY, status smallint, headers text, body {binary},
        created_at timestamp with time zone NOT NULL DEFAULT CURRENT_TIMESTAMP)""")
    _check_columns()
    _execute(f"CREATE INDEX IF NOT EXISTS {TABLE}_created_at ON {TABLE} (created_at)")


def delete_old_receipts(days):
    """Deletes the receipts of the operations that finished more than `days` ago, which can then execute again.

    The steps of an unfinished operation are kept."""
    _check_columns()
    limit = str(datetime.now(timezone.utc) - timedelta(days=days))
    _execute(f"DELETE FROM {TABLE} WHERE created_at < %s "
             f"AND substr(id, 1, 32) IN (SELECT id FROM {TABLE} WHERE created_at < %s)", limit, limit)


def _check_columns():
    """Raises a database error if TABLE names an unrelated table of the application."""
    _execute(f"SELECT id, status, headers, body, created_at FROM {TABLE} WHERE 1 = 0")


def _insert_receipt(receipt_id):
    """Returns false if the receipt exists. On PostgreSQL, the wait for an overlapping attempt fails after a second."""
    insert = f"INSERT INTO {TABLE} (id, created_at) VALUES (%s, CURRENT_TIMESTAMP) ON CONFLICT DO NOTHING RETURNING 1"
    if connections[DATABASE].vendor == "sqlite":
        return bool(_execute(insert, receipt_id))
    # The application keeps an idle timeout that is shorter.
    previous, _ = _execute("""
        SELECT current_setting('lock_timeout'),
          CASE WHEN current_setting(name)::interval NOT BETWEEN '1ms' AND value::interval
            THEN set_config(name, value, true) END
        FROM (VALUES ('idle_in_transaction_session_timeout', %s)) AS idle (name, value)""", f"{IDLE_SECONDS}s")
    _execute("SET LOCAL lock_timeout = '1s'")
    inserted = _execute(insert, receipt_id)
    _execute("SELECT set_config('lock_timeout', %s, true)", previous)
    return bool(inserted)


def _execute(statement, *values):
    """Runs a statement, and returns its first row or None."""
    with connections[DATABASE].cursor() as cursor:
        cursor.execute(statement, values)
        return cursor.fetchone() if cursor.description else None
