"""Checks that no deployment kills the proxy while it drains, because interrupted requests have unknown outcomes."""

import re
import unittest

from tests.deploy.documents import load_document, read_text, seconds
from tests.deploy.drain import MARGIN_SECONDS, drain_timeouts
from tests.deploy.snippets import read_commands


def stop_timeouts():
    """Returns the time in seconds between SIGTERM and SIGKILL for each deployment method."""
    # kubernetes_test.py checks the manifests and the chart, because rendering them requires kubectl and Helm.
    unit = read_text("deploy/package/oncegate.service")
    timeouts = {"systemd": seconds(re.search(r"^TimeoutStopSec=(\w+)$", unit, re.M).group(1))}
    for name, service in load_document("deploy/compose.yaml")["services"].items():
        if "serve" in service.get("command", ()):
            timeouts[name] = seconds(service["stop_grace_period"])
    for command in read_commands("deploy/docs/how-to/install.md"):
        if command.startswith("docker run"):
            timeouts[command] = int(re.search(r"--stop-timeout=(\d+)", command).group(1))
    return timeouts


class Drain(unittest.TestCase):
    def test_stop_timeouts_exceed_every_shipped_drain_timeout(self):
        timeouts = stop_timeouts()
        self.assertEqual(len(timeouts), 5)
        for deployment, timeout in timeouts.items():
            for path, drain in drain_timeouts().items():
                with self.subTest(deployment, configuration=path):
                    self.assertGreaterEqual(timeout, drain + MARGIN_SECONDS)
