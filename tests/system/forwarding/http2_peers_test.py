"""Tests HTTP/2 listeners and upstreams with curl, nghttp, h2load, Chromium, Node.js and nginx, and their behavior
during a drain and after an upstream failure."""

import collections
import json
import os
import shutil
import ssl
import subprocess

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.frames import (CANCEL, INITIAL_WINDOW_SIZE, INTERNAL_ERROR, MAX_INT31, NO_ERROR, PING, PREFACE,
                                  REFUSED_STREAM, FrameClient, FrameUpstream, data, frame, goaway, headers, keyed_post,
                                  request_fields, rst_stream, settings, window_update)
from tests.harness.http import request_bytes, response_bytes
from tests.harness.http2_case import Http2Case
from tests.harness.ports import free_port
from tests.harness.programs import NODE, Nginx, NodeServer, node, run
from tests.harness.tls_case import TlsCase
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.early


def request(method, path, fields=None, **content):
    """Returns a request for http2_client.mjs. `content` can have the keys `body` and `trailers`."""
    return {"headers": {":method": method, ":path": path, **(fields or {})}, **content}


def node_client(port, *requests):
    return json.loads(node("http2_client.mjs", f"http://127.0.0.1:{port}", json.dumps(requests)))


def concurrent_requests(proxy, count, path, key_prefix="k"):
    """Keeps `count` requests open at the upstream at the same time, and returns a Counter of their connections."""
    requests = (request("POST", f"{path}?{count}", {"idempotency-key": f"{key_prefix}{n}"}, body="1")
                for n in range(count))
    responses = node_client(proxy.port, *requests)
    assert [each["headers"][":status"] for each in responses] == [200] * count
    return collections.Counter(each["body"] for each in responses)


class Listeners(TlsCase):
    def start(self, **options):
        """Starts a proxy with `options` on a cleartext and a TLS listener. Returns the upstream and both ports."""
        upstream = self.upstream(lambda received: response_bytes(200, received.body or b"nothing"))
        plain_port, (tls_port, listener) = free_port(), self.listener()
        listeners = [{"bind": f"127.0.0.1:{plain_port}", **options}, {**listener, **options}]
        self.proxy(self.config(upstream, server={"listeners": listeners}))
        return upstream, plain_port, tls_port

    def version(self, url, option):
        """Returns the status and HTTP version that curl reports."""
        command = ["curl", "-s", "--max-time", "20", "--cacert", self.authority.certificate,
                   "-o", os.devnull, "-w", "%{http_code} %{http_version}", option, url]
        return subprocess.run(command, capture_output=True, text=True, check=False).stdout

    def tls(self, *protocols):
        context = self.context()
        context.set_alpn_protocols(protocols)
        return context

    def test_both_protocols_are_accepted_by_default(self):
        """Without TLS, curl --http2 sends Upgrade: h2c, which RFC 9113, section 3.1 deprecates."""
        _, plain, tls = self.start()
        self.assertEqual(self.version(f"https://127.0.0.1:{tls}/", "--http2"), "200 2")
        self.assertEqual(self.version(f"https://127.0.0.1:{tls}/", "--http1.1"), "200 1.1")
        self.assertEqual(self.version(f"https://127.0.0.1:{tls}/", "--no-alpn"), "200 1.1")
        self.assertEqual(self.version(f"http://127.0.0.1:{plain}/", "--http2-prior-knowledge"), "200 2")
        self.assertEqual(self.version(f"http://127.0.0.1:{plain}/", "--http1.1"), "200 1.1")
        self.assertEqual(self.version(f"http://127.0.0.1:{plain}/", "--http2"), "200 1.1")

    def test_http1_listener_rejects_http2(self):
        upstream, plain, tls = self.start(protocols=["http1"])
        with Connection(plain) as connection:
            connection.send(PREFACE + settings() + headers(1, request_fields()))
            self.assertIn(connection.receive().status, (400, 505))
            self.assertTrue(connection.closed_by_peer())
        with self.assertRaisesRegex(ssl.SSLError, "(?i)no.application.protocol"):
            FrameClient(tls, tls=self.tls("h2"))
        self.assertEqual(upstream.hits(), 0)
        self.assertEqual(self.version(f"https://127.0.0.1:{tls}/", "--http2"), "200 1.1")

    def test_http2_listener_rejects_http1(self):
        upstream, plain, tls = self.start(protocols=["http2"])
        self.assertEqual(self.version(f"http://127.0.0.1:{plain}/", "--http1.1"), "505 1.1")
        self.assertEqual(self.version(f"https://127.0.0.1:{tls}/", "--no-alpn"), "505 1.1")
        with self.assertRaisesRegex(ssl.SSLError, "(?i)no.application.protocol"):
            FrameClient(tls, tls=self.tls("http/1.1"))
        self.assertEqual(upstream.hits(), 0)
        self.assertEqual(self.version(f"http://127.0.0.1:{plain}/", "--http2-prior-knowledge"), "200 2")
        self.assertEqual(self.version(f"https://127.0.0.1:{tls}/", "--http2"), "200 2")

    @pytest.mark.ci
    def test_curl_transfers_bodies_larger_than_the_windows(self):
        upstream, _, tls = self.start()
        body = os.urandom(4 << 20)
        self.assertTrue(self.curl(tls, "--http2", "-T", "-", stdin=body) == body)
        for _ in range(2):
            options = ("--http2", "--data-binary", "@-", "-H", "Idempotency-Key: k")
            self.assertTrue(self.curl(tls, *options, path="/pay", stdin=body) == body)
        self.assertEqual(upstream.hits(), 2)
        received = upstream.wait_for(1)
        self.assertEqual((received.get("Host"), received.get("X-Forwarded-Proto")), (f"127.0.0.1:{tls}", "https"))
        self.assertRegex(received.get("Via"), r"^2(\.0)? ")

    @pytest.mark.needs("nghttp")
    def test_nghttp_with_small_windows_padding_and_continuation_frames(self):
        upstream, plain, tls = self.start()
        body = os.urandom(200_000)
        for number, url in enumerate((f"http://127.0.0.1:{plain}/", f"https://127.0.0.1:{tls}/"), 1):
            output = run("nghttp", "--window-bits=10", "--padding=100", "--continuation", "--header-table-size=0",
                         "--no-content-length", "--trailer=x-sum: 7", "--data=-", url, stdin=body)
            self.assertTrue(output == body)
            self.assertEqual(upstream.wait_for(number).trailers, [b"x-sum: 7"])

    @pytest.mark.needs("h2load")
    def test_concurrent_duplicates_from_h2load_are_executed_once(self):
        upstream, _, tls = self.start()
        path = os.path.join(self.directory, "body")
        with open(path, "wb") as file:
            file.write(b"amount=1")
        output = run("h2load", "-n", "200", "-c", "4", "-m", "25", "-d", path, "-H", "idempotency-key: k",
                     f"https://127.0.0.1:{tls}/pay").decode()
        self.assertIn("Application protocol: h2", output)
        self.assertRegex(output, r"200 done, [1-9]\d* succeeded, \d+ failed, 0 errored, 0 timeout")
        self.assertIn(" 0 5xx", output)
        self.assertEqual(upstream.hits(), 1)

    @pytest.mark.needs("chromium", "node")
    def test_chromium_gets_a_replay_and_its_cookies_are_joined(self):
        """Chromium sends each cookie as a separate field (RFC 9113, section 8.2.3)."""
        chromium = shutil.which("chromium")
        upstream, _, tls = self.start()
        upstream.respond_once(response_bytes(200, b"<p>Shop", [
            ("Content-Type", "text/html"), ("Set-Cookie", "a=1"), ("Set-Cookie", "b=2"), ("Keep-Alive", "timeout=5")]))
        result = subprocess.run(["node", "http2_browser.mjs", chromium, f"https://localhost:{tls}/"], cwd=NODE,
                                capture_output=True, text=True, timeout=120, check=False)
        self.assertEqual(result.returncode, 0, result.stderr)
        self.assertEqual(json.loads(result.stdout),
                         {"protocol": "h2", "responses": [[200, None, "amount=1"], [200, "true", "amount=1"]]})
        self.assertEqual([sent.all("Cookie") for sent in upstream.requests if sent.key], [["a=1; b=2"]])


class Messages(Http2Case):
    @pytest.mark.needs("node")
    def test_node_client_receives_every_kind_of_response(self):
        for script, protocol in (("http_server.mjs", "http1"), ("http2_server.mjs", "http2")):
            proxy = self.proxy_for(self.node_server(script), protocol=protocol)
            expect = {"expect": "100-continue", "idempotency-key": "k"}
            responses = node_client(
                proxy.port, request("GET", "/length"), request("GET", "/chunked"), request("HEAD", "/length"),
                request("GET", "/empty"), request("GET", "/tagged", {"if-none-match": '"one"'}),
                request("GET", "/hints"), request("GET", "/trailers", {"te": "trailers"}),
                request("POST", "/echo", expect, body="plain"), request("POST", "/pay/echo", expect, body="keyed"))
            with self.subTest(protocol):
                self.assertEqual(
                    [([head[":status"] for head in each["interim"]], each["headers"][":status"], each["body"])
                     for each in responses],
                    [([], 200, "hello"), ([], 200, "hello"), ([], 200, ""), ([], 204, ""), ([], 304, ""),
                     ([103], 200, "ok"), ([], 200, "content"), ([100], 200, "plain"), ([100], 200, "keyed")])
                self.assertEqual({each["reset"] for each in responses}, {NO_ERROR})
                _, _, head, _, not_modified, hints, trailers, _, _ = responses
                self.assertEqual(head["headers"]["content-length"], "5")
                self.assertEqual(not_modified["headers"]["etag"], '"one"')
                self.assertEqual(hints["interim"][0]["link"], "</style.css>; rel=preload")
                self.assertEqual(trailers["trailers"], {"x-sum": "7"})

    @pytest.mark.needs("node")
    def test_http1_client_receives_every_kind_of_response_from_node(self):
        with self.proxy_for(self.node_server()).connect() as connection:
            for method, path, status, body in (("GET", "/length", 200, b"hello"), ("GET", "/chunked", 200, b"hello"),
                                               ("GET", "/empty", 204, b""), ("HEAD", "/length", 200, b"")):
                response = connection.request(method, path)
                self.assertEqual((response.status, response.body), (status, body))
            self.assertEqual(response.get("Content-Length"), "5")
            self.assertEqual(connection.request("GET", "/tagged", [("If-None-Match", '"one"')]).status, 304)
            self.assertEqual([head.status for head in connection.request("GET", "/hints").interim], [103])
            self.assertEqual(connection.request("GET", "/trailers").trailers, [b"x-sum: 7"])
            connection.send(request_bytes("POST", "/echo", [("Expect", "100-continue"), ("Content-Length", 4)]))
            self.assertEqual(connection.receive_head().status, 100)
            connection.send(b"body")
            self.assertEqual(connection.receive().body, b"body")

    @pytest.mark.needs("node")
    def test_http1_request_is_translated_for_node(self):
        """Host becomes :authority, and connection-specific fields are removed (RFC 9113, sections 8.2.2 and 8.3.1)."""
        fields = [("Connection", "keep-alive, X-Hop"), ("X-Hop", "1"), ("Keep-Alive", "timeout=5"), ("TE", "gzip"),
                  ("X-Mixed-Case", "Kept"), ("Transfer-Encoding", "chunked")]
        with self.proxy_for(self.node_server()).connect() as connection:
            connection.send(request_bytes("POST", "/inspect?a=%2F", fields) + b"2\r\nhi\r\n0\r\nX-Sum: 7\r\n\r\n")
            seen = connection.receive().json()
        expected = {":method": "POST", ":scheme": "http", ":authority": "api.example.com", ":path": "/inspect?a=%2F",
                    "x-mixed-case": "Kept", "connection": None, "x-hop": None, "keep-alive": None, "te": None,
                    "transfer-encoding": None}
        self.assertEqual({name: seen["headers"].get(name) for name in expected}, expected)
        self.assertEqual((seen["version"], seen["trailers"]), ("2.0", {"x-sum": "7"}))

    @pytest.mark.needs("node")
    def test_request_trailers_pass_from_node_to_node(self):
        proxy = self.proxy_for(self.node_server())
        response, = node_client(proxy.port, request("POST", "/inspect", body="hi", trailers={"x-sum": "7"}))
        self.assertEqual(json.loads(response["body"])["trailers"], {"x-sum": "7"})

    def test_cookies_are_joined_for_an_http1_upstream(self):
        upstream, proxy = self.setup_pair()
        with FrameClient(proxy.port) as client:
            client.send(headers(1, request_fields("GET", "/", ("cookie", "a=1"), ("x-other", "1"), ("cookie", "b=2"))))
            self.assertEqual(client.finish(1).response().status, 201)
        self.assertEqual(upstream.wait_for(1).all("Cookie"), ["a=1; b=2"])


class UpstreamProtocols(Http2Case, TlsCase):
    def tls_proxy_for(self, server, protocol="auto", **app):
        """Starts a proxy for a TLS server. If `protocol` is None, the upstream omits that setting."""
        if protocol:
            app["protocol"] = protocol
        self.use_new_store()
        config = self.config(server, server={"threads": 1})
        config["upstreams"]["app"] = {"servers": [f"https://localhost:{server.port}"],
                                      "tls": {"ca": self.authority.certificate}, **app}
        return self.proxy(config)

    def assert_version(self, proxy, version):
        for response in (proxy.request("GET", "/inspect"), proxy.post("k", target="/pay/inspect")):
            self.assertEqual(response.status, 200, response)
            self.assertEqual(response.json()["version"], version)

    @pytest.mark.needs("node")
    def test_server_that_offers_both_protocols(self):
        server = self.node_server(certificate=self.certificate, key=self.key)
        for protocol, version in (("auto", "2.0"), ("http2", "2.0"), ("http1", "1.1")):
            with self.subTest(protocol):
                self.assert_version(self.tls_proxy_for(server, protocol=protocol), version)

    @pytest.mark.needs("node")
    def test_http2_is_used_only_if_it_is_chosen(self):
        server = self.node_server(certificate=self.certificate, key=self.key)
        for app in {}, {"handoff": "auto"}, {"handoff": "fresh"}, {"handoff": "reuse"}:
            with self.subTest(str(app)):
                self.assert_version(self.tls_proxy_for(server, protocol=None, **app), "1.1")
        self.assert_version(self.tls_proxy_for(server, protocol="auto", handoff="fresh"), "2.0")

    @pytest.mark.needs("node")
    def test_auto_reuses_connections_but_does_not_share_them(self):
        proxy = self.tls_proxy_for(self.node_server(certificate=self.certificate, key=self.key))
        for path in "/barrier", "/pay/barrier":
            first, second = (concurrent_requests(proxy, 3, path, prefix) for prefix in "ab")
            self.assertEqual(list(first.values()), [1, 1, 1])
            self.assertEqual(second, first)

    @pytest.mark.needs("node")
    def test_log_explains_a_stop_without_goaway(self):
        proxy = self.tls_proxy_for(self.node_server(certificate=self.certificate, key=self.key))
        self.assert_problem(proxy.request("POST", "/pay/exit", keyed("k")), "upstream-failed")
        proxy.assert_logged("send GOAWAY, or set protocol: http1")

    @pytest.mark.needs("node")
    def test_idle_connections_count_towards_the_pool(self):
        """Keyed and other requests use separate connections."""
        server = self.node_server(certificate=self.certificate, key=self.key)
        proxy = self.tls_proxy_for(server, pool={"max_connections": 8})
        first = concurrent_requests(proxy, 8, "/barrier")
        concurrent_requests(proxy, 3, "/pay/barrier")
        self.assertEqual(len(first & concurrent_requests(proxy, 8, "/barrier")), 8 - 3)

    @pytest.mark.needs("node")
    def test_server_that_offers_only_http1(self):
        """With `protocol: http2`, the handshake fails before the request is sent, so the key is not blocked."""
        server = self.node_server(certificate=self.certificate, key=self.key, http1Only=True)
        self.assert_version(self.tls_proxy_for(server), "1.1")
        proxy = self.tls_proxy_for(server, protocol="http2")
        for _ in range(2):
            self.assert_problem(proxy.post("k"), "upstream-unreachable")

    @pytest.mark.full
    @pytest.mark.every_build
    @pytest.mark.needs("node")
    def test_auto_opens_a_websocket_beside_an_http2_connection(self):
        server = NodeServer("websocket_server.mjs", self.certificate, self.key)
        self.addCleanup(server.stop)
        proxy = self.tls_proxy_for(server)
        self.assertEqual(proxy.request("GET", "/").status, 426)
        output = json.loads(node("websocket_client.mjs", f"http://127.0.0.1:{proxy.port}/ws", 1000))
        self.assertEqual((output["status"], output["echoes"][:2]), (101, output["sent"]))

    @pytest.mark.full
    @pytest.mark.every_build
    @pytest.mark.needs("node")
    def test_auto_checks_the_health_of_servers_with_and_without_http2(self):
        for http1_only in False, True:
            server = self.node_server(certificate=self.certificate, key=self.key, http1Only=http1_only)
            proxy = self.tls_proxy_for(server, health={"path": "/health", "interval": "200ms"})
            for status, up in (503, 0), (200, 1):
                self.curl(server.port, path=f"/set-health?{status}")
                wait_until(lambda: proxy.metric("oncegate_upstream_server_up") == up, f"the checks receive {status}")

    def test_auto_uses_http1_without_tls(self):
        upstream = self.upstream()
        self.assertEqual(self.proxy_for(upstream, protocol="auto").post("k").status, 201)
        self.assertEqual(upstream.wait_for(1).version, "HTTP/1.1")

    @pytest.mark.needs("h2load", "nginx")
    def test_nginx(self):
        """nginx sends GOAWAY after `keepalive_requests` requests and ignores the streams that follow them."""
        content = os.urandom(1 << 20)
        with open(os.path.join(self.directory, "file"), "wb") as file:
            file.write(content)
        tls_port = free_port()
        server = Nginx(self.directory, f"""server {{
            listen 127.0.0.1:{{port}} http2; listen 127.0.0.1:{tls_port} ssl http2; keepalive_requests 50;
            ssl_certificate {self.certificate}; ssl_certificate_key {self.key};
            location = /file {{ root {self.directory}; }}
            location / {{ client_max_body_size 1m; return 200 "$server_protocol $host $request_id"; }} }}""")
        self.addCleanup(server.stop)
        for app in ({}, {"protocol": "auto", "servers": [f"https://localhost:{tls_port}"],
                         "tls": {"ca": self.authority.certificate}}):
            with self.subTest(app):
                proxy = self.proxy_for(server, **app)
                self.assertTrue(proxy.request("GET", "/file").body == content)
                first = proxy.post("k")
                self.assertRegex(first.body, rb"^HTTP/2.0 api.example.com ")
                self.assert_replay_of(first, proxy.post("k"))
                self.assertEqual(proxy.post("large", bytes(2 << 20)).status, 413)
                output = run("h2load", "-n", "300", "-c", "2", "-m", "10", f"http://127.0.0.1:{proxy.port}/").decode()
                self.assertIn("status codes: 300 2xx", output)


class Pools(Http2Case):
    def streams_per_connection(self, proxy, count, path="/barrier"):
        return sorted(concurrent_requests(proxy, count, path).values())

    @pytest.mark.needs("node")
    def test_concurrent_requests_share_one_connection(self):
        self.assertEqual(self.streams_per_connection(self.proxy_for(self.node_server()), 40), [40])

    @pytest.mark.needs("node")
    def test_stream_limit_of_the_server_opens_more_connections(self):
        proxy = self.proxy_for(self.node_server(maxStreams=5))
        self.assertEqual(self.streams_per_connection(proxy, 15, "/pay/barrier"), [5, 5, 5])

    @pytest.mark.needs("node")
    def test_keyed_streams_per_connection_are_limited(self):
        server = self.node_server()
        self.assertEqual(self.streams_per_connection(self.proxy_for(server), 32, "/pay/barrier"), [16, 16])
        proxy = self.proxy_for(server, max_keyed_streams=4)
        self.assertEqual(self.streams_per_connection(proxy, 12, "/pay/barrier"), [4, 4, 4])

    def test_max_connections_limits_concurrent_requests(self):
        upstream = FrameUpstream()
        self.addCleanup(upstream.stop)
        upstream.default = lambda connection, stream: None
        proxy = self.proxy_for(upstream, pool={"max_connections": 2}, timeouts={"connect": "1s"})
        held = [self.send(proxy, key) for key in "ab"]
        upstream.wait_for(2)
        self.assert_problem(proxy.post("c"), "overloaded")
        self.assertEqual(len(upstream.requests), 2)
        for stream in upstream.requests:
            upstream.created(upstream.connections[0], stream.id)
        self.assertEqual([connection.receive().status for connection in held], [201, 201])

    @pytest.mark.needs("node")
    def test_health_checks_use_http2(self):
        """The servers do not accept HTTP/1.1, so a server becomes healthy again only after an HTTP/2 check."""
        first, second = self.node_server(), self.node_server()
        urls = [f"http://127.0.0.1:{server.port}" for server in (first, second)]
        health = {"path": "/health", "interval": "200ms"}
        proxy = self.proxy_for(first, servers=urls, health=health)

        def ports_in_use():
            return {proxy.request("GET", "/inspect").json()["port"] for _ in range(4)}

        for status, expected in ((503, {second.port}), (200, {first.port, second.port})):
            node_client(first.port, request("GET", f"/set-health?{status}"))
            wait_until(lambda: ports_in_use() == expected, f"requests are sent to {expected}")


class UpstreamFailures(Http2Case):
    """Only GOAWAY proves that a request was not processed (RFC 9113, section 6.8)."""

    def setUp(self):
        super().setUp()
        self.app = FrameUpstream()
        self.addCleanup(self.app.stop)
        self.oncegate = self.proxy_for(self.app)

    @staticmethod
    def refuse(connection, stream):
        connection.send(goaway(max(0, stream - 2)))

    def refuse_in_two_steps(self, connection, stream):
        """Sends GOAWAY after the proxy has processed REFUSED_STREAM."""
        connection.send(rst_stream(stream, REFUSED_STREAM), frame(PING, 0, 0, bytes(8)))
        while not (connection.pongs or connection.closed):
            connection.receive()
        self.refuse(connection, stream)

    def test_refused_request_is_sent_again_and_executed_once(self):
        refusals = {"GOAWAY after REFUSED_STREAM": self.refuse_in_two_steps,
                    "GOAWAY": self.refuse,
                    "GOAWAY with an error": lambda connection, stream: (
                        connection.send(goaway(max(0, stream - 2), INTERNAL_ERROR)), connection.close())}
        for number, (name, script) in enumerate(refusals.items()):
            with self.subTest(name):
                self.app.requests.clear()
                self.app.scripts.append(script)
                first = self.oncegate.post(f"k{number}")
                self.assertEqual((first.status, first.body), (201, b"created"))
                self.assert_replay_of(first, self.oncegate.post(f"k{number}"))
                self.assertEqual([stream.body for stream in self.app.requests], [b'{"amount":100}'] * 2)
                self.app.scripts.append(script)
                self.assertEqual(self.oncegate.request("GET", "/").status, 201)

    def test_get_request_is_sent_again_after_refused_stream(self):
        self.app.scripts.append(lambda connection, stream: connection.send(rst_stream(stream, REFUSED_STREAM)))
        self.assertEqual(self.oncegate.request("GET", "/").status, 201)

    def test_request_is_resent_at_most_twice_and_then_its_key_is_released(self):
        self.app.default = self.refuse
        self.assert_problem(self.oncegate.request("POST", "/plain", body=b"1"), "upstream-unreachable")
        self.assertEqual(len(self.app.requests), 3)
        self.assert_problem(self.oncegate.post("k"), "upstream-unreachable")
        self.assertEqual(len(self.app.requests), 6)
        self.app.default = self.app.created
        response = self.oncegate.post("k")
        self.assertEqual((response.status, response.replayed), (201, False))

    def test_refused_request_with_a_streamed_body_is_not_sent_incomplete(self):
        self.app.scripts.append(self.refuse)
        with self.oncegate.connect() as connection:
            connection.send(request_bytes("PUT", "/", [("Transfer-Encoding", "chunked")]) + b"3\r\none\r\n")
            wait_until(lambda: self.app.connections and self.app.connections[0].stream(1).body, "a part arrives")
            connection.send(b"3\r\ntwo\r\n0\r\n\r\n")
            self.assert_problem(connection.receive(), "upstream-unreachable")
        self.assertEqual([stream.body for stream in self.app.requests], [b"onetwo"])

    def test_goaway_separates_accepted_streams_from_refused_streams(self):
        self.app.scripts.extend([lambda connection, stream: None, lambda connection, _: connection.send(goaway(1))])
        accepted = self.send(self.oncegate, "accepted")
        self.app.wait_for(1)
        self.assertEqual(self.oncegate.post("refused").status, 201)
        self.app.created(self.app.connections[0], 1)
        self.assertEqual(accepted.receive().status, 201)
        self.assertEqual([dict(stream.heads[0])["idempotency-key"] for stream in self.app.requests],
                         ["accepted", "refused", "refused"])

    def test_any_other_failure_is_an_unknown_outcome(self):
        def started(stream):
            return headers(stream, [(":status", "201"), ("content-length", "7")], end=False) + data(stream, b"c", False)

        failures = {
            "CANCEL": lambda connection, stream: connection.send(rst_stream(stream, CANCEL)),
            "INTERNAL_ERROR": lambda connection, stream: connection.send(rst_stream(stream, INTERNAL_ERROR)),
            "NO_ERROR without a response": lambda connection, stream: connection.send(rst_stream(stream, NO_ERROR)),
            "NO_ERROR during the response": lambda connection, stream: connection.send(
                started(stream), rst_stream(stream, NO_ERROR)),
            "REFUSED_STREAM during the response": lambda connection, stream: connection.send(
                started(stream), rst_stream(stream, REFUSED_STREAM)),
            "GOAWAY that excludes a started response": lambda connection, stream: connection.send(
                started(stream), goaway(0)),
            "REFUSED_STREAM and GOAWAY that includes the stream": lambda connection, stream: (
                connection.send(rst_stream(stream, REFUSED_STREAM), goaway(stream)), connection.close()),
            "GOAWAY that excludes a stream with a window update": lambda connection, stream: connection.send(
                window_update(stream, 1), goaway(0)),
            "lost connection": lambda connection, stream: connection.close(),
            "lost connection after GOAWAY that includes the stream": lambda connection, stream: (
                connection.send(goaway(stream)), connection.close()),
        }
        for number, (name, script) in enumerate(failures.items()):
            with self.subTest(name):
                self.app.requests.clear()
                self.app.scripts.append(script)
                self.assert_problem(self.oncegate.post(f"k{number}"), "upstream-failed")
                self.assert_problem(self.oncegate.post(f"k{number}"), "outcome-unknown")
                self.assertEqual(len(self.app.requests), 1)

    def test_goaway_that_excludes_an_earlier_response_proves_nothing(self):
        self.app.scripts.extend([lambda connection, stream: None, lambda connection, stream: (
            self.app.created(connection, 1), connection.send(goaway(0)))])
        answered = self.send(self.oncegate, "answered")
        self.app.wait_for(1)
        self.assert_problem(self.oncegate.post("k"), "upstream-failed")
        self.assert_problem(self.oncegate.post("k"), "outcome-unknown")
        self.assertEqual((answered.receive().status, len(self.app.requests)), (201, 2))

    def test_head_without_a_body_is_not_relayed_before_the_stream_ends(self):
        """For an HTTP/1.1 client, such a head is a complete response, although nothing has been recorded."""
        proxy = self.proxy_for(self.app, timeouts={"response": "500ms"})
        for key, head in (("a", [(":status", "204")]), ("b", [(":status", "200"), ("content-length", "0")])):
            self.app.scripts.append(lambda connection, stream, head=head: connection.send(headers(stream, head, False)))
            self.assert_problem(proxy.post(key), "upstream-timeout")

    def test_request_that_ends_its_connection_does_not_affect_a_keyed_request(self):
        self.app.scripts.append(lambda connection, stream: None)
        victim = self.send(self.oncegate, "victim")
        self.app.wait_for(1)
        self.app.default = lambda connection, stream: connection.close()
        self.assert_problem(self.oncegate.request("PUT", "/other"), "upstream-failed")
        self.assert_problem(self.oncegate.request("POST", "/pay", [*keyed("large"), ("Cookie", "c" * 10_000)], b"1"),
                            "upstream-failed")
        self.app.created(self.app.connections[0], 1)
        self.assertEqual(victim.receive().status, 201)

    def test_reset_affects_one_stream_and_a_lost_connection_affects_all(self):
        self.app.default = lambda connection, stream: None
        clients = []
        for number in range(4):
            clients.append(self.send(self.oncegate, f"k{number}"))
            self.app.wait_for(number + 1)
        connection, = self.app.connections
        connection.send(rst_stream(1, INTERNAL_ERROR))
        self.assert_problem(clients[0].receive(), "upstream-failed")
        self.app.created(connection, 3)
        connection.close()
        self.assertEqual([client.receive().status for client in clients[1:]], [201, 502, 502])
        self.assertEqual([self.oncegate.post(f"k{number}").problem() for number in range(4)],
                         ["outcome-unknown", None, "outcome-unknown", "outcome-unknown"])
        self.assertEqual(len(self.app.requests), 4)


class Drain(SystemCase):
    def test_drain_sends_goaway_and_finishes_open_streams(self):
        """A client may repeat the streams above the last identifier in GOAWAY (RFC 9113, section 6.8)."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"), server={"timeouts": {"drain": "60s"}})
        with FrameClient(proxy.port) as busy, FrameClient(proxy.port) as idle:
            busy.send(keyed_post(1, "a"), headers(3, request_fields("PUT", "/upload"), end=False), data(3, b"1", False))
            upstream.wait_for_head(2)
            proxy.terminate()
            busy.wait(lambda: busy.goaways)
            self.assertEqual(busy.goaways, [(3, NO_ERROR)])
            busy.send(headers(5, request_fields()), data(3, b"2"))
            idle.wait()
            self.assertEqual(idle.goaways[-1:], [(0, NO_ERROR)])
            gate.set()
            busy.wait()
            self.assertEqual([busy.stream(number).response().body for number in (1, 3)], [b"done"] * 2)
        self.assertEqual(proxy.wait(), 0)
        self.assertEqual(upstream.hits(), 2)
        self.assertTrue(proxy.restart().post("a").replayed)

    def test_drain_waits_for_a_client_that_is_still_receiving(self):
        """The whole response fits in the kernel's buffers, so the stream ends long before the client has it."""
        body = os.urandom(1_000_000)
        _, proxy = self.setup_pair(response_bytes(200, body), server={"timeouts": {"drain": "60s"}})
        with FrameClient(proxy.port, (INITIAL_WINDOW_SIZE, MAX_INT31)) as client:
            client.send(window_update(0, len(body)), headers(1, request_fields()))
            client.wait(lambda: client.stream(1).heads)
            proxy.terminate()
            with self.assertRaises(subprocess.TimeoutExpired, msg="the proxy exited before the response was delivered"):
                proxy.wait(3)
            while not (client.closed or client.stream(1).finished):
                client.send(window_update(0, 1024))
                client.receive()
            self.assertTrue(client.stream(1).response().body == body)
        self.assertEqual(proxy.wait(), 0)

    def test_idle_client_that_does_not_read_cannot_delay_the_drain(self):
        _, proxy = self.setup_pair(server={"timeouts": {"drain": "60s"}})
        with FrameClient(proxy.port):
            proxy.terminate()
            self.assertEqual(proxy.wait(), 0)
