"""Runs a Patroni cluster in synchronous mode, with a single etcd server."""

import contextlib
import json
import os
import shutil
import signal
import subprocess
import tempfile

from .client import Connection
from .ports import free_port
from .postgres import as_server_user, bin_directory, child_processes
from .processes import spawn
from .waiting import wait_until

# Patroni's minimum `ttl`. It must be at least loop_wait + 2 * retry_timeout.
LEADER_TTL_SECONDS = 20
CLUSTER_SETTINGS = {
    "ttl": LEADER_TTL_SECONDS, "loop_wait": 1, "retry_timeout": 8,
    "synchronous_mode": True, "synchronous_mode_strict": True,
    "postgresql": {"parameters": {"fsync": "off", "shared_buffers": "32MB", "unix_socket_directories": "",
                                  "wal_retrieve_retry_interval": "100ms"}}}


class Member:
    """A Patroni process and the PostgreSQL server that it manages."""

    def __init__(self, name, directory, etcd_port):
        self.name, self.port, self.api_port = name, free_port(), free_port()
        self._data = f"{directory}/{name}"
        api, address = f"127.0.0.1:{self.api_port}", f"127.0.0.1:{self.port}"
        config = {
            "scope": "oncegate", "name": name, "etcd3": {"host": f"127.0.0.1:{etcd_port}"},
            "restapi": {"listen": api, "connect_address": api}, "watchdog": {"mode": "off"},
            "bootstrap": {"dcs": CLUSTER_SETTINGS, "initdb": ["no-sync", {"encoding": "UTF8"}, {"locale": "C"}]},
            "postgresql": {
                "listen": address, "connect_address": address, "data_dir": self._data, "bin_dir": bin_directory(),
                "pgpass": f"{self._data}.pgpass", "basebackup": ["no-sync", {"checkpoint": "fast"}],
                "pg_hba": ["host all all 127.0.0.1/32 trust", "host replication all 127.0.0.1/32 trust"],
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}}}}
        with open(f"{self._data}.yaml", "w", encoding="utf-8") as file:
            json.dump(config, file)
        with open(f"{self._data}.log", "ab") as log:
            self._process = spawn(["patroni", f"{self._data}.yaml"], stdin=subprocess.DEVNULL, stdout=log,
                                  stderr=log, cwd=directory, stop_signal=signal.SIGTERM,
                                  **as_server_user())

    def api(self, method, path, body=None):
        """Sends a request to Patroni's REST API and returns the response."""
        with Connection(self.api_port) as connection:
            return connection.request(method, path, (), None if body is None else json.dumps(body).encode())

    def has_role(self, role):
        """Returns whether the health check for `role`, such as "primary" or "synchronous", succeeds."""
        try:
            return self.api("GET", f"/{role}").status == 200
        except OSError:
            return False

    def kill(self):
        """Sends SIGKILL to Patroni and to all PostgreSQL processes, as if the machine had failed."""
        if self._process.poll() is not None:
            return
        self._process.kill()
        self._process.wait()
        with contextlib.suppress(FileNotFoundError, ProcessLookupError):
            with open(f"{self._data}/postmaster.pid", encoding="utf-8") as file:
                postmaster = abs(int(file.readline()))
            os.kill(postmaster, signal.SIGSTOP)  # The postmaster must not start new children.
            for pid in [*child_processes(postmaster), postmaster]:
                with contextlib.suppress(ProcessLookupError):
                    os.kill(pid, signal.SIGKILL)

    def log_text(self):
        with open(f"{self._data}.log", encoding="utf-8", errors="replace") as log:
            return log.read()


class Patroni:
    """A cluster of three members. `add_cleanup` receives the functions that stop and remove it."""

    def __init__(self, add_cleanup):
        directory = tempfile.mkdtemp(prefix="oncegate-patroni-")
        add_cleanup(shutil.rmtree, directory, ignore_errors=True)
        if identity := as_server_user():
            os.chown(directory, identity["user"], identity["group"])
        etcd_port = self._start_etcd(directory, add_cleanup)
        self.members = []
        for name in ("one", "two", "three"):
            self.members.append(Member(name, directory, etcd_port))
            add_cleanup(self.members[-1].kill)
        wait_until(lambda: sum(member.has_role("replica") for member in self.members) == 2, "two replicas", 120, 0.2)

    @staticmethod
    def _start_etcd(directory, add_cleanup):
        port = free_port()
        clients, peers = f"http://127.0.0.1:{port}", f"http://127.0.0.1:{free_port()}"
        etcd = spawn(
            ["etcd", f"--data-dir={directory}/etcd", f"--listen-client-urls={clients}", f"--listen-peer-urls={peers}",
             f"--advertise-client-urls={clients}", f"--initial-advertise-peer-urls={peers}",
             f"--initial-cluster=default={peers}"],
            stdin=subprocess.DEVNULL, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        add_cleanup(etcd.wait)
        add_cleanup(etcd.kill)

        def healthy():
            with contextlib.suppress(OSError), Connection(port) as connection:
                return connection.request("GET", "/health").status == 200

        wait_until(healthy, "etcd is healthy")
        return port

    def url(self):
        """Returns a URL that names all members and selects the writable one."""
        hosts = ",".join(f"127.0.0.1:{member.port}" for member in self.members)
        return f"postgresql://postgres@{hosts}/postgres"

    def wait_for(self, role):
        """Waits until a member has `role`, and returns that member."""
        try:
            return wait_until(lambda: next((member for member in self.members if member.has_role(role)), None),
                              f"a {role} member", LEADER_TTL_SECONDS + 60, 0.2)
        except AssertionError as error:
            logs = (f"--- {member.name}\n{member.log_text()[-3000:]}" for member in self.members)
            raise AssertionError("\n".join([str(error), *logs])) from None
