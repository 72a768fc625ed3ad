"""Tests the work on request bodies that is too long for the event loop."""

import gzip
import hmac
import json
import os
import pathlib
import re
import resource
import unittest
import uuid
from unittest import mock

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.proxy import AS_ROOT, is_sanitized_build
from tests.harness.waiting import wait_until

GZIP = [("Content-Encoding", "gzip")]
SECRET = "s" * 32


def document(size, **members):
    return json.dumps({**members, "note": "x" * size}).encode()


def signed(body):
    return [("X-Hub-Signature-256", "sha256=" + hmac.digest(SECRET.encode(), body, "sha256").hex())]


class LongWork(SystemCase):
    def start(self, policy=None, is_signed=False):
        self.app = self.upstream()
        self.settings = self.config(self.app, policy, server={"threads": 1})
        if is_signed:
            with open(f"{self.directory}/secret", "w", encoding="ascii") as file:
                file.write(SECRET)
            self.settings["routes"][0]["signature"] = {"scheme": "github", "secret_file": f"{self.directory}/secret"}
        self.gate = self.proxy(self.settings)

    def writers_of(self, size):
        """Returns the names of the threads that have written at least `size` bytes to files."""
        try:
            return [(thread / "comm").read_text().strip()
                    for thread in pathlib.Path(f"/proc/{self.gate.process.pid}/task").iterdir()
                    if int(re.search(r"wchar: (\d+)", (thread / "io").read_text())[1]) >= size]
        except PermissionError:
            if os.geteuid() != 0:
                raise  # AS_ROOT gives an ordinary user access, so the error is unexpected.
            self.skipTest("reading the proxy's I/O counters requires CAP_SYS_PTRACE")

    def test_body_gives_the_same_fingerprint_on_both_threads(self):
        self.start({"fingerprint": {"body": "json"}})
        key, body = str(uuid.uuid4()), document(10)
        first = self.gate.post(key, body)
        padded = body + b" " * 500_000
        for retry, fields in (padded, []), (gzip.compress(body), GZIP), (gzip.compress(padded), GZIP):
            self.assert_replay_of(first, self.gate.post(key, retry, fields=fields))
        self.settings["routes"][0]["idempotency"]["fingerprint"] = {"body": "bytes"}
        self.gate.reload(self.settings)
        self.assert_replay_of(first, self.gate.post(key, padded))
        self.assertEqual(self.gate.post(key, document(500_000)).status, 422)

    @unittest.skipUnless(os.path.exists("/proc/self/io"), "the kernel does not count I/O")
    @mock.patch("tests.harness.proxy.LAUNCHER", AS_ROOT)
    def test_event_loop_does_not_write_request_bodies_to_disk(self):
        self.start()
        body = os.urandom(8 << 20)
        self.assertEqual(self.gate.post("k", body).status, 201)
        self.assertTrue(self.app.requests[0].body == body)
        self.assertEqual(self.writers_of(len(body)), ["oncegate-work"])

    @unittest.skipUnless(os.path.exists("/proc/self/io"), "the kernel does not count I/O")
    @mock.patch("tests.harness.proxy.LAUNCHER", AS_ROOT)
    def test_event_loop_does_not_write_responses_to_disk(self):
        self.start({"record": {"body_limit": "1MiB"}})
        body = os.urandom(40 << 20)
        self.app.respond_with(response_bytes(201, body))
        with Connection(self.gate.port) as client:
            client.send(request_bytes("POST", "/pay", keyed("k"), b"{}"))
            wait_until(lambda: self.writers_of(16 << 20), "the response is queued in files")
            self.assertEqual(self.writers_of(16 << 20), ["oncegate-work"])
            self.assertTrue(client.receive().body == body)

    @pytest.mark.full
    @unittest.skipIf(is_sanitized_build(), "the inspection would take minutes")
    def test_payment_does_not_wait_for_the_inspection_of_a_large_upload(self):
        self.start()
        upload = b"--a\n" * (40 << 20)

        def is_inspecting():  # The file of a body counts as memory only during its inspection.
            return self.gate.metric("oncegate_budget_used", resource="memory") >= len(upload) / 2

        with Connection(self.gate.port) as client:
            fields = [("Idempotency-Key", "upload"), ("Content-Type", "multipart/mixed; boundary=a")]
            client.send(request_bytes("POST", "/pay", fields, upload))
            wait_until(is_inspecting, "the inspection starts")
            self.assertEqual(self.gate.post(str(uuid.uuid4()), document(40_000)).status, 201)
            self.assertTrue(is_inspecting())
            wait_until(lambda: not is_inspecting(), "the inspection ends", 120, 0.1)
            self.assertEqual(client.receive().status, 201)

    def test_large_message_is_signed_for_delivery(self):
        self.start({"preset": "webhook", "key": {"from": "json:/id"}, "delivery": "async"}, is_signed=True)
        body = document(900_000, id="a")
        self.assertEqual(self.gate.post("k", body, fields=signed(body + b" ")).status, 401)
        self.assertLess(self.gate.post("k", body, fields=signed(body)).status, 300)
        self.assertEqual(self.app.wait_for(1).get("X-Hub-Signature-256"), signed(body)[0][1])


@unittest.skipIf(is_sanitized_build(), "a sanitizer cannot run with a limited address space")
@pytest.mark.isolated
@pytest.mark.ci
class WithoutThread(SystemCase):
    """While no thread can start, short work succeeds, and long work is refused without claiming the key."""

    def check(self, policy=None, encode=bytes, fields=lambda body: []):
        # The proxy inherits this limit, which is also the stack size of a new thread.
        stack = resource.getrlimit(resource.RLIMIT_STACK)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_STACK, stack)
        resource.setrlimit(resource.RLIMIT_STACK, (256 * 2**20, stack[1]))
        LongWork.start(self, policy, is_signed=fields is signed)
        pid = self.gate.process.pid
        with open(f"/proc/{pid}/statm", encoding="ascii") as file:
            size = int(file.read().split()[0]) * os.sysconf("SC_PAGE_SIZE")
        original = resource.prlimit(pid, resource.RLIMIT_AS)
        resource.prlimit(pid, resource.RLIMIT_AS, (size + 200 * 2**20, original[1]))

        small, large = document(10, id="a"), encode(document(900_000, id="b"))
        self.assertEqual(self.gate.post("a", small, fields=signed(small)).status, 201)
        refused = self.gate.post("b", large, fields=fields(large))
        self.assert_problem(refused, "overloaded", 503)
        self.assertIsNotNone(refused.get("Retry-After"))
        self.assertEqual(len(self.app.requests), 1)
        resource.prlimit(pid, resource.RLIMIT_AS, original)
        self.assertEqual(self.gate.post("b", large, fields=fields(large)).status, 201)

    def test_compressed_body(self):
        self.check(encode=gzip.compress, fields=lambda body: GZIP)

    def test_key_in_the_body(self):
        self.check({"key": {"from": "json:/id"}})

    def test_json_fingerprint(self):
        self.check({"fingerprint": {"body": "json"}})

    def test_label(self):
        self.check({"record": {"labels": {"order": "json:/id"}}})

    def test_signature(self):
        self.check({"key": {"from": "header:Idempotency-Key"}}, fields=signed)
