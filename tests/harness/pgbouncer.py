"""Runs PgBouncer in transaction pooling mode in front of a PostgreSQL server."""

import functools
import os
import pathlib
import re
import shutil
import signal
import subprocess
import tempfile

from .ports import free_port, is_listening
from .postgres import as_server_user, psql
from .processes import spawn
from .waiting import wait_until

PGBOUNCER = shutil.which("pgbouncer") or shutil.which("pgbouncer", path="/usr/sbin")

CONFIG = """\
[databases]
* = {server}
[pgbouncer]
listen_addr = 127.0.0.1
listen_port = {port}
unix_socket_dir =
auth_type = trust
auth_file = {directory}/users
admin_users = postgres
pool_mode = transaction
max_client_conn = 1000
default_pool_size = {pool}
server_login_retry = 1
"""


@functools.cache
def pgbouncer_version():
    """Returns (major, minor)."""
    version = subprocess.check_output([PGBOUNCER, "--version"], text=True).split()[1]
    return tuple(map(int, version.split(".")[:2]))


def supports_prepared_statements():
    """Returns whether PgBouncer has the setting max_prepared_statements."""
    return pgbouncer_version() >= (1, 21)


class PgBouncer:
    """`pool` is the number of server connections, and `settings` are further lines of pgbouncer.ini. With `rotates`,
    all server connections are kept open and used in turn, so that consecutive transactions never share a session."""

    def __init__(self, postgres, pool, rotates=False, **settings):
        if rotates:
            settings.update(server_round_robin=1, min_pool_size=pool)
        self._directory = tempfile.mkdtemp(prefix="oncegate-bouncer-")
        self._identity = as_server_user()
        self._process = None
        self.port = free_port()
        self._config = os.path.join(self._directory, "pgbouncer.ini")
        with open(self._config, "w", encoding="ascii") as file:
            file.write(CONFIG.format(server=f"host=127.0.0.1 port={postgres.port}", port=self.port,
                                     directory=self._directory, pool=pool))
            file.writelines(f"{name} = {value}\n" for name, value in settings.items())
        with open(os.path.join(self._directory, "users"), "w", encoding="ascii") as file:
            file.write('"postgres" ""\n')
        os.chmod(self._directory, 0o755)

    def start(self):
        def try_start():
            if self._process is None or self._process.poll() is not None:
                self._spawn()
            return is_listening(self.port)

        wait_until(try_start, "PgBouncer accepts connections", 60)
        return self

    def _spawn(self):
        with open(os.path.join(self._directory, "log"), "ab") as log:
            self._process = spawn([PGBOUNCER, self._config], stdin=subprocess.DEVNULL, stdout=log,
                                  stderr=log, **self._identity)

    def url(self, store_url):
        """Returns `store_url` with the address of this PgBouncer in place of the server's."""
        scheme, _, rest = store_url.partition("@")
        return f"{scheme}@127.0.0.1:{self.port}/{rest.partition('/')[2]}"

    def command(self, text):
        """Runs a command of the admin console, and returns the unaligned output."""
        return psql(f"postgresql://postgres@127.0.0.1:{self.port}/pgbouncer", text)

    def point_to(self, host, port):
        """Changes the server's address in the configuration file, and reloads it."""
        path = pathlib.Path(self._config)
        path.write_text(re.sub(r"host=\S+ port=\d+", f"host={host} port={port}", path.read_text()))
        self.command("RELOAD")

    def stop(self):
        """Requests an immediate shutdown. Since PgBouncer 1.23, SIGTERM waits for the clients to disconnect."""
        self._shut_down(signal.SIGQUIT if pgbouncer_version() >= (1, 23) else signal.SIGTERM)

    def kill(self):
        self._shut_down(signal.SIGKILL)

    def _shut_down(self, signum):
        if self._process is not None and self._process.poll() is None:
            self._process.send_signal(signum)
            self._process.wait(60)

    def remove(self):
        self.kill()
        shutil.rmtree(self._directory, ignore_errors=True)
