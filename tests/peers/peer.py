"""Base classes for peers: the proxies and applications under test. Most definitions derive from Program."""

import os
import signal
import subprocess

from tests.harness.client import HttpEndpoint
from tests.harness.http import ProtocolError
from tests.harness.ports import free_port
from tests.harness.processes import spawn
from tests.harness.waiting import wait_until

RESPONSE_TIMEOUT = 5.0  # Seconds to wait for a response from a third-party peer.


class Peer(HttpEndpoint):
    """The interface that the cases use. A peer that is already running needs only a name and a port."""

    name = ""
    description = "reverse proxy"  # Shown in the results table.
    forwards = True         # Forwards messages unchanged. Enables the forwarding cases.
    keyed = False           # Supports Idempotency-Key. Enables the retry cases.
    probes_outcome = False  # Queries the upstream for the outcome of an interrupted request.
    callers = (("Authorization", "Bearer one"), ("Authorization", "Bearer two"))
    notes = {}              # case name -> explanation of the failure, from the peer's documentation
    debian = {}             # program -> Debian package
    npm = {}                # package -> version
    must_pass = False
    timeout = RESPONSE_TIMEOUT
    can_restart = can_lose_store = False

    def version(self):
        return ""

    def stop(self):
        pass


class Program(Peer):
    """A peer that the runner starts. The runner writes `files` to a temporary directory and runs `command` there.
    The placeholders @port@, @upstream@ and @directory@ are expanded in `files`, `command` and `environment`."""

    can_restart = True
    files = {}
    command = ()
    environment = {}

    def __init__(self, directory, upstream_port):
        self.directory = directory
        self.port = free_port()
        self._upstream_port = upstream_port
        self._process = None

    def expand(self, text):
        names = {"port": self.port, "upstream": self._upstream_port, "directory": self.directory}
        for name, value in names.items():
            text = text.replace(f"@{name}@", str(value))
        return text

    def start(self):
        for name, text in self.files.items():
            with open(os.path.join(self.directory, name), "w", encoding="ascii") as file:
                file.write(self.expand(text))
        environment = {**os.environ, **{name: self.expand(value) for name, value in self.environment.items()}}
        with open(os.path.join(self.directory, "output"), "ab") as output:
            # Use a new process group, so that kill() also kills the worker processes.
            self._process = spawn([self.expand(part) for part in self.command], stdin=subprocess.DEVNULL,
                                  stdout=output, stderr=output, cwd=self.directory, env=environment,
                                  start_new_session=True)
        wait_until(self._is_listening, f"{self.name} accepts connections")
        return self

    def _is_listening(self):
        if self._process.poll() is not None:
            with open(os.path.join(self.directory, "output"), encoding="utf-8", errors="replace") as output:
                raise AssertionError(f"{self.name} exited with code {self._process.returncode}\n"
                                     f"{output.read()[-2000:]}")
        try:
            self.connect().close()
            return True
        except OSError:
            return False

    def kill(self):
        """Sends SIGKILL to the peer's process group."""
        os.killpg(self._process.pid, signal.SIGKILL)
        self._process.wait()

    def restart(self):
        return self.start()

    def has_exited(self):
        return self._process.poll() is not None

    def stop(self):
        if self._process is not None and self._process.poll() is None:
            self.kill()


def command_output(*command):
    """Runs a command and returns its stdout followed by its stderr."""
    result = subprocess.run(command, capture_output=True, text=True, check=False)
    return result.stdout + result.stderr


def response_or_none(send_request):
    """Returns the result of `send_request()`, or None if the peer disconnects or times out."""
    try:
        return send_request()
    except (OSError, ProtocolError):
        return None
