"""Runs soak.py briefly, and checks its evaluation with synthetic samples of a 90-minute run."""

import csv

import pytest

from tests.harness.proxy import binary
from tests.harness.scripts import run_script

pytestmark = [pytest.mark.full, pytest.mark.needs("node")]

STEADY = {"anonymous_mib": 50, "descriptors": 50, "store_mib": 50, "p99_ms": 50, "requests": 1000, "succeeded": 1000,
          "failed_in_fault": 0, "failed": 0, "violations": 0, "events": ""}


def evaluate(directory, column, value_at):
    """Evaluates samples in which `column` has the value `value_at(minute)` and the other columns are constant."""
    with open(directory / "samples.csv", "w", encoding="ascii") as file:
        writer = csv.DictWriter(file, ["minute", *STEADY], lineterminator="\n")
        writer.writeheader()
        writer.writerows({"minute": index / 6, **STEADY, column: value_at(index / 6)} for index in range(1, 541))
    run_script("tests.bench.soak", "--output", directory)


def sawtooth(minute):
    """Rises for 15 minutes, and then varies between 45 and 55 with a period of two minutes."""
    return 3 * min(minute, 15) + 5 * (minute % 2)


def test_smoke_run(tmp_path):
    run_script("tests.bench.soak", binary(), "--minutes", "1", "--output", tmp_path)
    samples = (tmp_path / "samples.csv").read_text()
    assert all(event in samples for event in ("reload", "restart", "failover"))
    assert "File descriptors" in (tmp_path / "soak.svg").read_text()


@pytest.mark.parametrize(("column", "leak_per_hour"),
                         [("anonymous_mib", 4), ("descriptors", 10), ("store_mib", 10), ("p99_ms", 120)])
def test_sawtooth_passes_unless_it_hides_a_leak(tmp_path, capsys, column, leak_per_hour):
    evaluate(tmp_path, column, sawtooth)
    with pytest.raises(pytest.fail.Exception):
        evaluate(tmp_path, column, lambda minute: sawtooth(minute) + leak_per_hour * minute / 60)
    assert f"FAILED: {column} keeps growing" in capsys.readouterr().out


def test_single_step_at_the_failover_passes(tmp_path):
    evaluate(tmp_path, "anonymous_mib", lambda minute: 50 if minute < 32 else 60)


@pytest.mark.parametrize("column", ["failed", "violations"])
def test_one_error_fails_the_run(tmp_path, capsys, column):
    with pytest.raises(pytest.fail.Exception):
        evaluate(tmp_path, column, lambda minute: int(minute > 40))
    assert f"FAILED: {column}: 1" in capsys.readouterr().out
