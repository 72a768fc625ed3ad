"""Unusual and invalid response heads (RFC 9112 §4, §5; RFC 9110 §15.2, §6.6.1).

If a head is invalid, Oncegate returns 502 and closes the upstream connection. Other proxies may forward a well-formed
version instead."""

from tests.system.wire.case import (CLOSE, SHOULD, STRICT, Expect, bad_response, get, raw_response, relayed,
                                    sized_response)

LINE = "RFC 9112 §4; RFC 9110 §2.2"
FIELD = "RFC 9112 §5; RFC 9110 §2.2, §5.5"
PRESERVED = "RFC 9110 §5.1, §5.3, §5.5"


def bad_line(id, status_line, **kwargs):
    """The upstream sends an invalid status line in an otherwise valid response."""
    return bad_response(id, LINE, sized_response(b"ok", status=status_line), allow_repair=True, **kwargs)


def good_line(id, status_line, status=200, **kwargs):
    return relayed(id, "RFC 9112 §4; RFC 9110 §15", sized_response(b"ok", status=status_line), status=(status,),
                   body=b"ok", closes=False, **{"key": "recorded", **kwargs})


def bad_header(id, raw_line, source=FIELD, **kwargs):
    return bad_response(id, source, sized_response(b"ok", raw_line), allow_repair=True, **kwargs)


def preserved(id, *lines, source=PRESERVED, **kwargs):
    return relayed(id, source, sized_response(b"ok", *lines), client_has=lines, body=b"ok", closes=False, **kwargs)


CASES = [
    good_line("status-plain", b"HTTP/1.1 200 OK", reuses_upstream=True),
    good_line("status-reason-empty", b"HTTP/1.1 200 "),
    good_line("status-reason-missing", b"HTTP/1.1 200"),
    good_line("status-reason-words", b"HTTP/1.1 200 All is well, really"),
    good_line("status-reason-obs-text", b"HTTP/1.1 200 \xfcber"),
    good_line("status-reason-tab", b"HTTP/1.1 200 a\tb"),
    good_line("status-reason-other", b"HTTP/1.1 200 Not Found"),
    good_line("status-unknown-2xx", b"HTTP/1.1 299 X", 299),
    good_line("status-unknown-4xx", b"HTTP/1.1 499 X", 499),
    good_line("status-unknown-5xx", b"HTTP/1.1 599 X", 599),
    good_line("status-600", b"HTTP/1.1 600 OK", 600),
    good_line("status-999", b"HTTP/1.1 999 OK", 999),
    good_line("status-redirect", b"HTTP/1.1 301 Moved", 301),
    good_line("status-error", b"HTTP/1.1 500 Oops", 500),
    good_line("status-retryable", b"HTTP/1.1 503 Busy", 503, key=None),
    good_line("status-http10", b"HTTP/1.0 200 OK", reuses_upstream=False),
    good_line("status-later-minor", b"HTTP/1.2 200 OK", alternatives=(Expect(status=(502,)),), level=SHOULD),
    relayed("length-keeps-position-and-case", PRESERVED,
            raw_response("X-A: 1", "content-LENGTH: 2", "X-B: 2", body=b"ok"), body=b"ok",
            client_has=("X-A: 1", "content-LENGTH: 2", "X-B: 2"), ordered=True, level=STRICT,
            alternatives=(Expect(body=b"ok"),)),
    relayed("connection-is-not-a-token-list", "RFC 9110 §2.3",
            sized_response(b"ok", "Connection: keep-alive; timeout=5"), body=b"ok", level=SHOULD,
            alternatives=(Expect(status=(502,)),)),
    relayed("proxy-version-in-responses", "RFC 9112 §2.3; RFC 9110 §6.2",
            sized_response(b"ok", status=b"HTTP/1.0 200 OK"), body=b"ok", status_line_prefix=b"HTTP/1.1 200 "),
    relayed("proxy-version-to-http10", "RFC 9110 §6.2", sized_response(b"ok"), send=get(line=b"GET /wire HTTP/1.0"),
            body=b"ok", closes=True, status_line_prefix=b"HTTP/1.1 200 ",
            alternatives=(Expect(status_line_prefix=b"HTTP/1.0 200 "),)),

    bad_line("status-two-digits", b"HTTP/1.1 20 OK"),
    bad_line("status-four-digits", b"HTTP/1.1 2000 OK"),
    bad_line("status-zero", b"HTTP/1.1 000 OK"),
    bad_line("status-099", b"HTTP/1.1 099 OK"),
    # These codes match the grammar but are outside the valid range (RFC 9110 §15).
    bad_line("status-negative", b"HTTP/1.1 -20 OK"),
    bad_line("status-plus", b"HTTP/1.1 +20 OK"),
    bad_line("status-letters", b"HTTP/1.1 abc OK"),
    bad_line("status-hex", b"HTTP/1.1 0xC8 OK"),
    bad_line("status-fraction", b"HTTP/1.1 200.1 OK"),
    bad_line("status-missing", b"HTTP/1.1"),
    bad_line("status-missing-with-space", b"HTTP/1.1 "),
    bad_line("status-missing-with-reason", b"HTTP/1.1 OK"),
    bad_line("status-no-space-before-reason", b"HTTP/1.1 200OK"),
    bad_line("status-two-spaces", b"HTTP/1.1  200 OK"),
    bad_line("status-tab", b"HTTP/1.1\t200 OK"),
    bad_line("status-tab-before-reason", b"HTTP/1.1 200\tOK"),
    bad_line("status-leading-space", b" HTTP/1.1 200 OK"),
    bad_line("status-leading-empty-line", b"\r\nHTTP/1.1 200 OK", level=STRICT),
    bad_line("response-version-lower-case", b"http/1.1 200 OK"),
    bad_line("response-version-other-protocol", b"ICY 200 OK"),
    bad_line("response-version-smtp", b"220 mail.example ESMTP"),
    bad_line("response-version-without-minor", b"HTTP/1 200 OK"),
    bad_line("response-version-without-dot", b"HTTP/11 200 OK"),
    bad_line("response-version-two-digits", b"HTTP/1.10 200 OK"),
    bad_line("response-version-letter", b"HTTP/1.x 200 OK"),
    bad_line("response-version-2.0", b"HTTP/2.0 200 OK"),
    bad_line("response-version-2", b"HTTP/2 200"),
    bad_line("response-version-0.9", b"HTTP/0.9 200 OK"),
    bad_line("response-version-space", b"HTTP /1.1 200 OK"),
    bad_line("reason-nul", b"HTTP/1.1 200 O\x00K"),
    bad_line("reason-control", b"HTTP/1.1 200 O\x01K"),
    bad_line("reason-bare-cr", b"HTTP/1.1 200 O\rK"),
    bad_line("reason-escape", b"HTTP/1.1 200 \x1b[2J"),
    bad_response("status-line-bare-lf", "RFC 9112 §2.2", b"HTTP/1.1 200 OK\nContent-Length: 2\r\n\r\nok",
                 allow_repair=True, level=STRICT),
    bad_response("head-bare-lf", "RFC 9112 §2.2", b"HTTP/1.1 200 OK\nContent-Length: 2\n\nok", allow_repair=True,
                 level=STRICT),
    bad_response("http09-response", LINE, (b"hello, I am a body\n", CLOSE)),
    bad_response("html-response", LINE, (b"<html>\r\n\r\n</html>", CLOSE)),
    bad_response("binary-response", LINE, (bytes(range(256)) + b"\r\n\r\n", CLOSE)),
    bad_response("request-as-response", LINE, (b"GET / HTTP/1.1\r\nHost: a\r\n\r\n", CLOSE)),
    bad_response("http2-frames-as-response", LINE, (bytes.fromhex("000000040000000000"), CLOSE)),
    bad_response("tls-alert-as-response", LINE, (bytes.fromhex("15030100020228"), CLOSE)),

    bad_header("response-name-with-space", "X A: 1"),
    bad_header("response-name-empty", ": 1"),
    bad_header("response-name-without-colon", "X-A"),
    bad_header("response-name-with-parenthesis", "X(A): 1"),
    bad_header("response-name-with-nul", b"X\x00A: 1"),
    bad_header("response-name-with-obs-text", b"X\xe9A: 1"),
    bad_header("response-name-with-control", b"X\x01A: 1"),
    # A proxy must not forward whitespace before the colon (§5.1). Oncegate rejects the response.
    bad_header("response-space-before-colon", "X-A : 1", "RFC 9112 §5.1"),
    bad_header("response-tab-before-colon", "X-A\t: 1", "RFC 9112 §5.1"),
    bad_header("response-length-space-before-colon", "Content-Length : 2", "RFC 9112 §5.1"),
    bad_header("response-value-nul", b"X-A: a\x00b", "RFC 9110 §5.5"),
    bad_header("response-value-bare-cr", b"X-A: a\rb", "RFC 9112 §2.2; RFC 9110 §5.5"),
    bad_header("response-value-bare-cr-splitting", b"X-A: a\r\rSet-Cookie: b", "RFC 9112 §2.2; RFC 9110 §5.5"),
    bad_header("response-value-bare-lf", b"X-A: a\nX-B: b", "RFC 9112 §2.2; RFC 9110 §5.5", level=STRICT),
    bad_header("response-value-control", b"X-A: a\x01b", "RFC 9110 §5.5", level=STRICT),
    bad_header("response-value-del", b"X-A: a\x7fb", "RFC 9110 §5.5", level=STRICT),
    bad_header("response-fold", "X-A: 1\r\n 2", "RFC 9112 §5.2"),
    bad_header("response-fold-tab", "X-A: 1\r\n\t2", "RFC 9112 §5.2"),
    bad_header("response-fold-empty", "X-A:\r\n 2", "RFC 9112 §5.2"),
    bad_header("response-fold-hiding-a-length", "X-A: 1\r\n Content-Length: 9", "RFC 9112 §5.2"),
    bad_response("response-space-before-first-field", "RFC 9112 §2.2",
                 b"HTTP/1.1 200 OK\r\n X-A: 1\r\nContent-Length: 2\r\n\r\nok", allow_repair=True),
    bad_response("response-head-too-large", "response head size limit", sized_response(b"ok", "X-A: " + "v" * 400_000),
                 allow_repair=True, level=STRICT),
    bad_response("response-head-of-too-many-fields", "response head size limit",
                 sized_response(b"ok", *(f"X-{n}: " + "v" * 60 for n in range(6000))), allow_repair=True, level=STRICT),
    bad_response("response-status-line-too-long", "response head size limit",
                 b"HTTP/1.1 200 " + b"x" * 400_000 + b"\r\nContent-Length: 2\r\n\r\nok", allow_repair=True,
                 level=STRICT),

    preserved("response-field-unknown", "X-Anything: at all"),
    preserved("response-field-case", "x-LoWer-UpPer: 1"),
    preserved("response-field-underscore", "X_Under: 1"),
    preserved("response-field-empty", "X-Empty: ", alternatives=(Expect(client_has=("X-Empty:",)),)),
    preserved("response-field-obs-text", b"X-Name: caf\xe9"),
    preserved("response-field-utf8", "X-Name: café".encode()),
    preserved("response-field-every-byte", b"X-Bytes: " + bytes(range(0x21, 0x7F)) + bytes(range(0x80, 0x100))),
    preserved("response-field-inner-spaces", "X-Spaces: a  b\tc"),
    preserved("response-field-repeated", "X-R: 1", "X-Other: x", "X-R: 2"),
    preserved("response-cookies-not-merged", "Set-Cookie: a=1; Path=/", "Set-Cookie: b=2", "Set-Cookie: c=\"x,y\""),
    preserved("response-links-not-merged", "Link: </a>; rel=a", "Link: </b>; rel=b"),
    preserved("response-server-preserved", "Server: upstream/1.0", level=STRICT, alternatives=(Expect(),)),
    preserved("response-via-preserved", "Via: 1.1 inner", alternatives=(Expect(),)),
    preserved("response-encoding-preserved", "Content-Encoding: gzip", "Vary: Accept-Encoding",
              source="RFC 9110 §7.7"),
    preserved("response-etag-preserved", 'ETag: W/"x"', "Last-Modified: Tue, 15 Nov 1994 08:12:31 GMT"),
    preserved("response-authenticate-preserved", 'WWW-Authenticate: Basic realm="x"', "WWW-Authenticate: Bearer"),
    preserved("response-cache-control-preserved", "Cache-Control: no-store", "Expires: 0", "Pragma: no-cache"),
    preserved("response-location-preserved", "Location: /x?y#z"),
    relayed("response-partial", "RFC 9110 §15.3.7",
            sized_response(b"ok", "Content-Range: bytes 0-1/9", status=b"HTTP/1.1 206 Partial"), status=(206,),
            client_has=("Content-Range: bytes 0-1/9",), body=b"ok", send=get("Range: bytes=0-1"),
            upstream_has=("Range: bytes=0-1",)),
    preserved("response-long-field", "X-Long: " + "v" * 8000, level=SHOULD),
    preserved("response-many-fields", *(f"X-{n}: {n}" for n in range(200)), level=SHOULD),
    preserved("response-date-preserved", "Date: Tue, 15 Nov 1994 08:12:31 GMT", source="RFC 9110 §6.6.1",
              level=STRICT, alternatives=(Expect(),)),
    relayed("response-date-added", "RFC 9110 §6.6.1", sized_response(b"ok"), has_date=True, body=b"ok"),
    relayed("response-date-added-to-an-error", "RFC 9110 §6.6.1", sized_response(b"no", status=b"HTTP/1.1 404 No"),
            status=(404,), has_date=True),
    relayed("response-date-added-to-no-content", "RFC 9110 §6.6.1",
            raw_response(status=b"HTTP/1.1 204 No Content"), status=(204,), has_date=True),
]

