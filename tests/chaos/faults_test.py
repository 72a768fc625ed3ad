"""Faults that are put into the program must be found, each by the rule that it breaks: a checker that finds nothing proves nothing."""

import concurrent.futures
import tempfile
import unittest

import run  # finds the harness
from harness.postgres import shared_postgres
from plan import Plan

# Each fault with the rule that must find it, and what a run has to stress for that.
FAULTS = {
    "expired-lease-runs-again": ("executed-once", "killed", 3),
    "stale-answer-overwrites": ("one-answer", "stopped", 4),
    "attempt-not-counted": ("attempts-counted", "upstream", 1),
    "woken-owner-sends": ("attempts-in-order", "woken", 4),
    "unknown-is-free": ("executed-once", "upstream", 1),
    "scope-forgotten": ("own-answer", "calm", 1),
    "fields-merged": ("one-answer", "calm", 1),
    "failure-stays-in-flight": ("freed-in-time", "upstream", 1),
    "store-down-passes": ("executed-once", "store", 2),
    "descriptors-leak": ("bounded", "calm", 2),
}

AT_ONCE = 3  # runs wait for most of their time


def violated_rules(events):
    return {breach.rule for breach in run.rules.breaches(events)}


def rules_broken(fault, mode, seconds, until=None):
    with tempfile.NamedTemporaryFile(suffix=".jsonl") as file:
        run.play(Plan(1, mode, seconds, clients=64), file.name, {"ONCEGATE_FAULT": fault} if fault else {}, until)
        return violated_rules(run.histories.read(file.name))


def is_found(fault):
    """Runs until the rule is violated, because the number of requests in a fixed time depends on the machine."""
    rule, mode, seconds = FAULTS[fault]
    return rule in rules_broken(fault, mode, seconds, until=lambda events: rule in violated_rules(events))


class Faults(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        shared_postgres()  # by this thread: it ends with the one that started it
        alone = [fault for fault, (_, mode, _) in FAULTS.items() if mode == "store"]  # they all have the same store
        together = [fault for fault in FAULTS if fault not in alone]
        with concurrent.futures.ThreadPoolExecutor(AT_ONCE) as runs:
            cls.found = dict(zip(together, runs.map(is_found, together)))
        cls.found.update((fault, is_found(fault)) for fault in alone)

    def test_the_program_as_it_should_be(self):
        """The same program without a fault breaks no rule."""
        self.assertEqual(rules_broken(None, "upstream", 1.5), set())


def finds(fault, rule):
    def test(self):
        self.assertTrue(self.found[fault])

    test.__doc__ = f"{fault} breaks {rule}"
    return test


for name, found_by in FAULTS.items():
    setattr(Faults, "test_" + name.replace("-", "_"), finds(name, found_by[0]))

if __name__ == "__main__":
    unittest.main(verbosity=2)
