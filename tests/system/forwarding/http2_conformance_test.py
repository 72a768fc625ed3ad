"""Tests the listener against the requirements of RFC 9113 and RFC 7541 for frames, streams and fields. The name of each
case starts with its section of RFC 9113 or, after "HPACK", of RFC 7541."""

import contextlib
import ssl
import struct

import hpack

from tests.harness.frames import (ACK, COMPRESSION_ERROR, CONTINUATION, DATA, ENABLE_PUSH, END_HEADERS, END_STREAM,
                                  FLOW_CONTROL_ERROR, FRAME_SIZE_ERROR, GOAWAY, HAS_PRIORITY, HEADER_TABLE_SIZE,
                                  HEADERS, INITIAL_WINDOW_SIZE, MAX_CONCURRENT_STREAMS, MAX_FRAME_SIZE, MAX_INT31,
                                  MAX_PAYLOAD, PADDED, PING, PREFACE, PRIORITY, PROTOCOL_ERROR, PUSH_PROMISE,
                                  REFUSED_STREAM, RST_STREAM, SETTINGS, STREAM_CLOSED, WINDOW_UPDATE, FrameClient, data,
                                  encode, frame, goaway, headers, request_fields, rst_stream, settings, window_update)
from tests.harness.http import response_bytes
from tests.harness.ports import free_port
from tests.harness.tls_case import TlsCase
from tests.harness.upstream import Gate

BODY = b"hello"
FIELDS = request_fields()
BLOCK = encode(FIELDS)
WHOLE = END_STREAM | END_HEADERS
UNKNOWN_TYPE = 0xFA

GET = headers(1, FIELDS)
OPEN = headers(1, request_fields("POST"), end=False)
HALF_CLOSED = headers(1, request_fields("GET", "/hold"))  # The upstream never responds to this path.
UNFINISHED = frame(HEADERS, END_STREAM, 1, BLOCK[:5])
REST = frame(CONTINUATION, END_HEADERS, 1, BLOCK[5:])


def priority(stream, parent=0):
    return frame(PRIORITY, 0, stream, struct.pack(">IB", parent, 15))


def get_with(*fields):
    return headers(1, [*FIELDS, *fields])


def get_without(name, *fields):
    return headers(1, [*(field for field in FIELDS if field[0] != name), *fields])


# Frames after which stream 1 must receive the upstream's response.
VALID = {
    "4.1 undefined flags": frame(HEADERS, WHOLE | 0x52, 1, BLOCK),
    "4.1 reserved bit": frame(HEADERS, WHOLE, 1 | 1 << 31, BLOCK),
    "4.2 largest DATA": OPEN + data(1, bytes(MAX_PAYLOAD)),
    "5.1 WINDOW_UPDATE and PRIORITY when half-closed": GET + window_update(1, 1) + priority(1),
    "5.5 unknown frame type": frame(UNKNOWN_TYPE, 0, 0, bytes(8)) + OPEN + frame(UNKNOWN_TYPE, 0, 1) + data(1, b""),
    "6.1 padded and empty DATA": OPEN + data(1, b"", False) + frame(DATA, END_STREAM | PADDED, 1, b"\x04ab" + bytes(4)),
    "6.2 padded HEADERS": frame(HEADERS, WHOLE | PADDED, 1, b"\x04" + BLOCK + bytes(4)),
    "6.2 HEADERS with a priority": frame(HEADERS, WHOLE | HAS_PRIORITY, 1, struct.pack(">IB", 1 << 31, 255) + BLOCK),
    "6.3 PRIORITY does not open a stream": priority(1) + priority(3, 1) + GET,
    "6.5.2 unknown setting": settings((0xFF, 1)) + GET,
    "6.5.2 extreme settings": settings((HEADER_TABLE_SIZE, 0), (ENABLE_PUSH, 1), (MAX_CONCURRENT_STREAMS, 0),
                                       (INITIAL_WINDOW_SIZE, MAX_INT31), (MAX_FRAME_SIZE, (1 << 24) - 1)) + GET,
    "6.8 GOAWAY with an open stream": GET + goaway(0),
    "6.10 several CONTINUATION frames": UNFINISHED + frame(CONTINUATION, 0, 1) + REST,
    "8.1 trailers": OPEN + data(1, b"a", False) + headers(1, [("x-sum", "7")]),
    "8.1 trailers after a length": headers(1, request_fields("POST", "/", ("content-length", "1")), False)
    + data(1, b"a", False) + headers(1, [("x-sum", "7")]),
    "8.2.2 te: trailers": get_with(("te", "trailers")),
    "8.3.1 host instead of :authority": get_without(":authority", ("host", "api.example.com")),
    "HPACK 5.2 Huffman coding and the dynamic table": headers(1, hpack.Encoder().encode(FIELDS + [("x-a", "b")] * 2)),
    "HPACK 6.3 two table size updates": headers(1, b"\x20\x3f\xe1\x1f" + BLOCK),
}

# error code -> frames that must cause GOAWAY with that code
CONNECTION_ERRORS = {
    PROTOCOL_ERROR: {
        "4.3 PRIORITY within a field block": UNFINISHED + priority(1) + REST,
        "4.3 HEADERS within a field block": UNFINISHED + headers(3, FIELDS),
        "5.1 DATA when idle": data(1, b"a"),
        "5.1 RST_STREAM when idle": rst_stream(1),
        "5.1 WINDOW_UPDATE when idle": window_update(1, 1),
        "5.1 CONTINUATION when idle": frame(CONTINUATION, END_HEADERS, 1, BLOCK),
        "5.1.1 even stream ID": headers(2, FIELDS),
        "5.1.1 decreasing stream ID": headers(5, FIELDS) + headers(3, FIELDS),
        "5.5 unknown frame type within a field block": UNFINISHED + frame(UNKNOWN_TYPE, 0, 1) + REST,
        "6.1 DATA on stream 0": data(0, b"a"),
        "6.1 excess padding": OPEN + frame(DATA, END_STREAM | PADDED, 1, b"\x06abcd"),
        "6.2 HEADERS on stream 0": headers(0, FIELDS),
        "6.2 excess padding": frame(HEADERS, WHOLE | PADDED, 1, bytes([len(BLOCK) + 1]) + BLOCK),
        "6.3 PRIORITY on stream 0": priority(0, 1),
        "6.4 RST_STREAM on stream 0": rst_stream(0),
        "6.5 SETTINGS on a stream": frame(SETTINGS, 0, 1),
        "6.5.2 invalid ENABLE_PUSH": settings((ENABLE_PUSH, 2)),
        "6.5.2 MAX_FRAME_SIZE too small": settings((MAX_FRAME_SIZE, MAX_PAYLOAD - 1)),
        "6.5.2 MAX_FRAME_SIZE too large": settings((MAX_FRAME_SIZE, 1 << 24)),
        "6.7 PING on a stream": frame(PING, 0, 1, bytes(8)),
        "6.8 GOAWAY on a stream": frame(GOAWAY, 0, 1, bytes(8)),
        "6.9 increment 0 for the connection": window_update(0, 0),
        "6.10 CONTINUATION on stream 0": UNFINISHED + frame(CONTINUATION, END_HEADERS, 0, BLOCK[5:]),
        "6.10 CONTINUATION after END_HEADERS": OPEN + REST,
        "6.10 CONTINUATION after DATA": OPEN + data(1, b"a", False) + REST,
        "6.10 DATA within a field block": UNFINISHED + data(1, b"a"),
        "8.4 PUSH_PROMISE": OPEN + frame(PUSH_PROMISE, END_HEADERS, 1, struct.pack(">I", 2) + BLOCK),
    },
    FRAME_SIZE_ERROR: {
        "4.2 oversized HEADERS": frame(HEADERS, WHOLE, 1, encode([*FIELDS, ("x-a", "v" * MAX_PAYLOAD)])),
        "6.4 short RST_STREAM": OPEN + frame(RST_STREAM, 0, 1, bytes(3)),
        "6.5 acknowledgment with a payload": frame(SETTINGS, ACK, 0, bytes(6)),
        "6.5 partial setting": frame(SETTINGS, 0, 0, bytes(3)),
        "6.7 short PING": frame(PING, 0, 0, bytes(6)),
        "6.9 short WINDOW_UPDATE": frame(WINDOW_UPDATE, 0, 0, bytes(3)),
    },
    FLOW_CONTROL_ERROR: {
        "6.5.2 INITIAL_WINDOW_SIZE too large": settings((INITIAL_WINDOW_SIZE, MAX_INT31 + 1)),
        "6.9.1 connection window overflow": window_update(0, MAX_INT31),
    },
    COMPRESSION_ERROR: {
        "4.3 truncated field block": headers(1, b"\x40"),
        "HPACK 2.3.3 index beyond the tables": headers(1, BLOCK + b"\xc6"),
        "HPACK 2.3.3 name index beyond the tables": headers(1, BLOCK + b"\x7f\x07\x00"),
        "HPACK 4.2 table size update after a field": headers(1, BLOCK + b"\x21"),
        "HPACK 5.1 integer overflow": headers(1, BLOCK + b"\xff" * 12 + b"\x01"),
        "HPACK 5.2 Huffman padding longer than 7 bits": headers(1, BLOCK + b"\x00\x01x\x82\x1f\xff"),
        "HPACK 5.2 Huffman padding with zeros": headers(1, BLOCK + b"\x00\x01x\x81\x18"),
        "HPACK 5.2 Huffman EOS symbol": headers(1, BLOCK + b"\x00\x01x\x84\xff\xff\xff\xff"),
        "HPACK 6.1 index 0": headers(1, BLOCK + b"\x80"),
        "HPACK 6.3 table size above the limit": headers(1, b"\x3f\xe1\xff\x7f" + BLOCK),
    },
}

# error code -> frames that must cause RST_STREAM on stream 1 or GOAWAY (section 5.4.1) with that code
STREAM_ERRORS = {
    STREAM_CLOSED: {
        "5.1 DATA when half-closed": HALF_CLOSED + data(1, b"a"),
        "5.1 HEADERS when half-closed": HALF_CLOSED + GET,
        "5.1 DATA after RST_STREAM": OPEN + rst_stream(1) + data(1, b"a"),
        "5.1 HEADERS after RST_STREAM": OPEN + rst_stream(1) + GET,
    },
    FRAME_SIZE_ERROR: {
        "4.2 oversized DATA": OPEN + data(1, bytes(MAX_PAYLOAD + 1)),
        "6.3 short PRIORITY": OPEN + frame(PRIORITY, 0, 1, bytes(4)),
    },
    FLOW_CONTROL_ERROR: {
        "6.9.1 stream window overflow": OPEN + window_update(1, MAX_INT31),
        "6.9.2 overflow by SETTINGS": OPEN + window_update(1, 1) + settings((INITIAL_WINDOW_SIZE, MAX_INT31)),
    },
    PROTOCOL_ERROR: {
        # RFC 7540, section 5.3.1 defines the priority scheme.
        "5.3.2 HEADERS that depend on their stream": frame(HEADERS, WHOLE | HAS_PRIORITY, 1, b"\0\0\0\1\0" + BLOCK),
        "5.3.2 PRIORITY that depends on its stream": priority(1, 1),
        "6.9 increment 0 for a stream": OPEN + window_update(1, 0),
        "8.1 trailers without END_STREAM": OPEN + data(1, b"a", False) + headers(1, [("x-sum", "7")], False),
        "8.1 pseudo-header field in trailers": OPEN + data(1, b"a", False) + headers(1, [(":method", "POST")]),
        "8.1.1 wrong content-length": headers(1, request_fields("POST", "/", ("content-length", "1")), False)
        + data(1, b"test"),
        "8.2.1 uppercase name": get_with(("X-Field", "a")),
        **{f"8.2.2 {name}": get_with((name, value)) for name, value in (
            ("connection", "keep-alive"), ("keep-alive", "timeout=5"), ("proxy-connection", "close"),
            ("transfer-encoding", "chunked"), ("upgrade", "websocket"), ("te", "trailers, deflate"))},
        "8.3 unknown pseudo-header field": get_with((":test", "a")),
        "8.3 :status in a request": get_with((":status", "200")),
        "8.3 pseudo-header field after a regular field": headers(1, [("x-field", "a"), *FIELDS]),
        **{f"8.3 repeated {name}": get_with((name, value)) for name, value in FIELDS},
        **{f"8.3.1 no {name}": get_without(name) for name, _ in FIELDS},
        "8.3.1 empty :path": get_without(":path", (":path", "")),
        "8.5 CONNECT with :path": headers(1, request_fields("CONNECT")),
    },
}


class Conformance(TlsCase):
    def setUp(self):
        super().setUp()
        self.gate = Gate()
        self.app = self.upstream(self.respond)
        self.http2_port, (self.tls_port, listener) = free_port(), self.listener()
        listeners = [listener, {"bind": f"127.0.0.1:{self.http2_port}", "protocols": ["http2"]}]
        self.port = self.proxy(self.config(self.app, server={"listeners": listeners})).port

    def tearDown(self):
        self.gate.set()
        super().tearDown()

    def respond(self, request):
        if request.target == "/hold":
            self.gate.wait()
        return response_bytes(200, BODY)

    def assert_connection_error(self, client, *codes):
        """Asserts that the server sends GOAWAY before it would answer a PING, and then closes the connection."""
        self.assertFalse(client.ping() and client.ping(), "the connection is still usable")
        self.assertEqual(len(client.goaways), 1)
        self.assertIn(client.goaways[0][1], codes)

    def assert_stream_error(self, client, stream, *codes):
        # The second PING is necessary because a server may send an acknowledgment ahead of other frames.
        if client.ping() and client.ping():
            self.assertIn(client.stream(stream).reset, codes)
        else:
            self.assert_connection_error(client, *codes)

    def test_valid_frames(self):
        for name, frames in VALID.items():
            with self.subTest(name), FrameClient(self.port) as client:
                client.send(frames)
                response = client.finish(1).response()
                self.assertEqual((response.status, response.body), (200, BODY))

    def test_connection_errors(self):
        for code, cases in CONNECTION_ERRORS.items():
            for name, frames in cases.items():
                with self.subTest(name), FrameClient(self.port) as client:
                    client.send(frames)
                    self.assert_connection_error(client, code)

    def test_stream_errors(self):
        for code, cases in STREAM_ERRORS.items():
            for name, frames in cases.items():
                with self.subTest(name), FrameClient(self.port) as client:
                    client.send(frames)
                    self.assert_stream_error(client, 1, code)

    def test_frames_on_a_closed_stream(self):
        """Section 5.1. WINDOW_UPDATE, RST_STREAM and PRIORITY can cross the end of the response."""
        for name, frames in (("DATA", data(1, b"a")), ("HEADERS", GET)):
            with self.subTest(name), FrameClient(self.port) as client:
                client.send(GET)
                client.finish(1)
                client.send(window_update(1, 1), priority(1), rst_stream(1))
                self.assertTrue(client.ping())
                client.send(frames)
                self.assert_stream_error(client, 1, STREAM_CLOSED)
        self.assertEqual(self.app.hits(), 2)

    def test_invalid_preface(self):
        """Section 3.4. The server may omit GOAWAY if the client is not using HTTP/2."""
        tls = self.context()
        tls.set_alpn_protocols(["h2"])
        invalid = b"INVALID CONNECTION PREFACE\r\n\r\n"
        for port, context, preface in ((self.tls_port, tls, invalid), (self.port, None, PREFACE[:-4] + b"\n\n\n\n"),
                                       (self.port, None, PREFACE + frame(PING, 0, 0, bytes(8))),
                                       (self.http2_port, None, invalid)):
            with self.subTest(preface), FrameClient(port, handshake=False, tls=context) as client:
                client.send(preface, settings(), GET)
                with contextlib.suppress(ssl.SSLEOFError):
                    client.wait()
                self.assertLessEqual({code for _, code in client.goaways}, {PROTOCOL_ERROR})
        self.assertEqual(self.app.hits(), 0)

    def test_request_sent_one_byte_at_a_time(self):
        with FrameClient(self.port, handshake=False) as client:
            for byte in PREFACE + settings() + GET:
                client.send(bytes([byte]))
            self.assertEqual(client.finish(1).response().body, BODY)

    def test_settings_and_ping_are_acknowledged(self):
        """Sections 6.5.3 and 6.7. An acknowledgment is not acknowledged, and unknown error codes are not special."""
        with FrameClient(self.port) as client:
            client.send(settings((ENABLE_PUSH, 0)), frame(PING, ACK, 0, b"ignored."), frame(PING, 0x16, 0, b"answered"),
                        OPEN, rst_stream(1, 0xFF))
            self.assertTrue(client.ping() and client.ping())
            self.assertEqual((client.settings_acks, client.pongs[:-2]), (2, [b"answered"]))
            self.assertIsNone(client.stream(1).reset)  # Section 5.4.2

    def test_stream_above_the_concurrency_limit(self):
        """Section 5.1.2."""
        with FrameClient(self.port, (INITIAL_WINDOW_SIZE, 0)) as client:
            self.assertEqual(client.settings[MAX_CONCURRENT_STREAMS], 128)
            client.send(*(headers(stream, FIELDS) for stream in range(1, 257, 2)))
            self.assertTrue(client.ping() and client.ping())
            self.assertEqual({stream.reset for stream in client.streams.values()} - {None}, set())
            client.send(headers(257, FIELDS))
            self.assert_stream_error(client, 257, PROTOCOL_ERROR, REFUSED_STREAM)

    def test_response_follows_the_stream_window(self):
        """Sections 6.5.3, 6.9.1 and 6.9.2. The last value of a setting applies, and a window can become negative."""
        with FrameClient(self.port, (INITIAL_WINDOW_SIZE, 100), (INITIAL_WINDOW_SIZE, 0)) as client:
            stream = client.stream(1)
            for frames, size in ((GET, 0), (settings((INITIAL_WINDOW_SIZE, 1)), 1), (window_update(1, 1), 2),
                                 (settings((INITIAL_WINDOW_SIZE, 0)) + window_update(1, 1), 2),
                                 (window_update(1, 1), 3), (window_update(1, 2), 5)):
                client.send(frames)
                client.wait(lambda: stream.heads and len(stream.body) >= size)
                self.assertTrue(client.ping())
                self.assertEqual(stream.body, BODY[:size])
            client.send(window_update(1, 1))
            self.assertTrue(client.finish(1).ended)

    def test_response_follows_the_connection_window(self):
        """Section 6.9.1. The initial connection window is 65,535 bytes."""
        self.app.respond_with(response_bytes(200, bytes(70_000)))
        with FrameClient(self.port, (INITIAL_WINDOW_SIZE, MAX_INT31)) as client:
            client.send(GET)
            client.wait(lambda: len(client.stream(1).body) >= 65_535)
            self.assertTrue(client.ping())
            self.assertEqual(len(client.stream(1).body), 65_535)
            client.send(window_update(0, 10_000))
            self.assertEqual(len(client.finish(1).response().body), 70_000)
