"""Tests `suspect_window`, which detects clients that retry with a new key and so lose duplicate protection."""

import json
import time
import unittest

from harness.cases import SystemCase
from harness.waiting import wait_until

BODY = b'{"amount":100}'


class DuplicateDetection(SystemCase):
    def duplicate_count(self, proxy):
        return proxy.metric("oncegate_suspected_duplicates_total", route="pay")

    def log_lines(self, proxy, hashes):
        """Returns the error log lines that contain all of `hashes`."""
        return [line for line in proxy.stderr_text().splitlines() if all(name in line for name in hashes)]

    def test_same_request_with_new_key_is_counted_and_logged(self):
        """[R40] The request is forwarded normally. The log line contains both key hashes, but not the keys."""
        upstream, proxy = self.setup_pair(policy={"suspect_window": "1h"})
        responses = [proxy.post(f'"first-key-{number}"', BODY) for number in (1, 2)]
        actual = [(response.status, response.replayed, response.all("Idempotency-Suspected")) for response in responses]
        self.assertEqual(actual, [(201, False, [])] * 2)
        self.assertEqual((upstream.hits(), self.duplicate_count(proxy)), (2, 1))
        hashes = [entry["key_hash"] for entry in proxy.access_log(2)]
        self.assertNotEqual(hashes[0], hashes[1])
        lines = wait_until(lambda: self.log_lines(proxy, hashes), "a line with both hashes")
        self.assertEqual(len(lines), 1)
        json.loads(lines[0])
        self.assertNotIn("first-key", proxy.stderr_text())
        self.assertTrue(proxy.post('"first-key-1"', BODY).replayed, "each key keeps its own record")

    def test_retries_and_unrelated_requests_are_not_counted(self):
        """A request is unrelated if its body, path or principal differs."""
        _, proxy = self.setup_pair(policy={"suspect_window": "1h", "scope": ["route", "header:Authorization"]})
        alice, bob = [("Authorization", "Bearer alice")], [("Authorization", "Bearer bob")]
        proxy.post('"1"', BODY, fields=alice)
        proxy.post('"1"', BODY, fields=alice)
        proxy.post('"2"', b"other", fields=alice)
        proxy.post('"3"', BODY, target="/pay/other", fields=alice)
        proxy.post('"4"', BODY, fields=bob)
        self.assertEqual(self.duplicate_count(proxy), 0)
        proxy.post('"5"', BODY, fields=alice)
        proxy.post('"6"', BODY, fields=alice)
        self.assertEqual(self.duplicate_count(proxy), 2)

    def test_same_request_after_window_is_not_counted(self):
        _, proxy = self.setup_pair(policy={"suspect_window": "1s"})
        proxy.post('"1"', BODY)
        deadline = time.monotonic() + 1.1
        wait_until(lambda: time.monotonic() > deadline, "the window expires")
        proxy.post('"2"', BODY)
        self.assertEqual(self.duplicate_count(proxy), 0)

    def test_detection_is_disabled_by_default(self):
        _, proxy = self.setup_pair()
        for number in range(3):
            proxy.post(f'"{number}"', BODY)
        self.assertEqual(self.duplicate_count(proxy), 0)

    def test_shadow_mode_adds_suspected_header(self):
        """A request that repeats an earlier one under a new key gets the Idempotency-Suspected response header. A
        correct retry, which reuses its key, does not."""
        upstream, proxy = self.setup_pair(policy={"suspect_window": "1h", "mode": "shadow"})
        headers = [proxy.post(key, BODY).all("Idempotency-Suspected") for key in ('"1"', '"2"', '"2"')]
        self.assertEqual(headers, [[], ["true"], []])
        self.assertEqual((upstream.hits(), self.duplicate_count(proxy)), (3, 1))


if __name__ == "__main__":
    unittest.main(verbosity=2)
