"""Raw HTTP/2 frames (RFC 9113), and a client and an upstream that send exactly the frames that a test specifies."""

import collections
import contextlib
import socket
import struct
import threading

import hpack

from .client import Response
from .http import ProtocolError, SocketReader, as_bytes, close_quietly
from .ports import listen
from .waiting import DEFAULT_TIMEOUT, wait_until

PREFACE = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n"
MAX_PAYLOAD = 16384
MAX_INT31 = (1 << 31) - 1  # The largest stream ID and the largest window.

# Frame types and flags (section 6), settings (section 6.5.2) and error codes (section 7).
DATA, HEADERS, PRIORITY, RST_STREAM, SETTINGS, PUSH_PROMISE, PING, GOAWAY, WINDOW_UPDATE, CONTINUATION = range(10)
END_STREAM, ACK, END_HEADERS, PADDED, HAS_PRIORITY = 0x1, 0x1, 0x4, 0x8, 0x20
HEADER_TABLE_SIZE, ENABLE_PUSH, MAX_CONCURRENT_STREAMS, INITIAL_WINDOW_SIZE, MAX_FRAME_SIZE = range(1, 6)
(NO_ERROR, PROTOCOL_ERROR, INTERNAL_ERROR, FLOW_CONTROL_ERROR, SETTINGS_TIMEOUT, STREAM_CLOSED, FRAME_SIZE_ERROR,
 REFUSED_STREAM, CANCEL, COMPRESSION_ERROR, CONNECT_ERROR, ENHANCE_YOUR_CALM) = range(12)


def frame(kind, flags=0, stream=0, payload=b""):
    return len(payload).to_bytes(3, "big") + struct.pack(">BBI", kind, flags, stream) + payload


def encode(fields):
    """Returns a field block that does not use the dynamic table, and so is valid on any connection."""
    literals = [hpack.NeverIndexedHeaderTuple(as_bytes(name), as_bytes(value)) for name, value in fields]
    return hpack.Encoder().encode(literals, huffman=False)


def repeated_field(name, value, count, is_indexed=False):
    """Returns a field block with `count` copies of a field, each of which is a one-byte reference to the newest entry
    of the dynamic table. The first copy creates that entry, unless `is_indexed` says that an earlier block has."""
    reference = bytes([0x80 | 62])
    first = reference if is_indexed else hpack.Encoder().encode([(name, value)], huffman=False)
    return first + reference * (count - 1)


def headers(stream, fields, end=True):
    """Returns a HEADERS frame and any CONTINUATION frames. `fields` is a list of pairs or an encoded field block."""
    block = fields if isinstance(fields, bytes) else encode(fields)
    parts = [block[start:start + MAX_PAYLOAD] for start in range(0, len(block) or 1, MAX_PAYLOAD)]
    flags = [END_STREAM if end else 0] + [0] * (len(parts) - 1)
    flags[-1] |= END_HEADERS
    return b"".join(frame(CONTINUATION if n else HEADERS, flags[n], stream, part) for n, part in enumerate(parts))


def data(stream, payload, end=True):
    return frame(DATA, END_STREAM if end else 0, stream, payload)


def rst_stream(stream, code=CANCEL):
    return frame(RST_STREAM, 0, stream, struct.pack(">I", code))


def settings(*pairs):
    return frame(SETTINGS, 0, 0, b"".join(struct.pack(">HI", *pair) for pair in pairs))


def goaway(last_stream, code=NO_ERROR):
    return frame(GOAWAY, 0, 0, struct.pack(">II", last_stream, code))


def window_update(stream, increment):
    return frame(WINDOW_UPDATE, 0, stream, struct.pack(">I", increment))


def request_fields(method="GET", path="/", *fields):
    return [(":method", method), (":scheme", "http"), (":authority", "api.example.com"), (":path", path), *fields]


def keyed_post(stream, key):
    """Returns the frames of the request that HttpEndpoint.post(key) sends over HTTP/1.1."""
    fields = request_fields("POST", "/pay", ("idempotency-key", key), ("content-type", "application/json"))
    return headers(stream, fields, end=False) + data(stream, b'{"amount":100}')


class Stream:
    """What was received on one stream. `heads` holds a list of (name, value) strings for each field block, and `reset`
    the error code of the first RST_STREAM frame."""

    def __init__(self, number=0):
        self.id = number
        self.heads = []
        self.body = b""
        self.ended = False
        self.reset = None
        self.window_increments = 0

    @property
    def finished(self):
        return self.ended or self.reset is not None

    def response(self):
        """Returns the final response. Raises AssertionError if it is incomplete."""
        assert self.ended, f"the response is incomplete: {self}"
        (_, status), *fields = next(head for head in self.heads if int(head[0][1]) >= 200)
        lines = [f"HTTP/2 {status}", *(f"{name}: {value}" for name, value in fields), "", ""]
        response = Response("\r\n".join(lines).encode("latin-1"))
        response.body = self.body
        return response

    def __repr__(self):
        return f"<stream {self.id}: {self.heads} {self.body[:200]!r} ended={self.ended} reset={self.reset}>"


class FrameConnection:
    """One end of a connection. It acknowledges SETTINGS and PING frames, and sends nothing else by itself.

    `goaways` lists (last stream ID, error code) pairs, and `pongs` the payloads of PING acknowledgments."""

    def __init__(self, sock):
        self.sock = sock
        self.input = SocketReader(sock)
        self.streams, self.settings = {}, None
        self.goaways, self.pongs = [], []
        self.settings_acks = 0
        self.closed = False
        self._decoder = hpack.Decoder(max_header_list_size=1 << 24)
        self._sending = threading.Lock()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()

    def close(self):
        close_quietly(self.sock)

    def send(self, *frames):
        """Sends the frames in one write. Returns False if the peer has closed the connection."""
        with self._sending, contextlib.suppress(ConnectionError):
            self.sock.sendall(b"".join(frames))
            return True
        return False

    def stream(self, number):
        return self.streams.setdefault(number, Stream(number))

    def receive(self):
        """Processes one frame. Returns the Stream if the frame ended it, and otherwise None."""
        try:
            kind, flags, number, payload = self._read_frame()
            last_flags = flags
            while kind == HEADERS and not last_flags & END_HEADERS:
                _, last_flags, _, fragment = self._read_frame()
                payload += fragment
        except (ProtocolError, ConnectionError):
            self.closed = True
            return None
        if number == 0:
            return self._on_connection_frame(kind, flags, payload)
        stream = self.stream(number)
        if kind == HEADERS:
            fields = self._decoder.decode(payload[5:] if flags & HAS_PRIORITY else payload, raw=True)
            stream.heads.append([(bytes(name).decode(), bytes(value).decode("latin-1")) for name, value in fields])
        elif kind == DATA:
            stream.body += payload
        elif kind == WINDOW_UPDATE:
            stream.window_increments += int.from_bytes(payload, "big")
        elif kind == RST_STREAM and stream.reset is None:
            stream.reset = int.from_bytes(payload, "big")
        if kind in (HEADERS, DATA) and flags & END_STREAM:
            stream.ended = True
            return stream
        return None

    def _read_frame(self):
        length = int.from_bytes(self.input.read_exactly(3), "big")
        assert length <= MAX_PAYLOAD, f"received a frame of {length} bytes"
        return (*struct.unpack(">BBI", self.input.read_exactly(6)), self.input.read_exactly(length))

    def _on_connection_frame(self, kind, flags, payload):
        if kind == SETTINGS and flags & ACK:
            self.settings_acks += 1
        elif kind == SETTINGS:
            self.settings = {**(self.settings or {}), **dict(struct.iter_unpack(">HI", payload))}
            self.send(frame(SETTINGS, ACK))
        elif kind == PING and flags & ACK:
            self.pongs.append(payload)
        elif kind == PING:
            self.send(frame(PING, ACK, 0, payload))
        elif kind == GOAWAY:
            self.goaways.append(struct.unpack(">II", payload[:8]))


class FrameClient(FrameConnection):
    """A client connection. The constructor exchanges prefaces, with `initial` as the client's settings, unless
    `handshake` is False. `tls` is an optional SSLContext, and `source` the client's loopback address."""

    def __init__(self, port, *initial, handshake=True, tls=None, source=None):
        sock = socket.create_connection(("127.0.0.1", port), DEFAULT_TIMEOUT, source and (source, 0))
        sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        super().__init__(tls.wrap_socket(sock, server_hostname="localhost") if tls else sock)
        if handshake:
            self.send(PREFACE, settings(*initial))
            self.wait(lambda: self.settings is not None and self.settings_acks)
            assert not self.closed, "the connection was closed during the handshake"

    def wait(self, condition=lambda: False):
        """Receives frames until `condition()` is true or the connection is closed."""
        while not (self.closed or condition()):
            self.receive()

    def finish(self, number):
        """Waits until the stream ends or is reset, or the connection is closed. Returns the Stream."""
        self.wait(lambda: self.stream(number).finished)
        return self.stream(number)

    def ping(self):
        """Returns whether the server acknowledges a PING, which shows that it has processed all earlier frames."""
        payload = b"%8d" % len(self.pongs)
        self.send(frame(PING, 0, 0, payload))
        self.wait(lambda: payload in self.pongs)
        return payload in self.pongs


class FrameUpstream:
    """A cleartext upstream with `initial` as its settings. It never sends WINDOW_UPDATE.

    A script is a function of the FrameConnection and the stream ID that is called after the end of a request.
    `scripts` queues one script per request, and `default` handles all later requests. `requests` lists the Streams."""

    def __init__(self, *initial):
        self._listener = listen()
        self.port = self._listener.getsockname()[1]
        self._initial = initial
        self.scripts = collections.deque()
        self.default = self.created
        self.connections, self.requests = [], []
        threading.Thread(target=self._accept, daemon=True).start()

    @staticmethod
    def created(connection, stream):
        connection.send(headers(stream, [(":status", "201")], end=False), data(stream, b"created"))

    def wait_for(self, count):
        wait_until(lambda: len(self.requests) >= count, f"the upstream has received {count} requests")

    def stop(self):
        close_quietly(self._listener)
        for connection in self.connections:
            connection.close()

    def _accept(self):
        with contextlib.suppress(OSError):
            while True:
                connection = FrameConnection(self._listener.accept()[0])
                connection.sock.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                self.connections.append(connection)
                threading.Thread(target=self._serve, args=(connection,), daemon=True).start()

    def _serve(self, connection):
        with connection, contextlib.suppress(OSError, ProtocolError):
            assert connection.input.read_exactly(len(PREFACE)) == PREFACE
            connection.send(settings(*self._initial))
            while not connection.closed:
                if stream := connection.receive():
                    script = self.scripts.popleft() if self.scripts else self.default
                    self.requests.append(stream)
                    script(connection, stream.id)
