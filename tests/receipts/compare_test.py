"""Runs the comparison of policies with and without receipts."""

import pytest

from tests.harness.scripts import run_script


@pytest.mark.full
def test_receipts_prevent_duplicates_and_blocked_keys():
    run_script("tests.receipts.compare")
