"""A minimal C++ tokenizer for the lint checks. It skips comments and preprocessor directives.

The module does not parse C++. It classifies braces heuristically, which is enough to find statements and functions.
"""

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


BLOCK_PREFIXES = {")", "}", ";", "{", ":", "else", "do", "try", "const", "noexcept", "override", "final", "mutable", "]"}
SCOPE_WORDS = {"namespace", "class", "struct", "union", "enum", "extern"}


def brace_kind(tokens: list[Token], pos: int) -> str:
    """Classifies the brace at `pos` as 'scope' (namespace or class), 'block' (statements) or 'list' (initializer)."""
    header = _header(tokens, pos)
    if header and any(word in SCOPE_WORDS for word in header) and ")" not in header[-1:]:
        if "(" not in header and "=" not in header:
            return "scope"
    if pos == 0 or tokens[pos - 1].text in BLOCK_PREFIXES:
        return "block"
    if "->" in header and _is_type(header[len(header) - 1 - header[::-1].index("->") + 1 :]):
        return "block"
    return "list"


def _header(tokens: list[Token], pos: int) -> list[str]:
    """Returns the tokens between the previous statement and the brace, excluding template parameter lists."""
    start = pos
    while start > 0 and tokens[start - 1].text not in ("{", "}", ";"):
        start -= 1
    words = [token.text for token in tokens[start:pos]]
    while "template" in words:
        opening = words.index("template")
        depth = 0
        for end in range(opening + 1, len(words)):
            depth += {"<": 1, ">": -1}.get(words[end], 0)
            if depth == 0:
                break
        else:
            return words
        del words[opening : end + 1]
    return words


def _is_type(words: list[str]) -> bool:
    return bool(words) and all(re.fullmatch(r"\w+|::|<|>|,|\*|&", word) for word in words)


def find_closing(tokens: list[Token], pos: int) -> int:
    """Returns the index of the token that closes the bracket at `pos`."""
    pairs = {"(": ")", "{": "}", "[": "]"}
    opening, closing, depth = tokens[pos].text, pairs[tokens[pos].text], 0
    for index in range(pos, len(tokens)):
        depth += {opening: 1, closing: -1}.get(tokens[index].text, 0)
        if depth == 0:
            return index
    return len(tokens) - 1
