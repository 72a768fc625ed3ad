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

    def test_an_appended_outcome_has_its_own_name_and_counter(self):
        header = (ROOT / "src/telemetry/labels.hpp").read_text(encoding="utf-8")
        result = self.compile(header.replace("rejected);", "rejected, appended);") + """
            using oncegate::telemetry::Outcome;
            static_assert(oncegate::base::name_of(Outcome::appended) == "appended");
            static_assert(oncegate::base::enum_names<Outcome>.size() == std::size_t(Outcome::appended) + 1);""")
        self.assertEqual(result.returncode, 0, result.stderr)
