"""A payment service with receipts, on PostgreSQL. See ../README.md."""

import asyncio
import os
import secrets
import sys

import sqlalchemy as sa
from fastapi import Body, Depends, FastAPI, Header, HTTPException, Request
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import declarative_base

import receipts

AUTHORIZATION = f"Bearer {os.environ['API_TOKEN']}".encode()
receipts.TABLE = os.environ.get("RECEIPTS_TABLE", receipts.TABLE)
receipts.IDLE_SECONDS = int(os.environ.get("IDLE_TRANSACTION_SECONDS", receipts.IDLE_SECONDS))
engine = create_async_engine(os.environ["DATABASE_URL"].replace("postgresql:", "postgresql+asyncpg:", 1), pool_size=16)
Base = declarative_base()


class Payment(Base):
    __tablename__ = "payments"
    id = sa.Column(sa.Integer, primary_key=True)
    reference = sa.Column(sa.Text, nullable=False)
    amount = sa.Column(sa.Integer, nullable=False)


async def authenticate(authorization: str = Header("")):
    if not secrets.compare_digest(authorization.encode(), AUTHORIZATION):
        raise HTTPException(401, "invalid token")


app = FastAPI(dependencies=[Depends(authenticate)])
app.add_middleware(receipts.ReceiptMiddleware)


async def get_session():
    async with AsyncSession(engine) as session:
        yield session


async def create_payment(session, reference, amount):
    payment = Payment(reference=reference, amount=amount)
    session.add(payment)
    await session.flush()
    return {"id": payment.id}


@app.post("/payments", status_code=201)
async def post_payment(request: Request, reference: str = Body(), amount: int = Body(),
                       session: AsyncSession = Depends(get_session)):
    payment = await receipts.once(session, request, lambda: create_payment(session, reference, amount))
    await session.commit()
    return payment


async def main():
    async with engine.begin() as connection:
        if sys.argv[1:] == ["init"]:
            await connection.run_sync(receipts.create_table)
            await connection.run_sync(Base.metadata.create_all)
        elif sys.argv[1:] == ["prune"]:
            await receipts.delete_old_receipts(connection, days=30)
        else:
            sys.exit("usage: app.py init|prune")
    await engine.dispose()


if __name__ == "__main__":
    asyncio.run(main())
