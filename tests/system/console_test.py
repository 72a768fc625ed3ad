"""[R67] Resolves an unknown outcome through the admin console in a real browser."""

import json
import os
import shutil
import subprocess
import unittest

from harness.cases import SystemCase
from harness.upstream import CLOSE

NODE = os.path.join(os.path.dirname(os.path.abspath(__file__)), "node")
TOKEN = "console test admin token"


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

        result = subprocess.run(["node", "console.mjs", chromium, f"http://127.0.0.1:{proxy.admin_port}", TOKEN],
                                cwd=NODE, capture_output=True, text=True, timeout=120, check=False)
        self.assertEqual(result.returncode, 0, result.stderr)
        report = json.loads(result.stdout)
        self.assertEqual(report["errors"], [])
        observed = report["observed"]
        self.assertIn("pay <b>all</b>", observed["row"])  # HTML in the route name must be displayed as text.
        self.assertIn("unknown", observed["row"])
        self.assertIn("The record was created.", observed["timeline"])
        self.assertIn("status 502", observed["timeline"])
        self.assertIn(log["key_hash"], observed["details"])
        self.assertIn(log["trace_id"], observed["details"])
        self.assertTrue(observed["reason_required"])
        self.assertEqual(observed["remaining_records"], 0)
        # The second operator opened the release dialog before the first operator resolved the record.
        self.assertIn("current state is completed", observed["conflict"])

        response = proxy.post("k")
        self.assertEqual((response.status, response.body), (201, b'{"id":"pay_1"}'))
        lines = [json.loads(line) for line in proxy.stderr_text().splitlines() if '"audit"' in line]
        self.assertEqual(
            [(line["audit"]["actor"], line["audit"]["outcome"], line["audit"]["reason"]) for line in lines],
            [("console", "completed", "found in the ledger"),
             ("console", "rejected: state is completed", "not in the ledger")])
        self.assertEqual(upstream.hits(), 1)


if __name__ == "__main__":
    unittest.main()
