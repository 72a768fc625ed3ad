"""A shipped policy that makes Authorization optional must not replay one caller's response to another caller."""

import glob
import unittest

from documents import ROOT, read_text, yaml

from harness.cases import SystemCase
from harness.http import response_bytes

CREDENTIAL_HEADERS = ("Cookie", "X-Api-Key", "Api-Key", "ApiKey", "X-Auth-Token", "X-Access-Token")


def shipped_policies():
    """Yields (path, policy) for each shipped route whose scope has an optional Authorization header."""
    for path in glob.glob("config/*.yaml", root_dir=ROOT) + glob.glob("deploy/**/*.yaml", root_dir=ROOT, recursive=True):
        text = read_text(path)
        if "header:Authorization?" in text:
            if path.endswith("values.yaml"):
                text = yaml.safe_load(text)["config"]
            routes = yaml.safe_load(text)["routes"]
            yield from ((path, route["idempotency"]) for route in routes if "idempotency" in route)


class Credentials(SystemCase):
    def test_a_different_credential_is_neither_replayed_nor_executed(self):
        policies = list(shipped_policies())
        self.assertIn("config/sidecar.yaml", dict(policies))
        for path, policy in policies:
            upstream, proxy = self.setup_pair(response_bytes(201, b"private", [("Set-Cookie", "sid=a")]), policy=policy)
            for header in CREDENTIAL_HEADERS:
                with self.subTest(path, header=header):
                    key = f"key-{header}"
                    first = proxy.post(key, fields=[(header, "sid=a")])
                    self.assertEqual(first.status, 201)
                    self.assert_problem(proxy.post(key, fields=[(header, "sid=b")]), "key-reused")
                    self.assert_problem(proxy.post(key), "key-reused")
                    self.assert_replay_of(first, proxy.post(key, fields=[(header, "sid=a")]))
                    self.assertEqual(upstream.hits(key), 1)


if __name__ == "__main__":
    unittest.main(verbosity=2)
