"""Raw upstream responses for tests that check byte-exact forwarding and replay."""

import gzip
import random

from .client import FRAMING_HEADERS
from .http import Head, response_bytes
from .upstream import CLOSE

DATE = ("Date", "Sun, 06 Nov 1994 08:49:37 GMT")
ALL_BYTES = bytes(range(256))
BINARY = random.Random(7).randbytes(10_000) + b"\0\r\n\r\n0\r\n\r\n" + ALL_BYTES


def chunked(head, *chunks, trailers=b""):
    body = b"".join(b"%x\r\n%s\r\n" % (len(chunk), chunk) for chunk in chunks)
    return head + b"Transfer-Encoding: chunked\r\n\r\n" + body + b"0\r\n" + trailers + b"\r\n"


HEAD = b"HTTP/1.1 201 Created\r\nDate: Sun, 06 Nov 1994 08:49:37 GMT\r\nX-Case: yes\r\n"

# name -> (upstream steps, expected body at the client)
RESPONSES = {
    "gzip body": ((response_bytes(200, gzip.compress(b"hello " * 500, mtime=0),
                                  [DATE, ("Content-Encoding", "gzip"), ("Vary", "Accept-Encoding")]),),
                  gzip.compress(b"hello " * 500, mtime=0)),
    "binary body with NUL bytes": ((response_bytes(201, BINARY, [DATE]),), BINARY),
    "empty body": ((response_bytes(201, b"", [DATE]),), b""),
    "204": ((response_bytes(204, b"", [DATE, ("ETag", '"x"')]),), b""),
    "204 without reason": ((b"HTTP/1.1 204 \r\n\r\n",), b""),
    "five Set-Cookie lines among others": ((response_bytes(201, b"ok", [
        ("Set-Cookie", "a=1; Path=/"), ("Content-Type", "text/plain"), ("set-cookie", "b=2, c"), ("X-One", "1"),
        ("Set-Cookie", "c=3; Expires=Wed, 21 Oct 2037 07:28:00 GMT"), DATE, ("SET-COOKIE", "d=4"), ("X-Two", "2"),
        ("Set-Cookie", "a=1; Path=/")]),), b"ok"),
    "unusual header case and order": ((response_bytes(201, b"ok", [
        ("x-lower", "1"), ("X-UPPER", "2"), ("x-MiXeD-cAsE", "3"), ("ETag", 'W/"1"'), DATE, ("a", "one letter"),
        ("x!#$%&'*+-.^_`|~1", "every token character"), ("Content-type", "text/plain")]),), b"ok"),
    "obs-text, empty and inner-space values": ((response_bytes(201, b"ok", [
        DATE, ("X-Name", b"caf\xe9 \xff\x80"), ("X-Utf8", "é".encode()), ("X-Empty", ""), ("X-Spaces", "a   b\tc"),
        ("X-After-Empty", "1")]),), b"ok"),
    "repeated Link": ((response_bytes(201, b"ok", [
        ("Link", '</a>; rel="next"'), DATE, ("Link", '</b>; rel="prev"'), ("Link", '</a>; rel="next"')]),), b"ok"),
    "chunked": ((chunked(HEAD, b"first\0", b"second", ALL_BYTES),), b"first\0second" + ALL_BYTES),
    "many chunks": ((chunked(HEAD, *[b"%d" % n for n in range(300)]),),
                               b"".join(b"%d" % n for n in range(300))),
    "chunked and empty": ((chunked(HEAD),), b""),
    "chunked with trailers": ((chunked(HEAD, b"x", trailers=b"X-Trailer: 1\r\nSet-Cookie: t=1\r\n"),), b"x"),
    "close-delimited": ((HEAD + b"\r\n", BINARY, CLOSE), BINARY),
    "close-delimited and empty": ((HEAD + b"\r\n", CLOSE), b""),
    "HTTP/1.0": ((b"HTTP/1.0 200 OK\r\nX-Old: 1\r\n\r\nold", CLOSE), b"old"),
    "redirect": ((response_bytes(303, b"see", [DATE, ("Location", "/other?a=%2F#f")]),), b"see"),
    "error": ((response_bytes(500, b"oops", [DATE, ("Content-Type", "text/plain")]),), b"oops"),
    "upstream sends Idempotent-Replayed": ((response_bytes(201, b"ok", [DATE, ("Idempotent-Replayed", "true")]),),
                                           b"ok"),
    "no Date": ((response_bytes(201, b"ok", [("X-Case", "yes")]),), b"ok"),
}


def upstream_fields(raw):
    """Returns the (name, value) pairs of a raw response, excluding framing and connection headers."""
    head = Head(raw[:raw.index(b"\r\n\r\n") + 4])
    return [(name, value) for name, value in head.pairs() if name.lower() not in FRAMING_HEADERS]
