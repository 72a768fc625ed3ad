"""Tests TLS and the PROXY protocol with curl, OpenSSL, Python and Node.js, and TLS connections to upstreams."""

import http.client
import json
import os
import pathlib
import socket
import ssl

import pytest

from tests.harness.certificates import CertificateAuthority
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.ports import free_port
from tests.harness.programs import Haproxy, NodeServer, node, run
from tests.harness.tls_case import TlsCase
from tests.harness.upstream import CLOSE
from tests.harness.waiting import DEFAULT_TIMEOUT


class TlsClients(TlsCase):
    def test_curl(self):
        """curl verifies the certificate over TLS 1.2 and 1.3, and transfers large bodies."""
        upstream, _, port = self.tls_pair()
        for options in (("--tls-max", "1.2"), ("--tlsv1.3",), ("--http1.0",)):
            self.assertEqual(self.curl(port, *options), b"nothing")
        body = os.urandom(8 << 20)
        self.assertTrue(self.curl(port, "-T", "-", stdin=body, path="/up/") == body)
        self.assertTrue(self.curl(port, "--data-binary", "@-", "-H", "Expect: 100-continue", stdin=body) == body)
        request = upstream.wait_for(1)
        self.assertEqual(request.get("X-Forwarded-Proto"), "https")
        self.assertIn("proto=https", request.get("Forwarded"))

    def test_problem_type_uses_https(self):
        """The problem type URL uses the https scheme when the client connects over TLS."""
        _, _, port = self.tls_pair()
        problem = json.loads(self.curl(port, "-X", "POST", "--data", "{}", path="/pay"))
        self.assertEqual(problem["type"], f"https://127.0.0.1:{port}/.well-known/idempotency#key-missing")

    def test_openssl_negotiates_alpn_and_resumes_session(self):
        port, listener = self.listener()
        self.setup_pair(response_bytes(200, b"nothing"), server={"listeners": [{**listener, "protocols": ["http1"]}]})
        session = os.path.join(self.directory, "session")
        request = b"GET /plain HTTP/1.1\r\nHost: a\r\nConnection: close\r\n\r\n"
        common = ("openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-CAfile", self.authority.certificate,
                  "-verify_return_error", "-alpn", "h2,http/1.1", "-ign_eof")
        for version in ("-tls1_2", "-tls1_3"):
            with self.subTest(version):
                first = run(*common, version, "-sess_out", session, stdin=request)
                self.assertIn(b"ALPN protocol: http/1.1", first)
                self.assertIn(b"Verification: OK", first)
                self.assertIn(b"\r\n\r\nnothing", first)
                resumed = run(*common, version, "-sess_in", session, stdin=request)
                self.assertIn(b"Reused, TLSv1", resumed)
                self.assertIn(b"\r\n\r\nnothing", resumed)

    def test_python_reuses_connection(self):
        _, _, port = self.tls_pair()
        connection = http.client.HTTPSConnection("localhost", port, timeout=DEFAULT_TIMEOUT, context=self.context())
        self.addCleanup(connection.close)
        for body in (b"one", b"x" * 1_000_000, b"three"):
            connection.request("POST", "/plain", body)
            sock = connection.sock
            self.assertTrue(connection.getresponse().read() == body)
            self.assertIs(connection.sock, sock)

    def test_disconnect_during_transfer_does_not_affect_other_clients(self):
        """Clients disconnect during a download or an upload, with and without close_notify."""
        upstream = self.upstream(b"HTTP/1.1 200 OK\r\nContent-Length: 100000000\r\n\r\n", bytes(50_000_000), CLOSE)
        _, _, port = self.tls_pair(upstream)
        for request in (b"GET /down HTTP/1.1\r\nHost: a\r\n\r\n",
                        b"POST /up HTTP/1.1\r\nHost: a\r\nContent-Length: 100\r\n\r\nsome"):
            for close_notify in (True, False):
                with socket.create_connection(("127.0.0.1", port), timeout=DEFAULT_TIMEOUT) as raw:
                    tls_socket = self.context().wrap_socket(raw, server_hostname="localhost")
                    tls_socket.sendall(request)
                    if request.startswith(b"GET"):
                        self.assertTrue(tls_socket.recv(100))
                    if close_notify:
                        tls_socket.settimeout(0)
                        try:
                            tls_socket.unwrap()
                        except OSError:
                            # unwrap() has sent close_notify. The test does not wait for the proxy's reply.
                            pass
                    tls_socket.close()
        upstream.respond_with(response_bytes(200, b"still here"))
        self.assertEqual(self.curl(port), b"still here")

    @pytest.mark.needs("node")
    def test_node_fetch(self):
        _, _, port = self.tls_pair()
        env = {"NODE_EXTRA_CA_CERTS": self.authority.certificate}
        output = json.loads(node("fetch_client.mjs", f"https://localhost:{port}/pay", "k", "{}", env=env))
        self.assertEqual((output["status"], output["body"]), (200, "{}"))

    @pytest.mark.needs("node")
    def test_websocket(self):
        """The tunnel connects a TLS client to a plaintext upstream."""
        server = NodeServer("websocket_server.mjs")
        self.addCleanup(server.stop)
        port, listener = self.listener()
        config = self.config(server, server={"listeners": [listener]})
        config["routes"][1]["upgrade"] = True
        self.proxy(config)
        output = json.loads(node("websocket_client.mjs", f"https://localhost:{port}/ws", 300_000,
                                 env={"NODE_EXTRA_CA_CERTS": self.authority.certificate}))
        self.assertEqual((output["status"], output["accepted"], output["echoes"][:2]), (101, True, output["sent"]))


class ClientCertificates(TlsCase):
    def post(self, port, identity, key="k"):
        connection = http.client.HTTPSConnection("localhost", port, timeout=DEFAULT_TIMEOUT,
                                                 context=self.context(identity))
        self.addCleanup(connection.close)
        connection.request("POST", "/pay", b"{}", dict(keyed(key)))
        response = connection.getresponse()
        response.read()
        return response

    def test_keys_are_scoped_by_client_certificate(self):
        """A client without a certificate gets 400."""
        upstream, _, port = self.tls_pair(policy={"scope": ["route", "client_cert"]}, client_auth="optional",
                                          client_ca=self.authority.certificate)
        alice, bob = self.authority.issue("alice"), self.authority.issue("bob")
        self.assertEqual(self.post(port, alice).headers["Idempotent-Replayed"], None)
        self.assertEqual(self.post(port, bob).headers["Idempotent-Replayed"], None)
        self.assertEqual(self.post(port, alice).headers["Idempotent-Replayed"], "true")
        # A renewed certificate identifies the same client.
        self.assertEqual(self.post(port, self.authority.issue("alice")).headers["Idempotent-Replayed"], "true")
        self.assertEqual(self.post(port, None).status, 400)
        self.assertEqual(upstream.hits(), 2)

    def test_required_client_auth_rejects_missing_or_untrusted_certificate(self):
        upstream, _, port = self.tls_pair(client_auth="required", client_ca=self.authority.certificate)
        certificate, key = self.authority.issue("alice")
        self.assertEqual(self.curl(port, "--cert", certificate, "--key", key), b"nothing")
        untrusted = CertificateAuthority(self.directory, "untrusted").issue("mallory")
        for identity in (None, untrusted):
            with self.assertRaises((ssl.SSLError, ConnectionError, http.client.RemoteDisconnected)):
                self.post(port, identity)
        self.assertEqual(upstream.hits(), 1)


class ProxyProtocol(TlsCase):
    def test_proxy_header_is_required(self):
        """The header that curl sends is accepted. A connection without a header is closed."""
        port = free_port()
        upstream = self.upstream(response_bytes(200, b"ok"))
        listener = {"bind": f"127.0.0.1:{port}", "proxy_protocol": True}
        self.proxy(self.config(upstream, server={"listeners": [listener]}))
        self.assertEqual(run("curl", "-sS", "--haproxy-protocol", f"http://127.0.0.1:{port}/x"), b"ok")
        with Connection(port) as connection:
            connection.send(request_bytes("GET", "/x"))
            self.assertTrue(connection.closed_by_peer())
        self.assertEqual(upstream.hits(), 1)

    def test_client_address_comes_from_proxy_header(self):
        """On a TLS listener, the address from a v1 or v2 header appears in the access log and X-Forwarded-For."""
        port = free_port()
        upstream = self.upstream(response_bytes(200, b"ok"))
        _, listener = self.listener()
        listener.update({"bind": f"127.0.0.1:{port}", "proxy_protocol": True})
        proxy = self.proxy(self.config(upstream, server={"listeners": [listener]}))
        addresses = (socket.inet_aton("198.51.100.7") + socket.inet_aton("127.0.0.1")
                     + (4000).to_bytes(2, "big") + port.to_bytes(2, "big"))
        headers = {"192.0.2.9": b"PROXY TCP4 192.0.2.9 127.0.0.1 4000 %d\r\n" % port,
                   "198.51.100.7": b"\r\n\r\n\0\r\nQUIT\n\x21\x11\x00\x0c" + addresses}
        for number, (address, header) in enumerate(headers.items(), 1):
            with socket.create_connection(("127.0.0.1", port), timeout=DEFAULT_TIMEOUT) as raw:
                raw.sendall(header)
                with self.context().wrap_socket(raw, server_hostname="localhost") as tls_socket:
                    tls_socket.sendall(request_bytes("GET", "/x", [("Connection", "close")]))
                    self.assertTrue(tls_socket.recv(4096).startswith(b"HTTP/1.1 200 "))
            self.assertEqual(upstream.wait_for(number).get("X-Forwarded-For"), address)
            proxy.access_log(number)  # Two worker threads could otherwise log in either order.
        self.assertEqual([entry["client"] for entry in proxy.access_log(2)], list(headers))


class HttpsUpstream(TlsCase):
    def start_front_proxy(self, server_port, protocol, **tls):
        """Starts a proxy whose upstream is the TLS listener on `server_port`."""
        self.use_new_store()
        config = self.config(self.upstream())
        config["upstreams"]["app"] = {"servers": [f"https://localhost:{server_port}"], "protocol": protocol, "tls": tls}
        return self.proxy(config)

    def test_requests_are_forwarded_over_mutual_tls(self):
        for protocol in "http1", "auto":
            with self.subTest(protocol):
                self.assert_forwarded_over_mutual_tls(protocol)

    def assert_forwarded_over_mutual_tls(self, protocol):
        self.use_new_store()
        upstream, _, port = self.tls_pair(client_auth="required", client_ca=self.authority.certificate)
        certificate, key = self.authority.issue("front")
        front = self.start_front_proxy(port, protocol, ca=self.authority.certificate, certificate=certificate,
                                       private_key=key)
        body = os.urandom(4 << 20)
        for _ in range(2):
            response = front.request("POST", "/plain", (), body)
            self.assertEqual(response.status, 200)
            self.assertTrue(response.body == body)
        first = front.post('"k"')
        self.assertEqual(first.status, 200, first)
        self.assert_replay_of(first, front.post('"k"'))
        self.assertEqual(upstream.hits(), 3)

    @pytest.mark.needs("haproxy")
    def test_refused_client_certificate_releases_the_key(self):
        """In TLS 1.3, the client sends its request before the server's alert arrives (RFC 8446, section 4.4.2.4)."""
        upstream, ca = self.upstream(), self.authority.certificate
        pathlib.Path(f"{self.certificate}.key").symlink_to(self.key)  # HAProxy looks for the key under this name.
        server = Haproxy(self.directory, f"""listen app
            bind 127.0.0.1:{{port}} ssl crt {self.certificate} ssl-min-ver TLSv1.3 ca-file {ca} verify required
            server app 127.0.0.1:{upstream.port}""")
        self.addCleanup(server.stop)

        def config(*identity, connect="250ms"):
            """The proxy repeats a refused connection until the timeout `connect` expires."""
            tls = {"ca": ca, **dict(zip(("certificate", "private_key"), identity))}
            # The default handoff to a local server would detect the refusal before the request is sent.
            return self.config(upstream, upstreams={"app": {
                "servers": [f"https://127.0.0.1:{server.port}"], "tls": tls, "handoff": "reuse",
                "timeouts": {"connect": connect}}})

        proxy, bodies = self.proxy(config()), {"small": b"{}", "large": bytes(1 << 20)}
        for identity in ((), CertificateAuthority(self.directory, "untrusted").issue("mallory")):
            proxy.reload(config(*identity))
            for key, body in bodies.items():
                with self.subTest(key, has_certificate=bool(identity)):
                    self.assert_problem(proxy.post(key, body), "upstream-unreachable")
        proxy.reload(config(*self.authority.issue("front"), connect="10s"))
        self.assertEqual([proxy.post(key, body).status for key, body in bodies.items()], [201, 201])
        self.assertEqual(upstream.hits(), 2)

    def test_untrusted_upstream_certificate_returns_502(self):
        """The request is not sent."""
        upstream, _, port = self.tls_pair()
        untrusted = CertificateAuthority(self.directory, "untrusted")
        for protocol in "http1", "auto":
            front = self.start_front_proxy(port, protocol, ca=untrusted.certificate)
            self.assert_problem(front.request("GET", "/plain"), "upstream-unreachable")
            self.assert_problem(front.post('"k"'), "upstream-unreachable")
        self.assertEqual(upstream.hits(), 0)
