"""Checks that lint.py fails for a new file with an error, and passes for the same file without it."""

import shutil
import subprocess

import pytest

from tests.harness.paths import ROOT
from tests.tidy.lint import EXEMPTIONS, exempt_files, failed_checks

TYPED = "def double(amount: int) -> int:\n    return 2 * amount\n"
CPP = "#pragma once\ninline int %s() { return 1; }\n"
GOOD_CPP, BAD_CPP = CPP % "one", CPP % "One"
GOOD_JS, BAD_JS = "console.log(1);\n", "console.log(missing);\n"

# Each case has the path, a correct text, an incorrect text, the check that must fail, and a part of its message.
CASES = [
    ("tests/new.py", "print(1)\n", "import os\n", "ruff", "F401"),
    ("new.py", "", "import os\n", "ruff", "F401"),
    ("deploy/new.py", TYPED, TYPED.replace("amount: int", "amount"), "annotations", "ANN001"),
    ("deploy/new.py", TYPED, TYPED.replace(" -> int", ""), "annotations", "ANN201"),
    ("deploy/new.py", TYPED, TYPED.replace("-> int", "-> str"), "pyright", "reportReturnType"),
    ("src/admin/console/new.js", "document.close();\n", "process.exit();\n", "eslint", "no-undef"),
    ("tests/system/node/new.mjs", "process.exit();\n", "const unused = 1;\n", "eslint", "no-unused-vars"),
    ("tests/new.cjs", "require('fs');\n", BAD_JS, "eslint", "no-undef"),
    ("deploy/new", '#!/bin/sh\necho "$1"\n', "#!/bin/sh\necho $1\n", "shellcheck", "SC2086"),
    ("src/core/new.cpp", GOOD_CPP, BAD_CPP, "clang-tidy-src", "readability-identifier-naming"),
    ("src/core/new.hpp", GOOD_CPP, BAD_CPP, "clang-tidy-src", "readability-identifier-naming"),
    ("src/core/new.cpp", GOOD_CPP, "void f() { int n = 1; (void)n; }\n", "clang-tidy-src", "misc-const-correctness"),
    ("tests/core/new_test.cpp", "void f() { int n = 1; (void)n; }\n", BAD_CPP, "clang-tidy-tests",
     "readability-identifier-naming"),
]

needs_linters = pytest.mark.needs("clang-tidy-22", "node", "shellcheck")


@pytest.fixture(name="tree")
def empty_tree(tmp_path):
    """Returns a copy of the project that has no `.git`, and no files other than the rules of the linters."""
    write(tmp_path, EXEMPTIONS, "")
    for path in (".clang-tidy", ".ruff.toml", "tests/.clang-tidy"):
        shutil.copy(ROOT / path, tmp_path / path)
    return tmp_path


def write(tree, path, text):
    (tree / path).parent.mkdir(parents=True, exist_ok=True)
    (tree / path).write_text(text)


@pytest.mark.full
@needs_linters
@pytest.mark.parametrize("path, good, bad, check, message", CASES, ids=[f"{case[0]}-{case[4]}" for case in CASES])
def test_new_file_with_an_error_fails(tree, capfd, path, good, bad, check, message):
    write(tree, path, good)
    assert failed_checks(tree, []) == []
    write(tree, path, bad)
    assert failed_checks(tree, []) == [check]
    assert message in capfd.readouterr().out


@pytest.mark.needs("git")
@pytest.mark.parametrize("added", ["tests/suppressions", "."], ids=["untracked", "tracked"])
def test_file_in_a_checkout_is_checked(tree, added):
    write(tree, "tests/new.py", "import os\n")
    for command in (["init", "-q"], ["add", added]):
        subprocess.run(["git", *command], cwd=tree, check=True)
    assert failed_checks(tree, []) == ["ruff"]


@pytest.mark.full
@needs_linters
def test_exempt_files_are_not_checked_even_if_a_new_file_includes_them(tree):
    old = {"tests/old.hpp": BAD_CPP, "tests/old.js": BAD_JS, "deploy/old.py": "def f(x):\n    return x\n"}
    for path, text in {**old, "tests/new.cpp": '#include "old.hpp"\n'}.items():
        write(tree, path, text)
    assert failed_checks(tree, []) == ["annotations", "eslint", "clang-tidy-tests"]
    write(tree, EXEMPTIONS, "\n".join(old))
    assert failed_checks(tree, []) == []


def test_missing_linter_is_a_failure(tree, monkeypatch):
    write(tree, "new.sh", "#!/bin/sh\n")
    monkeypatch.setenv("PATH", str(tree))
    assert failed_checks(tree, []) == ["shellcheck"]


def test_selection_without_a_file_is_a_failure(tree):
    write(tree, "tests/new.py", "")
    assert failed_checks(tree, ["src"]) == ["no file to check"]


def test_each_exempt_file_exists():
    """A leftover line would exempt a new file of the same name."""
    assert [path for path in exempt_files(ROOT) if not (ROOT / path).is_file()] == []
