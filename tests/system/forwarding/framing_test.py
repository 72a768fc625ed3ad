"""Tests responses that repeat a framing header, and keyed requests that state no length."""

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.programs import APPS, NodeServer, PortPrintingServer
from tests.harness.responses import HEAD, chunked
from tests.harness.upstream import CLOSE

TWO_CODINGS = HEAD + b"transfer-encoding: Chunked\r\n"
TWO_LENGTHS = HEAD + b"Content-Length: 4\r\nX-Between: 1\r\ncontent-length: 4\r\n\r\n"
TOMCAT_JAR = "/usr/share/java/tomcat10-embed-core.jar"


class RepeatedFraming(SystemCase):
    upstream_protocol = "http1"

    def test_the_response_is_recorded_and_forwarded_with_one_framing_header(self):
        app, proxy = self.setup_pair()
        large = b"x" * 400_000  # This body is streamed.
        for key, raw, body in (("a", chunked(TWO_CODINGS, b"pa", b"id"), b"paid"),
                               ("b", TWO_LENGTHS + b"paid", b"paid"), ("c", chunked(TWO_CODINGS, large), large)):
            with self.subTest(key):
                app.respond_with(raw)
                first, retry, unprotected = proxy.post(key), proxy.post(key), proxy.request("GET", "/other")
                self.assert_replay_of(first, retry)
                self.assertEqual(app.hits(key), 1)
                for response in (first, retry, unprotected):
                    self.assertEqual((response.status, response.body), (201, body))
                    self.assertLessEqual(len(response.all("Content-Length") + response.all("Transfer-Encoding")), 1)

    def test_no_other_header_is_merged(self):
        repeated = b"Content-Type: text/plain\r\nSet-Cookie: a=1\r\nX-Id: 7\r\n" * 2
        _, proxy = self.setup_pair(chunked(TWO_CODINGS + repeated, b"paid"))
        for response in (proxy.post("k"), proxy.post("k")):
            self.assertEqual([len(response.all(name)) for name in ("Content-Type", "Set-Cookie", "X-Id")], [2, 2, 2])

    def test_an_incomplete_or_unchunked_body_is_not_recorded(self):
        app, proxy = self.setup_pair()
        coded = TWO_CODINGS + b"Transfer-Encoding: chunked\r\n\r\n"
        for key, raw in (("a", coded + b'{"paid":true}\r\n'), ("b", coded), ("c", TWO_LENGTHS + b"pa")):
            with self.subTest(key):
                app.respond_with(raw, CLOSE)
                self.assert_problem(proxy.post(key), "upstream-failed")
                self.assert_problem(proxy.post(key), "outcome-unknown")
                self.assertEqual(app.hits(key), 1)

    @pytest.mark.full
    @pytest.mark.needs("java")
    def test_tomcat_relays_the_chunked_response_of_another_service(self):
        bank = self.upstream(chunked(HEAD, b"payment ", b"pay_1"))
        tomcat = PortPrintingServer(["java", "-XX:TieredStopAtLevel=1", "-cp", TOMCAT_JAR, f"{APPS}/TomcatRelay.java",
                                     self.directory, str(bank.port)])
        self.addCleanup(tomcat.stop)
        with Connection(tomcat.port) as direct:
            direct.send(request_bytes("POST", "/pay", [], b"{}"))
            self.assertEqual(direct.receive_head().all("Transfer-Encoding"), ["chunked", "chunked"])

        proxy = self.proxy(self.config(tomcat))
        for key in ("a", "b"):
            first = proxy.post(key)
            self.assertEqual((first.status, first.body), (201, b"payment pay_1"))
            self.assert_replay_of(first, proxy.post(key))
        self.assertEqual(bank.hits(), 3)


def demand_length(request):
    return response_bytes(201 if request.all("Content-Length") else 411)


class MissingLength(SystemCase):
    def start(self, app, policy=None):
        config = self.config(app, policy)
        config["routes"][0]["match"]["methods"] = ["POST", "PUT", "PATCH", "DELETE"]
        return self.proxy(config)

    def test_a_keyed_request_without_a_body_is_forwarded_with_a_length(self):
        for pair in ("http1-http1", "http2-http1", "http1-http2"):
            self.client_protocol, self.upstream_protocol = pair.split("-")
            self.use_new_store()
            app = self.upstream(demand_length)
            proxy = self.start(app)
            for method in ("POST", "PUT", "PATCH"):
                with self.subTest(method, protocols=pair):
                    first = proxy.request(method, "/pay", keyed(method))
                    self.assertEqual((first.status, app.requests[-1].all("Content-Length")), (201, ["0"]))
                    self.assert_replay_of(first, proxy.request(method, "/pay", keyed(method), b""))

    def test_a_background_delivery_has_the_length(self):
        app = self.upstream(demand_length)
        self.assertEqual(self.start(app, {"delivery": "async"}).request("POST", "/pay", keyed("k")).status, 202)
        self.assertEqual(app.wait_for(1).all("Content-Length"), ["0"])

    def test_other_requests_get_no_length(self):
        self.client_protocol = self.upstream_protocol = "http1"
        app = self.upstream()
        proxy = self.start(app, {"key": {"required": False}})
        for request in (("DELETE", "/pay", keyed("k")), ("GET", "/pay", keyed("k")), ("POST", "/pay"),
                        ("POST", "/other")):
            with self.subTest(request):
                self.assertEqual(proxy.request(*request).status, 201)
                self.assertEqual(app.requests[-1].all("Content-Length"), [])

    @pytest.mark.full
    @pytest.mark.needs("node")
    def test_express_and_fastify_execute_once_and_their_errors_after_a_commit_stay_recorded(self):
        self.upstream_protocol = "http1"
        mailer = self.upstream()
        for framework in ("express", "fastify"):
            self.use_new_store()
            app = NodeServer("error_after_commit.mjs", framework, str(mailer.port),
                             "await commitPayment(); await axios.post(mailerUrl);", "")
            self.addCleanup(app.stop)
            proxy = self.start(app)
            for count, status in enumerate((201, 411, 412, 428), 1):
                with self.subTest(framework, status=status):
                    mailer.respond_with(response_bytes(status))
                    request = ("POST", "/pay/axios", [("Idempotency-Key", status)])
                    first, retry = proxy.request(*request), proxy.request(*request)
                    self.assertEqual(first.status, status)
                    self.assert_replay_of(first, retry)
                    self.assertEqual(proxy.request("GET", "/count").json(), {"payments": count})
