"""Checks that upgrade.py accepts equal programs, and reports a program that does not find the earlier records."""

import shlex

import pytest

from tests.chaos.history import new_path
from tests.harness.proxy import binary
from tests.harness.scripts import run_script

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]

# The arguments are `serve -c FILE`.
WITH_OTHER_SCHEMA = """#!/bin/sh
sed 's/"store": {/& "schema": "other",/' "$3" >"$3.other"
exec %s serve -c "$3.other"
"""


def run_upgrade(new, *options):
    run_script("tests.chaos.upgrade", binary(), new, "--seed", "1", "--seconds", "3", *options)


def test_program_can_replace_itself():
    run_upgrade(binary())


def test_program_with_another_schema_is_reported(tmp_path, capsys):
    program = tmp_path / "oncegate"
    program.write_text(WITH_OTHER_SCHEMA % shlex.quote(binary()))
    program.chmod(0o755)
    history = new_path("upgrade-other-schema")
    with pytest.raises(pytest.fail.Exception, match="exited with status 1"):
        run_upgrade(program, "--history", history)
    output = capsys.readouterr().out
    for report in ("executed-once: ", "same-response: ", "eventually-delivered: ",
                   "phase 3 had no replays, old to new", "phase 5 had no deliveries, new to old"):
        assert report in output, output
    history.unlink()
