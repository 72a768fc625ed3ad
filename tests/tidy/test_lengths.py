"""Limits the length of C++ functions in src."""

import unittest

from cpp_tokens import brace_kind, find_closing, tokenize
from source_tree import CPP, Finding, files, report, read_text

MAX_FUNCTION_LINES = 70


def function_findings(path: str, source: str) -> list[Finding]:
    findings = []
    tokens = tokenize(source)
    pos = 0
    while pos < len(tokens):
        if tokens[pos].text != "{" or brace_kind(tokens, pos) == "scope":
            pos += 1
            continue
        end = find_closing(tokens, pos)
        lines = tokens[end].line - tokens[pos].line + 1
        if brace_kind(tokens, pos) == "block" and lines > MAX_FUNCTION_LINES:
            findings.append(Finding(path, tokens[pos].line, f"function has {lines} lines; the limit is {MAX_FUNCTION_LINES}"))
        pos = end + 1
    return findings


class Lengths(unittest.TestCase):
    def test_long_function_is_reported(self):
        body = "    step();\n" * MAX_FUNCTION_LINES
        bad = f"namespace a {{\nclass B {{\n    void f() const {{\n{body}    }}\n}};\n}}\n"
        self.assertEqual(len(function_findings("src/core/long.cpp", bad)), 1)

    def test_long_namespaces_and_tables_are_accepted(self):
        rows = "    {1, 2},\n" * MAX_FUNCTION_LINES
        good = f"namespace a {{\nconst Row table[] = {{\n{rows}}};\nvoid f() {{\n    step();\n}}\n}}\n"
        self.assertEqual(function_findings("src/core/table.cpp", good), [])

    def test_no_function_exceeds_the_limit(self):
        findings = [f for path in files("src", suffixes=CPP) for f in function_findings(path, read_text(path))]
        self.assertEqual(findings, [], report(findings))


if __name__ == "__main__":
    unittest.main()
