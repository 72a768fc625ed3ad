"""Tests that hostile HTTP/2 clients and upstreams get a stream or connection error, use bounded memory, and do not
disturb other clients."""

import itertools
import socket

import pytest
import h2.config
import h2.connection
import h2.events
import hpack

from tests.harness.cases import SystemCase, merge_config
from tests.harness.frames import (CONTINUATION, END_HEADERS, END_STREAM, ENHANCE_YOUR_CALM, FLOW_CONTROL_ERROR, HEADERS,
                                  INITIAL_WINDOW_SIZE, MAX_CONCURRENT_STREAMS, MAX_INT31, MAX_PAYLOAD, NO_ERROR, PING,
                                  PREFACE, PROTOCOL_ERROR, PUSH_PROMISE, REFUSED_STREAM, FrameClient, FrameUpstream,
                                  data, encode, frame, headers, keyed_post, request_fields, rst_stream, settings,
                                  window_update)
from tests.harness.http import ProtocolError, response_bytes
from tests.harness.proxy import is_sanitized_build
from tests.harness.upstream import Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

MIB = 1 << 20
MAX_MEMORY_GROWTH = 16 * MIB
MAX_FLOOD_BYTES = 32 * MIB  # More than the socket buffers hold.
SMUGGLED = "GET /smuggled HTTP/1.1\r\nHost: a\r\n\r\n"


def hpack_bomb(name, value, count=MAX_PAYLOAD):
    """Returns a field block that adds a field to the dynamic table and repeats it with one byte per repetition."""
    first_dynamic_entry = bytes([0x80 | 62])
    return hpack.Encoder().encode([(name, value)], huffman=False) + first_dynamic_entry * count


def flood(connection, chunks):
    """Sends the chunks without reading, until the peer closes the connection or MAX_FLOOD_BYTES have been sent."""
    sent = 0
    for chunk in chunks:
        sent += len(chunk)
        if sent > MAX_FLOOD_BYTES or not connection.send(chunk):
            return


class H2Client:
    """A python3-h2 client that validates everything it receives and nothing that it sends."""

    def __init__(self, port):
        self.sock = socket.create_connection(("127.0.0.1", port), timeout=DEFAULT_TIMEOUT)
        self._h2 = h2.connection.H2Connection(h2.config.H2Configuration(
            validate_outbound_headers=False, normalize_outbound_headers=False))
        self._h2.initiate_connection()

    def request(self, fields, parts=(), trailers=None):
        """Sends a request in one write. Returns the status of the response or the name of the error code."""
        stream = self._h2.get_next_available_stream_id()
        self._h2.send_headers(stream, fields, end_stream=not parts)
        for number, part in enumerate(parts, 1):
            self._h2.send_data(stream, part.encode(), end_stream=number == len(parts) and not trailers)
        if trailers:
            self._h2.send_headers(stream, trailers, end_stream=True)
        while True:
            self.sock.sendall(self._h2.data_to_send())
            received = self.sock.recv(1 << 16)
            assert received, "the connection was closed without GOAWAY"
            for event in self._h2.receive_data(received):
                if isinstance(event, h2.events.ConnectionTerminated):
                    return f"GOAWAY {event.error_code.name}"
                if isinstance(event, h2.events.ResponseReceived) and event.stream_id == stream:
                    return int(dict(event.headers)[b":status"])
                if isinstance(event, h2.events.StreamReset) and event.stream_id == stream:
                    return event.error_code.name


class HostileCase(SystemCase):
    def start(self, upstream, app=None, **server):
        """Starts a proxy with one thread, which the hostile peer must share with a well-behaved client."""
        self.app = upstream
        config = self.config(upstream, server=merge_config({"threads": 1, "timeouts": {"drain": "2s"}}, server),
                             upstreams={"app": app or {}})
        config["upstreams"]["other"] = {"servers": [f"http://127.0.0.1:{self.upstream().port}"]}
        config["routes"].insert(0, {"name": "other", "match": {"path": "/other"}, "upstream": "other"})
        self.oncegate = self.proxy(config)
        self.other_client = self.h2_client()
        self.assertEqual(self.other_client.request(request_fields("GET", "/other")), 201)
        self.baseline = self.oncegate.memory_peak_bytes()

    def h2_client(self):
        client = H2Client(self.oncegate.port)
        self.addCleanup(client.sock.close)
        return client

    def connect(self, *initial, **options):
        client = FrameClient(self.oncegate.port, *initial, **options)
        self.addCleanup(client.close)
        return client

    def assert_unharmed(self):
        """Asserts that an existing and a new connection are served, and that the peak memory usage is bounded."""
        self.assertEqual(self.other_client.request(request_fields("GET", "/other")), 201)
        self.assertEqual(self.oncegate.request("GET", "/other").status, 201)
        if not is_sanitized_build():
            self.assertLess(self.oncegate.memory_peak_bytes() - self.baseline, MAX_MEMORY_GROWTH)

    def tearDown(self):
        self.doCleanups()  # An open client connection would delay the drain.
        super().tearDown()


@pytest.mark.ci
class Floods(HostileCase):
    def assert_flood_ends_connection(self, chunks):
        client = self.connect()
        flood(client, chunks)
        self.assertFalse(client.ping(), "the connection is still usable")
        self.assertNotIn(NO_ERROR, [code for _, code in client.goaways], "only a timeout ended the connection")
        self.assert_unharmed()

    def test_floods_end_the_connection(self):
        self.start(self.upstream())
        unfinished = [frame(HEADERS, END_STREAM, 1, encode(request_fields()))]
        floods = {
            "PING": ([], frame(PING, 0, 0, bytes(8)) * 4000),
            "SETTINGS": ([], settings((INITIAL_WINDOW_SIZE, 1000)) * 4000),
            "empty SETTINGS": ([], settings() * 4000),
            "CONTINUATION": (unfinished, frame(CONTINUATION, 0, 1, encode([("x-field", "v" * 16000)])) * 4),
            "empty CONTINUATION": (unfinished, frame(CONTINUATION, 0, 1) * 4000),
        }
        for name, (first, repeated) in floods.items():
            with self.subTest(name):
                self.assert_flood_ends_connection(itertools.chain(first, itertools.repeat(repeated)))
        self.assertFalse(self.app.received_data)

    def test_tiny_data_frames_do_not_sustain_a_flood(self):
        self.start(self.upstream())
        self.assert_flood_ends_connection([headers(1, request_fields("PUT", "/upload"), end=False),
                                           (data(1, b"x", False) + frame(PING, 0, 0, bytes(8))) * 5000])

    def test_rapid_reset_ends_the_connection(self):
        """CVE-2023-44487. The second flood makes the server send the resets (CVE-2019-9514)."""
        self.start(self.upstream())
        valid, malformed = encode(request_fields()), encode(request_fields()[1:])
        floods = {"client": lambda stream: frame(HEADERS, END_STREAM | END_HEADERS, stream, valid) + rst_stream(stream),
                  "server": lambda stream: frame(HEADERS, END_STREAM | END_HEADERS, stream, malformed)}
        for name, attempt in floods.items():
            with self.subTest(name):
                self.assert_flood_ends_connection([b"".join(map(attempt, range(1, 40_000, 2)))])

    def test_hpack_bombs_are_rejected(self):
        self.start(self.upstream())
        head = encode(request_fields("POST", "/pay", ("idempotency-key", "k")))
        bombs = {"large field": headers(1, head + hpack_bomb("x-bomb", "v" * 4000)),
                 "cookies": headers(1, head + hpack_bomb("cookie", "a=" + "v" * 4000)),
                 "empty fields": headers(1, head + hpack_bomb("x", "", 6 * MAX_PAYLOAD)),
                 "empty cookies": headers(1, head + hpack_bomb("cookie", "", 6 * MAX_PAYLOAD)),
                 "trailers": headers(1, head, end=False) + headers(1, hpack_bomb("x-bomb", "v" * 4000))}
        for name, frames in bombs.items():
            with self.subTest(name):
                client = self.connect()
                client.send(frames)
                stream = client.finish(1)
                if stream.ended:
                    self.assertIn(stream.response().status, (400, 431))
                else:
                    self.assertTrue(stream.reset or any(code for _, code in client.goaways), stream)
                self.assert_unharmed()
        self.assertFalse(self.app.received_data)

    def test_repeated_references_to_a_large_field_reset_only_their_stream(self):
        """The expanded head is within the size limit. A real client refers to each field once in a request."""
        self.start(self.upstream())
        client, head = self.connect(), encode(request_fields())
        client.send(headers(1, head + hpack_bomb("x-large", "v" * 3900, 15)))
        self.assertEqual(client.finish(1).reset, ENHANCE_YOUR_CALM)
        client.send(headers(3, head + bytes([0x80 | 62])))  # The newest entry of the table (RFC 7541, section 2.3.3).
        self.assertEqual(client.finish(3).response().status, 201)
        self.assertEqual([request.all("x-large") for request in self.app.requests], [["v" * 3900]])

    def test_too_many_list_members_within_the_size_limit_are_rejected(self):
        self.start(self.upstream())
        head = encode(request_fields("POST", "/pay", ("idempotency-key", "k")))
        for name, member in (("cookie", "a;"), ("forwarded", "a=b;"), ("content-encoding", "a,"),
                             ("x-forwarded-client-cert", "a=b;"), ("access-control-request-headers", "a,"),
                             ("authorization", "a=b,"), ("via", "1 a,"), ("x-forwarded-for", "::1,")):
            with self.subTest(name):
                client = self.connect()
                client.send(headers(1, head + encode([(name, member * 600)] * 2)))
                self.assert_problem(client.finish(1).response(), "head-too-large")
        self.assertFalse(self.app.received_data)
        client = self.connect()
        client.send(headers(1, head + encode([("cookie", f"c{number}=1,2") for number in range(1000)])))
        self.assertEqual(client.finish(1).response().status, 201)

    def test_request_head_limit_applies_to_the_field_list(self):
        self.start(self.upstream(), limits={"request_head": "256KiB"})
        client = self.connect()
        client.send(headers(1, request_fields("GET", "/", *[("x-field", "v" * 10_000)] * 27)))
        self.assert_problem(client.finish(1).response(), "head-too-large")
        client.send(headers(3, request_fields("GET", "/", *[("x-field", "v" * 10_000)] * 25)))
        self.assertEqual(client.finish(3).response().status, 201)
        self.assertEqual([len(request.all("x-field")) for request in self.app.requests], [25])

    def test_data_beyond_the_window_is_a_flow_control_error(self):
        self.start(self.upstream())
        self.app.before_body = Gate()
        client = self.connect()
        client.send(headers(1, request_fields("PUT", "/"), end=False))
        flood(client, itertools.repeat(data(1, bytes(MAX_PAYLOAD), end=False) * 16))
        self.assertIn(FLOW_CONTROL_ERROR, [client.finish(1).reset, *(code for _, code in client.goaways)])
        self.assert_unharmed()


@pytest.mark.ci
class StalledClients(HostileCase):
    def test_streams_with_a_zero_window_are_reset(self):
        self.start(self.upstream(response_bytes(200, bytes(2 * MIB))), timeouts={"body_idle": "1s"})
        streams = range(1, 65, 2)
        clients = {"stream window": self.connect((INITIAL_WINDOW_SIZE, 0)),
                   "connection window": self.connect((INITIAL_WINDOW_SIZE, MAX_INT31))}
        for client in clients.values():
            client.send(*(headers(stream, request_fields()) for stream in streams))
        self.assert_unharmed()
        for name, client in clients.items():
            with self.subTest(name):
                self.assertEqual([client.finish(stream).ended for stream in streams], [False] * len(streams))
        self.assert_unharmed()

    def test_client_that_opens_its_windows_but_does_not_read_is_disconnected(self):
        self.start(self.upstream(response_bytes(200, bytes(8 * MIB))), timeouts={"body_idle": "1s"})
        client = self.connect((INITIAL_WINDOW_SIZE, MAX_INT31))
        client.send(window_update(0, MAX_INT31 - 65535), *(headers(n, request_fields()) for n in range(1, 17, 2)))
        self.app.wait_for(8)
        wait_until(lambda: self.oncegate.metric("oncegate_connections", side="client") == 1, "the client is closed")
        self.assert_unharmed()

    def test_response_is_recorded_for_a_client_with_a_zero_window(self):
        body = bytes(range(256)) * 2000
        self.start(self.upstream(response_bytes(201, body)))
        self.connect((INITIAL_WINDOW_SIZE, 0)).send(keyed_post(1, "k"))
        self.app.wait_for(1)
        replay = self.retry_while_in_flight(lambda: self.oncegate.post("k"))
        self.assertEqual((replay.status, replay.replayed, replay.body == body, self.app.hits()), (201, True, True, 1))

    def test_timeouts(self):
        """The PING frames of a client must not extend a timeout."""
        self.start(self.upstream(), timeouts={"head": "1s", "body_idle": "1s"})
        no_settings, unfinished_head, no_body = self.connect(handshake=False), self.connect(), self.connect()
        no_settings.send(PREFACE)
        unfinished_head.send(frame(HEADERS, END_STREAM, 1, encode(request_fields())))
        no_body.send(headers(1, request_fields("POST", "/pay", ("idempotency-key", "k")), end=False))
        wait_until(lambda: no_body.ping() and no_body.stream(1).finished, "the body times out", pause_seconds=0.2)
        self.assertEqual(no_body.stream(1).response().status, 408)
        no_settings.wait()
        unfinished_head.wait()
        self.assertFalse(self.app.received_data)
        self.assert_unharmed()

    def test_idle_connection_is_closed_with_goaway(self):
        self.start(self.upstream(), timeouts={"keep_alive": "1s"})
        client = self.connect()
        client.send(headers(1, request_fields()))
        wait_until(lambda: not client.ping(), "the connection is closed", pause_seconds=0.2)
        self.assertEqual((client.stream(1).response().status, client.goaways[-1:]), (201, [(1, NO_ERROR)]))


class Resets(HostileCase):
    def test_reset_requests_are_recorded_and_count_against_the_stream_limit(self):
        gate = Gate()
        self.start(self.upstream(gate, response_bytes(201, b"done")))
        client = self.connect()
        streams = range(1, 2 * client.settings[MAX_CONCURRENT_STREAMS], 2)
        client.send(*(keyed_post(stream, f"k{stream}") for stream in streams))
        self.app.wait_for(len(streams))
        extra = streams[-1] + 2
        client.send(*map(rst_stream, streams), keyed_post(extra, "extra"))
        self.assertEqual(client.finish(extra).reset, REFUSED_STREAM)
        gate.set()
        for stream in streams:
            replay = self.retry_while_in_flight(lambda: self.oncegate.post(f"k{stream}"))
            self.assertEqual((replay.status, replay.replayed, replay.body), (201, True, b"done"))
        self.assertEqual(self.app.hits(), len(streams))
        client.send(keyed_post(extra + 2, "extra"))
        self.assertEqual(client.finish(extra + 2).response().status, 201)
        self.assert_unharmed()

    def test_request_is_recorded_after_the_client_abandons_it(self):
        self.start(self.upstream())
        body = bytes(300_000)  # Large enough to be streamed.
        response = response_bytes(201, body)
        actions = {"reset": lambda client: (client.send(rst_stream(1)), client.ping()),
                   "close": FrameClient.close,
                   "connection-error": lambda client: (client.send(data(0, b"x")), client.wait(lambda: client.goaways))}
        for number, (split, (name, action)) in enumerate(itertools.product((0, 290_000), actions.items()), 1):
            with self.subTest(name, response_bytes_sent=split):
                gate, key, client = Gate(), f"k{number}", self.connect()
                self.app.respond_with(response[:split], gate, response[split:])
                client.send(keyed_post(1, key))
                self.app.wait_for(number)
                client.wait(lambda: not split or client.stream(1).heads)
                action(client)
                gate.set()
                replay = self.retry_while_in_flight(lambda: self.oncegate.post(key))
                self.assertEqual((replay.status, replay.replayed, replay.body == body), (201, True, True))
                self.assertEqual(self.app.hits(key), 1)

    def test_reset_during_the_body_does_not_complete_the_request(self):
        self.start(self.upstream())
        client = self.connect()
        for stream, path in ((1, "/pay"), (3, "/plain")):
            client.send(headers(stream, request_fields("POST", path, ("idempotency-key", "k")), end=False),
                        data(stream, b"part", end=False))
        partial = self.app.wait_for_head(1)
        client.send(rst_stream(1, NO_ERROR), rst_stream(3, NO_ERROR))
        wait_until(lambda: self.oncegate.metric("oncegate_requests_in_flight") == 0, "both requests end")
        response = self.oncegate.post("k")
        self.assertEqual((response.status, response.replayed), (201, False))
        self.assertEqual((partial.target, partial.complete.is_set(), self.app.hits()), ("/plain", False, 2))


# Fields that replace a pseudo-header field or follow the pseudo-header fields. See RFC 9113, sections 8.2 and 8.3.
SMUGGLING_FIELDS = {
    "CRLF in a value": [("x-field", "a\r\nx-smuggled: 1")],
    "request in a value": [("x-field", "a\r\n\r\n" + SMUGGLED)],
    "CR in a value": [("x-field", "a\rb")],
    "LF in a value": [("x-field", "a\nb")],
    "NUL in a value": [("x-field", "a\0b")],
    "space before a value": [("x-field", " a")],
    "tab after a value": [("x-field", "a\t")],
    "CRLF in a cookie": [("cookie", "a=1"), ("cookie", "b=2\r\nx-smuggled: 1")],
    "CRLF in a name": [("x-field: a\r\nx-smuggled", "1")],
    "colon in a name": [("transfer-encoding:", "chunked")],
    "space in a name": [("transfer-encoding ", "chunked")],
    "empty name": [("", "a")],
    "request line in :method": [(":method", "GET /smuggled HTTP/1.1\r\nx:")],
    "space in :method": [(":method", "GET /smuggled")],
    "CRLF in :path": [(":path", "/a\r\nx-smuggled: 1")],
    "space in :path": [(":path", "/smuggled HTTP/1.1")],
    "tab in :path": [(":path", "/smuggled\tHTTP/1.1")],
    "URI in :path": [(":path", "http://internal/smuggled")],
    "URI in :path with another scheme": [(":scheme", "other"), (":path", "http://internal/smuggled")],
    "fragment in :path": [(":path", "/a#b")],
    "URI in :scheme": [(":scheme", "http://internal/smuggled?")],
    "CRLF in :authority": [(":authority", "a\r\nx-smuggled: 1")],
    "path in :authority": [(":authority", "internal/smuggled")],
    "user in :authority": [(":authority", "user@api.example.com")],
    "host differs from :authority": [("host", "internal")],
    "second host differs from :authority": [("host", "api.example.com"), ("host", "internal")],
    "transfer-encoding": [("transfer-encoding", "chunked")],
    "uppercase transfer-encoding": [("Transfer-Encoding", "chunked")],
    "connection": [("connection", "idempotency-key")],
    "upgrade": [("upgrade", "h2c")],
    "two lengths": [("content-length", "0"), ("content-length", str(len(SMUGGLED)))],
    "list of lengths": [("content-length", f"{len(SMUGGLED)}, 0")],
    "signed length": [("content-length", f"+{len(SMUGGLED)}")],
    "length overflow": [("content-length", str((1 << 64) + len(SMUGGLED)))],
}

# name -> (content-length, DATA payloads, trailers). See RFC 9113, section 8.1.1.
SMUGGLING_BODIES = {
    "length 0 with a body": (0, [SMUGGLED], None),
    "length without a body": (5, [], None),
    "length too small": (5, ["hello" + SMUGGLED], None),
    "length covers only the first frame": (5, ["hello", SMUGGLED], None),
    "length too large": (500, ["hello"], None),
    "length too large, with trailers": (500, ["hello"], [("x-sum", "7")]),
    "CRLF in a trailer": (None, ["hello"], [("x-sum", "7\r\n\r\n" + SMUGGLED)]),
    "transfer-encoding in a trailer": (None, ["hello"], [("transfer-encoding", "chunked")]),
}


class Smuggling(HostileCase):
    def setUp(self):
        super().setUp()
        self.start(self.upstream())

    def assert_rejected(self, fields, parts, trailers=None):
        """Sends the request to a keyed and a pass-through route. The connection must remain usable."""
        client = self.h2_client()
        for path in ("/pay", "/plain"):
            head = [(name, dict(fields).get(name, value)) for name, value in request_fields("POST", path)]
            head += [("idempotency-key", "k"), *(field for field in fields if not field[0].startswith(":"))]
            self.assertIn(client.request(head, parts, trailers), (400, "PROTOCOL_ERROR"), path)
        self.assertEqual(client.request(request_fields("GET", "/other")), 201)

    def test_malformed_fields_are_not_forwarded(self):
        for name, fields in SMUGGLING_FIELDS.items():
            with self.subTest(name):
                self.assert_rejected(fields, [SMUGGLED])
        self.assert_unharmed()
        self.assertFalse(self.app.received_data)

    def test_malformed_bodies_never_form_a_complete_request(self):
        for name, (length, parts, trailers) in SMUGGLING_BODIES.items():
            with self.subTest(name):
                self.assert_rejected([] if length is None else [("content-length", str(length))], parts, trailers)
        self.assert_unharmed()
        self.assertEqual(self.oncegate.post("k").status, 201)
        self.assertEqual([request.body for request in self.app.requests if request.complete.is_set()],
                         [b'{"amount":100}'])

    def test_excess_data_after_the_request_was_forwarded_is_not_sent(self):
        client = self.connect()
        client.send(headers(1, request_fields("POST", "/plain", ("content-length", "100000")), end=False))
        client.send(data(1, bytes(10_000), end=False) * 6)
        partial = self.app.wait_for_head(1)
        client.wait(lambda: client.stream(1).window_increments >= 50_000)
        client.send(data(1, bytes(10_000), end=False) * 4)
        self.assertTrue(client.ping())
        client.send(data(1, SMUGGLED.encode()))
        self.assertEqual(client.finish(1).reset, PROTOCOL_ERROR)
        self.assertEqual(self.oncegate.request("GET", "/next").status, 201)
        self.assertEqual([request.target for request in self.app.requests], ["/plain", "/next"])
        self.assertFalse(partial.complete.is_set())

    def test_body_without_a_length_is_framed_for_the_upstream(self):
        client = self.h2_client()
        for method in ("GET", "POST"):
            fields = request_fields(method, "/plain", ("host", "api.example.com"))
            self.assertEqual(client.request(fields, ["0\r\n\r\n", SMUGGLED]), 201)
        self.assertEqual([(request.target, request.all("Host"), request.body) for request in self.app.requests],
                         [("/plain", ["api.example.com"], b"0\r\n\r\n" + SMUGGLED.encode())] * 2)


OK = (":status", "200")

# name -> function from the stream ID to the frames of a malformed response
MALFORMED_RESPONSES = {
    "length too small": lambda n: headers(n, [OK, ("content-length", "2")], False) + data(n, b"hello"),
    "length too large": lambda n: headers(n, [OK, ("content-length", "9")], False) + data(n, b"hello"),
    "length without a body": lambda n: headers(n, [OK, ("content-length", "9")]),
    "CRLF in a value": lambda n: headers(n, [OK, ("x-field", "a\r\nset-cookie: smuggled")]),
    "LF in a value": lambda n: headers(n, [OK, ("x-field", "a\nset-cookie: smuggled")]),
    "CRLF in a name": lambda n: headers(n, [OK, ("x-field: a\r\nset-cookie", "smuggled")]),
    "CRLF in a trailer": lambda n: headers(n, [OK], False) + headers(n, [("x-sum", "7\r\n\r\nHTTP/1.1 200 OK")]),
    "transfer-encoding": lambda n: headers(n, [OK, ("transfer-encoding", "chunked")], False) + data(n, b"0\r\n\r\n"),
    "no status": lambda n: headers(n, [("x-field", "a")]),
    "status with a reason": lambda n: headers(n, [(":status", "200 OK")]),
    "status 101": lambda n: headers(n, [(":status", "101")], False),
    "1xx ends the stream": lambda n: headers(n, [(":status", "103")]),
    "DATA before HEADERS": lambda n: data(n, b"hello"),
    "oversized head": lambda n: headers(n, [OK, *[("x-field", "v" * 10_000)] * 110]),
    "HPACK bomb": lambda n: headers(n, encode([OK]) + hpack_bomb("x-bomb", "v" * 4000)),
    "HPACK bomb in the trailers": lambda n: headers(n, [OK], False) + headers(n, hpack_bomb("x-bomb", "v" * 4000)),
    "PUSH_PROMISE": lambda n: frame(PUSH_PROMISE, END_HEADERS, n, (2).to_bytes(4, "big") + encode(request_fields())),
}


class HostileUpstreams(HostileCase):
    def start_upstream(self, *initial, response_timeout="30s", **server):
        upstream = FrameUpstream(*initial)
        self.addCleanup(upstream.stop)
        settings = {"protocol": "http2", "timeouts": {"response": response_timeout}}
        self.start(upstream, settings, **server)

    def assert_fails(self, send_request):
        """Asserts that the client gets 502 or, if the response has already started, a truncated response."""
        try:
            response = send_request()
        except (ProtocolError, ConnectionResetError):
            return
        self.assert_problem(response, "upstream-failed")

    def assert_script_fails(self, key, script):
        self.app.requests.clear()
        self.app.default = script
        self.assert_fails(lambda: self.oncegate.request("GET", "/plain"))
        self.assert_fails(lambda: self.oncegate.post(key))
        self.assert_problem(self.retry_while_in_flight(lambda: self.oncegate.post(key)), "outcome-unknown")
        self.assertEqual(len(self.app.requests), 2)
        self.assert_unharmed()

    def test_malformed_response_is_an_unknown_outcome(self):
        self.start_upstream()
        for number, (name, frames) in enumerate(MALFORMED_RESPONSES.items()):
            with self.subTest(name):
                self.assert_script_fails(f"k{number}", lambda connection, stream: connection.send(frames(stream)))
        self.app.default = self.app.created
        self.assertEqual(self.oncegate.post("afterwards").status, 201)

    def test_flood_is_an_unknown_outcome(self):
        self.start_upstream(timeouts={"body_idle": "1s"})
        hint = [(":status", "103"), ("link", "v" * 1000)]

        def hints(connection, stream):
            flood(connection, itertools.repeat(headers(stream, hint, end=False) * 64))

        def pings(connection, _):
            flood(connection, itertools.repeat(frame(PING, 0, 0, bytes(8)) * 4000))

        for script in (hints, pings):
            with self.subTest(script.__name__):
                self.assert_script_fails(script.__name__, script)

    def test_zero_window_times_out(self):
        self.start_upstream((INITIAL_WINDOW_SIZE, 0), response_timeout="1s", timeouts={"body_idle": "500ms"})
        self.assertIn(self.oncegate.post("k", bytes(200_000)).problem(), ("upstream-failed", "upstream-timeout"))
        self.assert_problem(self.oncegate.post("k", bytes(200_000)), "outcome-unknown")
        with self.oncegate.connect() as connection:
            connection.send(b"PUT /plain HTTP/1.1\r\nHost: a\r\nContent-Length: %d\r\n\r\n" % MAX_FLOOD_BYTES)
            connection.send_ignoring_errors(bytes(MAX_FLOOD_BYTES))
            self.assertIn(connection.receive().problem(), ("upstream-failed", "upstream-timeout"))
        self.assert_unharmed()
