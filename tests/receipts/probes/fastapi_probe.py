"""Adds the probe endpoint to the FastAPI example. deploy/docs/reference/receipts.md describes it.

The other endpoints perform the same actions with other sessions and middleware.
"""

import asyncio
import contextlib
import logging
import os

import sqlalchemy as sa
from fastapi import BackgroundTasks, Depends, FastAPI, Request
from fastapi.middleware.cors import CORSMiddleware
from fastapi.responses import JSONResponse, StreamingResponse
from sqlalchemy.ext.asyncio import AsyncSession

from app import Payment, engine, get_session
from app import app as example
from receipts import ReceiptMiddleware, once

mutex = asyncio.Lock()


class Refusal(Exception):
    """Has the status of the response as its argument."""


class Rollback(Exception):
    """Ends the innermost transaction."""


async def handle_error(request, error):
    logging.error("%r", error)
    return JSONResponse({"value": "error"}, error.args[0] if isinstance(error, Refusal) else request.state.error_status)


async def perform(request, session, action):
    """`session` is None outside a transaction."""
    def inner(session=session):
        return perform_all(request, session, action["actions"])

    match action["do"]:
        case "sql" | "query" | "require" | "once" if not session:
            async with AsyncSession(engine.execution_options(isolation_level="AUTOCOMMIT")) as autocommit:
                return await perform(request, autocommit, action)
        case "sql":
            await session.execute(sa.text(action["text"]))
        case "query":
            row = (await session.execute(sa.text(action["text"]))).first()
            return row and str(row[0])
        case "require":
            if await session.scalar(sa.text(action["text"])) is None:
                raise Refusal(402)
        case "value":
            return action["value"]
        case "throw":
            raise Refusal(action["status"])
        case "sleep":
            await asyncio.sleep(action["milliseconds"] / 1000)
        case "gate":
            with open(f"{action['file']}.reached", "a") as file:
                file.write(".")
            while not os.path.exists(action["file"]):
                await asyncio.sleep(0.01)
        case "transaction" if session:
            with contextlib.suppress(Rollback):
                async with session.begin_nested():
                    return await inner()
        case "transaction":
            bind = engine.execution_options(isolation_level="SERIALIZABLE") if action["serializable"] else engine
            with contextlib.suppress(Rollback):
                async with AsyncSession(bind) as new, new.begin():
                    return await inner(new)
        case "rollback":
            raise Rollback
        case "once":
            return await once(session, request, inner, step=action["step"])
        case "catch":
            with contextlib.suppress(Exception, asyncio.CancelledError):
                return await inner()
        case "retry":
            while True:
                try:
                    return await inner()
                except sa.exc.DBAPIError as error:
                    if getattr(error.orig, "sqlstate", None) not in ("40001", "40P01"):
                        raise
        case "mutex":
            async with mutex:
                return await inner()
        # Only the tests of this stack use the remaining actions.
        case "session":
            async with AsyncSession(engine) as new:
                return await inner(new)
        case "joined-session":
            async with engine.connect() as connection:
                await connection.begin()
                async with AsyncSession(connection) as new:
                    return await inner(new)
        case "session-commit":
            await session.commit()
        case "session-rollback":
            await session.rollback()
        case "add":
            session.add(Payment(reference=action["reference"], amount=1))
        case "cancel":
            raise asyncio.CancelledError
        case unknown:
            raise ValueError(f"unknown action {unknown}")
    return None


async def perform_all(request, session, actions):
    value = None
    for action in actions:
        value = await perform(request, session, action)
    return value


async def probe(request: Request, plan: dict, tasks: BackgroundTasks):
    request.state.error_status = plan["error_status"]
    tasks.add_task(perform_all, request, None, plan.get("background", []))
    value = await perform_all(request, getattr(request.state, "session", None), plan["actions"])
    response = JSONResponse({"value": value}, plan["status"])
    if plan["stream"]:
        response = StreamingResponse(iter([response.body[:1], response.body[1:]]), plan["status"])
    response.headers["Location"] = "/payments/1"
    response.set_cookie("first", "1")
    return response


async def commit_in_dependency(request: Request, session=Depends(get_session)):
    request.state.session = session
    yield
    await session.commit()


async def commit_in_middleware(request, call_next):
    async with AsyncSession(engine) as request.state.session, request.state.session.begin():
        return await call_next(request)


for error_class in (Refusal, RuntimeError, ValueError, OSError, sa.exc.SQLAlchemyError):
    example.add_exception_handler(error_class, handle_error)
example.post("/probe")(probe)
example.post("/dependency", dependencies=[Depends(commit_in_dependency)])(probe)

layered = FastAPI(exception_handlers={Exception: handle_error})
layered.middleware("http")(commit_in_middleware)
layered.add_middleware(ReceiptMiddleware)
layered.middleware("http")(lambda request, call_next: call_next(request))
layered.add_middleware(CORSMiddleware, allow_origins=["*"])
layered.post("/layered")(probe)

bare = FastAPI()
bare.post("/no-middleware")(probe)


async def app(scope, receive, send):
    await {"/layered": layered, "/no-middleware": bare}.get(scope.get("path"), example)(scope, receive, send)
