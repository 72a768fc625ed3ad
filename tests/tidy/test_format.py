"""Checks C++ formatting with clang-format 22. Other versions format differently and are not used."""

import subprocess
import unittest

import pytest

from tests.harness.paths import ROOT
from tests.tidy.source_tree import CPP, files

pytestmark = pytest.mark.needs("clang-format-22")


class Format(unittest.TestCase):
    def check(self, *arguments: str, source: str | None = None) -> subprocess.CompletedProcess:
        command = ["clang-format-22", "--dry-run", "-Werror", "--style=file", *arguments]
        return subprocess.run(command, cwd=ROOT, input=source, capture_output=True, text=True, check=False)

    def test_misformatted_file_is_reported(self):
        self.assertNotEqual(self.check("--assume-filename=src/core/a.cpp", source="int  f( ){return 1;}\n").returncode, 0)
        self.assertEqual(self.check("--assume-filename=src/core/a.cpp", source="int f() { return 1; }\n").returncode, 0)

    def test_sources_are_formatted(self):
        result = self.check(*files("src", "tests", suffixes=CPP))
        self.assertEqual(result.returncode, 0, "\n" + result.stderr)
