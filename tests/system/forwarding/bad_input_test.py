"""Tests that the proxy rejects malformed or ambiguous HTTP, does not forward it, and keeps serving other clients."""

import contextlib
import random

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import ProtocolError, request_bytes
from tests.harness.malformed import INVALID_BODIES, INVALID_FRAMING, INVALID_HEADS, post
from tests.harness.waiting import wait_until

REJECTION_STATUSES = {400, 405, 408, 413, 414, 431, 501, 505}


class InvalidInput(SystemCase):
    def setUp(self):
        super().setUp()
        self.app, self.oncegate = self.setup_pair()

    def tearDown(self):
        # The proxy must still serve requests after each test.
        self.assertEqual(self.oncegate.post('"afterwards"').status, 201)
        super().tearDown()

    def assert_rejected(self, data):
        with self.oncegate.connect() as connection:
            connection.send_ignoring_errors(data)
            response = connection.receive()
            self.assertIsNotNone(response, "connection closed without a response")
            self.assertIn(response.status, REJECTION_STATUSES)
            self.assert_problem(response, response.problem(), response.status)
            self.assertTrue(connection.closed_by_peer(), "connection stays open after bad framing")
        self.assertFalse(self.app.received_data)
        return response

    def assert_all_rejected(self, cases):
        for name, data in cases.items():
            with self.subTest(name):
                self.assert_rejected(data)

    def test_invalid_framing(self):
        """Requests with ambiguous or unsupported framing are rejected."""
        self.assert_all_rejected(INVALID_FRAMING)

    def test_invalid_heads(self):
        """Requests with a malformed request line or header are rejected."""
        self.assert_all_rejected(INVALID_HEADS)

    def test_invalid_bodies(self):
        """Requests with a malformed chunked body are rejected."""
        self.assert_all_rejected(INVALID_BODIES)

    def test_invalid_heads_and_framing_on_passthrough_route(self):
        """Pass-through routes apply the same validation as keyed routes."""
        self.assert_all_rejected({
            name: data.replace(b" /pay ", b" /other ") for name, data in (INVALID_FRAMING | INVALID_HEADS).items()})

    def test_invalid_bodies_on_passthrough_route(self):
        """A malformed streamed body closes the connection, with or without an error response."""
        for name, data in INVALID_BODIES.items():
            with self.subTest(name), self.oncegate.connect() as connection:
                connection.send_ignoring_errors(data.replace(b" /pay ", b" /other "))
                response = connection.receive()
                if response is not None:
                    self.assertIn(response.status, REJECTION_STATUSES)
                self.assertTrue(connection.closed_by_peer(), "connection stays open after bad framing")

    def test_smuggled_request_is_never_read(self):
        """Bytes that follow a rejected message are not parsed as a request."""
        smuggled = b"POST /hidden HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n"
        for framing in (b"Transfer-Encoding: gzip", b"Transfer-Encoding: xchunked",
                        b"Content-Length: 0\r\nContent-Length: 5"):
            self.assert_rejected(post(framing, body=smuggled))

    def test_connection_closes_immediately_after_rejection(self):
        """The proxy shuts down its sending side after the response and lingers only to read."""
        def reads_after_shutdown(data):
            with self.oncegate.connect() as connection, contextlib.suppress(ConnectionError):
                connection.send_ignoring_errors(data)
                self.assertIsNotNone(connection.receive())
                self.assertTrue(connection.closed_by_peer())
                connection.sock.sendall(b"x")  # A closed socket would reply with a reset, and the next send would fail.
                self.oncegate.admin("/healthz")
                connection.sock.sendall(b"x")
                return True
            return False

        for data in (INVALID_FRAMING["both framings"], INVALID_HEADS["no Host"], INVALID_BODIES["bad chunk size"]):
            self.assert_rejected(data)
            wait_until(lambda: reads_after_shutdown(data), "the stream ends while the proxy still reads")

    def test_malformed_request_returns_400(self):
        """The problem type is bad-request."""
        self.assert_problem(self.assert_rejected(INVALID_FRAMING["both framings"]), "bad-request")
        self.assert_problem(self.assert_rejected(INVALID_HEADS["no Host"]), "bad-request")

    def test_random_garbage(self):
        """For random bytes and mutated requests, the proxy responds or disconnects before the timeout."""
        rng = random.Random(20)
        valid = request_bytes("POST", "/pay", keyed('"g"'), b'{"amount":1}')
        for number in range(300):
            data = bytearray(rng.randbytes(rng.randint(1, 400)) if number % 3 == 0 else valid)
            if number % 3:
                for _ in range(rng.randint(1, 8)):
                    data[rng.randrange(len(data))] = rng.choice(b"\0\r\n :;,\"\x80\xff" + bytes([rng.randrange(256)]))
            with self.oncegate.connect() as connection:
                connection.send_ignoring_errors(bytes(data))
                connection.shutdown_send()
                try:
                    while connection.receive() is not None:
                        pass
                except (ProtocolError, OSError, ValueError) as error:
                    self.assertNotIsInstance(error, TimeoutError, bytes(data))

    def test_garbage_on_the_admin_listener(self):
        """The admin listener responds to random bytes or disconnects, and remains available."""
        rng = random.Random(21)
        for number in range(100):
            data = rng.randbytes(rng.randint(1, 300))
            with Connection(self.oncegate.admin_port) as connection:
                connection.send_ignoring_errors(b"GET /" + data.hex().encode() + b"\r\n\r\n" if number % 2 else data)
                connection.shutdown_send()
                try:
                    while connection.receive() is not None:
                        pass
                except (ProtocolError, OSError, ValueError) as error:
                    self.assertNotIsInstance(error, TimeoutError, data)
        self.assertEqual(self.oncegate.admin("/readyz").status, 200)
