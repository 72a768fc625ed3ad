"""Runs a PostgreSQL server in a temporary directory. Tests can stop, kill, pause and promote it."""

import atexit
import contextlib
import glob
import itertools
import os
import pwd
import shutil
import signal
import subprocess
import tempfile

from .ports import free_port
from .processes import process_table, spawn
from .small_disk import SmallDisk
from .waiting import wait_until


# Killing the server does not discard the page cache, and no test simulates a power failure, so fsync is unnecessary.
NO_FSYNC = ["fsync=off"]

CHOSEN_BIN = os.environ.get("ONCEGATE_TEST_POSTGRES_BIN")


def bin_directory():
    """Returns the directory of the PostgreSQL programs: ONCEGATE_TEST_POSTGRES_BIN, or the newest Debian package's."""
    if CHOSEN_BIN:
        return os.path.abspath(CHOSEN_BIN)
    found = sorted(glob.glob("/usr/lib/postgresql/*/bin"), key=lambda path: int(path.split("/")[-2]))
    if not found:
        raise AssertionError("PostgreSQL is not installed: no /usr/lib/postgresql/*/bin")
    return found[-1]


def psql(url, *commands):
    """Runs `commands` in one session and returns the unaligned output. Raises AssertionError if a command fails."""
    result = subprocess.run([f"{bin_directory()}/psql", "-d", url, "-XAtq", "-v", "ON_ERROR_STOP=1",
                             "-v", "VERBOSITY=verbose", *(f"--command={command}" for command in commands)],
                            check=False, stdin=subprocess.DEVNULL, capture_output=True, text=True)
    if result.returncode != 0:
        raise AssertionError(f"psql failed to run {commands}: {result.stderr}")
    return result.stdout.strip()


def as_server_user():
    """Returns the spawn() arguments that switch from root to the postgres user. PostgreSQL does not run as root."""
    if os.geteuid() != 0:
        return {}
    user = pwd.getpwnam("postgres")
    return {"user": user.pw_uid, "group": user.pw_gid}


def run_to_completion(command, **options):
    """Runs `command` with the spawn() options. Raises CalledProcessError if it fails."""
    if status := spawn(command, stdout=subprocess.DEVNULL, **options).wait():
        raise subprocess.CalledProcessError(status, command)


def child_processes(parent):
    """Returns the PIDs of the children of the process `parent`."""
    return [pid for pid, (its_parent, _) in process_table().items() if its_parent == parent]


class Postgres:
    """A PostgreSQL server. `settings` lists name=value strings for `postgres -c`. `standby_of` makes it a streaming
    replica of a running server. `disk_size` puts the data directory on a SmallDisk of that size. `programs` is the
    directory of another PostgreSQL installation.

    The attribute `environment` holds additional variables for the next start. `password` is the superuser's password,
    if pg_hba.conf requires one."""

    def __init__(self, settings=(), standby_of=None, disk_size=None, programs=None):
        self._bin = programs or bin_directory()
        self.environment = {}
        self.password = None
        self._directory = tempfile.mkdtemp(prefix="oncegate-pg-")
        self.disk = SmallDisk(self._directory, disk_size) if disk_size else None
        self._data = os.path.join(self._directory, "data")
        self._identity = as_server_user()
        self._settings = ["max_connections=60", "shared_buffers=32MB", *settings]
        self._databases = itertools.count(1)
        self._process = None
        self._paused = []
        self.port = free_port()
        if self._identity:
            os.chown(self._directory, self._identity["user"], self._identity["group"])
        # Debian's initdb created the template, so another version cannot use it.
        template = None if disk_size or programs or CHOSEN_BIN else os.environ.get("ONCEGATE_EMPTY_CLUSTER")
        if standby_of is None and template and os.path.exists(template):
            run_to_completion(["cp", "-a", template, self._data], **self._identity)
        elif standby_of is None:
            self._run("initdb", "-D", self._data, "-U", "postgres", "-A", "trust", "-E", "UTF8", "--locale=C",
                      "--no-sync", *(["--wal-segsize=1"] if disk_size else []))
        else:
            self._run("pg_basebackup", "-D", self._data, "-R", "-X", "stream", "-c", "fast", "--no-sync", "-d",
                      f"host=127.0.0.1 port={standby_of.port} user=postgres application_name=standby")

    def _run(self, program, *arguments):
        command, identity = self._command(program, *arguments)
        run_to_completion(command, stderr=subprocess.DEVNULL, cwd=self._directory, **identity)

    def _command(self, program, *arguments):
        """Returns (command line, additional spawn() arguments)."""
        command = [f"{self._bin}/{program}", *arguments]
        if self.disk is None:
            return command, self._identity
        if self._identity:  # nsenter needs root, so privileges are dropped after it.
            command = ["setpriv", f"--reuid={self._identity['user']}", f"--regid={self._identity['group']}",
                       "--clear-groups", "--pdeathsig=QUIT", *command]
        return [*self.disk.command_prefix, *command], {}

    # --- Configuration files

    def write(self, name, text):
        """Writes a file in the data directory, readable only by the server's user, and returns its path."""
        path = os.path.join(self._data, name)
        with open(path, "w", encoding="ascii", opener=lambda file, flags: os.open(file, flags, 0o600)) as file:
            file.write(text)
        if self._identity:
            os.chown(path, self._identity["user"], self._identity["group"])
        return path

    def allow(self, *lines):
        """Replaces pg_hba.conf with `lines`. The superuser can always connect over loopback."""
        self.write("pg_hba.conf", "\n".join(["hostnossl all postgres 127.0.0.1/32 trust", *lines]) + "\n")
        if self._process is not None and self._process.poll() is None:
            self.sql("postgres", "SELECT pg_reload_conf()")

    # --- Lifecycle

    def start(self, seconds=60):
        """Starts the server and waits until it is ready. A restart uses the same port, so clients can reconnect.

        If the server is not ready after `seconds`, the AssertionError contains the end of its log."""
        def try_start():
            if self._process is None or self._process.poll() is not None:
                self._spawn()
            return self._has_started() and self.is_ready()

        try:
            wait_until(try_start, "PostgreSQL accepts connections", seconds)
        except AssertionError as error:
            error.add_note(self._describe("server"))
            raise
        return self

    def ensure_running(self):
        self.resume()
        return self.start()

    @property
    def pid(self):
        """The postmaster's process ID."""
        return self._process.pid

    def _spawn(self):
        with open(os.path.join(self._directory, "log"), "ab") as log:
            settings = (argument for setting in self._settings for argument in ("-c", setting))
            command, identity = self._command("postgres", "-D", self._data, "-p", str(self.port), "-c",
                                              "listen_addresses=127.0.0.1", "-c", "unix_socket_directories=", *settings)
            self._process = spawn(command, stdout=log, stderr=log, stdin=subprocess.DEVNULL,
                                  cwd=self._directory, stop_signal=signal.SIGQUIT,
                                  env={**os.environ, **self.environment}, **identity)

    def _has_started(self):
        """Returns whether the current postmaster has bound its port and completed its startup. pg_isready cannot show
        that, because any server on the port can respond to it."""
        path = self.disk.path("data", "postmaster.pid") if self.disk else f"{self._data}/postmaster.pid"
        try:
            with open(path, encoding="utf-8", errors="replace") as file:
                lines = [line.strip() for line in file]
        except FileNotFoundError:
            return False
        # The first line is the PID, and the eighth is the status.
        return len(lines) >= 8 and lines[0] == str(self.pid) and lines[7] == "ready"

    def is_ready(self):
        result = subprocess.run([f"{self._bin}/pg_isready", "-h", "127.0.0.1", "-p", str(self.port), "-q"], check=False)
        return result.returncode == 0

    def stop(self):
        """Performs a fast shutdown, which does not wait for clients."""
        self._shut_down(signal.SIGINT)

    def crash(self):
        """Performs an immediate shutdown without a checkpoint. The next start runs crash recovery."""
        # The postmaster can accept a connection after the signal, and then waits for a client that may be suspended.
        def has_exited():
            with contextlib.suppress(OSError):
                for pid in child_processes(self.pid):
                    os.kill(pid, signal.SIGQUIT)
            return self._process.poll() is not None

        try:
            self._shut_down(signal.SIGQUIT, seconds=1)
        except subprocess.TimeoutExpired:
            wait_until(has_exited, "PostgreSQL has exited", 60)

    def kill(self):
        """Sends SIGKILL to the postmaster. Its children exit when they detect that it has died."""
        self._shut_down(signal.SIGKILL)

    def use_synchronous_standby(self, standby):
        """Makes each commit wait for `standby`, a running replica of this server, and waits until that applies. After a
        timeout, the AssertionError contains the end of both logs."""
        self.sql("postgres", "ALTER SYSTEM SET synchronous_standby_names = 'standby'")
        self.sql("postgres", "SELECT pg_reload_conf()")
        try:
            wait_until(lambda: self.sql("postgres", "SELECT sync_state FROM pg_stat_replication") == "sync",
                       "a synchronous standby")
        except AssertionError as error:
            error.add_note(self._describe("primary"))
            error.add_note(standby._describe("standby"))
            raise

    def promote(self):
        """Promotes this standby and waits until it accepts writes."""
        self._run("pg_ctl", "promote", "-D", self._data, "-w", "-t", "60")

    def log_text(self):
        with open(os.path.join(self._directory, "log"), encoding="utf-8", errors="replace") as log:
            return log.read()

    def _describe(self, name):
        """Returns the end of the log and the state of the postmaster. Each line starts with `name`."""
        status = self._process.poll()
        state = "is running" if status is None else f"has exited with status {status}"
        lines = [*self.log_text().splitlines()[-7:], f"the postmaster {state}"]
        return "\n".join(f"{name}: {line}" for line in lines)

    def _shut_down(self, signum, seconds=60):
        self.resume()
        if self._process is not None and self._process.poll() is None:
            self._process.send_signal(signum)
            self._process.wait(seconds)

    def pause(self):
        """Suspends all server processes. Connections stay open, but queries hang."""
        # Wait for the postmaster to stop before listing its children, because it may be forking a new one.
        self._stop_process(self._process.pid)
        children = child_processes(self._process.pid)
        for pid in children:
            self._stop_process(pid)
        self._paused = [self._process.pid, *children]

    @staticmethod
    def _stop_process(pid):
        def stopped():
            try:
                with open(f"/proc/{pid}/stat", encoding="ascii", errors="replace") as stat:
                    return stat.read().rpartition(")")[2].split()[0] in "TZ"
            except OSError:
                return True
        try:
            os.kill(pid, signal.SIGSTOP)
        except ProcessLookupError:
            return
        wait_until(stopped, "the process is stopped")

    def resume(self):
        for pid in self._paused:
            try:
                os.kill(pid, signal.SIGCONT)
            except ProcessLookupError:
                pass
        self._paused = []

    def new_database(self, owner="postgres"):
        """Creates an empty database and returns its URL."""
        name = f"oncegate_{next(self._databases)}"
        # The default strategy also writes each page to the WAL, which takes twice as much CPU time.
        self.sql("postgres", f"CREATE DATABASE {name} OWNER {owner} STRATEGY FILE_COPY")
        return f"postgresql://{owner}@127.0.0.1:{self.port}/{name}"

    def sessions(self, database):
        """Returns the PIDs of the client backends that are connected to `database`."""
        rows = self.sql("postgres", f"SELECT pid FROM pg_stat_activity WHERE datname = '{database}' "
                                    "AND backend_type = 'client backend'")
        return [int(row) for row in rows.split()]

    def sql(self, database, text, port=None):
        """Runs a statement with psql and returns the unaligned output. Pass `port` to connect through a pooler."""
        user = f"postgres:{self.password}" if self.password else "postgres"
        return psql(f"postgresql://{user}@127.0.0.1:{port or self.port}/{database}", text)

    def remove(self):
        self.crash()
        if self.disk is not None:
            self.disk.close()
        shutil.rmtree(self._directory, ignore_errors=True)


_shared = None


def shared_postgres():
    """Returns the server that the tests of a file share, starting or resuming it if necessary."""
    global _shared
    if _shared is None:
        _shared = Postgres()
    return _shared.ensure_running()


@atexit.register
def remove_shared_postgres():
    """Stops the shared server, if there is one, and deletes its databases."""
    global _shared
    server, _shared = _shared, None
    if server is not None:
        server.remove()
