"""Tests the handoff over IPv6 and TLS, and its fallback when the server's socket is not visible."""

import contextlib
import select
import socket
import ssl
import sys
from unittest import mock

from tests.harness import proxy
from tests.harness.certificates import CertificateAuthority
from tests.harness.handoff_case import BODY, HandoffCase, peek
from tests.harness.ports import free_port
from tests.harness.waiting import DEFAULT_TIMEOUT

# Runs a command with the seccomp rule that systemd installs if RestrictAddressFamilies omits AF_NETLINK.
WITHOUT_NETLINK = """
import ctypes, errno, os, socket, struct, sys
ALLOW, ERRNO, EQUAL = 0x7FFF0000, 0x50000, 4
seccomp = ctypes.CDLL("libseccomp.so.2")
seccomp.seccomp_init.restype = ctypes.c_void_p
rules = ctypes.c_void_p(seccomp.seccomp_init(ALLOW))
call = seccomp.seccomp_syscall_resolve_name(b"socket")
is_netlink = struct.pack("IIQQ", 0, EQUAL, socket.AF_NETLINK, 0)
assert seccomp.seccomp_rule_add_array(rules, ERRNO | errno.EAFNOSUPPORT, call, 1, is_netlink) == 0
assert seccomp.seccomp_load(rules) == 0
os.execv(sys.argv[1], sys.argv[1:])
"""


class Ipv6(HandoffCase):
    bind, host = "::1", "[::1]"

    def listen(self):
        port = free_port()
        try:
            listener = socket.create_server((self.bind, port), family=socket.AF_INET6, dualstack_ipv6=True)
        except (OSError, ValueError):
            self.skipTest("IPv6 is not available")
        return listener, f"http://{self.host}:{port}"

    def test_a_request_moves(self):
        self.assert_unread_request_moves()


class DualStack(Ipv6):
    """The proxy has an IPv4 socket and the server has an IPv6 socket, which is the default of Node.js."""
    bind, host = "::ffff:127.0.0.1", "127.0.0.1"


class Tls(HandoffCase):
    def listen(self):
        listener, url = super().listen()
        return listener, url.replace("http:", "https:")

    def start(self, policy=None, **settings):
        authority = CertificateAuthority(self.directory)
        self.context = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        self.context.load_cert_chain(*authority.issue("app", "IP:127.0.0.1"))
        super().start(policy, tls={"ca": authority.certificate}, **settings)

    def accept(self):
        return self.enterContext(self.context.wrap_socket(super().accept(), server_side=True))

    def test_a_request_moves_when_the_server_closes_without_reading(self):
        self.start()
        connection = self.pooled_connection()
        pending = self.post("k")
        select.select([connection], [], [], DEFAULT_TIMEOUT)
        connection.close()
        self.assertNotIn(b"Connection: close", self.serve(self.accept(), pending))

    def test_a_request_moves_when_the_server_closes_during_the_handshake(self):
        self.start()
        pending = self.post("k")
        for flags in (socket.MSG_PEEK, 0):  # Closing sends a reset if there is unread data, and otherwise a FIN.
            with super().accept() as connection:
                connection.recv(65536, flags)
        self.serve(self.accept(), pending)

    def test_a_close_after_the_second_byte_is_an_unknown_outcome(self):
        self.start()
        pending = self.post("k")
        with self.accept() as connection:
            self.assertEqual(connection.recv(65536), b"P")
            connection.recv(1)
        self.assert_unknown(pending, "k")

    def test_the_server_sees_a_normal_close_and_no_port_stays_in_time_wait(self):
        """The server waits for the proxy's close_notify before it closes its socket, as uvicorn does."""
        self.start(handoff="fresh")
        pending = self.post("k")
        connection = self.accept()
        self.serve(connection, pending)
        # SSLEOFError is how some Python versions report a reset that arrives before unwrap() has finished.
        with contextlib.suppress(ConnectionError, ssl.SSLEOFError):
            connection.unwrap()
        self.assert_closed_without_time_wait(connection)


class WithoutNetlink(HandoffCase):
    def test_the_proxy_uses_fresh_connections_and_only_confirm_warns(self):
        launcher = [*proxy.LAUNCHER, sys.executable, "-c", WITHOUT_NETLINK]
        for mode in ("auto", "confirm"):
            with self.subTest(mode), mock.patch.object(proxy, "LAUNCHER", launcher):
                self.start(handoff=mode)
                pending = self.post(mode)
                connection = self.accept()
                self.assertTrue(peek(connection).endswith(BODY))
                self.serve(connection, pending)
                self.assertEqual(connection.recv(1), b"")
                self.gate.terminate()
                self.assertEqual(self.gate.wait(), 0)
                self.assertEqual("cannot confirm" in self.gate.stderr_text(), mode == "confirm")
                self.assertNotIn("500 ms", self.gate.stderr_text())
