"""Tests for signal handling. Configuration reload on SIGHUP is covered by reload_test.py."""

import os
import resource
import signal
import socket
import unittest

import pytest

from tests.harness.cases import SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.ports import free_port
from tests.harness.proxy import is_sanitized_build
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

BODY = b'{"amount":100}'


class Signals(SystemCase):
    def test_sigusr1_is_ignored(self):
        """A log rotation script written for nginx may send it, and its default action ends the process."""
        proxy = self.proxy(self.config(self.upstream()))
        proxy.process.send_signal(signal.SIGUSR1)
        self.assertEqual(proxy.post("k").status, 201)
        self.assertIsNone(proxy.stop())

    @pytest.mark.isolated
    def test_a_crash_leaves_no_core_dump(self):
        """A core dump would expose keys and responses."""
        soft, hard = resource.getrlimit(resource.RLIMIT_CORE)
        resource.setrlimit(resource.RLIMIT_CORE, (hard, hard))
        self.addCleanup(resource.setrlimit, resource.RLIMIT_CORE, (soft, hard))
        proxy = self.proxy(self.config(self.upstream()))
        proxy.process.send_signal(signal.SIGABRT)
        _, status = os.waitpid(proxy.process.pid, 0)
        self.assertEqual((os.WTERMSIG(status), os.WCOREDUMP(status)), (signal.SIGABRT, False))
        proxy.process.returncode = -signal.SIGABRT
        proxy.wait()

    def test_sigquit_drains(self):
        """nginx uses SIGQUIT for graceful shutdown."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"), server={"timeouts": {"drain": "20s"}})
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            proxy.process.send_signal(signal.SIGQUIT)
            wait_until(lambda: proxy.admin("/readyz").status == 503, "not ready while draining")
            gate.set()
            self.assertEqual(connection.receive().body, b"done")
        self.assertEqual(proxy.wait(), 0)

    @unittest.skipIf(is_sanitized_build(), "a sanitizer cannot run with a limited address space")
    @pytest.mark.isolated
    def test_sigterm_exits_when_no_thread_can_start(self):
        # The proxy inherits this limit, which is also the stack size of a new thread.
        stack = resource.getrlimit(resource.RLIMIT_STACK)
        self.addCleanup(resource.setrlimit, resource.RLIMIT_STACK, stack)
        resource.setrlimit(resource.RLIMIT_STACK, (8 * 2**20, stack[1]))
        proxy = self.proxy(self.config(self.upstream()))
        proxy.limit_address_space(6 * 2**20)
        proxy.terminate()
        self.assertEqual(proxy.wait(), 0)

    def test_second_sigterm_aborts_drain(self):
        upstream, proxy = self.setup_pair(Gate(), server={"timeouts": {"drain": "60s"}})
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            proxy.terminate()
            wait_until(lambda: proxy.admin("/readyz").status == 503, "not ready while draining")

            def exits_on_sigterm():
                """Sends SIGTERM on every poll, because the proxy ignores repeats during the first second."""
                proxy.terminate()
                return not proxy.running()

            wait_until(exits_on_sigterm, "the proxy exits before the drain timeout")
            self.assertEqual(proxy.wait(), 1)

    def test_two_signals_in_quick_succession_still_drain(self):
        """Under GNU timeout, a shell or systemd, a signal can arrive both via the process group and directly."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"), server={"timeouts": {"drain": "20s"}})
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            for stop in (signal.SIGTERM, signal.SIGINT):  # The kernel could merge two identical signals.
                proxy.process.send_signal(stop)
            wait_until(lambda: proxy.admin("/readyz").status == 503, "not ready while draining")
            gate.set()
            self.assertEqual(connection.receive().body, b"done")
        self.assertEqual(proxy.wait(), 0)

    def test_idle_tls_connection_does_not_delay_drain(self):
        """A connection that has not started its handshake can be closed safely."""
        files = CertificateAuthority(self.directory).issue("first.example")
        port = free_port()
        tls = {"certificate": files[0], "private_key": files[1]}
        server = {"threads": 1, "listeners": [{"bind": f"127.0.0.1:{port}", "tls": tls}],
                  "timeouts": {"head": "120s", "drain": "120s"}}
        proxy = self.proxy(self.config(self.upstream(), server=server))
        with socket.create_connection(("127.0.0.1", port), timeout=20):
            wait_until(lambda: proxy.metric("oncegate_connections", side="client") == 1, "the connection is accepted")
            proxy.terminate()
            self.assertEqual(proxy.wait(), 0)
