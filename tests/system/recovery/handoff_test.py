"""Tests each `handoff` mode against a server socket that the test operates step by step."""

import contextlib
import http.server
import select
import socket

from tests.harness.cases import OnPostgres
from tests.harness.handoff_case import BODY, HandoffCase, peek
from tests.harness.http import SocketReader, reset, response_bytes
from tests.harness.ports import free_port
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until


class Confirm(HandoffCase):
    def test_a_request_moves_when_the_server_closes_without_reading(self):
        self.assert_unread_request_moves()

    def test_a_request_moves_when_a_pooled_connection_is_never_read(self):
        self.start()
        ignored = self.pooled_connection()
        pending = self.post("k")
        self.serve(self.accept(), pending)
        self.assertEqual(SocketReader(ignored).read_to_end(), b"P")

    def test_a_response_to_the_first_byte_is_not_recorded(self):
        self.start()
        pending = self.post("k")
        connection = self.accept()
        connection.sendall(response_bytes(400))
        connection.recv(1)
        self.serve(self.accept(), pending)

    def test_a_server_that_only_peeks_is_served(self):
        self.start()
        pending = self.post("k")
        connection = self.accept()
        wait_until(lambda: peek(connection).endswith(BODY), "the whole request arrives")
        self.serve(connection, pending)
        self.gate.assert_log_matches("cannot confirm .*read nothing for 500 ms.*overloaded.*handoff: fresh")

    def test_a_timeout_in_the_accept_queue_releases_the_key(self):
        self.start(timeouts={"response": "1s"})
        self.assert_problem(self.gate.post("k"), "upstream-unreachable")
        self.assertEqual(SocketReader(self.accept()).read_to_end(), b"P")
        pending = self.post("k")
        self.serve(self.accept(), pending)

    def test_a_reset_after_the_second_byte_is_an_unknown_outcome(self):
        self.start()
        pending = self.post("k")
        connection = self.accept()
        self.assertEqual(connection.recv(1), b"P")
        peek(connection)
        reset(connection)
        self.assert_unknown(pending, "k")


class ConfirmOnUnixSocket(Confirm):
    def listen(self):
        path = f"{self.directory}/app.sock"
        return socket.create_server(path, family=socket.AF_UNIX), f"unix:{path}"


class Retries(HandoffCase):
    def test_retries_end_after_the_connect_timeout_and_release_the_key(self):
        self.start(timeouts={"connect": "300ms"})
        pending = self.post("k")
        while not pending.done():
            if select.select([self.listener], [], [], 0.01)[0]:
                self.accept().close()
        self.assert_problem(pending.result(), "upstream-unreachable")
        pending = self.post("k")
        self.serve(self.accept(), pending)

    def test_a_queued_request_survives_a_restart(self):
        self.start()
        pending = self.post("k")
        select.select([self.listener], [], [], DEFAULT_TIMEOUT)
        port = self.listener.getsockname()[1]
        self.listener.close()
        self.assert_problem(self.gate.request("GET", "/"), "upstream-unreachable")
        restarted = self.upstream(port=port)
        self.assertEqual((pending.result().status, restarted.hits()), (201, 1))

    def test_http_server_executes_a_truncated_head_but_not_an_abandoned_handoff(self):
        executions = []

        class Handler(http.server.BaseHTTPRequestHandler):
            def do_POST(self):
                executions.append(self.path)

            def log_message(self, *_):
                pass

        server = self.enterContext(http.server.HTTPServer(("127.0.0.1", free_port()), Handler))
        server.handle_error = lambda *_: None
        self.start(servers=[f"http://127.0.0.1:{server.server_port}"], timeouts={"response": "100ms"})
        self.assert_problem(self.gate.post("k"), "upstream-unreachable")
        server.handle_request()
        with socket.create_connection(server.server_address) as connection:
            connection.sendall(b"POST /truncated HTTP/1.1\r\n")
        server.handle_request()
        self.assertEqual(executions, ["/truncated"])


class Lease(OnPostgres, HandoffCase):
    def test_a_request_is_not_sent_if_its_key_was_taken_over_during_the_handoff(self):
        policy = {"lease": "1s", "unknown_outcome": "retry"}
        self.start(policy)
        other = self.proxy(self.config(self.upstream(), policy))
        pending = self.post("k")
        connection = self.accept()
        self.assertEqual(peek(connection), b"P")
        with self.gate.suspended():
            self.assertEqual(self.retry_while_in_flight(lambda: other.post("k")).status, 201)
        self.assertEqual(connection.recv(65536), b"P")
        with contextlib.suppress(ConnectionResetError):
            self.assertEqual(connection.recv(65536), b"")
        self.assertEqual(pending.result().body, other.post("k").body)


class Fresh(HandoffCase):
    def test_each_request_has_its_own_connection(self):
        self.start(handoff="fresh")
        for key in ("k1", "k2"):
            pending = self.post(key)
            self.assertNotIn(b"\r\nConnection:", self.serve(self.accept(), pending))

    def test_the_server_sees_a_normal_close_and_no_port_stays_in_time_wait(self):
        """The side that sends the first FIN normally holds its port in TIME_WAIT (RFC 9293, section 3.6.1)."""
        self.start(handoff="fresh")
        self.assert_closed_without_time_wait(self.pooled_connection())

    def test_a_reset_without_a_read_is_an_unknown_outcome(self):
        for mode in ("fresh", "reuse"):
            self.use_new_store()
            self.start(handoff=mode)
            pending = self.post("k")
            connection = self.accept()
            self.assertTrue(peek(connection).endswith(BODY))
            connection.close()
            self.assert_unknown(pending, "k")


class IdleConnections(HandoffCase):
    def test_a_keyed_request_does_not_use_a_connection_that_was_idle_for_more_than_500_ms(self):
        for mode in ("auto", "reuse"):
            self.use_new_store()
            self.start(handoff=mode)
            old = self.pooled_connection()
            self.assertEqual(select.select([old], [], [], 0.6)[0], [], "the proxy closed the idle connection")
            pending = self.post("k")
            self.assertEqual(old.recv(1), b"")
            self.serve(self.accept(), pending)

    def test_a_pass_through_request_uses_an_older_connection(self):
        self.start()
        old = self.pooled_connection()
        select.select([old], [], [], 0.6)
        self.clients.submit(self.gate.request, "GET", "/")
        self.assertTrue(SocketReader(old).read_until(b"\r\n\r\n").startswith(b"GET / "))
        old.sendall(response_bytes(200))
