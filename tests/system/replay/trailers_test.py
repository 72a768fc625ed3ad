"""Tests that the trailers of a keyed response are forwarded and replayed."""

from tests.harness.cases import SystemCase
from tests.harness.client import Connection
from tests.harness.responses import HEAD, chunked

TRAILERS = b"X-Export-Status: failed\r\nX-Debug: 1\r\nIdempotency-Outcome: free\r\n"


class Trailers(SystemCase):
    def test_buffered_and_streamed_responses_keep_their_trailers(self):
        upstream, proxy = self.setup_pair(policy={"record": {"exclude_headers": ["X-Debug"]}})
        for body in (b"", b"row\n", b"row\n" * 200_000):
            with self.subTest(size=len(body)):
                upstream.respond_once(chunked(HEAD, *filter(None, [body]), trailers=TRAILERS))
                first, replay = (proxy.post(f"k{len(body)}") for _ in range(2))
                self.assertEqual((first.body, first.trailers), (body, [b"X-Export-Status: failed", b"X-Debug: 1"]))
                self.assert_replay_of(first, replay)
                self.assertEqual(replay.trailers, [b"X-Export-Status: failed"])

    def test_http10_client_receives_the_length_instead(self):
        upstream, proxy = self.setup_pair()

        def post(key):
            with Connection(proxy.port) as connection:
                connection.send(b"POST /pay HTTP/1.0\r\nIdempotency-Key: %s\r\nContent-Length: 2\r\n\r\n{}" % key)
                response = connection.receive()
            return response.replayed, response.get("Content-Length"), len(response.body)

        upstream.respond_once(chunked(HEAD, b"row\n", trailers=TRAILERS))
        self.assertEqual(post(b"small"), (False, "4", 4))
        self.assertEqual(post(b"small"), (True, "4", 4))
        upstream.respond_once(chunked(HEAD, b"row\n" * 200_000, trailers=TRAILERS))
        post(b"large")
        self.assertEqual(post(b"large"), (True, "800000", 800_000))
