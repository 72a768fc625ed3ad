"""Runs each group of raw HTTP/1.1 cases. See README.md."""

import pytest

from harness.scripts import run_script
from wire.run import GROUPS


@pytest.mark.parametrize("group", GROUPS)
def test_group(group):
    run_script("system/wire/run.py", group)
