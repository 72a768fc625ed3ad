"""A minimal C++ tokenizer for the lint checks. It skips comments and preprocessor directives."""

import re
from typing import NamedTuple

TOKEN = re.compile(
    r"""
      (?P<comment>//[^\n]*|/\*.*?\*/)
    | (?P<directive>^[ \t]*\#(?:[^\n\\]|\\.)*)
    | (?P<raw>R"(?P<fence>[^()\s\\]*)\(.*?\)(?P=fence)")
    | (?P<string>"(?:[^"\\\n]|\\.)*"|'(?:[^'\\\n]|\\.)*')
    | (?P<word>[A-Za-z_]\w*)
    | (?P<number>\d(?:[\w.]|'\d)*)
    | (?P<sign>::|->|\[\[|\]\]|[^\s\w])
    """,
    re.VERBOSE | re.DOTALL | re.MULTILINE,
)
CODE_KINDS = ("raw", "string", "word", "number", "sign")


class Token(NamedTuple):
    text: str
    line: int
    kind: str


def tokenize(source: str) -> list[Token]:
    tokens, line, pos = [], 1, 0
    for match in TOKEN.finditer(source):
        line += source.count("\n", pos, match.start())
        pos = match.start()
        kind = next(name for name in ("comment", "directive", *CODE_KINDS) if match.group(name) is not None)
        if kind in CODE_KINDS:
            tokens.append(Token(match.group(), line, "string" if kind == "raw" else kind))
    return tokens
