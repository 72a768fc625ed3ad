"""[R67] The console in a real browser: from an unknown outcome to its resolution, with nothing but what the page offers."""

import json
import os
import shutil
import subprocess
import unittest

from harness.cases import SystemCase
from harness.upstream import CLOSE

NODE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "node")
TOKEN = "a token that nobody guesses"


class Console(SystemCase):
    def test_an_operator_resolves_an_unknown_outcome(self):
        chromium = shutil.which("chromium")
        self.assertIsNotNone(chromium, "chromium is not installed: tests/run.sh installs it")
        token_file = os.path.join(self.directory, "token")
        with open(token_file, "w", encoding="ascii", opener=lambda path, flags: os.open(path, flags, 0o600)) as file:
            file.write(TOKEN)
        upstream = self.upstream(b"HTTP/1.1 201 Cre", CLOSE)
        config = self.config(upstream)
        config["routes"][0]["name"] = "pay <b>all</b>"
        config["admin"] = {"token_file": token_file}
        proxy = self.proxy(config)
        self.assertEqual(proxy.post("k").status, 502)
        log, = proxy.access_log(1)

        done = subprocess.run(["node", "console.mjs", chromium, f"http://127.0.0.1:{proxy.admin_port}", TOKEN], cwd=NODE, capture_output=True,
                              text=True, timeout=120, check=False)
        self.assertEqual(done.returncode, 0, done.stderr)
        told = json.loads(done.stdout)
        self.assertEqual(told["faults"], [])
        said = told["said"]
        self.assertIn("pay <b>all</b>", said["row"])  # as text: nothing that comes from outside is markup
        self.assertIn("unknown", said["row"])
        self.assertIn("The key was accepted.", said["timeline"])
        self.assertIn("status 502", said["timeline"])
        self.assertIn(log["key_hash"], said["facts"])
        self.assertIn(log["trace_id"], said["facts"])
        self.assertTrue(said["without_reason"])
        self.assertEqual(said["left"], 0)
        self.assertIn("is completed by now", said["too_late"])  # the dialog had shown an unknown outcome

        answer = proxy.post("k")
        self.assertEqual((answer.status, answer.body), (201, b'{"id":"pay_1"}'))
        lines = [json.loads(line) for line in proxy.stderr_text().splitlines() if '"audit"' in line]
        self.assertEqual([(line["audit"]["actor"], line["audit"]["outcome"], line["audit"]["reason"]) for line in lines],
                         [("console", "completed", "found in the ledger"), ("console", "refused: is completed", "not in the ledger")])
        self.assertEqual(upstream.hits(), 1)


if __name__ == "__main__":
    unittest.main()
