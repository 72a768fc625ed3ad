"""Receipts for FastAPI with SQLAlchemy on PostgreSQL.

Add ReceiptMiddleware before any other middleware, so that it is the innermost. An endpoint obtains its session from
`Depends(transaction)`, which must follow the dependencies that authenticate the caller.
"""

from contextlib import AsyncExitStack
from datetime import datetime, timedelta, timezone

import sqlalchemy as sa
from fastapi import Request
from sqlalchemy.dialects.postgresql import insert
from sqlalchemy.ext.asyncio import AsyncSession

receipts = sa.Table(
    "receipts", sa.MetaData(),
    sa.Column("id", sa.String(32), primary_key=True),
    sa.Column("status", sa.SmallInteger),
    sa.Column("headers", sa.ARRAY(sa.LargeBinary, dimensions=2)),
    sa.Column("body", sa.LargeBinary),
    sa.Column("created_at", sa.DateTime(timezone=True), nullable=False, server_default=sa.func.now(), index=True))


class AlreadyCommitted(Exception):
    """Skips the endpoint. The argument is the receipt."""


async def transaction(request: Request):
    """Yields a session whose writes commit together with the response. Its commit() method only flushes."""
    attempt = request.scope["receipts.attempt"]
    await attempt.begin(request.headers.get("Idempotency-Operation"))
    try:
        yield attempt.session
    except Exception:
        attempt.failed = True  # An exception handler can turn the exception into a redirect.
        raise


class ReceiptMiddleware:
    """Delays the response of an endpoint that uses `transaction` until the transaction has ended."""

    def __init__(self, app, engine):
        self.app, self.engine = app, engine

    async def __call__(self, scope, receive, send):
        try:
            async with AsyncExitStack() as resources:
                attempt = scope["receipts.attempt"] = Attempt(self.engine, resources, send)
                await self.app(scope, receive, attempt.send)
        except AlreadyCommitted as committed:
            receipt, = committed.args
            await respond(send, receipt.status, receipt.headers, receipt.body)


class Attempt:
    """The transaction of one request. Closing `resources` commits it, unless an exception is being raised."""

    def __init__(self, engine, resources, send):
        self.engine, self.resources, self.send_to_client = engine, resources, send
        self.operation = self.connection = self.session = self.head = None
        self.failed = False

    async def begin(self, operation):
        self.operation = operation
        self.connection = await self.resources.enter_async_context(self.engine.begin())
        if operation:
            # The insert waits for an overlapping attempt.
            inserted = await self.connection.execute(insert(receipts).values(id=operation).on_conflict_do_nothing())
            if not inserted.rowcount:
                saved = receipts.select().where(receipts.c.id == operation, receipts.c.status.is_not(None))
                raise AlreadyCommitted((await self.connection.execute(saved)).one())
        self.session = await self.resources.enter_async_context(AsyncSession(self.connection, expire_on_commit=False))

    async def send(self, message):
        if self.session is None:
            await self.send_to_client(message)
        elif message["type"] == "http.response.start":
            self.head = message
        elif message["type"] == "http.response.body" and not message.get("more_body"):
            await self.finish(self.head["status"], list(self.head["headers"]), message.get("body", b""))
        else:
            raise RuntimeError("a receipt cannot hold a streamed response")

    async def finish(self, status, headers, body):
        failed = self.failed or status >= 400
        if self.operation:
            headers.append((b"idempotency-receipt", b"rolled-back" if failed else b"committed"))
        if failed:
            await self.connection.rollback()
        else:
            await self.session.commit()
            if self.operation:
                save = receipts.update().filter_by(id=self.operation, status=None)
                updated = await self.connection.execute(save.values(status=status, headers=headers, body=body))
                if not updated.rowcount:
                    raise RuntimeError("the transaction ended before the receipt was saved")
        await self.resources.aclose()
        await respond(self.send_to_client, status, headers, body)


async def respond(send, status, headers, body):
    await send({"type": "http.response.start", "status": status, "headers": [tuple(pair) for pair in headers]})
    await send({"type": "http.response.body", "body": body})


async def delete_old_receipts(connection, days):
    """Deletes the receipts that are older than `days`. Their operations can then execute again."""
    limit = datetime.now(timezone.utc) - timedelta(days=days)
    await connection.execute(receipts.delete().where(receipts.c.created_at < limit))
