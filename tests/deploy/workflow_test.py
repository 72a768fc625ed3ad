"""Checks the GitHub Actions workflows with actionlint, which must be on PATH (see tools.sh)."""

import subprocess
import unittest

import pytest

from tests.deploy.documents import read_text
from tests.harness.paths import ROOT, matching_files

pytestmark = [pytest.mark.full, pytest.mark.needs("actionlint")]


def actionlint(*files, stdin=""):
    return subprocess.run(["actionlint", *files], input=stdin, cwd=ROOT, text=True, capture_output=True, timeout=120,
                          check=False)


class Workflows(unittest.TestCase):
    def test_workflows_are_valid(self):
        workflows = matching_files(".github/workflows/*.y*ml")
        self.assertTrue(workflows)
        result = actionlint(*workflows)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    def test_an_undefined_variable_is_reported(self):
        result = actionlint("-", stdin=read_text(".github/workflows/ci.yml").replace("matrix.debian", "matrix.missing"))
        self.assertIn('"missing" is not defined', result.stdout)
