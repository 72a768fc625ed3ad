"""Checks that a new value of a metric's label cannot share the counter or the name of another."""

import subprocess
import unittest

import pytest

from tests.harness.paths import ROOT

pytestmark = pytest.mark.full


class Labels(unittest.TestCase):
    def compile(self, source: str) -> subprocess.CompletedProcess:
        command = ["g++", "-std=c++23", "-fsyntax-only", "-I", str(ROOT / "src"), "-x", "c++", "-"]
        return subprocess.run(command, input=source, capture_output=True, text=True, check=False)

    def test_an_appended_outcome_needs_a_name_and_then_has_its_own_counter(self):
        header = (ROOT / "src/telemetry/labels.hpp").read_text(encoding="utf-8")
        unnamed = header.replace("    rejected,\n};", "    rejected,\n    appended,\n};")
        self.assertRegex(self.compile(unnamed).stderr, "error: enumeration value .appended. not handled")

        named = unnamed.replace("case forwarded:", 'case appended: return "appended";\ncase forwarded:')
        result = self.compile(named + 'static_assert(oncegate::telemetry::outcome_names.back() == "appended");')
        self.assertEqual(result.returncode, 0, result.stderr)
