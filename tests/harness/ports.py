"""Allocates loopback ports without conflicts between concurrent test processes."""

import fcntl
import os
import random
import socket

# The path is fixed at import, because the user ID changes when a test enters a user namespace. It does not
# depend on TMPDIR, because each run of tests/run.sh has its own, and several can run at the same time.
# tests/support/store/postgres_server.cpp uses the same file.
RESERVATIONS_PATH = f"/tmp/oncegate-test-ports-{os.getuid()}"

_allocated = set()
_reservations = None


def free_port():
    """Returns an unused port and reserves it until release_ports() is called or this process exits.

    The reservation is necessary because the proxy uses SO_REUSEPORT: two proxies could bind the same port and would
    receive each other's connections. The port is below the ephemeral range, so the kernel cannot assign it to another
    socket before the proxy starts or during a restart."""
    with open("/proc/sys/net/ipv4/ip_local_port_range", encoding="ascii") as file:
        end = min(32768, int(file.read().split()[0]))
    while True:
        port = random.randrange(10000, end) if end > 12000 else 0
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            port = probe.getsockname()[1]
        if _allocate(port):
            return port


def listen(port=0, backlog=512, host="127.0.0.1"):
    """Returns a listening socket. The default port is reserved, so a test can close it and listen on it again."""
    return socket.create_server((host, port or free_port()), backlog=backlog)


def is_listening(port, host="127.0.0.1"):
    """Returns whether a server accepts a connection on the port."""
    with socket.socket() as probe:
        return probe.connect_ex((host, port)) == 0


def release_ports():
    """Ends all reservations of this process."""
    _allocated.clear()
    if _reservations is not None:
        fcntl.lockf(_reservations, fcntl.LOCK_UN)


def _allocate(port):
    if port in _allocated or not _reserve(port):
        return False
    _allocated.add(port)
    return True


def _reserve(port):
    """Locks the byte at offset `port` in a file shared by the user's test processes. The lock is released on exit."""
    global _reservations
    if _reservations is None:
        _reservations = os.open(RESERVATIONS_PATH, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.lockf(_reservations, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except OSError:
        return False
    return True
