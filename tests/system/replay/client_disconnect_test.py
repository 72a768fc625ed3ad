"""Tests client disconnects and incomplete requests."""

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until


@on_both_stores
@pytest.mark.ci_on_postgres
class ClientDisconnects(SystemCase):
    @pytest.mark.default
    def test_disconnect_does_not_cancel_keyed_request(self):
        """The response is recorded and replayed to the retry."""
        for disconnect in ("close", "reset", "shutdown_send"):
            with self.subTest(disconnect):
                gate = Gate()
                upstream, proxy = self.setup_pair(gate, response_bytes(201, b"finished"))
                with proxy.connect() as connection:
                    connection.send(request_bytes("POST", "/pay", keyed('"k"'), b'{"amount":100}'))
                    upstream.wait_for(1)
                    getattr(connection, disconnect)()
                    self.assertEqual(proxy.post('"k"').summary(), (409, "in-flight"))
                    gate.set()
                    response = self.retry_while_in_flight(lambda endpoint=proxy: endpoint.post('"k"'))
                self.assertEqual((response.status, response.body, response.replayed), (201, b"finished", True))
                self.assertEqual(upstream.hits(), 1)

    def test_large_response_is_recorded_after_disconnect(self):
        """The client disconnects before the upstream has sent the whole response."""
        body = bytes(range(256)) * (32 << 10)
        gate = Gate()
        upstream, proxy = self.setup_pair(
            response_bytes(201, body)[:2 << 20], gate,
            response_bytes(201, body)[2 << 20:])
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), b'{"amount":100}'))
            upstream.wait_for(1)
            connection.reset()
        gate.set()
        response = self.retry_while_in_flight(lambda: proxy.post('"k"'))
        self.assertEqual((response.status, response.replayed, response.body == body), (201, True, True))
        self.assertEqual(upstream.hits(), 1)

    def test_truncated_request_body(self):
        """An incomplete request is not forwarded and creates no record."""
        upstream, proxy = self.setup_pair()
        prefixes = [
            request_bytes("POST", "/pay", keyed('"k"'), b'{"amount":100}')[:-1],
            b"POST /pay HTTP/1.1\r\nHost: a\r\nIdempotency-Key: \"k\"\r\nTransfer-Encoding: chunked\r\n\r\n2\r\n{}\r\n"]
        for prefix in prefixes:
            with proxy.connect() as connection:
                connection.send(prefix)
                connection.shutdown_send()
                response = connection.receive()
                if response is not None:
                    self.assertEqual(response.status // 100, 4)
        self.assertFalse(upstream.received_data)
        response = proxy.post('"k"', b'{"another":"payload"}')
        self.assertEqual((response.status, response.replayed), (201, False))

    def test_many_concurrent_disconnects(self):
        """The responses to 100 abandoned requests are all recorded."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, lambda request: response_bytes(201, request.body))
        for number in range(100):
            connection = proxy.connect()
            connection.send(request_bytes("POST", "/pay", keyed(f'"k{number}"'), b"%d" % number))
            connection.close()
        wait_until(lambda: upstream.hits() == 100, "all requests reach the upstream")
        gate.set()
        for number in range(100):
            response = self.retry_while_in_flight(lambda key=number: proxy.post(f'"k{key}"', b"%d" % key))
            self.assertEqual((response.status, response.replayed, response.body), (201, True, b"%d" % number))
        self.assertEqual(upstream.hits(), 100)
