"""Runs each group of raw HTTP/1.1 cases. See README.md."""

import pytest

from tests.harness.scripts import run_script
from tests.system.wire.run import GROUPS

SLOW_GROUPS = ("mutated_requests", "mutated_responses", "segments")


@pytest.mark.parametrize("group", [pytest.param(name, marks=pytest.mark.ci) if name in SLOW_GROUPS else name
                                   for name in GROUPS])
def test_group(group):
    run_script("tests.system.wire.run", group)
