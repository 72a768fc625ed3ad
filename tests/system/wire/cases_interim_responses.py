"""Interim (1xx) responses (RFC 9110 §15.2)."""

from tests.system.wire.case import (CLOSE, STRICT, Expect, bad_response, get, raw_response, relayed, sized,
                                    sized_response)

INTERIM = "RFC 9110 §15.2"
OK = sized_response(b"ok")
HTTP10 = sized(b"hi", line=b"POST /wire HTTP/1.0")


def hints(*fields, status=b"HTTP/1.1 103 Early Hints"):
    return raw_response(*fields, status=status)


CASES = [
    relayed("early-hints", INTERIM, hints("Link: </a.css>; rel=preload") + OK, interim=(103,), body=b"ok", closes=False,
            reuses_upstream=True),
    relayed("early-hints-twice", INTERIM, hints("Link: </a>") + hints("Link: </b>") + OK, interim=(103, 103),
            body=b"ok"),
    relayed("early-hints-without-fields", INTERIM, hints() + OK, interim=(103,), body=b"ok"),
    relayed("processing", INTERIM, hints(status=b"HTTP/1.1 102 Processing") + OK, interim=(102,), body=b"ok"),
    relayed("interim-unknown", INTERIM, hints(status=b"HTTP/1.1 199 Whatever") + OK, interim=(199,), body=b"ok"),
    relayed("interim-several-kinds", INTERIM,
            hints(status=b"HTTP/1.1 102 P") + hints() + hints(status=b"HTTP/1.1 104 U") + OK, interim=(102, 103, 104),
            body=b"ok"),
    # The proxy may drop an unsolicited 100. It carries no information, and the client may already have received one.
    relayed("continue-unsolicited", INTERIM, b"HTTP/1.1 100 Continue\r\n\r\n" + OK, body=b"ok",
            alternatives=(Expect(body=b"ok"),)),
    relayed("continue-unsolicited-twice", INTERIM, b"HTTP/1.1 100 Continue\r\n\r\n" * 2 + OK, body=b"ok"),
    relayed("continue-then-hints", INTERIM, b"HTTP/1.1 100 Continue\r\n\r\n" + hints() + OK, body=b"ok"),
    relayed("interim-hop-by-hop", "RFC 9110 §7.6.1",
            hints("Connection: X-Hop", "X-Hop: 1", "Keep-Alive: 5", "Link: </a>") + OK, interim=(103,), body=b"ok"),
    # A 1xx response has no body, regardless of its headers (RFC 9112 §6.3).
    relayed("interim-with-a-length", "RFC 9112 §6.3 item 1", hints("Content-Length: 5") + OK, interim=(103,),
            body=b"ok", alternatives=(Expect(status=(502,)),)),
    relayed("interim-with-a-coding", "RFC 9112 §6.1, §6.3 item 1", hints("Transfer-Encoding: chunked") + OK,
            interim=(103,), body=b"ok", alternatives=(Expect(status=(502,)),)),
    relayed("interim-reason-missing", "RFC 9112 §4", hints(status=b"HTTP/1.1 103") + OK, interim=(103,), body=b"ok",
            alternatives=(Expect(body=b"ok"),)),
    relayed("interim-to-http10", INTERIM, hints() + OK, send=HTTP10, interim=(), body=b"ok", closes=True),
    relayed("continue-to-http10", INTERIM, b"HTTP/1.1 100 Continue\r\n\r\n" + OK, send=HTTP10, interim=(),
            body=b"ok", closes=True),
    relayed("interim-before-head-response", INTERIM, hints() + raw_response("Content-Length: 5"),
            send=get(line=b"HEAD /wire HTTP/1.1"), methods=("HEAD",), interim=(103,), body=b"",
            client_has=("Content-Length: 5",)),
    relayed("interim-before-no-content", INTERIM, hints() + raw_response(status=b"HTTP/1.1 204 No Content"),
            status=(204,), interim=(103,), body=b""),
    relayed("interim-then-an-error", INTERIM, hints() + sized_response(b"no", status=b"HTTP/1.1 422 No"), status=(422,),
            interim=(103,), body=b"no"),
    relayed("ten-hints", INTERIM, hints("Link: </a>") * 10 + OK, interim=(103,) * 10, body=b"ok"),
    # A server may send 102 periodically to report progress, so any number is allowed until the response timeout.
    relayed("hundreds-of-hints", INTERIM, hints("Link: </a>") * 500 + OK, interim=(103,) * 500, body=b"ok"),

    bad_response("switching-unsolicited", "RFC 9110 §15.2.2, §7.8",
                 b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: x\r\n\r\n"),
    bad_response("switching-to-wrong-protocol", "RFC 9110 §7.8",
                 b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: h2c\r\n\r\n",
                 send=sized(b"hi", "Connection: Upgrade", "Upgrade: websocket")),
    bad_response("interim-then-nothing", "RFC 9112 §8", (hints(), CLOSE)),
    bad_response("interim-malformed", "RFC 9112 §5.1", hints("X A: 1") + OK, allow_repair=True),
    bad_response("interim-with-bare-lf", "RFC 9112 §2.2", b"HTTP/1.1 103 Early Hints\n\n" + OK, allow_repair=True,
                 level=STRICT),
    bad_response("interim-http2", "RFC 9112 §2.3", b"HTTP/2 103 Early Hints\r\n\r\n" + OK, allow_repair=True),
]
