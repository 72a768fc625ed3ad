"""Tests that large responses on a keyed route are recorded, replayed and forwarded in constant memory."""

import hashlib

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes
from tests.harness.proxy import is_sanitized_build

pytestmark = [pytest.mark.early, pytest.mark.ci]

MIB = 1 << 20


SANITIZED = is_sanitized_build()
RECORDED_SIZE = (24 if SANITIZED else 96) * MIB
OVER_LIMIT_SIZE = (32 if SANITIZED else 1024) * MIB
MAX_MEMORY_GROWTH = (96 if SANITIZED else 24) * MIB


@on_both_stores
class LargeRecords(SystemCase):
    def make_response(self, size):
        """Returns the upstream steps for a 201 response of `size` bytes, and the SHA-256 of its body."""
        chunks = [bytes([n % 251]) * MIB for n in range(size // MIB)]
        digest = hashlib.sha256()
        for chunk in chunks:
            digest.update(chunk)
        return (b"HTTP/1.1 201 Created\r\nContent-Length: %d\r\n\r\n" % size, *chunks), digest.hexdigest()

    def fetch(self, proxy, key, size):
        """Returns the response head and the SHA-256 of the body, without buffering the body."""
        digest = hashlib.sha256()
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay/large", keyed(key), b"{}"))
            head = connection.receive_head()
            remaining = size
            while remaining > 0:
                if not connection.input.data:
                    self.assertTrue(connection.input.fill(), f"{remaining} bytes are missing")
                data = connection.input.consume(min(remaining, len(connection.input.data)))
                digest.update(data)
                remaining -= len(data)
        return head, digest.hexdigest()

    def start_and_warm_up(self, steps, **policy):
        upstream, proxy = self.setup_pair(policy=policy, store={"timeout": "20s"})
        proxy.request("POST", "/pay/warm", keyed("warm"), b"{}")
        upstream.respond_with(*steps)
        return upstream, proxy, proxy.memory_bytes()

    def test_recorded_and_replayed_in_constant_memory(self):
        """A response much larger than the memory budget is replayed byte for byte."""
        steps, digest = self.make_response(RECORDED_SIZE)
        upstream, proxy, baseline = self.start_and_warm_up(steps, record={"body_limit": "2GiB"})
        first, actual = self.fetch(proxy, "big", RECORDED_SIZE)
        self.assertEqual((first.status, actual), (201, digest))
        self.assertLess(proxy.memory_peak_bytes() - baseline, MAX_MEMORY_GROWTH)
        replay, actual = self.fetch(proxy, "big", RECORDED_SIZE)
        self.assertEqual((replay.status, replay.get("Idempotent-Replayed"), actual), (201, "true", digest))
        self.assertLess(proxy.memory_peak_bytes() - baseline, MAX_MEMORY_GROWTH)
        self.assertEqual(len(upstream.requests), 2)  # The warm-up request and one execution.

    def test_response_over_body_limit_is_delivered_but_not_replayable(self):
        """A response over `body_limit` is delivered with bounded memory, and a retry gets `not-replayable`."""
        steps, digest = self.make_response(OVER_LIMIT_SIZE)
        upstream, proxy, baseline = self.start_and_warm_up(steps, record={"body_limit": "8MiB"})
        first, actual = self.fetch(proxy, "huge", OVER_LIMIT_SIZE)
        self.assertEqual((first.status, actual), (201, digest))
        self.assertLess(proxy.memory_peak_bytes() - baseline, MAX_MEMORY_GROWTH)
        self.assert_problem(proxy.request("POST", "/pay/large", keyed("huge"), b"{}"), "not-replayable")
        self.assertEqual(len(upstream.requests), 2)
