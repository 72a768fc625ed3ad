"""Extracts code blocks and shell commands from Markdown documents."""

import re
import textwrap
from typing import NamedTuple

from tests.deploy.documents import read_text

BLOCK = re.compile(r"^( *)```(\w*)\n(.*?)^ *```$", re.M | re.S)
INLINE = re.compile(r"`(oncegate [a-z-]+ -?[^`]+|journalctl -[^`]+|curl [^`]*http[^`]*)`")


class Block(NamedTuple):
    language: str
    text: str


def read_blocks(path):
    return [Block(language, textwrap.dedent(text)) for _, language, text in BLOCK.findall(read_text(path))]


def parse_commands(text):
    """Returns the commands in a shell snippet, with continuation lines joined and comments removed."""
    joined = re.sub(r"\\\n\s*", "", text)
    return [command for line in joined.splitlines() if (command := re.sub(r"(^|\s+)# .*", "", line).strip())]


def read_commands(path):
    """Returns the commands in a document's `sh` blocks, and its inline oncegate, journalctl and curl commands."""
    in_blocks = [command for block in read_blocks(path) if block.language == "sh" for command in parse_commands(block.text)]
    return in_blocks + INLINE.findall(BLOCK.sub("", read_text(path)))


def parse_file_header(text):
    """Parses a leading `# FILE` or `# added to FILE` comment. Returns (open mode, file name), or None."""
    match = re.match(r"# (added to )?(\S+\.(?:yaml|py))\n", text)
    return ("a" if match.group(1) else "w", match.group(2)) if match else None
