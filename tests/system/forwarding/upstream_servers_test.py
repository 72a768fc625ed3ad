"""Tests the proxy with nginx and Node.js as upstream servers."""

import gzip
import os

import pytest

from tests.harness.cases import SystemCase
from tests.harness.programs import Nginx, NodeServer

TEXT = b"a line of text\n" * 1000


@pytest.mark.needs("node")
class NodeUpstream(SystemCase):
    def setUp(self):
        super().setUp()
        self.server = NodeServer("http_server.mjs")
        self.addCleanup(self.server.stop)
        self.oncegate = self.proxy(self.config(self.server, server={"threads": 1}))

    def test_every_framing_on_one_connection(self):
        """Fixed-length, chunked, 204, HEAD, 304 and gzip responses share one client and one upstream connection."""
        with self.oncegate.connect() as connection:
            for method, path, status, body in (("GET", "/length", 200, b"hello"), ("GET", "/chunked", 200, b"hello"),
                                               ("GET", "/empty", 204, b""), ("HEAD", "/length", 200, b""),
                                               ("HEAD", "/chunked", 200, b""), ("GET", "/tagged", 200, b"tagged")):
                with self.subTest(method=method, path=path):
                    response = connection.request(method, path)
                    self.assertEqual((response.status, response.body), (status, body))
            self.assertEqual(connection.request("HEAD", "/length").get("Content-Length"), "5")
            self.assertEqual(connection.request("GET", "/tagged", [("If-None-Match", '"one"')]).status, 304)
            compressed = connection.request("GET", "/zipped", [("Accept-Encoding", "gzip")])
            self.assertEqual((compressed.get("Content-Encoding"), gzip.decompress(compressed.body)),
                             ("gzip", b"zipped " * 1000))
            self.assertEqual(connection.request("GET", "/connections").body, b"1")

    def test_early_hints_and_trailers(self):
        """The proxy forwards 103 Early Hints responses and trailers from the upstream to the client."""
        with self.oncegate.connect() as connection:
            with_hints = connection.request("GET", "/hints")
            self.assertEqual([head.status for head in with_hints.interim], [103])
            self.assertEqual(with_hints.interim[0].get("Link"), "</style.css>; rel=preload")
            with_trailers = connection.request("GET", "/trailers")
            self.assertEqual((with_trailers.body, with_trailers.trailers), (b"content", [b"X-Sum: 7"]))

    def test_upstream_can_respond_during_upload(self):
        """Full-duplex transfer works on both pass-through and keyed routes."""
        body = os.urandom(8 << 20)
        for path in ("/echo", "/pay/echo"):
            response = self.oncegate.request("POST", path, [("Idempotency-Key", "echo")], body)
            self.assertEqual(response.status, 200)
            self.assertTrue(response.body == body)

    def test_upstream_close_keeps_client_connection_open(self):
        with self.oncegate.connect() as connection:
            for _ in range(3):
                response = connection.request("GET", "/close")
                self.assertEqual((response.body, response.get("Connection")), (b"bye", None))


@pytest.mark.needs("nginx")
class NginxUpstream(SystemCase):
    def setUp(self):
        super().setUp()
        root = os.path.join(self.directory, "root")
        os.mkdir(root)
        with open(os.path.join(root, "text.txt"), "wb") as file:
            file.write(TEXT)
        self.server = Nginx(
            self.directory,
            "gzip on; gzip_proxied any; gzip_min_length 1; gzip_types *; types { text/plain txt; } server { "
            f"listen 127.0.0.1:{{port}}; listen unix:{self.directory}/app.sock; root {root}; "
            "location /moved { return 302 /text.txt; } "
            'location /up { client_max_body_size 1m; return 200 "up $request_method"; } }')
        self.addCleanup(self.server.stop)
        self.oncegate = self.proxy(self.config(self.server, server={"threads": 1}))

    def test_static_files(self):
        """Full, range, conditional, HEAD and compressed requests all work on one connection."""
        with self.oncegate.connect() as connection:
            full = connection.request("GET", "/text.txt")
            self.assertEqual((full.status, full.body, full.get("Content-Length")), (200, TEXT, str(len(TEXT))))
            partial = connection.request("GET", "/text.txt", [("Range", "bytes=5-9")])
            self.assertEqual((partial.status, partial.body), (206, TEXT[5:10]))
            not_modified = connection.request("GET", "/text.txt", [("If-None-Match", full.get("ETag"))])
            self.assertEqual((not_modified.status, not_modified.get("ETag")), (304, full.get("ETag")))
            head = connection.request("HEAD", "/text.txt")
            self.assertEqual((head.status, head.get("Content-Length")), (200, str(len(TEXT))))
            compressed = connection.request("GET", "/text.txt", [("Accept-Encoding", "gzip")])
            self.assertEqual(compressed.get("Transfer-Encoding"), "chunked")
            self.assertEqual(gzip.decompress(compressed.body), TEXT)
            moved = connection.request("GET", "/moved")
            self.assertEqual(moved.status, 302)
            self.assertEqual(connection.request("GET", "/missing").status, 404)

    def test_forwarding_and_replay_over_unix_socket(self):
        self.use_new_store()  # Only one process can use an SQLite file.
        config = self.config(self.server)
        config["upstreams"]["app"]["servers"] = [f"unix:{self.directory}/app.sock"]
        oncegate = self.proxy(config)
        with oncegate.connect() as connection:
            for _ in range(2):
                self.assertEqual(connection.request("GET", "/text.txt").body, TEXT)
        first = oncegate.post('"k"', target="/pay/../pay/missing")
        self.assertEqual(first.status, 404)
        self.assert_replay_of(first, oncegate.post('"k"', target="/pay/../pay/missing"))

    def test_early_413_reaches_client(self):
        """nginx responds without reading the body and closes the connection."""
        with self.oncegate.connect() as connection:
            connection.send(b"POST /up HTTP/1.1\r\nHost: a\r\nContent-Length: 5000000\r\n\r\n" + bytes(100_000))
            self.assertEqual(connection.receive().status, 413)
        self.assertEqual(self.oncegate.request("POST", "/up", (), b"small").body, b"up POST")
