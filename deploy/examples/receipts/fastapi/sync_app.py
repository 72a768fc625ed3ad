"""The payment service of app.py with a synchronous Session. See ../README.md."""

import os
import secrets
import sys

import sqlalchemy as sa
from fastapi import Body, Depends, FastAPI, Header, HTTPException, Request
from sqlalchemy.orm import Session, declarative_base

import receipts

AUTHORIZATION = f"Bearer {os.environ['API_TOKEN']}".encode()
receipts.TABLE = os.environ.get("RECEIPTS_TABLE", receipts.TABLE)
receipts.IDLE_SECONDS = int(os.environ.get("IDLE_TRANSACTION_SECONDS", receipts.IDLE_SECONDS))
engine = sa.create_engine(os.environ["DATABASE_URL"].replace("postgresql:", "postgresql+psycopg2:", 1), pool_size=16)
Base = declarative_base()


class Payment(Base):
    __tablename__ = "payments"
    id = sa.Column(sa.Integer, primary_key=True)
    reference = sa.Column(sa.Text, nullable=False)
    amount = sa.Column(sa.Integer, nullable=False)


def authenticate(authorization: str = Header("")):
    if not secrets.compare_digest(authorization.encode(), AUTHORIZATION):
        raise HTTPException(401, "invalid token")


app = FastAPI(dependencies=[Depends(authenticate)])
app.add_middleware(receipts.ReceiptMiddleware)


def get_session():
    with Session(engine) as session:
        yield session


def create_payment(session, reference, amount):
    payment = Payment(reference=reference, amount=amount)
    session.add(payment)
    session.flush()
    return {"id": payment.id}


@app.post("/payments", status_code=201)
def post_payment(request: Request, reference: str = Body(), amount: int = Body(),
                 session: Session = Depends(get_session)):
    payment = receipts.once(session, request, lambda: create_payment(session, reference, amount))
    session.commit()
    return payment


def main():
    with engine.begin() as connection:
        if sys.argv[1:] == ["init"]:
            receipts.create_table(connection)
            Base.metadata.create_all(connection)
        elif sys.argv[1:] == ["prune"]:
            receipts.delete_old_receipts(connection, days=30)
        else:
            sys.exit("usage: sync_app.py init|prune")


if __name__ == "__main__":
    main()
