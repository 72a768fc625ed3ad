"""Runs the payment services in deploy/examples while killing processes at random. The services record each response
themselves, through SQL or the attempt API."""

import os
import subprocess
import sys
import tempfile
import unittest

import pytest

from harness.paths import ROOT
from harness.proxy import SANITIZER_OPTIONS, binary, is_sanitized_build

pytestmark = pytest.mark.early

EXAMPLES = os.path.join(ROOT, "deploy", "examples")
STORM_SECONDS = 5


def python_with_psycopg():
    """Returns an interpreter that can import psycopg. Debian installs it only for the system Python."""
    for interpreter in (sys.executable, "/usr/bin/python3"):
        if subprocess.run([interpreter, "-c", "import psycopg"], check=False, capture_output=True).returncode == 0:
            return interpreter
    raise AssertionError("cannot import psycopg; tests/run.sh installs python3-psycopg")


class Examples(unittest.TestCase):
    def run_storm(self, *options):
        command = [python_with_psycopg(), "-B", f"{EXAMPLES}/storm.py", "--oncegate", os.path.relpath(binary()),
                   "--seconds", str(STORM_SECONDS), "--seed", "7", "--clients", "2" if is_sanitized_build() else "6",
                   *options]
        result = subprocess.run(command, capture_output=True, text=True, timeout=200, check=False,
                                env={**os.environ, **SANITIZER_OPTIONS})
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)
        self.assertIn("each payment was executed exactly once", result.stdout)

    def test_python_service_using_sql(self):
        self.run_storm()

    def test_node_service_using_sql(self):
        with tempfile.TemporaryDirectory() as directory:
            os.symlink(os.path.join(ROOT, "tests", "system", "node", "node_modules"),
                       f"{directory}/node_modules")
            with open(f"{EXAMPLES}/payments.mjs", encoding="utf-8") as source, \
                    open(f"{directory}/payments.mjs", "w", encoding="utf-8") as copy:
                copy.write(source.read())
            self.run_storm("--api", f"{directory}/payments.mjs")

    def test_python_service_using_http(self):
        self.run_storm("--by", "http")
