"""File access and the Finding type for the lint checks."""

import pathlib
import re
from typing import Iterator, NamedTuple

from tests.harness.paths import ROOT, project_files

CPP = (".cpp", ".hpp")


class Finding(NamedTuple):
    path: str
    line: int
    message: str

    def __str__(self) -> str:
        return f"{self.path}:{self.line}: {self.message}"


def files(*folders: str, suffixes: tuple[str, ...] = ()) -> Iterator[str]:
    """Yields the project's files under `folders` (default: all of them) in a stable order, relative to the root."""
    prefixes = tuple(folder + "/" for folder in folders) or ""
    return (path for path in project_files() if path.startswith(prefixes) and path.endswith(suffixes or ""))


def read_text(path: str) -> str:
    """Returns the contents of a file, or an empty string if it is not UTF-8, as with binary test data."""
    try:
        return (ROOT / path).read_text(encoding="utf-8")
    except UnicodeDecodeError:
        return ""


def is_shell_script(path: pathlib.Path) -> bool:
    """Returns whether the file ends in .sh or its first line names a shell."""
    with path.open("rb") as file:
        return path.suffix == ".sh" or bool(re.match(rb"#!.*\b(ba)?sh\b", file.readline()))


def report(findings: list[Finding]) -> str:
    return "\n" + "\n".join(str(finding) for finding in findings)
