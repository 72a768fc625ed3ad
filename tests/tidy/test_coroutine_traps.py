"""Rejects co_await expressions that GCC 12 miscompiles by destroying a temporary twice or freeing the frame's memory.

A statement that contains co_await must not also contain:

- a braced aggregate temporary;
- a lambda that captures by value;
- a conditional expression that awaits in a branch, or that creates a temporary as a function argument;
- a member access on an awaited temporary, as in `(co_await x).y`.

Use a named local variable and std::move instead. Call constructors with parentheses, because this check cannot
distinguish a braced constructor call from aggregate initialization.
"""

import re
import unittest
from typing import Iterator

import pytest

from tests.tidy.cpp_tokens import Token, brace_kind, find_closing, tokenize
from tests.tidy.source_tree import CPP, Finding, files, report, read_text

pytestmark = pytest.mark.ci

CONTROL = {"if", "while", "for", "switch"}
# These standard library types are not aggregates, so braces call a constructor.
SAFE_IN_BRACES = {"milliseconds", "seconds", "microseconds", "string", "string_view", "error_code"}


def statements(tokens: list[Token]) -> Iterator[list[Token]]:
    """Yields the tokens of each statement. Statements in a lambda body are yielded separately."""
    yield from _statements(tokens, 0, len(tokens))


def _statements(tokens: list[Token], pos: int, end: int) -> Iterator[list[Token]]:
    statement: list[Token] = []
    depth = 0
    while pos < end:
        text = tokens[pos].text
        if text == "{" and brace_kind(tokens, pos) != "list":
            close = find_closing(tokens, pos)
            yield from _statements(tokens, pos + 1, close)
            if depth == 0:  # the body of a function, a class or a control statement
                yield statement
                statement = []
            pos = close + 1
            continue
        depth += {"(": 1, ")": -1, "{": 1, "}": -1}.get(text, 0)
        if text == ";" and depth == 0:
            yield statement
            statement = []
        else:
            statement.append(tokens[pos])
        pos += 1
        if text == ")" and depth == 0 and _is_control_head(statement):
            yield statement
            statement = []
    yield statement


def _is_control_head(statement: list[Token]) -> bool:
    """Returns whether the tokens start with if, while, for or switch. Such conditions are checked separately."""
    words = [token.text for token in statement[:3]]
    if words[:1] == ["else"]:
        words = words[1:]
    return bool(words) and words[0] in CONTROL


def trap_findings(path: str, source: str) -> list[Finding]:
    findings = []
    for statement in statements(tokenize(source)):
        if any(token.text == "co_await" for token in statement):
            findings += [Finding(path, line, f"{description} in a statement with co_await; use a named local variable")
                      for line, description in _traps(statement)]
    return findings


def _traps(statement: list[Token]) -> Iterator[tuple[int, str]]:
    for pos, token in enumerate(statement):
        before = statement[pos - 1].text if pos > 0 else ""
        if token.text == "{" and before not in SAFE_IN_BRACES:
            yield token.line, f"'{before}{{...}}'"
        if token.text == "[" and _starts_lambda(before) and _captures_by_value(statement, pos):
            yield token.line, "a lambda that captures by value"
        if token.text == "co_await" and before == "(" and _member_of_result(statement, pos - 1):
            yield token.line, "a member of an awaited temporary"
        if token.text == "co_await" and before in ("?", ":") and any(earlier.text == "?" for earlier in statement[:pos]):
            yield token.line, "a branch of a conditional that awaits"
        if token.text == "?" and _is_call_argument(statement, pos) and _creates_temporary(statement, pos):
            yield token.line, "a conditional with a temporary"


def _member_of_result(statement: list[Token], opening: int) -> bool:
    """Detects `(co_await x).member`, which has corrupted the coroutine frame when used in a loop condition."""
    after = find_closing(statement, opening) + 1
    return after < len(statement) and statement[after].text in (".", "->")


def _starts_lambda(before: str) -> bool:
    return before in ("co_await", "co_return", "return") or not re.match(r"\w|[\])>]", before)


def _captures_by_value(statement: list[Token], pos: int) -> bool:
    captures, depth = [[]], 0
    for token in statement[pos + 1 : find_closing(statement, pos)]:
        depth += {"(": 1, ")": -1, "{": 1, "}": -1}.get(token.text, 0)
        if token.text == "," and depth == 0:
            captures.append([])
        else:
            captures[-1].append(token.text)
    return any(words and words[0] not in ("&", "this") for words in captures)


def _is_call_argument(statement: list[Token], pos: int) -> bool:
    depth = 0
    for index in range(pos - 1, 0, -1):
        depth += {")": 1, "(": -1}.get(statement[index].text, 0)
        if depth < 0:
            return bool(re.match(r"(\w+|>|\))$", statement[index - 1].text)) and statement[index - 1].text not in CONTROL | {"co_await"}
    return False


def _creates_temporary(statement: list[Token], pos: int) -> bool:
    depth = 0
    for token in statement[pos + 1 :]:
        if token.text in "([{" or token.kind == "string":
            return True
        depth -= token.text == ")"
        if depth < 0 or token.text == ",":
            return False
    return False


class CoroutineTraps(unittest.TestCase):
    def traps(self, body: str) -> int:
        source = f"Task<void> Thing::run(int n) const {{\n{body}\n}}\n"
        return len(trap_findings("src/net/a.cpp", source))

    def test_miscompiled_expressions_are_reported(self):
        for bad in (
            "co_await f(Agg{s, 3});",
            "while ((co_await state()).cancelled() == none) { work(); }",
            "auto x = co_await f(ns::Agg{.a = s});",
            "auto x = Agg{co_await f(), 1};",
            "co_return Agg{co_await f(), 1};",
            "co_await f({s, 3});",
            "if (co_await f(Agg{s})) g();",
            "while (true) {\n if (co_await f(Agg{s}) == 1) { g(); } }",
            "co_await co_spawn(ex, [p = std::move(p)]() -> Task<void> { co_await g(p); }, token);",
            "co_await f([x](int y) { return x + y; });",
            "co_await f([=] { g(); });",
            "co_await [p]() -> Task<void> { co_return; }();",
            'co_await f(cond ? std::string("a") : name);',
            'co_await f(1, cond ? name : "a");',
            "auto x = cond ? co_await f() : T();",
            "auto x = cond ? T() : co_await f();",
        ):
            self.assertEqual(self.traps(bad), 1, bad)

    def test_safe_expressions_are_accepted(self):
        for good in (
            "Agg agg{s, 3}; co_await f(std::move(agg));",
            "co_await f(Thing(s, 3), make(s));",
            "co_return Agg{s, 1};",
            "co_await f([&](int y) { Agg a{y}; return a; });",
            "co_await f([&x, this] { g(); });",
            "auto [a, b] = co_await f(list[0]);",
            "for (const auto& x : {1, 2}) { co_await f(x); }",
            "if (a) { b = Agg{1}; } else { co_await f(); }",
            "if (co_await f()) use(Agg{1});",
            "co_await f(last ? Persistence::close : Persistence::keep_alive);",
            "auto task = cond ? f() : g(); auto x = co_await std::move(task);",
            "spawn([p = std::move(p)]() mutable -> Task<void> { co_await g(p); });",
        ):
            self.assertEqual(self.traps(good), 0, good)

    def test_sources_contain_no_miscompiled_expressions(self):
        findings = [f for path in files("src", "tests", suffixes=CPP) for f in trap_findings(path, read_text(path))]
        self.assertEqual(findings, [], report(findings))
