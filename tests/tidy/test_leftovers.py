"""Rejects to-do markers, machine-specific paths and missing opening comments."""

import re
import unittest

import pytest

from tests.tidy.source_tree import CPP, Finding, files, report, read_text

pytestmark = pytest.mark.ci

# The literals are split so that the pattern does not match this file.
REMINDER = re.compile(r"\b(TO" r"DO|FIX" r"ME|X" r"XX|HA" r"CK)\b")
# Matches absolute paths in a developer's home or work directory, and package registry hosts.
MACHINE = re.compile(r"(?<![\w./$}-])/(home|Users|root|work)/[\w.-]|\b(registry|deb|archive|security|snapshot)\.[a-z]+\.org\b")

TEXTS = (*CPP, ".py", ".sh", ".md", ".yaml", ".yml", ".json", ".cmake", ".txt", ".sql", ".js", ".mjs", ".npmrc", "Dockerfile", "run")
COMMENTED = (*CPP, ".py", ".sh", ".sql")


def leftovers(path: str, source: str) -> list[Finding]:
    findings = []
    for number, line in enumerate(source.splitlines(), 1):
        if REMINDER.search(line):
            findings.append(Finding(path, number, "to-do marker; finish the work or open an issue"))
        if MACHINE.search(line):
            findings.append(Finding(path, number, "machine-specific path or host"))
    return findings


def opening_findings(path: str, source: str) -> list[Finding]:
    """Reports a file without an opening comment. C++ tests and source files that have a header are exempt."""
    if path.endswith(".cpp") and (path.startswith("tests/") or path[:-4] + ".hpp" in _headers()):
        return []
    marks = {"py": ('"""', "#"), "sh": ("#",), "sql": ("--",)}.get(path.rsplit(".", 1)[-1], ("//", "/*"))
    opening = [line for line in source.splitlines()[:4] if not line.startswith(("#pragma", "#!"))]
    if source.strip() and not any(line.startswith(marks) for line in opening[:2]):
        return [Finding(path, 1, "missing opening comment; describe the purpose of the file")]
    return []


def _headers() -> set[str]:
    return set(files("src", suffixes=(".hpp",)))


class Leftovers(unittest.TestCase):
    def test_each_kind_of_leftover_is_reported(self):
        for bad in (
            "// TO" "DO: later",
            'open("/ho' 'me/me/file");',
            "see registry" ".example.org",
        ):
            self.assertEqual(len(leftovers("src/core/a.cpp", bad)), 1, bad)

    def test_prose_and_urls_are_accepted(self):
        for good in (
            "// The claim comes first; the rest follows.",
            "// RFC 9110 §5.3 (see also §5.5);",
            'GET("/orders/home/1");',
            "https://www.rfc-editor.org/rfc/rfc9110",
        ):
            self.assertEqual(leftovers("src/core/a.cpp", good), [], good)

    def test_missing_opening_comment_is_reported(self):
        self.assertEqual(len(opening_findings("src/core/nothing.hpp", "#pragma once\n\n#include <string>\n")), 1)
        self.assertEqual(opening_findings("src/core/nothing.hpp", "#pragma once\n// Why.\n"), [])

    def test_repository_has_no_leftovers(self):
        findings = [f for path in files(suffixes=TEXTS) if "/data/" not in path for f in leftovers(path, read_text(path))]
        self.assertEqual(findings, [], report(findings))

    def test_every_file_has_an_opening_comment(self):
        paths = files("src", "tests", "deploy", suffixes=COMMENTED)
        findings = [f for path in paths for f in opening_findings(path, read_text(path))]
        self.assertEqual(findings, [], report(findings))
