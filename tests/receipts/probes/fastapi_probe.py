"""Adds POST /probe to the FastAPI example. conformance_test.py describes the request."""

import asyncio
import contextlib
import pathlib

import sqlalchemy as sa
from fastapi import Depends, HTTPException
from fastapi.responses import RedirectResponse, Response, StreamingResponse

from app import Payment, app
from receipts import transaction

app.add_exception_handler(LookupError, lambda request, error: RedirectResponse("/error", 302))


@app.post("/probe")
async def probe(plan: dict, session=Depends(transaction)):
    if plan.get("rollback_first"):
        await session.execute(sa.text("SELECT 1"))
        await session.rollback()
    payment = Payment(reference=plan["reference"], amount=1)
    session.add(payment)
    await session.commit()  # Many endpoints make this call, which must not end the transaction.
    for statement in plan["sql"]:
        with contextlib.suppress(sa.exc.DBAPIError):
            await session.execute(sa.text(statement))
    if plan["gate"]:
        gate = pathlib.Path(plan["gate"])
        gate.touch()
        while gate.exists():
            await asyncio.sleep(0.01)
    if plan["error"]:
        raise {"not-found": HTTPException(404), "redirect": LookupError(), "unhandled": RuntimeError()}[plan["error"]]
    if plan["stream"]:
        return StreamingResponse(iter([b"first part", b"second part"]))
    response = Response(bytes.fromhex(plan["body"]), plan["status"], {"Location": f"/payments/{payment.id}"},
                        "application/octet-stream")
    response.set_cookie("first", "a b", expires=60, httponly=True)
    response.set_cookie("second", "2")
    return response
