"""A raw HTTP/1.1 client that exposes responses exactly as received. It can also use HTTP/2; see http2.py."""

import copy
import json
import socket

from .http import Head, ProtocolError, SocketReader, close_quietly, request_bytes, reset
from .waiting import DEFAULT_TIMEOUT

# Framing and connection headers, which a proxy may change.
FRAMING_HEADERS = {b"content-length", b"transfer-encoding", b"connection", b"keep-alive"}
REPLAY_HEADER = b"idempotent-replayed"


class Response(Head):
    """A response with its raw head and decoded body. `interim` lists the 1xx responses that preceded it."""

    def __init__(self, raw, interim=()):
        super().__init__(raw)
        version, status, *_ = self.start_line.split(b" ", 2)
        self.version = version.decode()
        self.status = int(status)
        self.interim = list(interim)
        self.body = b""
        self.trailers = []

    @property
    def replayed(self):
        return self.get("Idempotent-Replayed") == "true"

    def json(self):
        return json.loads(self.body)

    def problem(self):
        """Returns the fragment of the problem type, such as 'in-flight', or None if this is not a problem document."""
        if self.get("Content-Type") != "application/problem+json":
            return None
        return self.json()["type"].partition("#")[2]

    def without_reference(self):
        """Returns the head and body as text. The random reference is removed, because it can contain any number."""
        return (self.raw + self.body).decode("latin-1").replace(self.get("Idempotency-Reference") or "", "")

    def summary(self):
        """Returns (status, problem type fragment)."""
        return (self.status, self.problem())

    def end_to_end(self):
        """Returns the raw header lines in order, excluding FRAMING_HEADERS and Idempotent-Replayed."""
        names = ((line.partition(b":")[0].lower(), line) for line in self.lines)
        return [line for name, line in names if name not in FRAMING_HEADERS and name != REPLAY_HEADER]

    def __repr__(self):
        return f"<{self.start_line!r} {self.body[:200]!r}>"


class Connection:
    """A TCP connection to the proxy. Each socket operation times out after `seconds`. `source` is the client's
    loopback address."""

    def __init__(self, port, seconds=DEFAULT_TIMEOUT, protocol="http1", source=None):
        self.sock = socket.create_connection(("127.0.0.1", port), seconds, source and (source, 0))
        self.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        if protocol == "http2":
            from .http2 import Channel

            self.sock = Channel.connect(self.sock, seconds)
        self.input = SocketReader(self.sock)

    def multiplexed(self):
        """Returns a client for concurrent requests on this HTTP/2 connection."""
        other = copy.copy(self)
        other.sock = self.sock.dup()
        other.input = SocketReader(other.sock)
        return other

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def send(self, data):
        self.sock.sendall(data)

    def send_ignoring_errors(self, data):
        """Sends `data` to a peer that may already have closed the connection."""
        try:
            self.sock.sendall(data)
        except OSError:
            pass

    def receive_head(self):
        """Returns the next interim or final response without its body, or None if the peer closed the connection."""
        raw = self.input.read_until(b"\r\n\r\n")
        return None if raw is None else Response(raw)

    def receive(self, method="POST"):
        """Returns the next final response with its body, or None if the peer closed the connection without one.
        Raises ProtocolError if the response is truncated."""
        interim = []
        while (response := self.receive_head()) is not None and 100 <= response.status < 200:
            interim.append(response)
        if response is None:
            return None
        response.interim = interim
        try:
            self._read_body(response, method)
        except ProtocolError as error:
            error.message = response
            raise
        except ConnectionResetError:
            raise ProtocolError("connection reset while reading the body", bytes(self.input.data), response) from None
        return response

    def _read_body(self, response, method):
        if method == "HEAD" or response.status in (204, 304):
            return
        if response.all("Transfer-Encoding"):
            assert response.get("Transfer-Encoding") == "chunked", response.raw
            assert not response.all("Content-Length"), "response has both Content-Length and Transfer-Encoding"
            response.body, response.trailers = self.input.read_chunked()
        elif (length := response.get("Content-Length")) is not None:
            response.body = self.input.read_exactly(int(length))
        else:
            response.body = self.input.read_to_end()

    def request(self, method, target, fields=(), body=None):
        self.send(request_bytes(method, target, fields, body))
        return self.receive(method)

    def closed_by_peer(self):
        """Waits for the peer to close or reset the connection. Returns False if data arrives instead."""
        try:
            return not self.input.data and self.sock.recv(1) == b""
        except ConnectionResetError:
            return True

    def shutdown_send(self):
        self.sock.shutdown(socket.SHUT_WR)

    def reset(self):
        reset(self.sock)

    def close(self):
        close_quietly(self.sock)


def keyed(key, fields=()):
    """Returns the headers of a JSON request with an Idempotency-Key. `key` is sent verbatim."""
    return [("Idempotency-Key", key), ("Content-Type", "application/json"), *fields]


class HttpEndpoint:
    """Client methods for an HTTP server that listens on the loopback port `port`."""

    port = None
    timeout = DEFAULT_TIMEOUT
    protocol = "http1"

    def connect(self):
        return Connection(self.port, self.timeout, self.protocol)

    def request(self, method, target, fields=(), body=None):
        """Sends a request on a new connection and returns the response."""
        with self.connect() as connection:
            return connection.request(method, target, fields, body)

    def post(self, key, body=b'{"amount":100}', target="/pay", fields=()):
        """Sends a JSON POST, by default to the keyed route, and returns the response. `key` is sent verbatim."""
        return self.request("POST", target, keyed(key, fields), body)
