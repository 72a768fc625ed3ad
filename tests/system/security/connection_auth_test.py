"""Tests that no request uses an upstream connection that another request has authenticated."""

import base64
import json
import threading
import uuid

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.http2_case import Http2Case
from tests.harness.programs import NodeServer, run
from tests.harness.proxy_command import ProxyCommandCase
from tests.harness.upstream import CLOSE

NOT_SUPPORTED = "does not support NTLM"
# The first bytes of a SPNEGO token (RFC 4178), which the proxy does not verify.
SPNEGO = bytes.fromhex("6082010006062b0601050502")
KERBEROS = [("Authorization", "Negotiate " + base64.b64encode(SPNEGO + b"ticket").decode())]


@pytest.mark.needs("node")
class NtlmLogin(ProxyCommandCase):
    def setUp(self):
        super().setUp()
        self.app = NodeServer("express_ntlm.mjs")
        self.addCleanup(self.app.stop)

    def curl(self, port, path, *arguments):
        """Returns the status and the body."""
        output = run("curl", "-s", "--noproxy", "*", "-w", "%{http_code}", *arguments, f"http://127.0.0.1:{port}{path}")
        return int(output[-3:]), output[:-3].decode()

    def send(self, port, kind, user=None):
        arguments = {"read": [], "write": ["-d", "{}"], "keyed": ["-d", "{}", "-H", f"Idempotency-Key: {uuid.uuid4()}"]}
        return self.curl(port, "/pay", *arguments[kind], *(["--ntlm", "-u", f"{user}:secret"] if user else []))

    def test_each_user_can_log_in_without_the_proxy(self):
        for user in ("alice", "bob"):
            self.assertEqual(self.send(self.app.port, "keyed", user), (200, user))
        self.assertEqual(self.curl(self.app.port, "/users"), (200, '["alice","bob"]'))

    def assert_users_are_separate(self, proxy, kinds):
        for kind in kinds:
            for user in ("alice", "bob"):
                login, _ = self.send(proxy.port, kind, user)
                self.assertEqual([self.send(proxy.port, visit) for visit in kinds], [(401, "")] * len(kinds))
                self.assertGreaterEqual(login, 400)
        self.assertEqual(json.loads(self.curl(self.app.port, "/users")[1]), [])
        proxy.assert_logged(NOT_SUPPORTED)

    def start_proxy(self, *arguments):
        return self.start("--to", f"http://127.0.0.1:{self.app.port}", "--set", "server.threads=1", *arguments)

    def test_visitor_does_not_act_as_a_user_on_the_keyed_path(self):
        self.assert_users_are_separate(self.start_proxy(), ["keyed"])

    def test_visitor_does_not_act_as_a_user_on_the_pass_through_path(self):
        self.assert_users_are_separate(self.start_proxy(), ["read", "write"])

    def test_visitor_does_not_act_as_a_user_in_observe_mode(self):
        self.assert_users_are_separate(self.start_proxy("--observe"), ["read", "keyed"])


class Http1Connections(SystemCase):
    threads = 1
    upstream_protocol = "http1"

    def setUp(self):
        super().setUp()
        self.connections = []  # The connection of each request that the upstream has received.
        self.app = self.upstream(self.respond)

    def respond(self, _request):
        self.connections.append(threading.current_thread())  # The upstream has one thread for each connection.
        return response_bytes(200, b"ok")

    def is_reused_after(self, proxy, *values):
        self.assertEqual(proxy.request("GET", "/", [("Authorization", value) for value in values]).body, b"ok")
        proxy.request("GET", "/")
        return self.connections[-1] is self.connections[-2]

    def test_connection_is_not_reused_after_credentials_that_authenticate_it(self):
        proxy = self.proxy(self.config(self.app))
        for values in (["NTLM abcd"], ["ntlm\tabcd"], ["NEGOTIATE abcd"], ["Negotiate"], ["Kerberos abcd"],
                       ["Bearer a", "nTlM abcd"], ["Bearer a, Negotiate abcd"]):
            self.assertFalse(self.is_reused_after(proxy, *values), values)

    def test_connection_is_reused_after_credentials_for_one_request(self):
        proxy = self.proxy(self.config(self.app))
        for value in ("Basic YTpi", "Bearer NTLM", 'Digest username="negotiate", nonce="1"'):
            self.assertTrue(self.is_reused_after(proxy, value), value)

    def test_credentials_that_the_route_adds_also_count(self):
        config = self.config(self.app)
        config["routes"][1]["headers"] = {"request": {"set": dict(KERBEROS)}}
        self.assertFalse(self.is_reused_after(self.proxy(config)))

    def test_kerberos_works_and_only_ntlm_is_logged(self):
        proxy = self.proxy(self.config(self.app))
        first = proxy.post("k", fields=KERBEROS)
        self.assertEqual((first.status, self.app.wait_for(1).get("Authorization")), (200, KERBEROS[0][1]))
        self.assert_replay_of(first, proxy.post("k", fields=KERBEROS))
        proxy.reload()  # The log has every earlier line when this returns.
        self.assertNotIn(NOT_SUPPORTED, proxy.stderr_text())
        wrapped = base64.b64encode(SPNEGO + b"x" + b"NTLMSSP\0\1\0\0\0").decode()
        proxy.request("GET", "/", [("Authorization", f"Negotiate {wrapped}")])
        proxy.assert_logged(NOT_SUPPORTED, 1)

    def test_kerberos_works_for_a_websocket(self):
        upgrade = [("Connection", "Upgrade"), ("Upgrade", "websocket")]
        self.app.respond_once(b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\nhi",
                              CLOSE)
        proxy = self.proxy(self.config(self.app))
        with Connection(proxy.port) as connection:
            connection.send(request_bytes("GET", "/socket", KERBEROS + upgrade))
            self.assertEqual((connection.receive_head().status, connection.input.read_to_end()), (101, b"hi"))
        self.assertEqual(proxy.access_log(1)[0]["status"], 101)
        self.assertEqual(proxy.request("GET", "/").body, b"ok")

    def test_connection_of_an_authorization_request_is_not_reused(self):
        config = self.config(self.upstream())
        config["routes"][1]["authorize"] = {"url": f"http://127.0.0.1:{self.app.port}/"}
        proxy = self.proxy(config)
        self.assertEqual([proxy.request("GET", "/", fields).status for fields in (KERBEROS, [], [])], [201] * 3)
        user, visitor, next_visitor = self.connections
        self.assertEqual((user is visitor, visitor is next_visitor), (False, True))

    def test_connection_of_a_probe_is_not_reused(self):
        ask = {"get": "/payments/{key}", "not_done": 404, "not_done_after": "0s"}
        proxy = self.proxy(self.config(self.app, {"unknown_outcome": "ask", "ask": ask}))
        self.app.respond_once(CLOSE)
        self.assertEqual([proxy.post("k", fields=KERBEROS).status for _ in range(2)], [502, 200])
        self.assertEqual(self.app.wait_for(2).target, "/payments/k")
        proxy.request("GET", "/")
        probe, visitor = self.connections
        self.assertIsNot(probe, visitor)


@pytest.mark.needs("node")
class Http2Connections(Http2Case):
    """The upstream's /barrier?N waits for N requests, and returns the port of each one's connection."""

    def test_connection_is_not_reused(self):
        proxy = self.proxy_for(self.node_server())
        unusual = [("X!", "1")]  # Such a request takes an idle connection from the same group.
        ports = [proxy.request("GET", "/barrier?1", fields).body for fields in (KERBEROS, KERBEROS, unusual, [])]
        ports += [proxy.post(f"k{number}", target="/pay/barrier?1", fields=KERBEROS).body for number in range(2)]
        ports.append(proxy.request("GET", "/barrier?1", unusual).body)
        # Only the connection of the unusual request is used again, once.
        self.assertEqual([ports.index(port) for port in ports], [0, 1, 2, 3, 2, 5, 6])

    def test_shared_connection_is_neither_used_nor_closed(self):
        proxy = self.proxy_for(self.node_server())
        shared = proxy.post("first", target="/pay/barrier?1").body
        with proxy.connect() as waiting:
            waiting.send(request_bytes("POST", "/pay/barrier?2", keyed("waiting"), b"{}"))
            user = proxy.post("user", target="/pay/barrier?2", fields=KERBEROS)
            self.assertEqual((user.status, waiting.receive().body), (200, shared))
        self.assertNotEqual(user.body, shared)
        self.assertEqual(proxy.post("last", target="/pay/barrier?1").body, shared)
