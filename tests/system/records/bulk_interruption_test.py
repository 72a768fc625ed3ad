"""Tests that a bulk change which is interrupted reports what is known about each record."""

import json
import signal
import subprocess

from tests.harness.fleet_case import FleetCase
from tests.harness.processes import spawn
from tests.harness.proxy import binary
from tests.harness.upstream import CLOSE
from tests.harness.waiting import DEFAULT_TIMEOUT


class BulkInterruption(FleetCase):
    def start_release(self):
        """Returns the instance, the command and the pause that holds the first of its three releases."""
        proxy = self.instance()
        self.app.respond_with(CLOSE)
        self.assertEqual([proxy.post(key).status for key in "abc"], [502] * 3)
        arguments = ("release", "--route", "pay", "--reason", "checked")
        confirmation = json.loads(proxy.keys(*arguments, "--dry-run", "--json").stdout)["confirm"]
        pause = proxy.link.pause("take_over")
        command = spawn([binary(), "keys", *arguments, "--confirm", confirmation, "--admin",
                         f"http://127.0.0.1:{proxy.admin_port}"],
                        stdout=subprocess.PIPE, stderr=subprocess.PIPE, text=True)
        self.addCleanup(command.kill)
        pause.wait()
        return proxy, command, pause

    def test_interrupt_waits_for_the_changes_that_were_sent(self):
        _, command, pause = self.start_release()
        command.send_signal(signal.SIGINT)
        pause.resume()
        output, _ = command.communicate(timeout=DEFAULT_TIMEOUT)
        self.assertEqual((command.returncode, output),
                         (2, "1 of 3 records released, 0 skipped, 0 failed, 2 not attempted\n"))

    def test_change_without_a_response_may_have_been_applied(self):
        proxy, command, _ = self.start_release()
        proxy.kill()
        _, errors = command.communicate(timeout=DEFAULT_TIMEOUT)
        self.assertEqual(command.returncode, 2)
        self.assertIn("may have been applied", errors)
        self.assertIn("No response arrived for 1 record", errors)
