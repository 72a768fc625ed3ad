"""Opens idle PostgreSQL sessions to use up the server's connection slots."""

import socket
import struct

from .waiting import DEFAULT_TIMEOUT


class LoginError(Exception):
    """The server refused the connection. The message is the SQLSTATE code, or "closed" if there was none."""


class IdleSession:
    """Logs in with trust authentication and sends no queries. See "Message Formats" in the PostgreSQL manual."""

    def __init__(self, port, user, database):
        self._sock = socket.create_connection(("127.0.0.1", port), timeout=DEFAULT_TIMEOUT)
        parameters = b"".join(text.encode() + b"\0" for text in ("user", user, "database", database)) + b"\0"
        self._sock.sendall(struct.pack("!II", 8 + len(parameters), 196608) + parameters)
        while (kind := self._read_message()) != b"Z":
            if kind == b"E":
                self.close()
                fields = dict((field[:1], field[1:]) for field in self._body.split(b"\0") if field)
                raise LoginError(fields.get(b"C", b"").decode())

    def _read_message(self):
        kind = self._read_exactly(1)
        self._body = self._read_exactly(struct.unpack("!I", self._read_exactly(4))[0] - 4)
        return kind

    def _read_exactly(self, count):
        data = b""
        while len(data) < count:
            chunk = self._sock.recv(count - len(data))
            if not chunk:
                raise LoginError("closed")
            data += chunk
        return data

    def close(self):
        self._sock.close()


def exhaust_connections(port, user, database):
    """Opens sessions until `user` reaches the connection limit, and returns them."""
    sessions = []
    while True:
        try:
            sessions.append(IdleSession(port, user, database))
        except LoginError as error:
            if str(error) == "53300":  # too_many_connections
                return sessions
            raise
