"""Tests that bodies are streamed without delay in constant memory, and that clients can detect truncation."""

import pytest

from tests.harness.cases import SystemCase
from tests.harness.http import ProtocolError, request_bytes
from tests.harness.proxy import SANITIZER_OPTIONS
from tests.harness.upstream import CLOSE, RESET, Gate

MIB = 1 << 20


class Streaming(SystemCase):
    SIZE = 64 * MIB
    MAX_MEMORY_GROWTH = 24 * MIB  # Well below SIZE, with a margin because sanitizers retain freed memory.

    def test_large_upload_uses_constant_memory(self):
        upstream, proxy = self.setup_pair(server={"limits": {"request_body": "1GiB"}})
        proxy.request("POST", "/warm", (), b"x")
        before = proxy.memory_bytes()
        block = b"u" * MIB
        with proxy.connect() as connection:
            connection.send(b"POST /up HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % self.SIZE)
            peak = 0
            for _ in range(self.SIZE // MIB):
                connection.send(block)
                peak = max(peak, proxy.memory_bytes())
            self.assertEqual(connection.receive().status, 201)
        self.assertEqual(len(upstream.wait_for(2).body), self.SIZE)
        self.assertLess(peak - before, self.MAX_MEMORY_GROWTH)

    def test_large_download_uses_constant_memory(self):
        """The client reads more slowly than the upstream writes."""
        block = b"d" * MIB
        count = self.SIZE // MIB
        fixed_length = (b"HTTP/1.1 200 OK\r\nContent-Length: %d\r\n\r\n" % self.SIZE, *[block] * count)
        chunk = b"%x\r\n%s\r\n" % (MIB, block)
        chunked = (b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n", *[chunk] * count, b"0\r\n\r\n")
        upstream, proxy = self.setup_pair()
        proxy.request("GET", "/warm")
        before = proxy.memory_bytes()
        for name, steps in (("length", fixed_length), ("chunked", chunked)):
            with self.subTest(name), proxy.connect() as connection:
                upstream.respond_with(*steps)
                connection.send(request_bytes("GET", "/down"))
                connection.receive_head()
                self.assertLess(proxy.memory_bytes() - before, self.MAX_MEMORY_GROWTH)
                received = 0
                while received < self.SIZE:
                    self.assertTrue(connection.input.fill())
                    received += len(connection.input.consume(len(connection.input.data)))
                self.assertLess(proxy.memory_bytes() - before, self.MAX_MEMORY_GROWTH)

    def test_partial_requests_and_responses_are_forwarded_immediately(self):
        gate = Gate()
        upstream, proxy = self.setup_pair(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nearly\r\n", gate,
                                          b"4\r\nlate\r\n0\r\n\r\n")
        with proxy.connect() as connection:
            connection.send(request_bytes("GET", "/events"))
            connection.receive_head()
            while b"early" not in connection.input.data:
                self.assertTrue(connection.input.fill())
            gate.set()
            body, _ = connection.input.read_chunked()
            self.assertEqual(body, b"earlylate")
        with proxy.connect() as connection:
            connection.send(b"POST /up HTTP/1.1\r\nHost: a\r\nContent-Length: 100000\r\n\r\nfirst")
            upstream.wait_for_head(2)
            connection.send(b"later" * 19_999)
            self.assertEqual(upstream.wait_for(2).body, b"first" + b"later" * 19_999)
            self.assertEqual(connection.receive("GET").body, b"earlylate")

    @pytest.mark.ci
    def test_large_keyed_upload_is_spooled_to_disk(self):
        """A body larger than 1 MiB reaches the upstream intact."""
        upstream = self.upstream()
        # ASan's separate stacks for this check grow by up to 20 MiB while the threads handle the body.
        options = "detect_stack_use_after_return=0:" + SANITIZER_OPTIONS["ASAN_OPTIONS"]
        proxy = self.proxy(self.config(upstream), environment={"ASAN_OPTIONS": options})
        proxy.post('"warm"')
        before = proxy.memory_bytes()
        body = bytes(range(256)) * (self.SIZE // 256)
        self.assertEqual(proxy.post('"k"', body).status, 201)
        self.assertTrue(upstream.wait_for(2).body == body)
        self.assertTrue(proxy.post('"k"', body).replayed)
        self.assertLess(proxy.memory_bytes() - before, self.MAX_MEMORY_GROWTH)
        self.assertEqual(upstream.hits(), 2)

    def test_truncated_response_never_appears_complete(self):
        """If the upstream disconnects during the response body, the client gets a transfer error or a 502."""
        upstream, proxy = self.setup_pair()
        for end in (CLOSE, RESET):
            for head in (b"HTTP/1.1 200 OK\r\nContent-Length: 100000\r\n\r\n",
                         b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n100000\r\n"):
                with self.subTest(head), proxy.connect() as connection:
                    upstream.respond_with(head, b"x" * 50_000, end)
                    connection.send(request_bytes("GET", "/cut"))
                    try:
                        response = connection.receive()
                        # A TCP reset can discard the upstream's response head before the proxy reads it. The client
                        # then gets a complete error response instead of a truncated one.
                        self.assert_problem(response, "upstream-failed")
                    except (ProtocolError, ConnectionResetError):
                        pass
