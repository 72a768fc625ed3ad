"""Tests the admin listener against browser-based attacks and malformed or malicious requests."""

import base64
import contextlib
import json
import re
import resource
import select

from tests.harness.blocked import locked_sqlite
from tests.harness.cases import SystemCase
from tests.harness.client import Connection
from tests.harness.http import request_bytes, response_bytes
from tests.harness.paths import ROOT
from tests.harness.upstream import CLOSE

BODY = b'{"amount":100}'
JSON = ("Content-Type", "application/json")
ADMIN = ("Oncegate-Admin", "true")
REASON = {"reason": "r"}
CONNECTION_LIMIT = 1000
ROUTES = ROOT / "src/admin/routes.cpp"


class AdminSecurity(SystemCase):
    def setUp(self):
        super().setUp()
        self.app, self.oncegate = self.setup_pair()
        self.app.respond_once(CLOSE)
        self.oncegate.post('"k"', BODY)
        self.record = self.oncegate.admin_request("GET", "/v1/records").json()["records"][0]["id"]

    def raw_request(self, method, path, fields=(), body=None, host=None):
        """Sends a request to the admin listener without the default headers of admin_request()."""
        with Connection(self.oncegate.admin_port) as connection:
            connection.send(request_bytes(method, path, fields, body, host or f"127.0.0.1:{self.oncegate.admin_port}"))
            return connection.receive(method)

    def assert_unchanged(self):
        record = self.oncegate.admin_request("GET", f"/v1/records/{self.record}").json()
        self.assertEqual(record["state"], "unknown", record)

    def test_dns_rebinding_is_rejected(self):
        """Records are available only if Host is an IP address or localhost."""
        for host in ("evil.example", "evil.example:9901", "127.0.0.1.evil.example", "localhost.evil.example"):
            self.assertEqual(self.raw_request("GET", "/v1/records", host=host).status, 403, host)
            self.assertEqual(self.raw_request("GET", "http://evil.example/v1/records").status, 403)
        for host in ("127.0.0.1", "[::1]:9901", "localhost:9901", "LOCALHOST"):
            self.assertEqual(self.raw_request("GET", "/v1/records", host=host).status, 200, host)
        self.assertEqual(self.raw_request("GET", "/healthz", host="any.name").status, 200)

    def test_reading_a_record_requires_the_admin_header(self):
        path = f"/v1/records/{self.record}"
        for method in ("GET", "HEAD"):
            for fields in ([], [("Oncegate-Admin", "false")], [("Authorization", "Bearer x")], [JSON]):
                self.assertEqual(self.raw_request(method, path, fields).status, 403, (method, fields))
            self.assertEqual(self.raw_request(method, path, [ADMIN]).status, 200)
            self.assertEqual(self.raw_request(method, path, [ADMIN], host="evil.example").status, 403)
        self.assertIn("Oncegate-Admin: true", self.raw_request("GET", path).json()["detail"])

    def test_no_url_alone_returns_a_message_or_credential(self):
        """A service that fetches URLs for its users can send a GET to every endpoint, but adds no custom header."""
        secret = "s3cr3t"
        self.app.respond_once(response_bytes(201, secret.encode(), [("Set-Cookie", f"session={secret}")]))
        for suffix in ("", "", "-other"):
            self.oncegate.post(secret, secret.encode(), f"/pay?token={secret}",
                               [("Authorization", f"Bearer {secret}{suffix}"), ("Cookie", f"session={secret}")])
        record, = self.raw_request("GET", "/v1/records?state=completed").json()["records"]
        self.assertIn(secret.encode(), self.raw_request("GET", f"/v1/records/{record['id']}", [ADMIN]).body)
        paths = re.findall(r'Endpoint\{"\w+", "([^"]+)"', ROUTES.read_text())
        self.assertIn("/v1/records/{}", paths)
        for path in {path.format(record[name]) for path in paths for name in ("id", "key_hash")}:
            body = self.raw_request("GET", path).body
            self.assertNotIn(secret.encode(), body, path)
            self.assertNotIn(base64.b64encode(secret.encode()), body, path)

    @contextlib.contextmanager
    def many_connections(self, count, prepare=lambda _: None):
        """Opens `count` admin connections, calls `prepare` on each, and yields them with the oldest first."""
        limits = resource.getrlimit(resource.RLIMIT_NOFILE)
        resource.setrlimit(resource.RLIMIT_NOFILE, (limits[1], limits[1]))
        self.addCleanup(resource.setrlimit, resource.RLIMIT_NOFILE, limits)
        with contextlib.ExitStack() as stack:
            connections = []
            for _ in range(count):
                connections.append(stack.enter_context(Connection(self.oncegate.admin_port)))
                prepare(connections[-1])
            yield connections

    def check_health_closes_only(self, expected, connections):
        self.assertEqual(self.raw_request("GET", "/healthz").status, 200)
        poll = select.poll()
        for connection in connections:
            poll.register(connection.sock, select.POLLRDHUP)
        self.assertEqual([descriptor for descriptor, _ in poll.poll(1000)], [expected.sock.fileno()])

    def check_oldest_is_closed(self, sent):
        with self.many_connections(CONNECTION_LIMIT, lambda connection: connection.send(sent)) as connections:
            self.check_health_closes_only(connections[0], connections)

    def test_connection_limit_closes_an_unused_connection(self):
        self.check_oldest_is_closed(b"")

    def test_connection_limit_closes_a_partial_head(self):
        self.check_oldest_is_closed(b"GET /healthz HTTP/1.1\r\nHo")

    def test_connection_limit_closes_a_partial_body(self):
        path = f"/v1/records/{self.record}/release"
        self.check_oldest_is_closed(request_bytes("POST", path, [JSON], b'{"reason":"r"} ', "127.0.0.1")[:-1])
        self.assert_unchanged()

    def test_connection_limit_closes_the_least_recently_used_connection(self):
        with self.many_connections(CONNECTION_LIMIT, lambda each: each.request("GET", "/healthz")) as connections:
            self.assertEqual(connections[0].request("GET", "/healthz").status, 200)
            self.check_health_closes_only(connections[1], connections)

    def test_connection_limit_closes_a_lingering_connection(self):
        with self.many_connections(CONNECTION_LIMIT, lambda each: each.request("GET", "/", [("Connection", "close")])):
            self.assertEqual(self.raw_request("GET", "/healthz").status, 200)

    def test_connection_limit_does_not_interrupt_a_change(self):
        path = f"/v1/records/{self.record}/release"
        with Connection(self.oncegate.admin_port) as change:
            with locked_sqlite(self.store_url().removeprefix("sqlite:")):
                change.send(request_bytes("POST", path, [JSON], json.dumps(REASON).encode(), "127.0.0.1"))
                with self.many_connections(CONNECTION_LIMIT - 1) as connections:
                    self.check_health_closes_only(connections[0], [change, *connections])
            self.assertEqual(change.receive().status, 200)

    def test_cross_site_requests_are_rejected(self):
        """An update requires a JSON content type, which HTML forms cannot send, and must not be cross-origin."""
        path, body = f"/v1/records/{self.record}/release", json.dumps(REASON).encode()
        admin_origin = f"http://127.0.0.1:{self.oncegate.admin_port}"
        for fields, status in (([], 415), ([("Content-Type", "text/plain")], 415),
                               ([("Content-Type", "application/x-www-form-urlencoded")], 415),
                               ([JSON, ("Origin", "https://evil.example")], 403), ([JSON, ("Origin", "null")], 403),
                               ([JSON, ("Origin", admin_origin + ".evil.example")], 403),
                               ([JSON, ("Origin", "http://127.0.0.1")], 403)):
            self.assertEqual(self.raw_request("POST", path, fields, body).status, status, fields)
        preflight = self.raw_request("OPTIONS", path, [("Origin", "https://evil.example"),
                                                       ("Access-Control-Request-Method", "POST")])
        self.assertEqual((preflight.status, preflight.all("Access-Control-Allow-Origin")), (405, []))
        self.assertEqual(self.raw_request("GET", path).get("Allow"), "POST")
        self.assert_unchanged()
        self.assertEqual(self.raw_request("POST", path, [JSON, ("Origin", admin_origin)], body).status, 200)

    def test_invalid_body_returns_400(self):
        """Covers invalid JSON, a missing reason, unknown members, and control characters that could forge log lines."""
        for body in (b"", b"{", b"[]", b"{}", b'{"reason":""}', b'{"reason":"  "}', b'{"reason":7}',
                     b'{"reason":"r","reaso":"n"}', b'{"reason":"a\\nforged line"}', b'{"reason":"\\u009b1m"}',
                     b'{"reason":"' + b"r" * 2000 + b'"}', b'{"reason":"r","state":"gone"}', b"[" * 100_000):
            response = self.raw_request("POST", f"/v1/records/{self.record}/release", [JSON], body)
            self.assertEqual((response.status, response.get("Content-Type")), (400, "application/problem+json"),
                             body[:60])
            self.assertTrue(response.json()["detail"])
        self.assert_unchanged()

    def test_resolve_rejects_invalid_http_response(self):
        """The status, headers and body of a supplied response are validated before it is recorded."""
        for invalid in ({"status": 99}, {"status": 101}, {"status": 1000}, {"status": "200"}, {},
                        {"status": 204, "body_text": "x"}, {"status": 304, "body": "eA=="},
                        {"status": 200, "headers": [["X-A", "1\r\nSet-Cookie: stolen=1"]]},
                        {"status": 200, "headers": [["X A", "1"]]},
                        {"status": 200, "headers": [["X-A: b\r\nX-B", "1"]]}, {"status": 200, "headers": [["X-A"]]},
                        {"status": 200, "headers": "X-A: 1"}, {"status": 200, "headers": {"": "1"}},
                        {"status": 200, "headers": [["X-A", "\u0000"]]},
                        {"status": 200, "headers": [["X-A", "a" * 70_000]]}, {"status": 200, "body": "no base64!"},
                        {"status": 200, "body": "eA==", "body_text": "x"}):
            response = self.oncegate.admin_request("POST", f"/v1/records/{self.record}/resolve", {**REASON, **invalid})
            self.assertEqual(response.status, 400, invalid)
        self.assert_unchanged()

    def test_resolve_strips_framing_and_hop_by_hop_headers(self):
        """The proxy generates the framing when it replays a supplied response."""
        headers = [["Content-Length", "3"], ["Transfer-Encoding", "chunked"], ["Connection", "X-Hop"], ["X-Hop", "1"],
                   ["Keep-Alive", "9"], ["Idempotency-Outcome", "free"], ["X-Kept", " tab\there "]]
        payload = {**REASON, "status": 200, "headers": headers, "body_text": "whole"}
        self.assertEqual(self.oncegate.admin_request("POST", f"/v1/records/{self.record}/resolve", payload).status, 200)
        response = self.oncegate.post('"k"', BODY)
        self.assertEqual((response.body, response.get("Content-Length"), response.get("X-Kept")),
                         (b"whole", "5", "tab\there"))
        for name in ("Transfer-Encoding", "X-Hop", "Keep-Alive", "Idempotency-Outcome"):
            self.assertEqual(response.all(name), [], name)

    def test_oversized_body_returns_413(self):
        """The limit applies to Content-Length and to chunked bodies, and the listener remains available."""
        path = f"/v1/records/{self.record}/resolve"
        with Connection(self.oncegate.admin_port) as connection:
            connection.send(f"POST {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n"
                            "Content-Length: 99999999999\r\n\r\n".encode())
            self.assertEqual(connection.receive().status, 413)
        with Connection(self.oncegate.admin_port) as connection:
            connection.send(f"POST {path} HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: application/json\r\n"
                            "Transfer-Encoding: chunked\r\n\r\n".encode())
            chunk = b"10000\r\n" + b" " * 0x10000 + b"\r\n"
            connection.send_ignoring_errors(chunk * 129)
            self.assertEqual(connection.receive().status, 413)
        self.assert_unchanged()

    def test_expect_100_continue(self):
        """curl sends this header for large bodies. An invalid request gets its error instead of 100 Continue."""
        body = json.dumps({**REASON, "status": 200, "body_text": "x" * 100_000}).encode()
        head = (f"POST /v1/records/{self.record}/resolve HTTP/1.1\r\nHost: 127.0.0.1\r\nContent-Type: %s\r\n"
                f"Content-Length: {len(body)}\r\nExpect: 100-continue\r\n\r\n")
        with Connection(self.oncegate.admin_port) as connection:
            connection.send((head % "text/plain").encode())
            self.assertEqual(connection.receive_head().status, 415)
        with Connection(self.oncegate.admin_port) as connection:
            connection.send((head % "application/json").encode())
            self.assertEqual(connection.receive_head().status, 100)
            connection.send(body)
            self.assertEqual(connection.receive().status, 200)

    def test_open_connections_do_not_delay_shutdown(self):
        """The proxy exits despite an idle connection and a partially sent request."""
        with Connection(self.oncegate.admin_port) as idle, Connection(self.oncegate.admin_port) as slow:
            self.assertEqual(idle.request("GET", "/healthz").status, 200)
            slow.send(f"POST /v1/records/{self.record}/release HTTP/1.1\r\nHost: 127.0.0.1\r\n"
                      "Content-Type: application/json\r\nContent-Length: 100\r\n\r\n{".encode())
            self.assertEqual(idle.request("GET", "/readyz").status, 200)
            self.oncegate.terminate()
            self.assertEqual(self.oncegate.wait(5), 0)
            self.assertTrue(idle.closed_by_peer())

    def test_invalid_paths_and_parameters_are_rejected(self):
        for path, status in (("/v1/records/abc", 404), ("/v1/records/" + "g" * 64, 404),
                             ("/v1/records/" + "0" * 64, 404), ("/v1/records/../metrics", 404),
                             ("/v1/records?stat=unknown", 400), ("/v1/records?state=odd", 400),
                             ("/v1/records?limit=0", 400), ("/v1/records?limit=1e9", 400),
                             ("/v1/records?limit=-1", 400), ("/v1/records/", 404), ("/v1/records/a/b/c", 404),
                             ("/v2/records", 404)):
            response = self.raw_request("GET", path, [ADMIN])
            self.assertEqual((response.status, response.get("Content-Type")), (status, "application/problem+json"),
                             path)
        for cursor in ("x", "0/(1", "9/(0,0)'; DROP TABLE records", "%00", "0/" + "z" * 64):
            response = self.oncegate.admin_request("GET", "/v1/records?cursor=" + cursor.replace(" ", "%20"))
            self.assertIn(response.status, (200, 400), cursor)
        self.assert_unchanged()

    def test_keys_show_does_not_print_control_characters(self):
        """A recorded response must not inject escape sequences into the operator's terminal."""
        payload = {
            **REASON, "status": 200, "headers": [["X-A", "\u009b2J"]],
            "body": base64.b64encode(b"\x1b[2Jvisible text\n").decode()}
        self.assertEqual(self.oncegate.admin_request("POST", f"/v1/records/{self.record}/resolve", payload).status, 200)
        output = self.oncegate.keys("show", self.record).stdout
        self.assertIn("visible text", output)
        self.assertNotIn("\x1b", output)
        self.assertNotIn("\u009b", output)
