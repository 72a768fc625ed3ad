"""Loopback ports for programs and for listeners of the tests: free now, and given to one test process only."""

import fcntl
import os
import random
import socket
import tempfile

# The path is fixed at import, because the user ID changes when a test enters a user namespace.
RESERVATIONS_PATH = os.path.join(tempfile.gettempdir(), f"oncegate-test-ports-{os.getuid()}")

_taken = set()
_reservations = None


def free_port():
    """A port that nobody listens on, and that no other test process will be given while this one lives.

    The second half matters: the program shares ports between its threads, so two programs of two tests that were given
    the same port would both come up, and would get each other's connections. The port is below those that the system
    gives to outgoing connections and to listeners that leave the choice to it, any of which could have it before the
    program is there, or between two starts."""
    with open("/proc/sys/net/ipv4/ip_local_port_range", encoding="ascii") as text:
        end = min(32768, int(text.read().split()[0]))
    while True:
        port = random.randrange(10000, end) if end > 12000 else 0
        with socket.socket() as probe:
            probe.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
            try:
                probe.bind(("127.0.0.1", port))
            except OSError:
                continue
            port = probe.getsockname()[1]
        if _take(port):
            return port


def listen(port=0, backlog=512):
    """Returns a listening socket. The default port is reserved, so a test can close it and listen on it again."""
    return socket.create_server(("127.0.0.1", port or free_port()), backlog=backlog)


def _take(port):
    if port in _taken or not _reserve(port):
        return False
    _taken.add(port)
    return True


def _reserve(port):
    """Locks the byte at the port's number in a file of all test processes of this user; the lock ends with the process."""
    global _reservations
    if _reservations is None:
        _reservations = os.open(RESERVATIONS_PATH, os.O_RDWR | os.O_CREAT | os.O_CLOEXEC, 0o600)
    try:
        fcntl.lockf(_reservations, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, port)
    except OSError:
        return False
    return True
