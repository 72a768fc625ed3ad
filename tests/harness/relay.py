"""A loopback TCP relay that simulates network failures between a proxy and its store or upstream."""

import itertools
import selectors
import socket
import threading
import time

from .http import reset
from .ports import free_port


class Relay:
    """Forwards connections from `port` to the port `target` of `host`, using one thread for all connections.

    `bytes_per_second` limits each direction of each connection. `connections` counts the forwarded connections.
    `source` is the IP address from which the relay connects to the target. `delay` is the latency in each direction, in
    seconds."""

    def __init__(self, target, host="127.0.0.1", bytes_per_second=None, source=None, delay=0):
        self._source = source and (source, 0)
        self.port, self._host = free_port(), host
        self.forward_to(target)
        self.connections = 0
        self._peers = {}
        self._rate, self._next_read = bytes_per_second, {}
        self._delay, self._delayed_sockets = delay, set()
        self._held_sockets = set()
        self._stopped = False
        self._held, self._cut = False, False
        self._restarting = False
        self._lock = threading.RLock()
        self._selector = selectors.DefaultSelector()
        self._wakeup_reader, self._wakeup_writer = socket.socketpair()
        self._selector.register(self._wakeup_reader, selectors.EVENT_READ, self._on_wakeup)
        self._listener = None
        self.accept()
        threading.Thread(target=self._run, daemon=True).start()

    def stop(self):
        """Resets all connections, closes the listener and ends the thread."""
        with self._lock:
            self.refuse()
            self._stopped = True
            self._wakeup_writer.close()

    def forward_to(self, *ports):
        """Makes later connections go to each of `ports` in turn."""
        self._targets = itertools.cycle(ports)

    # --- fault injection

    def hold(self):
        """Stops forwarding data until release() is called. Connections stay open."""
        self._held = True

    def hold_existing(self):
        """Like hold(), but does not affect later connections."""
        with self._lock:
            self._held_sockets = set(self._peers)

    def release(self):
        self._held, self._held_sockets = False, set()
        self._wakeup_writer.send(b"x")

    def cut(self):
        """Resets all existing connections, and resets new connections until restore() is called."""
        self._cut = True
        self._drop_all()

    def restore(self):
        self._cut = False

    def set_restarting(self, restarting):
        """While set, started requests finish, but a connection on which a new POST begins is reset without a read."""
        self._restarting = restarting

    def refuse(self):
        """Resets all existing connections and closes the listener until accept() is called."""
        with self._lock:
            self._selector.unregister(self._listener)
            self._listener.close()
        self._drop_all()

    def accept(self):
        with self._lock:
            self._listener = socket.create_server(("127.0.0.1", self.port), backlog=512)
            self._selector.register(self._listener, selectors.EVENT_READ, self._connect)

    # --- event loop

    def _run(self):
        while not self._stopped:
            for key, _ in self._selector.select(self._resume_reads()):
                with self._lock:
                    if key.fileobj.fileno() >= 0:
                        key.data(key.fileobj)
        self._selector.close()
        self._wakeup_reader.close()

    def _resume_reads(self):
        """Watches the sockets whose rate limit or delay has ended. Returns the seconds until the next one, or None."""
        with self._lock:
            now = time.monotonic()
            for sock in [sock for sock, due in self._next_read.items() if due <= now]:
                del self._next_read[sock]
                if sock in self._peers:
                    self._watch(sock)
            return min((due - now for due in self._next_read.values()), default=None)

    def _on_wakeup(self, reader):
        reader.recv(64)
        for sock in self._peers:
            self._watch(sock)

    def _watch(self, sock):
        try:
            self._selector.register(sock, selectors.EVENT_READ, self._forward)
        except KeyError:
            pass  # Already registered.

    def _connect(self, listener):
        client, _ = listener.accept()
        if self._cut:
            return reset(client)
        try:
            server = socket.create_connection((self._host, next(self._targets)), source_address=self._source)
        except OSError:
            return reset(client)
        self.connections += 1
        for sock, peer in ((client, server), (server, client)):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._peers[sock] = peer
            self._watch(sock)
        return None

    def _forward(self, sock):
        if self._held or sock in self._held_sockets:
            return self._selector.unregister(sock)  # The data stays in the kernel's buffer until release().
        if self._delay and sock not in self._delayed_sockets:
            self._delayed_sockets.add(sock)
            self._next_read[sock] = time.monotonic() + self._delay
            return self._selector.unregister(sock)
        self._delayed_sockets.discard(sock)
        try:
            if self._restarting and sock.recv(6, socket.MSG_PEEK) in (b"P", b"POST /"):
                return self._drop(sock)
            data = sock.recv(1 << 16 if self._rate else 1 << 18)
            if data:
                self._send(sock, data)
                if self._rate:
                    self._selector.unregister(sock)
                    self._next_read[sock] = time.monotonic() + len(data) / self._rate
                return None
        except OSError:
            pass
        return self._drop(sock)

    def _send(self, source, data):
        self._peers[source].sendall(data)

    def _drop(self, sock):
        for end in (sock, self._peers.get(sock)):
            if self._peers.pop(end, None) is not None:
                try:
                    self._selector.unregister(end)
                except KeyError:
                    pass
                reset(end)

    def _drop_all(self):
        with self._lock:
            for sock in list(self._peers):
                self._drop(sock)
