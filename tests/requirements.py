#!/usr/bin/env python3
"""Reports the requirements in data/requirements.txt that have no test.

    python3 -B tests/requirements.py            # exit with status 1 if a requirement not marked `later` has no test
    python3 -B tests/requirements.py --list     # list each requirement with its tests

A test declares its requirements in Catch2 tags (`TEST_CASE("...", "[R41][R42]")`) or at the start of its Python
docstring (`[R41][R43]-[R45] ...`). Tags in comments, in sections, and in hidden, skipped or unregistered tests are
ignored.
"""

import ast
import os
import re
import sys
from typing import Iterator, NamedTuple

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(HERE, "tidy"))

from cpp_tokens import tokenize  # noqa: E402
from source_tree import files, read_text  # noqa: E402

LINE = re.compile(r"(?P<number>\d+)\s+(?P<source>[ND])\s+(?:later: (?P<later>[^|]+?) \| )?(?P<summary>\S.*)")
LAST_NUMBER = 151
COMPILED = ("tests",)
CASES = {"TEST_CASE", "TEMPLATE_TEST_CASE", "SCENARIO"}
NOT_RUN = re.compile(r"\[(\.|!mayfail|!shouldfail|!hide)")
DECLARED = re.compile(r"(?:\[R\d+\](?:-\[R\d+\])?\s*)+")
SPAN = re.compile(r"\[R(\d+)\](?:-\[R(\d+)\])?")


class Requirement(NamedTuple):
    number: int
    source: str
    later: str
    summary: str


class Reference(NamedTuple):
    number: int
    path: str
    line: int
    test: str

    def __str__(self) -> str:
        return f"{self.path}:{self.line}: {self.test}"


def parse_requirements(text: str) -> dict[int, Requirement]:
    requirements = {}
    for row in text.splitlines():
        if not row.strip() or row.startswith("#"):
            continue
        match = LINE.fullmatch(row.strip())
        if match is None:
            raise ValueError(f"cannot parse requirement: {row}")
        number = int(match["number"])
        if number in requirements:
            raise ValueError(f"duplicate requirement number {number}")
        requirements[number] = Requirement(number, match["source"], match["later"] or "", match["summary"])
    return requirements


def parse_tags(tags: str) -> list[int]:
    """Returns the numbers in a tag string and expands ranges: [R3]-[R5] becomes [3, 4, 5]."""
    spans = [(int(first), int(last or first)) for first, last in SPAN.findall(tags)]
    return [number for first, last in spans for number in range(first, last + 1)]


def cpp_references(path: str, source: str) -> list[Reference]:
    tokens = tokenize(source)
    references = []
    for pos, token in enumerate(tokens):
        if token.text not in CASES or token.kind != "word" or pos + 1 >= len(tokens) or tokens[pos + 1].text != "(":
            continue
        arguments = _string_arguments(tokens, pos + 2)
        if len(arguments) < 2 or NOT_RUN.search(arguments[1]):
            continue
        references += [Reference(number, path, token.line, arguments[0]) for number in parse_tags(arguments[1])]
    return references


def _string_arguments(tokens, pos: int) -> list[str]:
    """Returns up to two leading string arguments. Adjacent literals are concatenated."""
    arguments = [""]
    while pos < len(tokens) and (tokens[pos].kind == "string" or tokens[pos].text == ","):
        if tokens[pos].text == ",":
            arguments.append("")
        else:
            arguments[-1] += tokens[pos].text[1:-1]
        pos += 1
    return arguments[:2]


def python_references(path: str, source: str) -> list[Reference]:
    references = []
    for case in ast.walk(ast.parse(source)):
        if not isinstance(case, ast.ClassDef) or _skipped(case):
            continue
        for test in case.body:
            if not isinstance(test, ast.FunctionDef) or not test.name.startswith("test") or _skipped(test):
                continue
            declared = DECLARED.match(ast.get_docstring(test) or "")
            if declared:
                name = f"{case.name}.{test.name}"
                references += [Reference(number, path, test.lineno, name) for number in parse_tags(declared.group())]
    return references


def _skipped(node) -> bool:
    """Returns whether a test is always skipped or expected to fail. Conditional skips such as `skipIf` are ignored."""
    names = {word.attr for decorator in node.decorator_list for word in ast.walk(decorator) if isinstance(word, ast.Attribute)}
    return bool(names & {"skip", "expectedFailure"})


def registered_system_tests() -> Iterator[str]:
    """Yields the paths of the system tests that are registered with ctest."""
    words = set(re.findall(r"\w+", read_text("tests/system/system_tests.cmake")))
    for path in files("tests/system", suffixes=("_test.py",)):
        if os.path.basename(path).removesuffix("_test.py") in words:
            yield path


def collect_references() -> dict[int, list[Reference]]:
    references = [ref for path in files(*COMPILED, suffixes=(".cpp",)) for ref in cpp_references(path, read_text(path))]
    references += [ref for path in registered_system_tests() for ref in python_references(path, read_text(path))]
    by_number: dict[int, list[Reference]] = {}
    for ref in references:
        by_number.setdefault(ref.number, []).append(ref)
    return by_number


def find_errors(requirements: dict[int, Requirement], references: dict[int, list[Reference]]) -> list[str]:
    errors = [f"{line.number:>4} {line.source}  {line.summary}: no test"
             for line in requirements.values() if not line.later and line.number not in references]
    errors += [f"{line.number:>4} {line.source}  {line.summary}: has a test; remove the `later` mark"
              for line in requirements.values() if line.later and line.number in references]
    errors += [f"{number:>4} is not a requirement number: {tests[0]}"
              for number, tests in references.items() if not 1 <= number <= LAST_NUMBER]
    return errors


def main() -> int:
    requirements, references = parse_requirements(read_text("tests/data/requirements.txt")), collect_references()
    if "--list" in sys.argv[1:]:
        for line in requirements.values():
            print(f"{line.number:>4} {line.source}  {line.summary}" + (f" (later: {line.later})" if line.later else ""))
            for ref in references.get(line.number, ()):
                print(f"           {ref}")
    errors = find_errors(requirements, references)
    for line in requirements.values():
        if line.later and line.number not in references:
            print(f"{line.number:>4} {line.source}  {line.summary}: deferred; depends on {line.later}")
    active = sum(not line.later for line in requirements.values())
    print("\n".join(errors) if errors else f"all {active} active requirements have a test")
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
