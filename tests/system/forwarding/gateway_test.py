"""Tests per-route timeouts and limits, path rewriting, header matching, the HTTPS redirect and unix listeners."""

import os
import socket
import stat
import subprocess

from tests.harness.cases import SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import Connection, keyed
from tests.harness.http import SocketReader, request_bytes, response_bytes
from tests.harness.ports import free_port
from tests.harness.proxy import EXIT_STARTUP_FAILED, Oncegate, run_command
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

EVENTS = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n"


class GatewayCase(SystemCase):
    def start(self, upstream, pay=None, rest=None, policy=None, **sections):
        """Starts a proxy. `pay` and `rest` contain additional settings for the two default routes."""
        config = self.config(upstream, policy, **sections)
        config["routes"][0].update(pay or {})
        config["routes"][1].update(rest or {})
        return self.proxy(config)


class RouteLimits(GatewayCase):
    def test_response_timeout(self):
        """A request on a route with a long timeout outlasts the upstream's timeout and its own lease."""
        gate = Gate()
        upstream = self.upstream(gate, response_bytes(201, b"late"))
        proxy = self.start(upstream, pay={"timeouts": {"response": "1m"}}, policy={"lease": "3s"},
                           upstreams={"app": {"timeouts": {"response": "1s"}}})
        with proxy.connect() as client:
            client.send(request_bytes("POST", "/pay", keyed("k"), b"{}"))
            upstream.wait_for(1)
            for _ in range(4):
                self.assert_problem(proxy.request("GET", "/other"), "upstream-timeout")
            self.assert_problem(proxy.post("k", b"{}"), "in-flight")
            gate.set()
            self.assert_replay_of(client.receive(), proxy.post("k", b"{}"))
        self.assertEqual(upstream.hits("k"), 1)

    def test_timeout_is_an_unknown_outcome(self):
        upstream = self.upstream(Gate())
        proxy = self.start(upstream, pay={"timeouts": {"response": "200ms"}},
                           upstreams={"app": {"timeouts": {"response": "1h"}}})
        self.assert_problem(proxy.post("k"), "upstream-timeout")
        self.assert_problem(proxy.post("k"), "outcome-unknown")

    def test_body_limit(self):
        """A route can raise or lower the server's limit, and a rejected request does not use its key."""
        upstream = self.upstream()
        proxy = self.start(upstream, pay={"limits": {"request_body": "10B"}}, rest={"limits": {"request_body": "1KiB"}},
                           server={"limits": {"request_body": "100B"}})
        self.assert_problem(proxy.post("k", b"x" * 11), "body-too-large")
        with proxy.connect() as client:
            head = request_bytes("POST", "/pay", keyed("k", [("Transfer-Encoding", "chunked")]))
            client.send(head + b"b\r\n" + b"x" * 11 + b"\r\n0\r\n\r\n")
            self.assert_problem(client.receive(), "body-too-large")
        self.assertEqual(proxy.post("k", b"x" * 10).status, 201)
        self.assertEqual(proxy.request("PUT", "/file", (), b"x" * 1024).status, 201)
        self.assert_problem(proxy.request("PUT", "/file", (), b"x" * 1025), "body-too-large")
        self.assertEqual(upstream.hits(), 2)

    def test_idle_stream(self):
        """A stream outlasts the server's body_idle. An idle stream still ends when its client disconnects."""
        gate = Gate()
        upstream = self.upstream(EVENTS, gate, b"1\r\nb\r\n", Gate())
        proxy = self.start(upstream, rest={"timeouts": {"body_idle": "1h"}},
                           server={"timeouts": {"body_idle": "200ms"}})
        with proxy.connect() as client:
            client.send(request_bytes("GET", "/events"))
            self.assertEqual(client.receive_head().status, 200)
            client.input.read_until(b"a\r\n")
            for _ in range(2):
                with proxy.connect() as stalled:
                    stalled.send(request_bytes("POST", "/pay", keyed("k", [("Content-Length", "1")])))
                    self.assertEqual(stalled.receive().status, 408)
            gate.set()
            self.assertEqual(client.input.read_until(b"b\r\n"), b"1\r\nb\r\n")
        self.assertEqual(proxy.access_log(3)[2]["path"], "/events")


class Rewriting(GatewayCase):
    REWRITE = {"rewrite": {"prefix": "/pay", "to": "/pay/v1"}}

    def test_targets(self):
        upstream = self.upstream()
        proxy = self.start(upstream, pay=self.REWRITE, rest={"rewrite": {"to": "/public"}})
        self.assertEqual(proxy.post("k", target="/%70ay/a%2Fb?c=%2e").status, 201)
        self.assertEqual(proxy.request("GET", "http://api.example.com/a?b").status, 201)
        for target in ("/../admin", "/%2e%2e/admin", "/..%2Fadmin", "/..;/admin"):
            self.assert_problem(proxy.request("GET", target), "bad-request")
        self.assertEqual([request.target for request in upstream.requests], ["/pay/v1/a%2Fb?c=%2e", "/public/a?b"])

    def test_stored_request_is_rewritten_once(self):
        upstream = self.upstream()
        proxy = self.start(upstream, pay=self.REWRITE, policy={"delivery": "async", "unknown_outcome": "retry"})
        self.assertEqual(proxy.post("k", target="/pay/a").status, 202)
        self.assertEqual(upstream.wait_for(1).target, "/pay/v1/a")

    def test_outcome_probe(self):
        upstream = self.upstream(response_bytes(200, b"found"))
        upstream.respond_once(CLOSE)
        proxy = self.start(upstream, pay=self.REWRITE, rest={"match": {"path": "/pay/**"}, **self.REWRITE},
                           policy={"unknown_outcome": "ask", "ask": {"get": "/pay/by-key/{key}"}})
        proxy.post("k")
        self.assertEqual(proxy.post("k").body, b"found")
        self.assertEqual([request.target for request in upstream.requests], ["/pay/v1", "/pay/v1/by-key/k"])

    def test_location_is_a_client_url(self):
        """Location is not rewritten, and `replay.mode: refresh` fetches it as the client would."""
        upstream = self.upstream(response_bytes(200, b"current"))
        upstream.respond_once(response_bytes(201, b"created", [("Location", "/orders/1")]))
        proxy = self.start(upstream, pay=self.REWRITE, rest={"rewrite": {"to": "/public"}},
                           policy={"replay": {"mode": "refresh"}})
        self.assertEqual(proxy.post("k").get("Location"), "/orders/1")
        self.assertEqual(proxy.post("k").body, b"current")
        self.assertEqual(upstream.wait_for(2).target, "/public/orders/1")


class HeaderMatching(GatewayCase):
    def test_retry_with_another_header(self):
        """A reload cannot split a route's records by header. With one ID, a retry on either route is replayed."""
        stable, canary = self.upstream(), self.upstream()
        config = self.config(stable, {"credentials": {"ignore": ["header:X-Canary"]}},
                             upstreams={"canary": {"servers": [f"http://127.0.0.1:{canary.port}"]}})
        proxy = self.proxy(config)
        first = proxy.post("old")
        pay = config["routes"][0]
        config["routes"].insert(0, {**pay, "name": "canary", "upstream": "canary",
                                    "match": {**pay["match"], "headers": {"X-Canary": "true"}}})
        proxy.reload(config, expect="failure")
        config["routes"][0]["id"] = "pay"
        proxy.reload(config)
        self.assert_replay_of(first, proxy.post("old", fields=[("X-Canary", "true")]))
        self.assert_replay_of(proxy.post("new", fields=[("x-canary", "true")]), proxy.post("new"))
        self.assertEqual((stable.hits("old"), stable.hits(), canary.hits("new"), canary.hits()), (1, 1, 1, 1))


def curl(*arguments):
    """Runs curl and returns the status code as text, or "000" if there is no response."""
    command = ["curl", "--silent", "--output", os.devnull, "--write-out", "%{http_code}", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=DEFAULT_TIMEOUT, check=False).stdout


class Listeners(GatewayCase):
    def test_curl_follows_the_redirect(self):
        """RFC 9110, section 15.4.9: the client repeats the method and the body."""
        authority = CertificateAuthority(self.directory)
        certificate, key = authority.issue("server", "IP:127.0.0.1")
        http, https, upstream = free_port(), free_port(), self.upstream()
        self.start(upstream, server={"listeners": [
            {"bind": f"127.0.0.1:{http}", "https_redirect": https},
            {"bind": f"127.0.0.1:{https}", "tls": {"certificate": certificate, "private_key": key}}]})
        self.assertEqual(curl("--location", "--cacert", authority.certificate, "--header", "Idempotency-Key: k",
                              "--data", "a=1", f"http://127.0.0.1:{http}/pay?b"), "201")
        self.assertEqual([(r.method, r.target, r.body, r.get("X-Forwarded-Proto")) for r in upstream.requests],
                         [("POST", "/pay?b", b"a=1", "https")])

    def test_redirect_trusts_only_trusted_proxies(self):
        port = free_port()
        listener = {"bind": f"127.0.0.1:{port}", "https_redirect": True, "proxy_protocol": True}
        config = self.config(self.upstream(), server={"listeners": [listener]})
        config["routes"] = [{"name": "api", "match": {"host": "api.example.com"}, "upstream": "app"}]
        proxy = self.proxy(config)

        def get(scheme, host="api.example.com:80", peer="192.0.2.1"):
            with Connection(port) as client:
                client.send(f"PROXY TCP4 {peer} 127.0.0.1 1 2\r\n".encode())
                fields = [("X-Forwarded-Proto", scheme), ("X-Forwarded-Host", "evil.example")]
                client.send(request_bytes("GET", "//evil.example/", fields, host=host))
                response = client.receive()
                return response.status, response.get("Location")

        self.assertEqual(get("https"), (308, "https://api.example.com//evil.example/"))
        self.assertEqual(get("http", "evil.example"), (404, None))
        self.assertEqual(get("https", peer="127.0.0.1")[0], 201)
        self.assertEqual(get("http", peer="127.0.0.1"), (308, "https://api.example.com//evil.example/"))
        config["server"]["trusted_proxies"] = ["192.0.2.1"]
        proxy.reload(config)
        self.assertEqual((get("https")[0], get("http")[0]), (201, 308))

    def test_reload_changes_protocols(self):
        port = free_port()
        listener = {"bind": f"127.0.0.1:{port}"}
        config = self.config(self.upstream(), server={"listeners": [listener]})
        proxy = self.proxy(config)
        for protocols, expected in ((["http1"], [True, False]), (["http2"], [False, True])):
            listener["protocols"] = protocols
            proxy.reload(config)
            served = [curl(flag, f"127.0.0.1:{port}") == "201" for flag in ("--http1.1", "--http2-prior-knowledge")]
            self.assertEqual(served, expected)


class UnixConnection(Connection):
    def __init__(self, path):
        self.sock = socket.socket(socket.AF_UNIX)
        self.sock.settimeout(DEFAULT_TIMEOUT)
        self.sock.connect(path)
        self.input = SocketReader(self.sock)


class UnixListener(GatewayCase):
    def setUp(self):
        super().setUp()
        self.path = os.path.join(self.directory, "proxy.sock")
        self.listener = {"bind": f"unix:{self.path}"}

    def unix_config(self, upstream, policy=None, **server):
        return self.config(upstream, policy, server={"listeners": [self.listener], **server})

    def post(self, key, fields=()):
        with UnixConnection(self.path) as client:
            return client.request("POST", "/pay", keyed(key, fields), b"{}")

    def assert_startup_fails(self, config):
        proxy = Oncegate(self.directory, config, "failing").start("spawned")
        self.addCleanup(proxy.kill)
        self.assertEqual(proxy.wait(), EXIT_STARTUP_FAILED)
        proxy.assert_logged(f"cannot listen on unix:{self.path}")

    def test_requests_and_trusted_proxies(self):
        upstream = self.upstream()
        config = self.unix_config(upstream, {"scope": ["client_ip"]}, threads=3)
        proxy = self.proxy(config)
        self.assertEqual(stat.S_IMODE(os.stat(self.path).st_mode), 0o660)
        self.assertEqual(run_command("health", "-c", proxy.config_path).returncode, 0)
        forwarded = [("X-Forwarded-For", "192.0.2.7")]
        self.assert_problem(self.post("k", forwarded), "principal-missing")
        config["server"]["trusted_proxies"] = ["unix"]
        proxy.reload(config)
        first = self.post("k", forwarded)
        for _ in range(10):
            self.assert_replay_of(first, self.post("k", forwarded))
        self.assertFalse(proxy.post("k", b"{}", fields=forwarded).replayed, "a TCP peer is not trusted")
        self.assertEqual(curl("--unix-socket", self.path, "--http2-prior-knowledge", "http://localhost/"), "201")
        self.listener["socket_mode"] = "0666"
        proxy.reload(config, expect="failure")

    def test_only_a_stale_socket_is_replaced(self):
        self.listener["socket_mode"] = "0600"
        config = self.unix_config(self.upstream())
        with open(self.path, "w", encoding="ascii"):
            self.assert_startup_fails(config)
        os.remove(self.path)
        proxy = self.proxy(config)
        self.use_new_store()
        self.assert_startup_fails(self.unix_config(self.upstream()))
        first = self.post("k")
        proxy.kill()
        self.assertEqual(stat.S_IMODE(os.stat(self.path).st_mode), 0o600)
        proxy.restart()
        self.assert_replay_of(first, self.post("k"))
        self.assertIsNone(proxy.stop())
        self.assertFalse(os.path.exists(self.path))

    def test_next_process_starts_during_a_drain(self):
        gate, upstream = Gate(), self.upstream()
        upstream.respond_once(gate, response_bytes(200))
        old = self.proxy(self.unix_config(upstream, timeouts={"drain": "1m"}))
        with UnixConnection(self.path) as client:
            client.send(request_bytes("GET", "/slow"))
            upstream.wait_for(1)
            old.terminate()
            wait_until(lambda: not os.path.exists(self.path), "the socket file is removed")
            self.use_new_store()
            self.proxy(self.unix_config(upstream))
            gate.set()
            self.assertEqual(client.receive().status, 200)
        self.assertEqual(old.wait(), 0)
        self.assertEqual(self.post("k").status, 201)
