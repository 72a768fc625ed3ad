"""A relay that records the transactions between a PostgreSQL client and server. The connection must not use TLS.

See "Message Formats" in the PostgreSQL manual."""

import collections
import contextlib
import socket
import struct
import threading

from .http import close_quietly
from .ports import listen


class Transaction:
    """`sent` holds the bodies of the client's Bind and Query messages. `notices` holds the text of each notice."""

    def __init__(self):
        self.sent, self.notices = b"", []


class TransactionRecorder:
    """Forwards connections from `port` to `address`, and appends each finished Transaction to `transactions`."""

    def __init__(self, address):
        self._address = address
        self._listener = listen()
        self.port = self._listener.getsockname()[1]
        self.transactions = []
        threading.Thread(target=self._accept, daemon=True).start()

    def stop(self):
        close_quietly(self._listener)

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                client, _ = self._listener.accept()
                server = socket.create_connection(self._address)
                for sock in (client, server):
                    sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                # Each ReadyForQuery message answers one entry. The first entry stands for the startup message.
                unanswered = collections.deque([b""])
                for direction in (self._from_client, self._from_server):
                    threading.Thread(target=direction, args=(client, server, unanswered), daemon=True).start()

    @staticmethod
    def _from_client(client, server, unanswered):
        sent = b""
        for kind, body in _forward(client, server, startup=True):
            if kind in (b"B", b"Q"):
                sent += body
            if kind in (b"S", b"Q"):
                unanswered.append(sent)
                sent = b""

    def _from_server(self, client, server, unanswered):
        transaction = Transaction()
        for kind, body in _forward(server, client):
            if kind == b"N":
                transaction.notices += [field[1:].decode() for field in body.split(b"\0") if field.startswith(b"M")]
            elif kind == b"Z":
                transaction.sent += unanswered.popleft()
                if body == b"I":  # The session is not in a transaction block.
                    self.transactions.append(transaction)
                    transaction = Transaction()


def _forward(source, destination, startup=False):
    """Yields the (type, body) of each message before forwarding it. The startup message has no type."""
    with contextlib.suppress(OSError, struct.error), source.makefile("rb") as stream:
        while True:
            kind, length = b"" if startup else stream.read(1), stream.read(4)
            body = stream.read(struct.unpack("!I", length)[0] - 4)
            startup = False
            yield kind, body
            destination.sendall(kind + length + body)
    close_quietly(destination)
