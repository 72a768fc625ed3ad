"""Runs the conformance cases on another implementation. tests/receipts/README.md describes the command."""

import os
import subprocess
import sys
import unittest

import pytest

from tests.receipts.conformance import OnMariadb, OnMysql, OnPostgres, OnSqlite
from tests.receipts.probe import Probe
from tests.receipts.stacks import EXAMPLES, PROBE_MODULES, Mariadb, Mysql, Postgresql, Service, Sqlite

COMMAND = os.environ.get("RECEIPTS_COMMAND")
DATABASE, CASES = {
    "postgresql": (Postgresql, OnPostgres),
    "mariadb": (Mariadb, OnMariadb),
    "mysql": (Mysql, OnMysql),
    "sqlite": (Sqlite, OnSqlite),
}[os.environ.get("RECEIPTS_DATABASE", "postgresql")]


class FromCommand(Probe):
    @classmethod
    def database_class(cls):
        return DATABASE

    @classmethod
    def start_service(cls, resources, url, environment):
        return Service(resources, COMMAND, url, environment)


class Port(CASES, FromCommand, unittest.TestCase):
    """Tests the service that the shell command in RECEIPTS_COMMAND starts."""

    __test__ = bool(COMMAND)
    confirms_without_key = False  # The protocol does not require it.


@pytest.mark.full
def test_command_for_another_implementation():
    """Runs the documented command from the folder of a service."""
    environment = {"RECEIPTS_DATABASE": "sqlite", "PYTHONPATH": PROBE_MODULES, "PYTHONDONTWRITEBYTECODE": "1",
                   "RECEIPTS_COMMAND": f"{sys.executable} app.py init; "
                                       f"{sys.executable} -m gunicorn --threads 8 -b 127.0.0.1:$PORT django_probe"}
    result = subprocess.run([sys.executable, "-m", "pytest", f"{__file__}::Port"], cwd=EXAMPLES / "django", check=False,
                            env={**os.environ, **environment}, capture_output=True, text=True)
    assert result.returncode == 0 and "skipped" not in result.stdout, result.stdout + result.stderr
