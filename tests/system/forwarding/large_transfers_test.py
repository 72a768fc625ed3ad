"""Tests 1 GiB transfers on pass-through routes: memory use, backpressure and early responses."""

import threading

import pytest

from tests.harness.cases import SystemCase
from tests.harness.http import SocketReader, close_quietly, request_bytes
from tests.harness.http2 import Session
from tests.harness.ports import listen
from tests.harness.proxy import is_sanitized_build
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

pytestmark = [pytest.mark.protocols, pytest.mark.full, pytest.mark.every_build]

MIB = 1 << 20
BLOCK = memoryview(bytes(MIB))
CHUNK = b"%x\r\n" % MIB + bytes(MIB) + b"\r\n"


SANITIZED = is_sanitized_build()
SIZE = (64 if SANITIZED else 1024) * MIB
MAX_MEMORY_GROWTH = (64 if SANITIZED else 16) * MIB


class BulkUpstream:
    """Upstream that streams bodies without buffering them. It serves /up, /down, /down/chunked and /reject."""

    def __init__(self, protocol):
        self._protocol = protocol
        self.reading = threading.Event()  # Request bodies are read only while this event is set.
        self.reading.set()
        self._listener = listen()
        self.port = self._listener.getsockname()[1]
        self.received = self.sent = self.closed = 0
        self._open = []
        threading.Thread(target=self._accept, daemon=True).start()

    def stop(self):
        close_quietly(self._listener)
        for connection in self._open:
            close_quietly(connection)

    def _accept(self):
        while True:
            try:
                connection, _ = self._listener.accept()
            except OSError:
                return
            self._open.append(connection)
            if self._protocol == "http2":
                threading.Thread(target=Session(connection, self._serve).run, daemon=True).start()
            else:
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection):
        try:
            reader = SocketReader(connection)
            while head := reader.read_until(b"\r\n\r\n"):
                path = head.split(b" ", 2)[1]
                if path == b"/reject":
                    connection.sendall(b"HTTP/1.1 413 No\r\nContent-Length: 3\r\nConnection: close\r\n\r\nbig")
                    return
                if path == b"/up":
                    self.reading.wait()
                    self._read_body(connection, reader, head)
                    connection.sendall(b"HTTP/1.1 204 No Content\r\n\r\n")
                else:
                    self._send_response(connection, path)
        except OSError:
            pass
        finally:
            self.closed += 1
            close_quietly(connection)

    def _read_body(self, connection, reader, head):
        buffered = len(reader.data)
        tail = bytes(reader.consume(buffered))[-5:]
        self.received = buffered
        chunked = b"chunked" in head
        buffer = bytearray(MIB)
        while not tail.endswith(b"0\r\n\r\n") if chunked else self.received < SIZE:
            count = connection.recv_into(buffer)
            if count == 0:
                raise ConnectionResetError
            self.received += count
            tail = (tail + bytes(buffer[max(0, count - 5):count]))[-5:]

    def _send_response(self, connection, path):
        chunked = path == b"/down/chunked"
        framing = b"Transfer-Encoding: chunked" if chunked else b"Content-Length: %d" % SIZE
        connection.sendall(b"HTTP/1.1 200 OK\r\n" + framing + b"\r\n\r\n")
        self.sent = 0
        for _ in range(SIZE // MIB):
            connection.sendall(CHUNK if chunked else BLOCK)
            self.sent += MIB
        if chunked:
            connection.sendall(b"0\r\n\r\n")


def wait_for_stall(progress, description):
    """Waits until `progress()` has stopped changing."""
    samples = []

    def stalled():
        samples.append(progress())
        return len(samples) > 30 and len(set(samples[-30:])) == 1

    wait_until(stalled, description)


class LargeTransfers(SystemCase):
    sent = 0

    def bulk_pair(self, **server):
        upstream = BulkUpstream(self.upstream_protocol)
        self.addCleanup(upstream.stop)
        limits = {"request_body": "2GiB"}
        proxy = self.proxy(self.config(upstream, server={"limits": limits, **server}))
        proxy.request("POST", "/reject", (), b"")  # Warm up, so that the baseline includes one-time allocations.
        self.baseline = proxy.memory_bytes()
        return upstream, proxy

    def assert_constant_memory(self, proxy):
        self.assertLess(proxy.memory_peak_bytes() - self.baseline, MAX_MEMORY_GROWTH)

    def test_fixed_length_upload_uses_constant_memory(self):
        upstream, proxy = self.bulk_pair()
        with proxy.connect() as connection:
            connection.send(b"POST /up HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % SIZE)
            for _ in range(SIZE // MIB):
                connection.send(BLOCK)
            self.assertEqual(connection.receive().status, 204)
        self.assertEqual(upstream.received, SIZE)
        self.assert_constant_memory(proxy)

    def test_chunked_upload_uses_constant_memory(self):
        upstream, proxy = self.bulk_pair()
        with proxy.connect() as connection:
            connection.send(b"POST /up HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n")
            for _ in range(SIZE // MIB):
                connection.send(CHUNK)
            connection.send(b"0\r\n\r\n")
            self.assertEqual(connection.receive().status, 204)
        self.assertGreater(upstream.received, SIZE)
        self.assert_constant_memory(proxy)

    def test_fixed_length_and_chunked_downloads_use_constant_memory(self):
        _, proxy = self.bulk_pair()
        for path, min_size in (("/down", SIZE), ("/down/chunked", SIZE + 5)):
            with self.subTest(path), proxy.connect() as connection:
                connection.send(request_bytes("GET", path))
                self.assertEqual(connection.receive_head().status, 200)
                received, buffer = len(connection.input.data), bytearray(MIB)
                tail = bytes(connection.input.data)[-5:]
                while not tail.endswith(b"0\r\n\r\n") if "chunked" in path else received < min_size:
                    count = connection.sock.recv_into(buffer)
                    self.assertGreater(count, 0)
                    received += count
                    tail = (tail + bytes(buffer[max(0, count - 5):count]))[-5:]
                self.assertGreaterEqual(received, min_size)
        self.assert_constant_memory(proxy)

    def test_slow_reader_applies_backpressure_to_upstream(self):
        """The proxy does not buffer the response, and closes the upstream connection when the client disconnects."""
        upstream, proxy = self.bulk_pair()
        closed = upstream.closed
        with proxy.connect() as connection:
            connection.send(request_bytes("GET", "/down"))
            connection.receive_head()
            wait_for_stall(lambda: upstream.sent, "the upstream is blocked")
            if self.client_protocol == "http2":
                with connection.sock.socket_unread():
                    wait_for_stall(lambda: upstream.sent, "the upstream is blocked despite an open window")
            self.assertLess(upstream.sent, SIZE)
            self.assert_constant_memory(proxy)
        wait_until(lambda: upstream.closed > closed, "the upstream connection is closed")

    def test_slow_upstream_applies_backpressure_to_client(self):
        upstream, proxy = self.bulk_pair()
        upstream.reading.clear()
        self.addCleanup(upstream.reading.set)
        with proxy.connect() as connection:
            connection.send(b"POST /up HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % SIZE)
            sender = threading.Thread(target=self._send_until_error, args=(connection, BLOCK), daemon=True)
            sender.start()
            wait_for_stall(lambda: self.sent, "the client is blocked")
            self.assertTrue(sender.is_alive())
            self.assert_constant_memory(proxy)

    def test_early_response_reaches_client_during_upload(self):
        """The upstream returns 413 without reading the body."""
        _, proxy = self.bulk_pair()
        for framing, data in ((b"Content-Length: %d" % SIZE, BLOCK), (b"Transfer-Encoding: chunked", CHUNK)):
            with self.subTest(framing), proxy.connect() as connection:
                connection.send(b"POST /reject HTTP/1.1\r\nHost: a\r\n" + framing + b"\r\n\r\n")
                sender = threading.Thread(target=self._send_until_error, args=(connection, data), daemon=True)
                sender.start()
                response = connection.receive()
                self.assertEqual((response.status, response.body), (413, b"big"))
                self.assertEqual(response.get("Connection"), "close" if self.client_protocol == "http1" else None)
                sender.join(DEFAULT_TIMEOUT)
                self.assertFalse(sender.is_alive())

    def _send_until_error(self, connection, data):
        try:
            for _ in range(SIZE // MIB):
                connection.send(data)
                self.sent += len(data)
        except OSError:
            pass
