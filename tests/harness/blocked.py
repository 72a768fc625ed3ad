"""Context managers that block writes to a store without closing its connections."""

import contextlib
import sqlite3


@contextlib.contextmanager
def locked_sqlite(path):
    """Holds the write lock of the SQLite database at `path`."""
    database = sqlite3.connect(path, isolation_level=None, timeout=20)
    try:
        database.execute("BEGIN IMMEDIATE")
        yield
        database.execute("ROLLBACK")
    finally:
        database.close()


@contextlib.contextmanager
def paused_postgres(postgres):
    """Suspends all server processes. Connections stay open, but queries hang."""
    postgres.pause()
    try:
        yield
    finally:
        postgres.resume()


def blocked_store(case):
    """Returns the context manager that blocks the test case's current store."""
    url = case.store_url()
    if url.startswith("sqlite:"):
        return locked_sqlite(url.removeprefix("sqlite:"))
    return paused_postgres(case.postgres)
