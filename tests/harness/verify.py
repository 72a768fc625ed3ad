"""Runs `oncegate verify`, and checks its report."""

import re

from .proxy import run_command


class RunsVerify:
    """A mixin for test classes. Each of the `phrases` of an assertion must occur in the text that it names."""

    def verify(self, server, *options, target="/pay/1", env=None):
        """Runs the command on the loopback port `server.port`, and returns the CompletedProcess."""
        return run_command("verify", f"http://127.0.0.1:{server.port}{target}", *options, env=env)

    def assert_passes(self, result, *phrases):
        """Asserts that the command has succeeded. The phrases refer to the results of the checks that ran."""
        self.assertEqual((result.returncode, entries(result, "FAIL|ERROR")), (0, []), result)
        self._assert_phrases("".join(entries(result, "ok")), phrases)

    def assert_fails(self, result, *phrases, label="FAIL"):
        """Asserts that exactly one check did not pass. The phrases refer to its result and its advice."""
        errors = entries(result, "FAIL|ERROR")
        self.assertEqual((result.returncode, [error.split()[0] for error in errors]), (2, [label]), result)
        self._assert_phrases(errors[0], phrases)

    def assert_inconclusive(self, result, *phrases):
        self.assert_fails(result, "inconclusive", *phrases, label="ERROR")

    def _assert_phrases(self, text, phrases):
        for phrase in phrases:
            self.assertIn(phrase, " ".join(text.split()))


def entries(result, label):
    """Returns each line of the report whose label matches the pattern `label`, with the indented lines below it."""
    return re.findall(rf"^(?:{label}) .*\n(?: .*\n)*", result.stdout, re.MULTILINE)
