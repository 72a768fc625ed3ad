"""Runs the linter of each language, and exits with status 1 if any of them reports a finding.

The linters check every file, tracked or not, except those in tests/suppressions/unlinted.txt. The selection uses no
commit, so it is the same in a full clone, a shallow clone and an archive."""

import argparse
import functools
import json
import pathlib
import re
import shlex
import shutil
import subprocess
import sys
import tempfile

from tests.harness.paths import ROOT, working_files
from tests.tidy.source_tree import CPP, is_shell_script

NODE_PROGRAMS = ROOT / "tests/tidy/node/node_modules/.bin"
RUFF = ROOT / "build/tools/ruff/bin/ruff"
EXEMPTIONS = "tests/suppressions/unlinted.txt"

Command = list[str | pathlib.Path]


def exempt_files(root: pathlib.Path) -> set[str]:
    return {line for line in (root / EXEMPTIONS).read_text().splitlines() if line and not line.startswith("#")}


@functools.cache
def compiler_options() -> list[str]:
    """Returns the macros and include paths that any file of the debug build uses, and the C++ library of GCC."""
    with tempfile.TemporaryDirectory() as build:
        subprocess.run(["cmake", "--preset", "debug", "-B", build], cwd=ROOT, stdout=subprocess.DEVNULL, check=True)
        entries = json.loads(pathlib.Path(build, "compile_commands.json").read_text())
    words = (word for entry in entries for word in shlex.split(entry["command"].replace(" -isystem ", " -isystem")))
    libgcc = subprocess.run(["g++", "-print-libgcc-file-name"], capture_output=True, text=True, check=True).stdout
    return [*dict.fromkeys(word for word in words if word.startswith(("-D", "-I", "-isystem", "-std="))),
            f"--gcc-install-dir={pathlib.Path(libgcc.strip()).parent}"]


def clang_tidy(root: pathlib.Path, paths: list[str], folder: str) -> Command:
    """Returns the command that checks `paths` with the rules in `folder`/.clang-tidy.

    The files form one translation unit, because clang-tidy would otherwise spend most of its time on reading the same
    library headers again. Each header is listed too, so that it is checked even if nothing includes it."""
    unit = root / "build/lint" / folder / "unit.cpp"
    unit.parent.mkdir(parents=True, exist_ok=True)
    unit.write_text("".join(f'#include "{root / path}"\n' for path in sorted(paths, key=lambda p: p.endswith(".hpp"))))
    selected = "/(" + "|".join(map(re.escape, paths)) + ")$"
    return ["clang-tidy-22", "--quiet", f"--config-file={root / folder / '.clang-tidy'}", f"--header-filter={selected}",
            unit, "--", *compiler_options()]


def checks(root: pathlib.Path) -> dict[str, tuple[list[str], functools.partial | Command]]:
    """Returns the files of each check and its command. A command is a list that takes the files as further arguments,
    or a function of the files."""
    everything, exempt = working_files(root), exempt_files(root)

    def select(*suffixes: str) -> list[str]:
        return [path for path in everything if path.endswith(suffixes) and path not in exempt]

    typed = [path for path in select(".py") if not path.startswith("tests/")]
    ruff = [RUFF if RUFF.exists() else "ruff", "check", "--quiet"]
    return {
        "ruff": ([path for path in everything if path.endswith(".py")], ruff),
        # Pyright infers a missing annotation, so ruff must require it. The rule ANN401 would forbid the type Any.
        "annotations": (typed, [*ruff, "--select=ANN", "--ignore=ANN401"]),
        "pyright": (typed, [NODE_PROGRAMS / "pyright", "--project", ROOT / "tests/tidy/node/pyrightconfig.json",
                            "--pythonpath", sys.executable, "--warnings"]),
        "eslint": (select(".js", ".mjs", ".cjs"), [NODE_PROGRAMS / "eslint", "--max-warnings=0", "--config",
                                                   ROOT / "tests/tidy/node/eslint.config.js"]),
        "shellcheck": ([path for path in everything if is_shell_script(root / path)], ["shellcheck", "-x"]),
        "clang-tidy-tests": ([path for path in select(*CPP) if not path.startswith("src/")],
                             functools.partial(clang_tidy, root, folder="tests")),
        "clang-tidy-src": ([path for path in select(*CPP) if path.startswith("src/")],
                           functools.partial(clang_tidy, root, folder=".")),
    }


def failed_checks(root: pathlib.Path, only: list[str]) -> list[str]:
    """Runs the checks, prints their findings, and returns the names of those that failed. If `only` names files or
    folders, the other files are not checked."""
    failed, checked = [], 0
    for name, (paths, command) in checks(root).items():
        paths = [path for path in paths if not only or any(pathlib.PurePath(path).is_relative_to(o) for o in only)]
        print(f"{name}: {len(paths)} files", flush=True)
        if not paths:
            continue
        checked += len(paths)
        arguments = command(paths) if callable(command) else [*command, *paths]
        if not shutil.which(arguments[0]):
            print(f"{arguments[0]} is missing; run tests/run.sh --step lint --install-only", flush=True)
            failed.append(name)
        elif subprocess.run(arguments, cwd=root, check=False).returncode:
            failed.append(name)
    return failed if checked else ["no file to check"]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("paths", nargs="*", help="check only these files and folders, relative to the repository")
    if failed := failed_checks(ROOT, parser.parse_args().paths):
        sys.exit(f"The lint failed: {', '.join(failed)}")


if __name__ == "__main__":
    main()
