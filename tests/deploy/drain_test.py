"""Whoever ends the proxy leaves it the time to drain that it was told to take, whichever of the shipped configurations it runs: what is cut off
is an outcome that nobody knows."""

import glob
import re
import unittest

from documents import ROOT, document_of, seconds, text_of
from shown import commands_of

TO_SPARE = 5


def drains():
    """Of each shipped configuration for a host or a container, in seconds."""
    written = {path: re.findall(r"\bdrain: (\w+)", text_of(path))
               for path in [*glob.glob("config/*.yaml", root_dir=ROOT), "deploy/compose/oncegate.yaml"]}
    default = written["config/oncegate.yaml"]
    return {path: seconds(*(drain or default)) for path, drain in written.items()}


def times():
    """What each way to run the proxy leaves it after SIGTERM, in seconds."""
    # kubernetes_test.py checks the manifests and the chart, because rendering them requires kubectl and Helm.
    unit = text_of("deploy/package/oncegate.service")
    found = {"systemd": seconds(re.search(r"^TimeoutStopSec=(\w+)$", unit, re.M).group(1))}
    for name, service in document_of("deploy/compose.yaml")["services"].items():
        if "serve" in service.get("command", ()):
            found[name] = seconds(service["stop_grace_period"])
    for command in commands_of("deploy/docs/kubernetes.md"):
        if command.startswith("docker run"):
            found[command] = int(re.search(r"--stop-timeout=(\d+)", command).group(1))
    return found


class Drain(unittest.TestCase):
    def test_every_way_to_run_it_leaves_time_for_every_configuration(self):
        found = times()
        self.assertEqual(len(found), 4)
        for way, time in found.items():
            for path, drain in drains().items():
                with self.subTest(way, configuration=path):
                    self.assertGreaterEqual(time, drain + TO_SPARE)


if __name__ == "__main__":
    unittest.main(verbosity=2)
