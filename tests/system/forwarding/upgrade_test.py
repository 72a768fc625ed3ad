"""Tests WebSocket tunnels on routes with `upgrade: true`, including backpressure and drain."""

import json

from harness.cases import SystemCase
from harness.http import request_bytes
from harness.programs import NodeServer, node
from harness.upstream import Gate
from harness.waiting import wait_until

MIB = 1 << 20
UPGRADE_REQUEST = request_bytes("GET", "/ws/raw", [("Connection", "Upgrade"), ("Upgrade", "websocket")])
UPGRADE_RESPONSE = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"


class Upgrade(SystemCase):
    def config_for(self, upstream, **sections):
        config = self.config(upstream, **sections)
        config["routes"].insert(1, {"name": "chat", "match": {"path": "/ws/**"}, "upstream": "app", "upgrade": True})
        return config

    def echo_pair(self):
        server = NodeServer("websocket_server.mjs")
        self.addCleanup(server.stop)
        return server, self.proxy(self.config_for(server))

    def test_websocket_echo(self):
        """Covers text and binary frames, all three payload length encodings, and the closing handshake."""
        _, proxy = self.echo_pair()
        for size in (10, 1000, MIB):
            with self.subTest(size):
                output = json.loads(node("websocket_client.mjs", f"http://127.0.0.1:{proxy.port}/ws/echo", size))
                self.assertEqual((output["status"], output["accepted"]), (101, True))
                self.assertEqual(output["echoes"][:2], output["sent"])
        entry = proxy.access_log(3)[2]
        self.assertEqual((entry["route"], entry["status"], entry["outcome"]), ("chat", 101, "passthrough"))
        self.assertGreater(entry["bytes_in"], MIB)
        self.assertGreater(entry["bytes_out"], MIB)

    def test_upgrade_is_disabled_by_default(self):
        """The upstream receives an ordinary request."""
        _, proxy = self.echo_pair()
        output = json.loads(node("websocket_client.mjs", f"http://127.0.0.1:{proxy.port}/plain", 10))
        self.assertEqual(output["status"], 426)

    def tunnel(self, upstream, **sections):
        proxy = self.proxy(self.config_for(upstream, **sections))
        connection = proxy.connect()
        self.addCleanup(connection.close)
        connection.send(UPGRADE_REQUEST)
        self.assertEqual(connection.receive_head().status, 101)
        return proxy, connection

    def test_open_tunnel_counts_as_in_flight_request(self):
        proxy, connection = self.tunnel(self.upstream(UPGRADE_RESPONSE))
        self.assertEqual(proxy.metric("oncegate_requests_in_flight", route="chat"), 1)
        connection.close()
        wait_until(lambda: proxy.metric("oncegate_requests_in_flight", route="chat") == 0, "the tunnel closes")

    def test_tunnel_is_closed_at_drain_timeout(self):
        """The proxy still exits with code 0."""
        proxy, connection = self.tunnel(self.upstream(UPGRADE_RESPONSE), server={"timeouts": {"drain": "300ms"}})
        proxy.terminate()
        self.assertTrue(connection.closed_by_peer())
        self.assertEqual(proxy.wait(), 0)

    def test_tunnel_applies_backpressure(self):
        """If the upstream stops reading, the client blocks and the proxy's memory stays bounded."""
        upstream = self.upstream(UPGRADE_RESPONSE, gate := Gate())
        self.addCleanup(gate.set)
        proxy, connection = self.tunnel(upstream)
        before = proxy.memory_bytes()
        connection.sock.setblocking(False)
        chunk, sent, blocked_sends = b"x" * MIB, 0, 0
        while blocked_sends < 20 and sent < 256 * MIB:
            try:
                sent += connection.sock.send(chunk)
                blocked_sends = 0
            except BlockingIOError:
                blocked_sends += 1
                gate.wait(0.01)
        self.assertLess(sent, 256 * MIB)
        self.assertLess(proxy.memory_bytes() - before, 16 * MIB)
