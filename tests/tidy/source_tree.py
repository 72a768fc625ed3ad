"""File access and the Finding type for the lint checks."""

import os
import pathlib
from typing import Iterator, NamedTuple

from tests.harness.paths import ROOT

CPP = (".cpp", ".hpp")
SKIPPED_FOLDERS = {".git", "build", "node_modules", "__pycache__"}


class Finding(NamedTuple):
    path: str
    line: int
    message: str

    def __str__(self) -> str:
        return f"{self.path}:{self.line}: {self.message}"


def files(*folders: str, suffixes: tuple[str, ...] = ()) -> Iterator[str]:
    """Yields the files under `folders` (default: the whole repository) in a stable order, relative to the root."""
    for folder in folders or (".",):
        for directory, subfolders, names in os.walk(ROOT / folder):
            subfolders[:] = sorted(name for name in subfolders if name not in SKIPPED_FOLDERS and not name.startswith("build-"))
            for name in sorted(names):
                if not suffixes or name.endswith(suffixes):
                    yield (pathlib.Path(directory) / name).relative_to(ROOT).as_posix()


def read_text(path: str) -> str:
    """Returns the contents of a file, or an empty string if it is not UTF-8, as with binary test data."""
    try:
        return (ROOT / path).read_text(encoding="utf-8")
    except UnicodeDecodeError:
        return ""


def report(findings: list[Finding]) -> str:
    return "\n" + "\n".join(str(finding) for finding in findings)
