"""Tests that keyed responses are recorded at the upstream's pace and streamed at the client's pace."""

import random

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import ProtocolError, request_bytes, response_bytes
from tests.harness.upstream import CLOSE, Gate

REQUEST = request_bytes("POST", "/pay", keyed('"k"'), b'{"amount":100}')
LARGE_BODY = random.Random(1).randbytes(16 << 20)
HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: application/x-ndjson\r\n"
CHUNKED_START = HEAD + b"Transfer-Encoding: chunked\r\n\r\n4\r\n[1]\n\r\n"


@pytest.mark.ci
class StalledClients(SystemCase):
    def stall(self, *steps, environment=None, **options):
        """Sends a request and does not read the response. Returns (proxy, connection, response to a retry)."""
        self.use_new_store()
        upstream = self.upstream(*steps or [response_bytes(201, LARGE_BODY)])
        proxy = self.proxy(self.config(upstream, **options), environment=environment)
        connection = proxy.connect()
        self.addCleanup(connection.close)
        connection.send(REQUEST)
        upstream.wait_for(1)
        retry = self.retry_while_in_flight(lambda: proxy.post('"k"'))
        self.assertEqual(upstream.hits(), 1)
        return proxy, connection, retry

    def test_response_is_recorded_while_client_stalls(self):
        """The stalled client still receives the whole response when it resumes."""
        for name, steps in (("length", ()), ("close-delimited", (HEAD + b"\r\n", LARGE_BODY, CLOSE))):
            with self.subTest(name):
                _, connection, retry = self.stall(*steps)
                self.assertTrue(retry.replayed and retry.body == LARGE_BODY)
                self.assertTrue(connection.receive().body == LARGE_BODY)

    def test_response_over_body_limit_is_read_while_client_stalls(self):
        _, connection, retry = self.stall(policy={"record": {"body_limit": "1MiB"}})
        self.assert_problem(retry, "not-replayable")
        self.assertTrue(connection.receive().body == LARGE_BODY)

    def test_stalled_client_is_disconnected_if_there_is_no_buffer_space(self):
        for options in ({"server": {"limits": {"request_body": "1MiB", "spool": "1MiB"}}},
                        {"environment": {"TMPDIR": self.directory + "/missing"}}):
            with self.subTest(options):
                _, connection, retry = self.stall(**options)
                self.assertTrue(retry.replayed and retry.body == LARGE_BODY)
                self.assertRaises((ProtocolError, ConnectionResetError), connection.receive)

    def test_drain_timeout_aborts_stalled_client(self):
        proxy, connection, _ = self.stall(server={"timeouts": {"drain": "100ms"}})
        proxy.terminate()
        self.assertEqual(proxy.wait(), 0)
        self.assertRaises((ProtocolError, ConnectionResetError), connection.receive)


class SlowResponses(SystemCase):
    def receive_first_line(self, proxy):
        connection = proxy.connect()
        self.addCleanup(connection.close)
        connection.send(REQUEST)
        self.assertEqual(connection.receive_head().status, 200)
        connection.input.read_until(b"[1]\n\r\n")
        return connection

    def test_slow_response_is_streamed_and_recorded_before_its_end(self):
        for name, start, rest in (
                ("chunked", CHUNKED_START, [b"4\r\n[2]\n\r\n0\r\n\r\n"]),
                ("plain text", CHUNKED_START.replace(b"application/x-ndjson", b"text/plain"),
                 [b"4\r\n[2]\n\r\n", b"0\r\n\r\n"]),
                ("close-delimited", HEAD + b"\r\n[1]\n", [b"[2]\n", CLOSE])):
            with self.subTest(name):
                gate = Gate()
                _, proxy = self.setup_pair(start, gate, *rest)
                connection = self.receive_first_line(proxy)
                gate.set()
                self.assertEqual(connection.input.read_chunked()[0], b"[2]\n")
                proxy.kill()
                replay = proxy.restart().post('"k"')
                self.assertEqual((replay.replayed, replay.body), (True, b"[1]\n[2]\n"))

    def test_truncated_stream_is_aborted_and_not_recorded(self):
        gate = Gate()
        _, proxy = self.setup_pair(CHUNKED_START, gate, CLOSE)
        connection = self.receive_first_line(proxy)
        gate.set()
        self.assertRaises(ProtocolError, connection.input.read_chunked)
        self.assert_problem(self.retry_while_in_flight(lambda: proxy.post('"k"')), "outcome-unknown")

    def test_drain_timeout_aborts_stream(self):
        _, proxy = self.setup_pair(CHUNKED_START, Gate(), server={"timeouts": {"drain": "100ms"}})
        connection = self.receive_first_line(proxy)
        proxy.terminate()
        self.assertEqual(proxy.wait(), 0)
        self.assertRaises(ProtocolError, connection.input.read_chunked)
