"""Checks that each relative link in a Markdown file points to an existing file and heading."""

import os
import re
import unittest

import pytest

from tests.harness.paths import ROOT
from tests.tidy.source_tree import Finding, files, report, read_text

CODE = re.compile(r"^```.*?^```|`[^`\n]*`", re.S | re.M)
LINK = re.compile(r"\]\(([^)\s]+)\)")
HEADING = re.compile(r"^#+ +(.+?) *$", re.M)


def anchors(text: str) -> set[str]:
    """Returns the heading anchors in GitHub's format: lower case, with hyphens for spaces and no punctuation."""
    headings = HEADING.findall(re.sub(r"^```.*?^```", "", text, flags=re.S | re.M))
    return {re.sub(r"[^\w -]", "", heading).lower().replace(" ", "-") for heading in headings}


def broken_links(path: str, text: str) -> list[Finding]:
    findings = []
    for number, line in enumerate(CODE.sub(lambda code: "\n" * code.group().count("\n"), text).splitlines(), 1):
        for link in LINK.findall(line):
            if re.match(r"\w+:", link):
                continue
            target, _, anchor = link.partition("#")
            resolved = os.path.normpath(os.path.join(os.path.dirname(path), target)) if target else path
            if not (ROOT / resolved).exists():
                findings.append(Finding(path, number, f"{link}: no such file"))
            elif anchor and anchor not in anchors(text if resolved == path else read_text(resolved)):
                findings.append(Finding(path, number, f"{link}: no such heading"))
    return findings


class Links(unittest.TestCase):
    def test_missing_files_and_headings_are_reported(self):
        for bad in ("[a](missing.md)", "[a](#missing)", "[a](README.md#missing)", "# Title\n[a](#titles)"):
            self.assertEqual(len(broken_links("tests/README.md", bad)), 1, bad)

    def test_valid_links_and_code_are_accepted(self):
        for good in ("# A `key`, and more\n[a](#a-key-and-more)", "[a](README.md)", "[a](https://example.org/x#y)", "`[a](b)`",
                     "```\n[a](b)\n```"):
            self.assertEqual(broken_links("tests/README.md", good), [], good)

    @pytest.mark.ci
    def test_documents_have_no_broken_links(self):
        findings = [f for path in files(suffixes=(".md",)) for f in broken_links(path, read_text(path))]
        self.assertEqual(findings, [], report(findings))
