"""Strict HTTP/1.1 parsing and formatting. Message heads are preserved byte for byte."""

import socket

protocol_errors = []  # Describes each violation of RFC 9113 that http2.py has detected in this process.


class ProtocolError(Exception):
    """A truncated or malformed message. `received` holds the partial data, and `message` the parsed head, if any."""

    def __init__(self, reason, received=b"", message=None):
        super().__init__(reason)
        self.received = received
        self.message = message


class Head:
    """The raw start line and header lines of a message."""

    def __init__(self, raw):
        self.raw = raw
        self.start_line, *self.lines = raw[:-4].split(b"\r\n")

    def pairs(self):
        """Returns (name, value) pairs as bytes, in their original order and case. Values are trimmed."""
        split = (line.partition(b":") for line in self.lines)
        return [(name, value.strip(b" \t")) for name, _, value in split]

    def all(self, name):
        lower_name = name.lower().encode()
        return [value.decode("latin-1") for field, value in self.pairs() if field.lower() == lower_name]

    def get(self, name):
        """Returns the header's value, or None if it is absent. Raises AssertionError if the header is repeated."""
        values = self.all(name)
        if len(values) > 1:
            raise AssertionError(f"{name} occurs {len(values)} times")
        return values[0] if values else None


class SocketReader:
    """A buffered socket reader. `data` holds the bytes that have been received but not consumed."""

    def __init__(self, sock):
        self.sock = sock
        self.data = bytearray()

    def fill(self):
        """Reads once from the socket into the buffer. Returns False at EOF."""
        chunk = self.sock.recv(1 << 18)
        self.data += chunk
        return bool(chunk)

    def consume(self, count):
        data = bytes(self.data[:count])
        del self.data[:count]
        return data

    def read_until(self, delimiter):
        """Returns the data up to and including `delimiter`, or None if EOF occurs before any data."""
        start = 0
        while (index := self.data.find(delimiter, start)) < 0:
            start = max(0, len(self.data) - len(delimiter) + 1)
            if not self.fill():
                if not self.data:
                    return None
                raise ProtocolError("unexpected EOF in a head or chunk line", bytes(self.data))
        return self.consume(index + len(delimiter))

    def read_exactly(self, count, received=b""):
        while len(self.data) < count:
            if not self.fill():
                raise ProtocolError("unexpected EOF in the body", received + bytes(self.data))
        return self.consume(count)

    def read_to_end(self):
        while self.fill():
            pass
        return self.consume(len(self.data))

    def read_chunked(self):
        """Reads a chunked body and returns (decoded body, trailer lines)."""
        body = bytearray()
        try:
            return self._read_chunks(body)
        except ConnectionResetError:
            raise ProtocolError("connection reset while reading the body", bytes(body)) from None

    def _read_chunks(self, body):
        while True:
            line = self.read_until(b"\r\n")
            if line is None:
                raise ProtocolError("unexpected EOF between chunks", bytes(body))
            size = int(line[:-2].split(b";")[0], 16)
            if size == 0:
                break
            body += self.read_exactly(size, bytes(body))
            if self.read_exactly(2, bytes(body)) != b"\r\n":
                raise ProtocolError("no CRLF after a chunk", bytes(body))
        trailers = []
        while (line := self.read_until(b"\r\n")) != b"\r\n":
            if line is None:
                raise ProtocolError("unexpected EOF in the trailers", bytes(body))
            trailers.append(line[:-2])
        return bytes(body), trailers


def request_bytes(method, target, fields=(), body=None, host="api.example.com"):
    """Formats an HTTP/1.1 request. `fields` holds (name, value) pairs. Adds Content-Length unless `body` is None."""
    lines = [f"{method} {target} HTTP/1.1".encode("latin-1"), f"Host: {host}".encode()]
    lines += [name.encode("latin-1") + b": " + as_bytes(value) for name, value in fields]
    if body is not None:
        lines.append(b"Content-Length: %d" % len(body))
    return b"\r\n".join(lines) + b"\r\n\r\n" + (body or b"")


def response_bytes(status=201, body=b"", fields=(), reason="Whatever"):
    """Formats an HTTP/1.1 response. Adds Content-Length unless the status is 204 or 304."""
    lines = [f"HTTP/1.1 {status} {reason}".encode()]
    lines += [name.encode("latin-1") + b": " + as_bytes(value) for name, value in fields]
    if status not in (204, 304):
        lines.append(b"Content-Length: %d" % len(body))
    return b"\r\n".join(lines) + b"\r\n\r\n" + body


def as_bytes(value):
    return value if isinstance(value, bytes) else str(value).encode("latin-1")


def close_quietly(sock):
    try:
        sock.shutdown(socket.SHUT_RDWR)
    except OSError:
        pass
    sock.close()


def reset(sock):
    """Closes the socket with a TCP reset, discarding any buffered data."""
    import struct

    sock.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
    sock.close()
