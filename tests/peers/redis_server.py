"""Runs a private Redis server that syncs every write to disk before acknowledging it."""

import contextlib
import socket
import subprocess

from tests.harness.ports import free_port
from tests.harness.processes import spawn
from tests.harness.waiting import wait_until


class RedisServer:
    def __init__(self, directory):
        self.port = free_port()
        self._directory = directory
        self._process = None

    def start(self):
        command = ["redis-server", "--port", str(self.port), "--bind", "127.0.0.1", "--dir", self._directory, "--save",
                   "", "--appendonly", "yes", "--appendfsync", "always"]
        self._process = spawn(command, stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL)
        wait_until(self._responds_to_ping, "Redis responds to PING")
        return self

    def _responds_to_ping(self):
        try:
            with socket.create_connection(("127.0.0.1", self.port), timeout=1) as connection:
                connection.sendall(b"PING\r\n")
                return connection.recv(100).startswith(b"+PONG")
        except OSError:
            return False

    def stop(self):
        self._process.kill()
        self._process.wait()

    @contextlib.contextmanager
    def stopped(self):
        self.stop()
        try:
            yield
        finally:
            self.start()
