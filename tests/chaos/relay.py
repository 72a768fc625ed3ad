"""A loopback TCP relay that simulates network failures between a proxy and its store or upstream."""

import selectors
import socket
import threading

from harness.http import reset
from harness.ports import free_port


class Relay:
    """Forwards connections from `port` to the port `target` of `host`, using one thread for all connections."""

    def __init__(self, target, host="127.0.0.1"):
        self.port, self._target = free_port(), (host, target)
        self._peers = {}
        self._held, self._cut = False, False
        self._restarting = False
        self._lock = threading.RLock()
        self._selector = selectors.DefaultSelector()
        self._wakeup_reader, self._wakeup_writer = socket.socketpair()
        self._selector.register(self._wakeup_reader, selectors.EVENT_READ, self._on_wakeup)
        self._listener = None
        self.accept()
        threading.Thread(target=self._run, daemon=True).start()

    # --- fault injection

    def hold(self):
        """Stops forwarding data until release() is called. Connections stay open."""
        self._held = True

    def release(self):
        self._held = False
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
        while True:
            for key, _ in self._selector.select():
                with self._lock:
                    if key.fileobj.fileno() >= 0:
                        key.data(key.fileobj)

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
            server = socket.create_connection(self._target)
        except OSError:
            return reset(client)
        for sock, peer in ((client, server), (server, client)):
            sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
            self._peers[sock] = peer
            self._watch(sock)
        return None

    def _forward(self, sock):
        if self._held:
            return self._selector.unregister(sock)  # The data stays in the kernel's buffer until release().
        try:
            if self._restarting and sock.recv(6, socket.MSG_PEEK) in (b"P", b"POST /"):
                return self._drop(sock)
            data = sock.recv(1 << 18)
            if data:
                self._peers[sock].sendall(data)
                return None
        except OSError:
            pass
        return self._drop(sock)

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
