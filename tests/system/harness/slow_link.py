"""A loopback TCP relay with a limited transfer rate."""

import contextlib
import socket
import threading
import time

from .http import close_quietly
from .ports import listen


class SlowLink:
    """Relays connections from `port` to the port `target`. Each direction of a connection has the given rate."""

    def __init__(self, target, bytes_per_second):
        self._target, self._rate, self._listener = target, bytes_per_second, listen()
        self.port = self._listener.getsockname()[1]
        threading.Thread(target=self._accept, daemon=True).start()

    def stop(self):
        """Closes the listener. Existing connections remain open until a peer closes them."""
        close_quietly(self._listener)

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                ends = self._listener.accept()[0], socket.create_connection(("127.0.0.1", self._target))
                for pair in (ends, ends[::-1]):
                    threading.Thread(target=self._copy, args=pair, daemon=True).start()

    def _copy(self, source, destination):
        with contextlib.suppress(OSError):
            destination.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            while received := source.recv(1 << 16):
                time.sleep(len(received) / self._rate)
                destination.sendall(received)
        close_quietly(destination)
