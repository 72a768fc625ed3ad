"""Tests that the user's variables and files change neither what a test reaches nor what a source check reads."""

import json
import os
import subprocess
import sys

import pytest

from tests.harness.environment import DONE
from tests.harness.paths import ROOT, project_files
from tests.harness.ports import free_port
from tests.harness.postgres import bin_directory, shared_postgres
from tests.harness.proxy import binary
from tests.harness.upstream import RecordingUpstream
from tests.harness.waiting import DEFAULT_TIMEOUT


def run_in_a_test(command, home, **variables):
    """Returns the result of `command` as a test would run it, if the user's shell had only these variables."""
    script = "import os, sys, tests; os.execvp(sys.argv[1], sys.argv[1:])"
    return subprocess.run([sys.executable, "-B", "-c", script, *command], cwd=ROOT, capture_output=True, text=True,
                          env={"PATH": os.environ["PATH"], "HOME": str(home), **variables},
                          stdin=subprocess.DEVNULL, timeout=DEFAULT_TIMEOUT, check=False)


def environment_of_a_test(**variables):
    command = [sys.executable, "-c", "import json, os; print(json.dumps(dict(os.environ)))"]
    return json.loads(run_in_a_test(command, "/", **variables).stdout)


def test_only_the_variables_of_the_program_and_libpq_are_removed():
    removed = dict.fromkeys(["ONCEGATE_STORE", "ONCEGATE_STORE_URL", "ONCEGATE_ADMIN", "ONCEGATE_TOKEN_FILE",
                             "ONCEGATE_SET", "PGHOST", "PGPASSWORD", "PGSSLMODE", "PGSERVICE", "PGOPTIONS"], "user")
    kept = dict.fromkeys(["ONCEGATE_BIN", "ONCEGATE_TEST_STORE_URL", "ONCEGATE_SAVE_STORES", "https_proxy"], "user")
    environment = environment_of_a_test(**removed, **kept, NO_PROXY="mirror.example")
    assert {name for name, value in environment.items() if value == "user"} == set(kept), environment
    assert {"mirror.example", "127.0.0.1"} <= set(environment["no_proxy"].split(",")), environment
    assert environment_of_a_test(**{DONE: "1"}, PGHOST="from a test")["PGHOST"] == "from a test"


def test_curl_ignores_the_proxy_and_the_options_of_the_user(tmp_path):
    (tmp_path / ".curlrc").write_text('write-out = "from the user"\n')
    upstream = RecordingUpstream()
    try:
        result = run_in_a_test(["curl", "-sS", "--connect-to", f"::127.0.0.1:{upstream.port}", "http://api.example/"],
                               tmp_path, http_proxy=f"http://127.0.0.1:{free_port()}")
    finally:
        upstream.stop()
    assert result.stdout == '{"id":"pay_1"}', result


@pytest.mark.ci
def test_libpq_ignores_the_password_file_of_the_user(tmp_path):
    server = shared_postgres()
    server.sql("postgres", "CREATE ROLE stranger LOGIN PASSWORD 'secret'")
    server.allow("host all stranger 127.0.0.1/32 scram-sha-256")
    (tmp_path / ".pgpass").write_text("*:*:*:*:secret\n")
    (tmp_path / ".pgpass").chmod(0o600)
    result = run_in_a_test([f"{bin_directory()}/psql", "-Xw", "-c", "SELECT 1",
                            f"postgresql://stranger@127.0.0.1:{server.port}/postgres"], tmp_path)
    assert "no password supplied" in result.stderr, result


def test_program_does_not_find_the_state_folder_of_the_user(tmp_path):
    result = run_in_a_test([binary(), "proxy", "--to", "http://127.0.0.1:1", "--print-config"], tmp_path)
    assert "sqlite:" in result.stdout and str(tmp_path) not in result.stdout, result


OWN_FILES = [".ci/run", "README.md", "src/core/key.cpp", "tests/run.sh"]
USER_FILES = ["test.log", "oncegate.yaml", ".idea/notes.md", "venv/bin/activate.sh", "tests/misc.log",
              "tests/env/pyvenv.cfg", "tests/env/lib/utils.py", "src/.vscode/settings.json", "src/core/key.cpp~"]


def write_tree(root):
    for path in map(root.joinpath, OWN_FILES + USER_FILES):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.touch()


def test_archive_has_only_the_files_of_the_project(tmp_path):
    write_tree(tmp_path)
    assert project_files(tmp_path) == OWN_FILES


@pytest.mark.needs("git")
def test_checkout_also_has_a_misplaced_file_that_is_tracked(tmp_path):
    write_tree(tmp_path)
    for command in (["init", "-q"], ["add", "--force", "test.log", *OWN_FILES]):
        subprocess.run(["git", *command], cwd=tmp_path, check=True)
    assert project_files(tmp_path) == sorted([*OWN_FILES, "test.log"])
