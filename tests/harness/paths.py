"""Locations in the source tree, and the list of the project's own files."""

import functools
import os
import pathlib
import re
import shutil
import subprocess

ROOT = pathlib.Path(__file__).resolve().parents[2]

TOP_LEVEL = {
    "CMakeLists.txt", "CMakePresets.json", "CHANGELOG.md", "Dockerfile", "LICENSE", "README.md",
    "config", "deploy", "src", "tests",
}
# The names that editors, logs and builds add inside the project's folders.
FOREIGN_NAME = re.compile(r"[.#].*|.*(~|\.log)|node_modules|__pycache__|target")


@functools.cache
def project_files(root=ROOT):
    """Returns the sorted paths of the project's own files, relative to `root`.

    In a checkout, these are the files that Git tracks, so a new file counts after `git add`. An archive has no such
    list, so the result has the files in the project's folders, except for logs, hidden files and environments."""
    if (root / ".git").exists() and shutil.which("git"):
        # Git fails if another user owns the checkout.
        tracked = subprocess.run(["git", "ls-files", "-z"], cwd=root, capture_output=True, text=True, check=False)
        if tracked.stdout:
            return sorted(path for path in tracked.stdout.split("\0") if (root / path).is_file())
    return sorted(path.relative_to(root).as_posix() for name in (*TOP_LEVEL, ".ci", ".github")
                  for path in _files_below(root / name))


def working_files(root=ROOT):
    """Returns the sorted paths of the project's own files and of the files that Git does not track yet.

    The untracked files exclude the build directories, logs, hidden files and environments."""
    entries = [entry for entry in root.iterdir()
               if entry.name in (".ci", ".github") or not re.fullmatch(f"build(-.*)?|{FOREIGN_NAME.pattern}", entry.name)]
    found = (path.relative_to(root).as_posix() for entry in entries for path in _files_below(entry))
    return sorted({*project_files(root), *found})


def _files_below(path):
    if path.is_file():
        yield path
    elif path.is_dir() and not (path / "pyvenv.cfg").exists() and not (path / "conda-meta").exists():
        for name in os.listdir(path):
            if not FOREIGN_NAME.fullmatch(name):
                yield from _files_below(path / name)


def matching_files(*patterns):
    """Returns the project's files that match any of the shell patterns. `**/` matches any number of folders."""
    expression = "|".join(re.escape(pattern).replace(r"\*\*/", "(.+/|)").replace(r"\*", "[^/]*") for pattern in patterns)
    return [path for path in project_files() if re.fullmatch(expression, path)]
