# Last changed in Oncegate 1.3.0.
"""Receipts for FastAPI with the Session or AsyncSession of SQLAlchemy 1.4 or 2, on PostgreSQL.

Copy this file into your service. Call `app.add_middleware(ReceiptMiddleware)` after you have added all other middleware
except CORSMiddleware, so that it sees the final response.
"""

import asyncio
import contextlib
import contextvars
import dataclasses
import inspect
import json
import logging
import re
import time
import uuid
from datetime import datetime, timedelta, timezone

import sqlalchemy as sa
from fastapi import Request, Response
from sqlalchemy.orm import Session

# Each service needs its own table. With a shared table, one service can return the receipt of another.
TABLE = "receipts"
# PostgreSQL ends a transaction with a receipt if it receives no statement for this time, so that a frozen process
# cannot block the retries.
IDLE_SECONDS = 60

_next_frozen_check = 0
_is_inside_once = contextvars.ContextVar("is_inside_once", default=False)


@dataclasses.dataclass
class Attempt:
    """The receipts of one request. `state` is None, "unconfirmed", or a value of Idempotency-Receipt."""

    state: str | None = None
    has_steps: bool = False
    has_responded: bool = False
    is_running: bool = False
    is_misused: bool = False  # Calls have overlapped, or the kind of function did not match the session.
    lock: asyncio.Lock = dataclasses.field(default_factory=asyncio.Lock)
    used_ids: set = dataclasses.field(default_factory=set)

    def is_unconfirmed(self):
        return self.state == "unconfirmed" or self.is_running or self.is_misused


def once(session, request, work, *, step=None):
    """Calls `work` and saves its value in the session's transaction, or returns what an earlier attempt committed.

        payment = await once(session, request, lambda: create_payment(session, fields))
        await session.commit()
        return payment

    With an AsyncSession, `work` must return an awaitable. With a Session, it must not, and the caller omits `await`.

    All code outside `work` runs again in a retry, so put every write and every check of stored data inside it. The
    value always passes through JSON, and types such as Decimal raise TypeError. `work` runs in session.begin_nested(),
    so an exception discards its writes, row locks and pending objects. Inside `work`, session.commit() raises
    RuntimeError. This function flushes the session but never commits, and database errors propagate unchanged. A
    response that starts before the commit is replaced by a 500.

    If an operation has several transactions, give each call except the last a `step` name. Calls must not overlap."""
    operation = request.headers.get("Idempotency-Operation")
    if operation and "receipt_attempt" not in request.scope:
        raise RuntimeError("once() requires ReceiptMiddleware")
    attempt = request.scope.get("receipt_attempt", Attempt())  # A test can call an endpoint without any middleware.
    # This is not a coroutine function, so that the middleware also detects a call that is never awaited.
    attempt.state = "unconfirmed"
    attempt.has_steps |= bool(step)
    if attempt.has_responded:
        raise RuntimeError("once() must precede the response")
    if step and not re.fullmatch("[a-z0-9_-]{1,64}", step):
        raise ValueError("a step name must match [a-z0-9_-]{1,64}")
    sync_session = getattr(session, "sync_session", session)
    if not isinstance(sync_session, Session):
        raise TypeError(f"once() requires a Session or an AsyncSession, not {type(session).__name__}")
    is_async = session is not sync_session
    attempt.is_misused |= attempt.is_running
    attempt.is_running = True

    def call_work(connection):
        value = work()
        if inspect.isawaitable(value) != is_async:
            attempt.is_misused = True
            raise TypeError("once() requires an async function with an AsyncSession, and a plain one with a Session")
        return connection.connection.dbapi_connection.run_async(lambda _: value) if is_async else value

    def run(_=None):
        if attempt.is_misused:
            raise RuntimeError("another call of once() in this request overlaps this one, or was not awaited")
        try:
            return _find_or_save(sync_session, attempt, operation, step, call_work)
        finally:
            attempt.is_running = False

    async def run_async():
        # An overlapping call fails only after the first has finished. Otherwise, asyncio.gather would let the caller
        # end the transaction while the first function continues to write. A nested call cannot wait.
        async with contextlib.nullcontext() if _is_inside_once.get() else attempt.lock:
            token = _is_inside_once.set(True)
            try:
                return await session.run_sync(run)
            finally:
                _is_inside_once.reset(token)

    return run_async() if is_async else run()


def _find_or_save(session, attempt, operation, step, work):
    """Implements `once` for both kinds of session. `work` receives the connection, and returns the value."""
    receipt_id = operation and (f"{operation}:{step}" if step else operation)
    connection = session.connection()
    if connection.dialect.name != "postgresql":
        raise RuntimeError(f"once() supports only PostgreSQL, but the session uses {connection.dialect.name}")
    if connection.connection.autocommit or not session.in_transaction():
        raise RuntimeError("once() requires a transaction")

    with _savepoint(session, attempt):
        if receipt_id and not _insert_receipt(connection, receipt_id):
            if receipt_id in attempt.used_ids:  # A retry loop does not get here, because its rollback removes the row.
                raise RuntimeError(f"this request has already used the receipt {receipt_id}")
            status, body = _execute(connection, f"SELECT status, body FROM {TABLE} WHERE id = :id", id=receipt_id)
            if status is not None or body is None:
                raise RuntimeError(f"once() did not save the receipt {receipt_id}")
            value = json.loads(bytes(body))
            attempt.used_ids.add(receipt_id)
            if not step:
                attempt.state = "committed"
            return value
        if receipt_id and step and _execute(connection, f"SELECT 1 FROM {TABLE} WHERE id = :id", id=operation):
            raise RuntimeError(f"the operation {operation} has finished without the step {step}")
        try:
            value = work(connection)
            session.flush()
        except (Exception, asyncio.CancelledError):
            if not attempt.has_steps:
                attempt.state = "not-saved"
            raise
        body = json.dumps(value, allow_nan=False).encode()  # FastAPI cannot send NaN, so every retry would fail.

    if receipt_id:
        # An UPDATE can scan a small table, and would then conflict with unrelated SERIALIZABLE transactions.
        _execute(connection, f"INSERT INTO {TABLE} (id, body) VALUES (:id, :body) "
                 "ON CONFLICT (id) DO UPDATE SET body = excluded.body", id=receipt_id, body=body)
    attempt.used_ids.add(receipt_id)
    if not step:
        _confirm_after_commit(session, attempt, bool(operation))
    return json.loads(body)


@contextlib.contextmanager
def _savepoint(session, attempt):
    """Runs a block in a savepoint that it cannot commit. The release fails if the transaction has failed or ended."""
    outer, savepoint, has_tried_commit = session.get_nested_transaction(), session.begin_nested(), False

    def refuse_commit(_):
        nonlocal has_tried_commit
        if session.get_nested_transaction() in (None, outer, savepoint):  # The block may commit its own savepoints.
            has_tried_commit = True
            raise RuntimeError("the function of once() must call session.flush() instead of session.commit()")

    try:
        session.connection()  # SQLAlchemy sends SAVEPOINT only now.
        sa.event.listen(session, "before_commit", refuse_commit)
        try:
            yield
        finally:
            sa.event.remove(session, "before_commit", refuse_commit)
        _release(session, savepoint)
    except BaseException:
        if has_tried_commit:
            attempt.state = "unconfirmed"
        with contextlib.suppress(Exception):  # The caller must receive the original error.
            try:
                savepoint.rollback()
            except sa.exc.ResourceClosedError:  # The block has called session.rollback(), and may have written since.
                session.rollback()
        raise


class _Muted:
    """Replaces the listeners of an event, and calls none of them. A flush can still register another listener."""

    def __init__(self, listeners):
        self._listeners = listeners

    def __call__(self, session):
        pass

    def __getattr__(self, name):
        return getattr(self._listeners, name)


def _release(session, savepoint):
    """Releases a savepoint without calling the commit listeners, which must run only for the real commit."""
    events = session.dispatch  # SQLAlchemy has no documented way to suppress an event.
    listeners = events.before_commit.for_modify(events), events.after_commit.for_modify(events)
    events.before_commit, events.after_commit = map(_Muted, listeners)
    try:
        savepoint.commit()
    finally:
        events.before_commit, events.after_commit = listeners


class ReceiptMiddleware:
    """Sets Idempotency-Receipt, or replaces the response with a 500 if the commit of a receipt is not confirmed."""

    def __init__(self, app):
        self.app = app

    async def __call__(self, scope, receive, send):
        if scope["type"] != "http":
            return await self.app(scope, receive, send)
        attempt = scope["receipt_attempt"] = Attempt()
        has_key, is_replaced = bool(Request(scope).headers.get("Idempotency-Operation")), False

        async def send_checked(message):
            nonlocal is_replaced
            if message["type"] == "http.response.start":
                attempt.has_responded, status = True, message["status"]
                state = attempt.state if status < 500 else None
                if state and attempt.is_unconfirmed():
                    logging.getLogger(__name__).error(
                        "replacing the status %d with 500, because the commit of the receipt is not confirmed", status)
                    is_replaced = True
                    await Response(status_code=500)(scope, receive, send)
                elif state and has_key:
                    # With "committed", Oncegate would replay even a 429 that was relayed from another service.
                    if state == "committed" and status >= 400 and not attempt.has_steps:
                        state = "after-commit"
                    message["headers"] = [*message.get("headers", ()), (b"idempotency-receipt", state.encode())]
            if not is_replaced:
                await send(message)

        try:
            return await self.app(scope, receive, send_checked)
        except Exception:
            # A handler for the class Exception runs outside all middleware, and could respond with a 4xx.
            if attempt.is_unconfirmed() and not attempt.has_responded:
                await Response(status_code=500)(scope, receive, send)
            raise


def create_table(connection):
    """Creates the table unless it exists. In an Alembic migration, write `receipts.create_table(op.get_bind())`."""
    connection.execute(sa.text(f"""CREATE TABLE IF NOT EXISTS {TABLE} (
        id varchar(128) PRIMARY KEY, status smallint, headers text, body bytea,
        created_at timestamp with time zone NOT NULL DEFAULT CURRENT_TIMESTAMP)"""))
    _check_columns(connection)
    connection.execute(sa.text(f"CREATE INDEX IF NOT EXISTS ix_{TABLE}_created_at ON {TABLE} (created_at)"))


def delete_old_receipts(connection, days):
    """Deletes the receipts of the operations that finished more than `days` ago, which can then execute again.

    The steps of an unfinished operation are kept. The caller commits, and awaits the result if the connection or
    session is asynchronous."""
    if hasattr(connection, "run_sync"):
        return connection.run_sync(delete_old_receipts, days)
    _check_columns(connection)
    return _execute(connection, f"DELETE FROM {TABLE} WHERE created_at < :limit "
                    f"AND substr(id, 1, 32) IN (SELECT id FROM {TABLE} WHERE created_at < :limit)",
                    limit=datetime.now(timezone.utc) - timedelta(days=days))


def _check_columns(connection):
    """Raises a database error if TABLE names an unrelated table of the application."""
    _execute(connection, f"SELECT id, status, headers, body, created_at FROM {TABLE} WHERE 1 = 0")


def _confirm_after_commit(session, attempt, has_key):
    """Confirms the receipt when the outermost transaction commits. SQLAlchemy also sends both events for savepoints."""
    transaction, connection, token, is_saved = session.get_transaction(), session.connection(), uuid.uuid4().hex, False
    # A rollback to a savepoint undoes this setting together with the receipt.
    connection.execute(sa.text("SELECT set_config('receipts.pending', :token, true)"), {"token": token})

    @sa.event.listens_for(session, "before_commit")
    def check(_):
        nonlocal is_saved
        # After an ignored database error, this query fails, whereas COMMIT would silently roll back.
        is_saved = (session.get_transaction() is transaction
                    and connection.scalar(sa.text("SELECT current_setting('receipts.pending')")) == token)

    @sa.event.listens_for(session, "after_commit")
    def confirm(_):
        # A session that has joined the transaction of a connection commits nothing. Tests do that, without a key.
        if is_saved and not (connection.in_transaction() if has_key else session.in_nested_transaction()):
            attempt.state = "committed"


def _insert_receipt(connection, receipt_id):
    """Returns false if the receipt exists. The wait for an overlapping attempt fails after a second."""
    # The application keeps an idle timeout that is shorter.
    previous, _ = _execute(connection, """
        SELECT current_setting('lock_timeout'),
          CASE WHEN current_setting(name)::interval NOT BETWEEN '1ms' AND value::interval
            THEN set_config(name, value, true) END
        FROM (VALUES ('idle_in_transaction_session_timeout', :idle)) AS idle (name, value)""", idle=f"{IDLE_SECONDS}s")
    _end_frozen_attempts(connection)
    _execute(connection, "SET LOCAL lock_timeout = '1s'")
    inserted = _execute(
        connection, f"INSERT INTO {TABLE} (id) VALUES (:id) ON CONFLICT DO NOTHING RETURNING 1", id=receipt_id)
    _execute(connection, "SELECT set_config('lock_timeout', :previous, true)", previous=previous)
    return bool(inserted)


def _end_frozen_attempts(connection):
    """Ends the transactions with a receipt that have spent IDLE_SECONDS between preparing and executing a statement.

    With asyncpg, the idle timeout does not run in that state. Reading pg_locks is expensive, so each process does it
    at most once per second."""
    global _next_frozen_check
    if time.monotonic() >= _next_frozen_check:
        _next_frozen_check = time.monotonic() + 1
        _execute(connection, f"""
            SELECT pg_terminate_backend(pid) FROM pg_stat_activity JOIN pg_locks USING (pid)
            WHERE relation = to_regclass('{TABLE}') AND mode = 'RowExclusiveLock' AND datname = current_database()
              AND usename = current_user AND state = 'active' AND wait_event = 'ClientRead'
              AND query_start < now() - make_interval(secs => :idle)""", idle=IDLE_SECONDS)


def _execute(connection, statement, **values):
    """Runs a statement, and returns its first row or None."""
    result = connection.execute(sa.text(statement), values)
    return result.first() if result.returns_rows else None
