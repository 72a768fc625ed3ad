"""Adds the probe endpoint to the FastAPI example. tests/receipts/README.md describes it.

The other endpoints perform the same actions with other sessions and middleware. With PROBE_SYNC, the actions use a
synchronous Session in a worker thread, as an endpoint that is declared with `def` does.
"""

import asyncio
import contextlib
import logging
import os
import threading

import sqlalchemy as sa
from fastapi import BackgroundTasks, Depends, FastAPI, Request
from fastapi.concurrency import run_in_threadpool
from fastapi.middleware.cors import CORSMiddleware
from fastapi.responses import JSONResponse, StreamingResponse
from sqlalchemy.ext.asyncio import AsyncSession, create_async_engine
from sqlalchemy.orm import Session

from tests.harness.waiting import let_time_pass
from receipts import ReceiptMiddleware, once

IS_SYNC = "PROBE_SYNC" in os.environ
if IS_SYNC:
    from sync_app import Payment, engine, get_session
    from sync_app import app as example
else:
    from app import Payment, engine, get_session
    from app import app as example

mutex = threading.Lock() if IS_SYNC else asyncio.Lock()


async def result_of(call):
    return call if IS_SYNC else await call


@contextlib.asynccontextmanager
async def enter(manager):
    async with contextlib.AsyncExitStack() as stack:
        yield stack.enter_context(manager) if IS_SYNC else await stack.enter_async_context(manager)


def open_session(bind):
    return enter(Session(bind, future=True) if IS_SYNC else AsyncSession(bind))


def pause(seconds):
    return result_of(let_time_pass(seconds, "other handlers run") if IS_SYNC else asyncio.sleep(seconds))


def run_blocking(coroutine):
    """Returns the value of a coroutine that never suspends, which is true of all actions with PROBE_SYNC."""
    try:
        coroutine.send(None)
    except StopIteration as end:
        return end.value
    raise AssertionError("a synchronous action was suspended")


class Refusal(Exception):
    """Has the status of the response as its argument."""


class Rollback(Exception):
    """Ends the innermost transaction."""


def add_job(session, name):
    """Logs `name` after the commit. It keeps a list of jobs for each savepoint, as the example's README describes."""
    def current():
        return session.get_nested_transaction() or session.get_transaction()

    def move_to_parent(_, ended):
        if ended.nested:
            jobs.setdefault(current(), []).extend(jobs.pop(ended, []))

    def run(_):
        if not session.in_nested_transaction():
            logging.error("jobs: %s", " ".join(jobs.pop(current(), [])))

    is_first, jobs = "jobs" not in session.info, session.info.setdefault("jobs", {})
    if is_first:
        sa.event.listen(session, "after_transaction_end", move_to_parent)
        sa.event.listen(session, "after_rollback", lambda _: jobs.pop(current(), None))
        sa.event.listen(session, "after_commit", run)
    jobs.setdefault(current(), []).append(name)


async def handle_error(request, error):
    logging.error("%r", error)
    return JSONResponse({"value": "error"}, error.args[0] if isinstance(error, Refusal) else request.state.error_status)


async def perform(request, session, action):
    """`session` is None outside a transaction."""
    def inner(session=session):
        return perform_all(request, session, action["actions"])

    match action["do"]:
        case "sql" | "query" | "require" | "once" if not session:
            async with open_session(engine.execution_options(isolation_level="AUTOCOMMIT")) as autocommit:
                return await perform(request, autocommit, action)
        case "sql":
            await result_of(session.execute(sa.text(action["text"])))
        case "query":
            row = (await result_of(session.execute(sa.text(action["text"])))).first()
            return row and str(row[0])
        case "require":
            if await result_of(session.scalar(sa.text(action["text"]))) is None:
                raise Refusal(402)
        case "value":
            return action["value"]
        case "throw":
            raise Refusal(action["status"])
        case "sleep":
            await pause(action["milliseconds"] / 1000)
        case "gate":
            with open(f"{action['file']}.reached", "a") as file:
                file.write(".")
            while not os.path.exists(action["file"]):
                await pause(0.01)
        case "transaction" if session:
            with contextlib.suppress(Rollback):
                async with enter(session.begin_nested()):
                    return await inner()
        case "transaction":
            bind = engine.execution_options(isolation_level="SERIALIZABLE") if action["serializable"] else engine
            with contextlib.suppress(Rollback):
                async with open_session(bind) as new, enter(new.begin()):
                    return await inner(new)
        case "rollback":
            raise Rollback
        case "once" if IS_SYNC:
            return once(session, request, lambda: run_blocking(inner()), step=action["step"])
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
                    if getattr(error.orig, "pgcode", None) not in ("40001", "40P01"):
                        raise
        case "mutex":
            async with enter(mutex):
                return await inner()
        case "parallel":
            await asyncio.gather(*(perform(request, session, each) for each in action["actions"]))
        # Only the tests of this stack use the remaining actions.
        case "session":
            async with open_session(engine) as new:
                return await inner(new)
        case "joined-session":
            async with enter(engine.connect()) as connection:
                await result_of(connection.begin())
                async with open_session(connection) as new:
                    return await inner(new)
        case "session-commit":
            await result_of(session.commit())
        case "session-rollback":
            await result_of(session.rollback())
        case "add":
            session.add(Payment(reference=action["reference"], amount=1))
        case "default-session":  # In SQLAlchemy 1.4, its commit and rollback end only the innermost savepoint.
            with Session(engine) as new:
                return await inner(new)
        case "sqlite-session":
            bind = sa.create_engine("sqlite://") if IS_SYNC else create_async_engine("sqlite+aiosqlite://")
            async with open_session(bind) as new:
                return await inner(new)
        case "serializable":
            await result_of(session.connection(execution_options={"isolation_level": "SERIALIZABLE"}))
        case "wrong-await":
            if IS_SYNC:
                await once(session, request, lambda: run_blocking(inner()))
            else:
                once(session, request, inner, step=action.get("step"))
        case "wrong-function":
            await result_of(once(session, request, inner if IS_SYNC else lambda: None))
        case "wrong-session":
            await result_of(once(await result_of(session.connection()), request, inner))
        case "job":
            add_job(getattr(session, "sync_session", session), action["label"])
        case "listen":  # The listener logs the number of payments that another connection can read.
            def log_payments(_):
                count = f"SELECT count(*) FROM payments WHERE reference = '{action['reference']}'"
                with getattr(engine, "sync_engine", engine).connect() as connection:
                    logging.error("%s %s: %d", action["reference"], action["event"], connection.scalar(sa.text(count)))

            def guarded(sync_session):
                if not sync_session.in_nested_transaction():
                    log_payments(sync_session)

            def listen(*_):
                sa.event.listen(target, action["event"], guarded if action["guarded"] else log_payments,
                                once=action["once"])

            target = getattr(session, "sync_session", session)
            if action["late"]:  # The next transaction that ends is the savepoint of `once`.
                sa.event.listen(target, "after_transaction_end", listen, once=True)
            else:
                listen()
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


async def handle(request, session, actions):
    coroutine = perform_all(request, session, actions)
    return await (run_in_threadpool(run_blocking, coroutine) if IS_SYNC else coroutine)


async def probe(request: Request, plan: dict, tasks: BackgroundTasks):
    request.state.error_status = plan["error_status"]
    tasks.add_task(handle, request, None, plan.get("background", []))
    value = await handle(request, getattr(request.state, "session", None), plan["actions"])
    response = JSONResponse({"value": value}, plan["status"])
    if plan["stream"]:
        response = StreamingResponse(iter([response.body[:1], response.body[1:]]), plan["status"])
    response.headers["Location"] = "/payments/1"
    response.set_cookie("first", "1")
    return response


async def commit_in_dependency(request: Request, session=Depends(get_session)):
    request.state.session = session
    yield
    await result_of(session.commit())


async def commit_in_middleware(request, call_next):
    async with open_session(engine) as request.state.session, enter(request.state.session.begin()):
        return await call_next(request)


for error_class in (Refusal, RuntimeError, TypeError, ValueError, OSError, sa.exc.SQLAlchemyError):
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
