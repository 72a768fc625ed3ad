"""Checks that upgrade.py accepts equal programs, and reports a program that does not find the earlier records."""

import shlex

import pytest

from tests.chaos.history import new_path
from tests.harness.proxy import binary
from tests.harness.scripts import run_script

pytestmark = [pytest.mark.full, pytest.mark.timeout(1800)]

# The arguments are `serve -c FILE`.
WITH_EDITED_CONFIG = """#!/bin/sh
sed '%s' "$3" >"$3.other"
exec %s serve -c "$3.other"
"""


def run_upgrade(store, new, *options):
    run_script("tests.chaos.upgrade", binary(), new, "--store", store, "--seed", "1", "--seconds", "3", *options)


@pytest.mark.parametrize("store", ["postgres", "sqlite"])
def test_program_can_replace_itself(store):
    run_upgrade(store, binary())


@pytest.mark.parametrize("store, edit, upgraded_phase, last_phase", [
    pytest.param("postgres", 's/"store": {/& "schema": "other",/', 3, 5, id="postgres"),
    pytest.param("sqlite", "s/records[.]db/other.db/", 2, 3, id="sqlite")])
def test_program_with_another_store_is_reported(store, edit, upgraded_phase, last_phase, tmp_path, capsys):
    program = tmp_path / "oncegate"
    program.write_text(WITH_EDITED_CONFIG % (edit, shlex.quote(binary())))
    program.chmod(0o755)
    history = new_path(f"upgrade-other-{store}")
    with pytest.raises(pytest.fail.Exception, match="exited with status 1"):
        run_upgrade(store, program, "--history", history)
    output = capsys.readouterr().out
    for report in ("executed-once: ", "same-response: ", "eventually-delivered: ",
                   f"phase {upgraded_phase} had no replays, old to new",
                   f"phase {last_phase} had no deliveries, new to old"):
        assert report in output, output
    history.unlink()
