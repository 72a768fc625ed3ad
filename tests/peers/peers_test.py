"""Runs the proxy comparison on Oncegate. To test other proxies, see run.py."""

import pytest

from tests.harness.scripts import run_script


@pytest.mark.every_build
def test_oncegate_passes_every_case():
    run_script("tests.peers.run", "oncegate")


@pytest.mark.full
def test_every_case_can_fail():
    run_script("tests.peers.controls")
