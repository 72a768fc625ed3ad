"""Tests the PostgreSQL server of the Python tests."""

import contextlib

import pytest

from tests.harness.postgres import NO_FSYNC, Postgres


@pytest.mark.parametrize("was_killed", [False, True])
def test_start_fails_if_another_server_has_the_port(was_killed):
    """A killed server leaves a postmaster.pid that still has the status `ready`."""
    with contextlib.ExitStack() as cleanup:
        server, other = Postgres(NO_FSYNC), Postgres(NO_FSYNC)
        cleanup.callback(server.remove)
        cleanup.callback(other.remove)
        if was_killed:
            server.start().kill()
        other.port = server.port
        other.start()
        with pytest.raises(AssertionError, match="PostgreSQL accepts connections"):
            server.start(seconds=0.5)
