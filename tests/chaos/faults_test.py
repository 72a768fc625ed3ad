"""Verifies that each deliberate bug in faults.cpp is detected by the expected rule."""

import concurrent.futures
import os
import unittest
from unittest import mock

import pytest

from tests.chaos import run
from tests.chaos.plan import Plan
from tests.harness.postgres import shared_postgres
from tests.harness.proxy import binary

pytestmark = pytest.mark.full

# Maps each bug to (rule that must detect it, plan mode, minimum duration in seconds).
FAULTS = {
    "expired-lease-runs-again": ("executed-once", "killed", 3),
    "stale-response-overwrites": ("same-response", "stopped", 4),
    "attempt-not-counted": ("attempts-counted", "upstream", 1),
    "lease-not-checked": ("attempts-in-order", "woken", 4),
    "unknown-runs-again": ("executed-once", "upstream", 1),
    "handoff-skipped": ("unsent-not-blocked", "deploy", 1),
    "scope-ignored": ("correct-response", "calm", 1),
    "fields-merged": ("same-response", "calm", 1),
    "failure-stays-in-flight": ("released-in-time", "upstream", 1),
    "store-down-passes": ("executed-once", "store", 2),
    "descriptors-leak": ("bounded", "calm", 2),
}

CONCURRENT_RUNS = 3  # A run is mostly idle.


def violated_rules(events):
    """Returns a dict that maps the name of each violated rule to one of its violations."""
    return {violation.rule: violation for violation in run.rules.find_violations(events)}


def run_and_check(fault, mode, seconds, until=None):
    """Returns the violated_rules() of a run, and keeps its history if they are not as expected."""
    path = run.histories.new_path(fault or "no-bug")
    run.run_plan(Plan(1, mode, seconds, clients=64), path, {"ONCEGATE_FAULT": fault} if fault else {}, until)
    violated = violated_rules(run.histories.read(path))
    is_expected = FAULTS[fault][0] in violated if fault else not violated
    if is_expected:
        path.unlink()
    return violated


def is_detected(fault):
    """Returns whether the expected rule detects the bug. The run is extended until the rule is violated, because
    a slow machine sends fewer requests in a fixed time."""
    rule, mode, seconds = FAULTS[fault]
    return rule in run_and_check(fault, mode, seconds, until=lambda events: rule in violated_rules(events))


class Faults(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        faulty = os.path.join(os.path.dirname(binary()), "../tests/oncegate_faulty")
        cls.enterClassContext(mock.patch.dict(os.environ, ONCEGATE_BIN=faulty))
        shared_postgres()  # Start PostgreSQL here, because it exits with the thread that started it.
        # The "store" mode disrupts the shared PostgreSQL server, so it cannot overlap with other runs.
        serial = [fault for fault, (_, mode, _) in FAULTS.items() if mode == "store"]
        parallel = [fault for fault in FAULTS if fault not in serial]
        with concurrent.futures.ThreadPoolExecutor(CONCURRENT_RUNS) as executor:
            cls.detected = dict(zip(parallel, executor.map(is_detected, parallel)))
        cls.detected.update((fault, is_detected(fault)) for fault in serial)

    def test_no_violation_without_a_bug(self):
        self.assertFalse(run_and_check(None, "upstream", 1.5))


def make_test(fault, rule):
    def test(self):
        self.assertTrue(self.detected[fault])

    test.__doc__ = f"{fault} violates {rule}"
    return test


for name, scenario in FAULTS.items():
    setattr(Faults, "test_" + name.replace("-", "_"), make_test(name, scenario[0]))
