"""Tests the hint that an upstream which has never responded may not be an HTTP server."""

import glob
import pathlib
import socketserver
import threading

import pytest

from tests.harness.cases import SystemCase
from tests.harness.http import response_bytes
from tests.harness.programs import ConfiguredServer
from tests.harness.upstream import CLOSE
from tests.harness.verify import RunsVerify

HINT = "check that it is an HTTP server"


class PhpFpm(ConfiguredServer):
    def __init__(self, directory):
        super().__init__()
        programs = glob.glob("/usr/sbin/php-fpm*")
        assert programs, "install the package php-fpm"
        path = self._write(pathlib.Path(directory, "php-fpm.conf"),
                           f"[global]\nerror_log = {directory}/php-fpm.log\n"
                           "[www]\nlisten = 127.0.0.1:{port}\npm = static\npm.max_children = 1\n")
        self._start(programs[0], "--nodaemonize", "--allow-to-run-as-root", "-n", "--fpm-config", path)


class Greeting(socketserver.BaseRequestHandler):
    """Sends data before it reads, as the servers of SSH and MySQL do."""

    def handle(self):
        self.request.sendall(b"SSH-2.0-Test\r\n")
        self.request.recv(1)


class OtherProtocols(RunsVerify, SystemCase):
    client_protocol = upstream_protocol = "http1"

    def assert_hint_in_log_and_verify(self, server):
        self.use_new_store()
        proxy = self.proxy(self.config(server))
        self.assert_inconclusive(self.verify(proxy), "502 upstream-failed", HINT)
        proxy.assert_logged(HINT)
        self.assert_inconclusive(self.verify(server), HINT)
        self.assertNotIn(HINT.encode(), proxy.request("GET", "/other").body, "clients do not see the hint")

    def test_the_log_and_verify_give_the_hint(self):
        for steps in ((CLOSE,), (b"-ERR unknown command\r\n",)):
            with self.subTest(steps):
                self.assert_hint_in_log_and_verify(self.upstream(*steps))

    @pytest.mark.full
    def test_the_port_of_php_fpm_causes_the_hint(self):
        server = PhpFpm(self.directory)
        self.addCleanup(server.stop)
        self.assert_hint_in_log_and_verify(server)

    def test_a_server_that_sends_a_greeting_causes_the_hint(self):
        server = self.enterContext(socketserver.ThreadingTCPServer(("127.0.0.1", 0), Greeting))
        server.port = server.server_address[1]
        threading.Thread(target=server.serve_forever, args=(0.02,)).start()
        self.addCleanup(server.shutdown)
        proxy = self.proxy(self.config(server, upstreams={"app": {"timeouts": {"connect": "300ms"}}}))
        self.assertEqual(proxy.post("k").status, 502)
        proxy.assert_logged(HINT)

    def test_a_failed_health_check_gives_the_hint(self):
        _, proxy = self.setup_pair(CLOSE, upstreams={"app": {"health": {"path": "/health", "interval": "200ms"}}})
        proxy.assert_logged(HINT)

    def test_a_failed_authorization_request_gives_the_hint(self):
        config = self.config(self.upstream())
        config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{self.upstream(CLOSE).port}/auth"}
        proxy = self.proxy(config)
        self.assert_problem(proxy.post("k"), "upstream-unreachable")
        proxy.assert_log_matches(f"authorization request .*{HINT}")

    def test_a_server_that_has_responded_causes_no_hint(self):
        malformed = b"HTTP/1.1 200 OK\r\nContent-Length: x\r\n\r\n"
        for first in ((response_bytes(404),), (malformed,), (b"HTTP/1.1 103 Early Hints\r\n\r\n", CLOSE)):
            with self.subTest(first):
                app, proxy = self.setup_pair(CLOSE)
                app.respond_once(*first)
                proxy.post("first")
                self.assert_problem(proxy.post("second"), "upstream-failed")
                self.assertNotIn(HINT, proxy.assert_logged("upstream app: "))

    def test_a_health_check_counts_as_a_response(self):
        app = self.upstream(lambda request: response_bytes(200) if request.target == "/health" else b"?")
        proxy = self.proxy(self.config(app, upstreams={"app": {"health": {"path": "/health", "interval": "1s"}}}))
        app.wait_for(2)  # The result of the first check has been recorded.
        self.assert_problem(proxy.post("k"), "upstream-failed")
        self.assertNotIn(HINT, proxy.assert_logged("the response is malformed"))

    def test_verify_gives_no_hint_after_a_response(self):
        app = self.upstream(CLOSE)
        app.respond_once(response_bytes(201))
        result = self.verify(app)
        self.assert_inconclusive(result, "Retry 1")
        self.assertNotIn(HINT, result.stdout)
