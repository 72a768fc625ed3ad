"""Tests WebSocket tunnels with and without `upgrade`, including backpressure and drain."""

import json

import pytest

from tests.harness.cases import SystemCase
from tests.harness.http import request_bytes
from tests.harness.programs import NodeServer, node
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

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

    @pytest.mark.needs("node")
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

    def test_only_websockets_are_allowed_by_default(self):
        upstream, proxy = self.setup_pair()
        for method, path, offered, forwarded in (
                ("GET", "/plain", "WebSocket", "WebSocket"), ("GET", "/plain", "h2c, websocket", "websocket"),
                ("GET", "/plain", "h2c", None), ("GET", "/plain", "websocket, SPDY/3.1", None),
                ("POST", "/plain", "websocket", None)):
            with self.subTest(f"{method} {offered}"):
                proxy.request(method, path, [("Connection", "Upgrade"), ("Upgrade", offered)])
                self.assertEqual(upstream.requests[-1].get("Upgrade"), forwarded)

    @pytest.mark.needs("node")
    def test_default_depends_on_the_rules_of_the_routes(self):
        """The upstream responds to an ordinary request with 426."""
        server, _ = self.echo_pair()
        for index, settings, status in ((1, {"idempotency": {"scope": ["route"]}}, 101), (1, {"upgrade": False}, 426),
                                        (0, {"authorize": {"url": "http://127.0.0.1:1/check"}}, 426)):
            with self.subTest(str(settings)):
                self.use_new_store()
                config = self.config(server)
                config["routes"][index] |= settings
                output = node("websocket_client.mjs", f"http://127.0.0.1:{self.proxy(config).port}/plain", 10)
                self.assertEqual(json.loads(output)["status"], status)

    def test_authorize_on_another_upstream_with_the_same_server_disables_the_default(self):
        config = self.config(upstream := self.upstream())
        config["upstreams"]["alias"] = {"servers": list(config["upstreams"]["app"]["servers"])}
        config["routes"][0] |= {"upstream": "alias", "authorize": {"url": "http://127.0.0.1:1/check"}}
        self.proxy(config).request("GET", "/plain", [("Connection", "Upgrade"), ("Upgrade", "websocket")])
        self.assertIsNone(upstream.requests[-1].get("Upgrade"))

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
