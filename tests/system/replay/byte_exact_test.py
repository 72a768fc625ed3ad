"""Tests that the first response matches the upstream's response and that replays match it byte for byte."""

import random

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import FRAMING_HEADERS, Connection, keyed
from tests.harness.http import as_bytes, request_bytes, response_bytes
from tests.harness.responses import ALL_BYTES, BINARY, DATE, HEAD, RESPONSES, chunked, upstream_fields
from tests.harness.upstream import CLOSE

pytestmark = [pytest.mark.protocols, pytest.mark.postgres18]


@on_both_stores
class ByteExact(SystemCase):
    def test_first_response_and_replay_match_upstream_response(self):
        """Covers every response in RESPONSES."""
        upstream, proxy = self.setup_pair()
        for number, (name, (steps, body)) in enumerate(RESPONSES.items()):
            with self.subTest(name):
                upstream.respond_with(*steps)
                first = proxy.post(f'"case-{number}"')
                self.assertEqual(first.body, body)
                self.assert_headers_match_upstream(first, steps[0])
                replay = proxy.post(f'"case-{number}"')
                self.assert_replay_of(first, replay)
                self.assert_framing(first)
                self.assert_framing(replay)
        self.assertEqual(upstream.hits(), len(RESPONSES))

    def as_forwarded(self, fields):
        """Returns the fields as they must arrive. HTTP/2 on either side converts their names to lowercase."""
        lowercase = "http2" in (self.client_protocol, self.upstream_protocol)
        return [(name.lower() if lowercase else name, value) for name, value in fields]

    def assert_headers_match_upstream(self, first, raw):
        expected = self.as_forwarded(upstream_fields(raw))
        fields = [(name, value) for name, value in first.pairs() if name.lower() not in FRAMING_HEADERS]
        if b"date" not in [name.lower() for name, _ in expected]:
            self.assertRegex(first.get("Date"), r"^(Mon|Tue|Wed|Thu|Fri|Sat|Sun), \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT$")
            date = b"date" if self.client_protocol == "http2" else b"Date"
            fields = [(name, value) for name, value in fields if name != date]
        self.assertEqual(fields, expected)

    def assert_framing(self, response):
        if response.status == 204:
            self.assertEqual(response.all("Content-Length") + response.all("Transfer-Encoding"), [])
        elif response.all("Transfer-Encoding"):
            self.assertEqual(response.all("Content-Length"), [])
        else:
            self.assertEqual(response.get("Content-Length"), str(len(response.body)))

    def test_replay_has_a_content_length(self):
        """A chunked response is replayed with Content-Length, and the connection remains usable."""
        _, proxy = self.setup_pair(chunked(HEAD, b"abc", b"def"))
        proxy.post('"k"')
        with proxy.connect() as connection:
            for _ in range(3):
                replay = connection.request("POST", "/pay", keyed('"k"'), b'{"amount":100}')
                self.assertEqual((replay.get("Content-Length"), replay.body), ("6", b"abcdef"))

    def test_hop_by_hop_fields_are_neither_delivered_nor_stored(self):
        """Covers the standard hop-by-hop headers and those listed in Connection."""
        hop_by_hop = [("Connection", "keep-alive, X-Private"), ("X-Private", "1"), ("Keep-Alive", "timeout=9"),
                      ("Upgrade", "x/1"), ("Proxy-Connection", "keep-alive"), ("Proxy-Authenticate", "Basic"),
                      ("Trailer", "X-T"), ("TE", "trailers")]
        _, proxy = self.setup_pair(response_bytes(201, b"ok", [*hop_by_hop, ("X-Public", "1")]))
        first, replay = proxy.post('"k"'), proxy.post('"k"')
        self.assert_replay_of(first, replay)
        for response in (first, replay):
            self.assertEqual(response.get("X-Public"), "1")
            for name in ("X-Private", "Keep-Alive", "Upgrade", "Proxy-Connection", "Proxy-Authenticate", "Trailer",
                         "TE"):
                self.assertEqual(response.all(name), [], name)

    def test_interim_responses_are_forwarded_once_and_never_stored(self):
        """Only the first request receives the 103 response."""
        early_hints = b"HTTP/1.1 103 Early Hints\r\nLink: </style.css>; rel=preload\r\n\r\n"
        _, proxy = self.setup_pair(early_hints, response_bytes(201, b"ok"))
        first, replay = proxy.post('"k"'), proxy.post('"k"')
        self.assertEqual([interim.status for interim in first.interim], [103])
        self.assertEqual(first.interim[0].get("Link"), "</style.css>; rel=preload")
        self.assertEqual(replay.interim, [])
        self.assert_replay_of(first, replay)

    def test_interim_responses_are_not_sent_to_http_1_0(self):
        """An HTTP/1.0 client gets the final response only, unchunked, and the connection closes."""
        _, proxy = self.setup_pair(b"HTTP/1.1 103 Early Hints\r\n\r\n", chunked(HEAD, b"abc"))
        with Connection(proxy.port) as connection:
            connection.send(b"POST /pay HTTP/1.0\r\nIdempotency-Key: \"k\"\r\nContent-Length: 2\r\n\r\n{}")
            response = connection.receive()
            self.assertEqual((response.status, response.interim, response.body), (201, [], b"abc"))
            self.assertEqual(response.all("Transfer-Encoding"), [])
            self.assertTrue(connection.closed_by_peer())

    @pytest.mark.ci_on_postgres
    def test_large_bodies(self):
        """Covers sizes from the inline limit (256 KiB) to 5 MiB, each with Content-Length, chunked and close-delimited
        framing."""
        upstream, proxy = self.setup_pair()
        for size in (256 << 10, (256 << 10) + 1, 300_000, 5 << 20):
            body = random.Random(size).randbytes(size)
            chunks = [body[offset:offset + 65_536] for offset in range(0, size, 65_536)]
            for name, steps in (("length", (response_bytes(201, body, [DATE]),)),
                                ("chunked", (chunked(HEAD, *chunks),)), ("close", (HEAD + b"\r\n", body, CLOSE))):
                with self.subTest(f"{size} bytes, {name}"):
                    upstream.respond_with(*steps)
                    key = f'"{name}-{size}"'
                    first, replay = proxy.post(key), proxy.post(key)
                    self.assertTrue(first.body == body)
                    self.assert_replay_of(first, replay)
                    self.assertEqual(upstream.hits(key), 1)

    def test_replay_after_a_restart(self):
        """A new process replays small and large responses from the store."""
        upstream, proxy = self.setup_pair()
        first = {}
        for size in (0, 1, 1000, 1 << 20):
            upstream.respond_with(
                response_bytes(201,
                               BINARY * (size // len(BINARY)) + ALL_BYTES[:size % 256],
                               [DATE, ("Set-Cookie", "a=1"), ("X", b"\xe9"), ("Set-Cookie", "b=2")]))
            first[size] = proxy.post(f'"size-{size}"')
        proxy.stop()
        proxy.restart()
        for size, original in first.items():
            self.assert_replay_of(original, proxy.post(f'"size-{size}"'))

    def test_response_over_body_limit_is_not_replayable(self):
        """The first client receives the full response, and retries are not forwarded."""
        body = random.Random(1).randbytes(300_000)
        policy = {"record": {"body_limit": "64KiB"}}
        upstream, proxy = self.setup_pair(policy=policy)
        chunks = [body[offset:offset + 10_000] for offset in range(0, len(body), 10_000)]
        for name, steps in (("length", (response_bytes(201, body),)), ("chunked", (chunked(HEAD, *chunks),))):
            with self.subTest(name):
                upstream.respond_with(*steps)
                first = proxy.post(f'"{name}"')
                self.assertEqual(first.status, 201)
                self.assertTrue(first.body == body)
                self.assert_problem(self.retry_while_in_flight(lambda key=name: proxy.post(f'"{key}"')),
                                    "not-replayable")
                self.assertEqual(upstream.hits(f'"{name}"'), 1)
        upstream.respond_with(response_bytes(201, body[:65_536]))
        proxy.post('"exactly"')
        self.assertTrue(proxy.post('"exactly"').replayed)

    def test_request_is_forwarded_unchanged(self):
        """The proxy preserves the target, the body, and the order and case of end-to-end headers."""
        upstream, proxy = self.setup_pair()
        fields = [("x-lower", "1"), ("Authorization", "Bearer abc"), ("X-Name", b"caf\xe9"), ("Cookie", "a=1"),
                  ("Idempotency-Key", '"k";p=1'), ("X-Repeat", "1"), ("Content-Type", "application/json"),
                  ("x-repeat", "2"), ("Date", DATE[1])]
        target = "/pay/a%2fb/~x?q=%41&q=a+b&&=;"
        proxy.request("POST", target, fields, BINARY)
        request = upstream.wait_for(1)
        self.assertEqual((request.target, request.get("Host"), request.body), (target, "api.example.com", BINARY))
        sent = self.as_forwarded((name.encode(), as_bytes(value)) for name, value in fields)
        self.assertEqual([pair for pair in request.pairs() if pair in sent], sent)

    def test_mixed_framing_on_one_connection(self):
        """First responses and replays with different framing alternate on a keep-alive connection."""
        upstream, proxy = self.setup_pair()
        with proxy.connect() as connection:
            for steps, body in [RESPONSES[name] for name in ("chunked", "204", "empty body", "close-delimited", "204")]:
                upstream.respond_with(*steps)
                key = f'"{upstream.hits()}"'
                for _ in range(2):
                    connection.send(request_bytes("POST", "/pay", keyed(key), b"{}"))
                    self.assertEqual(connection.receive().body, body)
