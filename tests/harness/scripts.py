"""Runs a command-line test program, such as a chaos run or a benchmark, as a pytest test."""

import subprocess
import sys

import pytest

from .paths import ROOT
from .processes import spawn

EXIT_SKIPPED = 77


def run_script(module, *arguments):
    """Runs `module`, such as "tests.chaos.run", as a script, and fails the test unless it succeeds.

    To skip the test, the script prints `SKIPPED: REASON` and exits with status 77."""
    reasons = []
    with spawn([sys.executable, "-Bu", "-m", module, *arguments], cwd=ROOT, stdin=subprocess.DEVNULL,
               stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, errors="replace") as process:
        try:
            for line in process.stdout:
                print(line, end="")
                if line.startswith("SKIPPED: "):
                    reasons.append(line.removeprefix("SKIPPED: ").strip())
            status = process.wait()
        finally:
            process.kill()
    if status == EXIT_SKIPPED:
        pytest.skip("; ".join(reasons))
    if status != 0:
        pytest.fail(f"{module} exited with status {status}", pytrace=False)
