"""Keeps a PostgreSQL transaction open, as another user of the database would."""

import contextlib
import subprocess

from .postgres import bin_directory
from .processes import spawn


@contextlib.contextmanager
def open_transaction(url, query, isolation="READ COMMITTED"):
    """Runs `query` in a transaction that keeps its locks and its snapshot until the `with` block ends.

    The query must return one row. Yields that row as text, or None if the connection or the query fails."""
    with spawn([f"{bin_directory()}/psql", "-d", url, "-XAtq", "-v", "ON_ERROR_STOP=1"], stdin=subprocess.PIPE,
               stdout=subprocess.PIPE, stderr=subprocess.DEVNULL, bufsize=0) as session:
        try:
            with contextlib.suppress(BrokenPipeError):
                session.stdin.write(f"BEGIN ISOLATION LEVEL {isolation};\n{query};\n".encode())
            yield session.stdout.readline().decode().strip() or None
        finally:
            session.kill()


def old_snapshot(url):
    """Holds a snapshot, as pg_dump does, so that the server cannot remove rows that are deleted afterwards."""
    return open_transaction(url, "SELECT pg_current_snapshot()", "REPEATABLE READ")
