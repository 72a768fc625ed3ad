"""Base class for tests that control how the upstream reads a request from its socket."""

import concurrent.futures
import select
import socket
import types

from .cases import SystemCase
from .http import SocketReader, response_bytes
from .ports import listen
from .waiting import DEFAULT_TIMEOUT, wait_until

BODY = b'{"amount":100}'


class HandoffCase(SystemCase):
    def listen(self):
        listener = listen()
        return listener, f"http://127.0.0.1:{listener.getsockname()[1]}"

    def start(self, policy=None, **settings):
        self.listener, url = self.listen()
        self.peer_ports = []
        self.listener.settimeout(DEFAULT_TIMEOUT)
        self.addCleanup(self.listener.close)
        self.clients = self.enterContext(concurrent.futures.ThreadPoolExecutor())
        upstream = {"servers": [url], "timeouts": {"connect": "10s"}, **settings}
        self.gate = self.proxy(self.config(types.SimpleNamespace(port=0), policy, server={"threads": 1},
                                           upstreams={"app": upstream}))

    def post(self, key, body=BODY):
        return self.clients.submit(self.gate.post, key, body)

    def accept(self):
        connection, peer = self.listener.accept()
        self.enterContext(connection)
        self.peer_ports.append(peer[1] if peer else None)
        connection.settimeout(DEFAULT_TIMEOUT)
        return connection

    def serve(self, connection, pending, body=BODY):
        """Reads a whole request, responds, checks that the client gets the response and returns the request head."""
        reader = SocketReader(connection)
        head = reader.read_until(b"\r\n\r\n")
        self.assertTrue(head.startswith(b"POST /pay HTTP/1.1\r\n"), head)
        self.assertEqual(reader.read_exactly(len(body)), body)
        connection.sendall(response_bytes(201))
        self.assertEqual(pending.result().status, 201)
        return head

    def pooled_connection(self):
        pending = self.post("earlier")
        connection = self.accept()
        self.serve(connection, pending)
        return connection

    def assert_closed_without_time_wait(self, connection):
        """Waits for the proxy to close `connection`, and checks that the kernel then forgets both of its ends."""
        self.assertEqual(connection.recv(1), b"")
        self.assertTrue(self.peer_ports)
        port = ":%04X " % self.listener.getsockname()[1]

        def sockets():
            with open("/proc/net/tcp", encoding="ascii") as table:
                # An earlier test may have left its own sockets in TIME_WAIT on the listener's port.
                return sum(f"0100007F{port}" in line and f":{peer:04X} " in line
                           for line in table for peer in self.peer_ports)

        wait_until(lambda: sockets() == 0, "only the listener uses the port")

    def assert_unknown(self, pending, key):
        self.assert_problem(pending.result(), "upstream-failed")
        self.assert_problem(self.gate.post(key), "outcome-unknown")
        self.assertEqual(select.select([self.listener], [], [], 0)[0], [], "the proxy opened another connection")

    def assert_unread_request_moves(self):
        self.start()
        connection = self.pooled_connection()
        for size in (0, 10, 10_000, 2 << 20):
            pending = self.post(f"k{size}", b"x" * size)
            self.assertEqual(peek(connection), b"P")
            connection.close()
            connection = self.accept()
            self.serve(connection, pending, b"x" * size)


def peek(connection):
    return connection.recv(65536, socket.MSG_PEEK)
