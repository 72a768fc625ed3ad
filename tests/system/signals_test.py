"""What the program does when it is told something by a signal; SIGHUP's reload is in reload_test."""

import os
import resource
import signal
import socket
import unittest

from harness.cases import SystemCase
from harness.certificates import Authority
from harness.client import keyed
from harness.http import request_bytes, response_bytes
from harness.ports import free_port
from harness.upstream import Gate
from harness.waiting import wait_until

BODY = b'{"amount":100}'


class Signals(SystemCase):
    def wait_for_reopen(self, proxy, log):
        wait_until(lambda: os.path.exists(log), "the log file is created")
        # The file exists before it is in use. The thread that reopens it also serves admin requests.
        proxy.admin("/healthz")

    def test_log_rotation(self):
        """SIGUSR1, or SIGHUP, after the access log was moved away: what comes goes to a new file."""
        log = os.path.join(self.directory, "access.log")
        proxy = self.proxy(self.config(self.upstream(), log={"file": log}))

        def lines(path):
            with open(path, encoding="utf-8") as file:
                return file.read().count("\n")

        for number, signal_number in enumerate((signal.SIGUSR1, signal.SIGHUP)):
            proxy.ask("GET", "/before")
            wait_until(lambda: lines(log) == 1, "the line of before is written")  # the answer comes before its line
            moved = f"{log}.{number}"
            os.rename(log, moved)
            proxy.process.send_signal(signal_number)
            self.wait_for_reopen(proxy, log)
            proxy.ask("GET", "/after")
            wait_until(lambda: lines(log) == 1, "the line of after is in the new file")
            self.assertEqual(lines(moved), 1)
            os.remove(log)
            proxy.process.send_signal(signal.SIGUSR1)
            self.wait_for_reopen(proxy, log)

    def test_a_crash_leaves_no_core_dump(self):
        """Keys and answers are in memory."""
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
        """nginx's word for a graceful end."""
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

    def test_asked_twice_it_ends_at_once(self):
        upstream, proxy = self.setup_pair(Gate(), server={"timeouts": {"drain": "60s"}})
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            proxy.terminate()
            wait_until(lambda: proxy.admin("/readyz").status == 503, "not ready while draining")

            def ended_when_asked_again():
                """Whatever comes in the first second is the same request."""
                proxy.terminate()
                return not proxy.running()

            wait_until(ended_when_asked_again, "ended long before its drain")
            self.assertEqual(proxy.wait(), 1)

    def test_a_stop_that_arrives_twice_drains(self):
        """[R148] GNU timeout, a shell and systemd tell the whole group or pass on what the program has heard itself."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"), server={"timeouts": {"drain": "20s"}})
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            for stop in (signal.SIGTERM, signal.SIGINT):  # two of one kind could arrive as one
                proxy.process.send_signal(stop)
            wait_until(lambda: proxy.admin("/readyz").status == 503, "not ready while draining")
            gate.set()
            self.assertEqual(connection.receive().body, b"done")
        self.assertEqual(proxy.wait(), 0)

    def test_silent_tls_connections_do_not_hold_up_the_drain(self):
        """[R148] Nothing is lost with a connection that has not even begun its handshake."""
        files = Authority(self.directory).issue("first.example")
        port = free_port()
        tls = {"certificate": files[0], "private_key": files[1]}
        server = {"threads": 1, "listeners": [{"bind": f"127.0.0.1:{port}", "tls": tls}], "timeouts": {"head": "120s", "drain": "120s"}}
        proxy = self.proxy(self.config(self.upstream(), server=server))
        with socket.create_connection(("127.0.0.1", port), timeout=20):
            wait_until(lambda: proxy.metric("oncegate_connections", side="client") == 1, "it is there")
            proxy.terminate()
            self.assertEqual(proxy.wait(), 0)


if __name__ == "__main__":
    unittest.main()
