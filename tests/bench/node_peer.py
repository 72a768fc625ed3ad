"""Runs and checks the hand-written alternative on PostgreSQL: a Node.js proxy with one INSERT and one UPDATE."""

import os
import subprocess

from tests.bench import npm_packages
from tests.harness.client import Connection, keyed
from tests.harness.http import response_bytes
from tests.harness.postgres import psql
from tests.harness.processes import spawn

NAME = "the Node.js peer"
PROCESSES = len(os.sched_getaffinity(0))


class NodeProxy:
    """Runs postgres_proxy.js with one process for each core, on the empty database `url` and in front of the port
    `upstream`. Like Nginx, it has `pid`, `port` and `stop`."""

    def __init__(self, url, upstream):
        npm_packages.install()
        self._url = url
        self._process = spawn(["node", os.path.join(npm_packages.FOLDER, "postgres_proxy.js"), url, str(upstream),
                               str(PROCESSES)], stdin=subprocess.DEVNULL, stdout=subprocess.PIPE)
        if not (line := self._process.stdout.readline()):
            raise SystemExit(f"{NAME} did not start")
        self.pid, self.port = self._process.pid, int(line)

    def stop(self):
        self._process.terminate()
        self._process.communicate()  # The output ends when the workers have also exited.

    def records(self):
        """Returns the number of recorded responses."""
        return int(psql(self._url, "SELECT count(body) FROM records"))


def check_replays(port, upstream):
    """Aborts the benchmark unless the proxy on `port` replays a response, and only for the same caller and body.

    `upstream` is the proxy's RecordingUpstream, and must not have received a request."""
    for number in (1, 2):
        upstream.respond_once(response_bytes(201, b"payment %d" % number, [("Location", f"/{number}")]))
    for name, caller, body, expected in (
            ("the first request", "alice", b"100", (201, "/1", b"payment 1", False, 1)),
            ("a retry", "alice", b"100", (201, "/1", b"payment 1", True, 1)),
            ("a changed body", "alice", b"200", (422, None, b"", False, 1)),
            ("another caller", "bob", b"100", (201, "/2", b"payment 2", False, 2))):
        with Connection(port) as client:
            response = client.request("POST", "/pay", [*keyed("k"), ("Authorization", f"Bearer {caller}")], body)
        actual = (response.status, response.get("Location"), response.body, response.replayed, upstream.hits())
        if actual != expected:
            raise SystemExit(f"{NAME}, {name}: (status, location, body, replayed, executions) is {actual}, "
                             f"but must be {expected}")
