"""Response framing, truncated bodies and extra data after a response (RFC 9112 §6.3, §7.1, §8, §9.2)."""

from tests.system.wire.case import (CLOSE, RESET, SHOULD, STRICT, Case, Expect, bad_response, get, raw_response,
                                    relayed, sized, sized_response, truncated_response)

LENGTH = "RFC 9112 §6.3 item 5"
CODING = "RFC 9112 §6.1, §6.3 item 4"
CHUNK = "RFC 9112 §7.1"
INCOMPLETE = "RFC 9112 §8"
BODILESS = "RFC 9112 §6.3 item 1"
EXTRA = "RFC 9112 §9.2, §6.3"
TE = b"Transfer-Encoding: chunked"
END = b"0\r\n\r\n"
STREAMED = {"truncated": True, "status": (200,)}
STRAY = b"HTTP/1.1 200 OK\r\nContent-Length: 5\r\n\r\nstray"
NO_CONTENT = b"HTTP/1.1 204 No Content"
NOT_MODIFIED = b"HTTP/1.1 304 Not Modified"
HTTP10 = get(line=b"GET /wire HTTP/1.0")
HEAD = get(line=b"HEAD /wire HTTP/1.1")


def bad_length(id, *values, **kwargs):
    return bad_response(id, LENGTH,
                        raw_response(*(b"Content-Length: " + value for value in values), body=b"ok" + STRAY), **kwargs)


def bad_coding(id, *lines, **kwargs):
    return bad_response(id, CODING, (raw_response(*lines, body=b"2\r\nok\r\n" + END), CLOSE), **kwargs)


def repeated_framing(id, source, line, body):
    """The response has `line` twice. Other proxies may reject it."""
    return relayed(id, source, raw_response(line, line, body=body), body=b"ok", closes=False, reuses_upstream=False,
                   level=STRICT, alternatives=(Expect(), Expect(status=(502,))))


def valid_chunks(id, body, decoded=b"ok", **kwargs):
    return relayed(id, "RFC 9112 §7.1", raw_response(TE, body=body), body=decoded, closes=False, reuses_upstream=True,
                   **kwargs)


def bad_chunks(id, raw, *, level="MUST", allow_repair=False):
    """The first chunk is invalid. Oncegate detects this before it sends the head, and returns 502. A proxy that has
    already started the response may truncate it instead."""
    expect = (Expect(status=(502,), hits=1, reuses_upstream=False, key="unknown"), Expect(fails=True),
              *([Expect()] if allow_repair else []))
    return Case(id, CHUNK, sized(b"hello"), expect, responses=(raw_response(TE, body=raw + b"\r\n" + STRAY),),
                level=level)


def closes_early(id, *steps, **kwargs):
    return truncated_response(id, INCOMPLETE, (*steps, CLOSE), **kwargs)


def bodiless(id, status, response, **kwargs):
    return relayed(id, BODILESS, response, status=(status,), body=b"", closes=False, **kwargs)


CASES = [
    relayed("response-length", LENGTH, sized_response(b"hello"), body=b"hello", closes=False, reuses_upstream=True),
    relayed("response-length-zero", LENGTH, sized_response(b""), body=b"", closes=False, reuses_upstream=True),
    relayed("response-length-leading-zeros", LENGTH, raw_response("Content-Length: 0002", body=b"ok"), body=b"ok",
            closes=False),
    relayed("response-binary", "RFC 9110 §6.4", sized_response(bytes(range(256)) * 8), body=bytes(range(256)) * 8),
    relayed("response-of-a-megabyte", "RFC 9110 §6.4", sized_response(b"0123456789abcdef" * 65_536),
            body=b"0123456789abcdef" * 65_536),
    relayed("response-like-a-response", "RFC 9112 §6.3", sized_response(STRAY), body=STRAY, closes=False),
    bad_length("response-length-list-of-equal-values", b"2, 2", level=STRICT, allow_repair=True),
    repeated_framing("response-length-two-equal-lines", "RFC 9110 §8.6", b"Content-Length: 2", b"ok"),
    bad_length("response-length-list", b"2, 3"),
    bad_length("response-length-two-lines", b"2", b"3"),
    bad_length("response-length-plus", b"+2"),
    bad_length("response-length-minus", b"-2"),
    bad_length("response-length-hex", b"0x2"),
    bad_length("response-length-empty", b""),
    bad_length("response-length-word", b"two"),
    bad_length("response-length-inner-space", b"0 2"),
    bad_length("response-length-fraction", b"2.0"),
    bad_length("response-length-over-64-bits", b"18446744073709551618"),
    bad_length("response-length-over-63-bits", b"9223372036854775808"),
    bad_response("response-length-nul", LENGTH, raw_response(b"Content-Length: 2\x00", body=b"ok")),

    # If both headers are present, Transfer-Encoding takes precedence, but §6.3 item 3 recommends reporting an error.
    bad_response("response-both-framings", "RFC 9112 §6.3 item 3",
                 raw_response(TE, "Content-Length: 9", body=b"2\r\nok\r\n" + END), level=STRICT, allow_repair=True),
    bad_response("response-both-framings-length-first", "RFC 9112 §6.3 item 3",
                 raw_response("Content-Length: 2", TE, body=b"2\r\nok\r\n" + END), level=STRICT, allow_repair=True),
    # The proxy does not offer other codings in TE (§7.4), so it does not try to decode them.
    bad_coding("response-coding-gzip", "Transfer-Encoding: gzip", level=STRICT, allow_repair=True),
    bad_coding("response-coding-gzip-then-chunked", "Transfer-Encoding: gzip, chunked", level=STRICT,
               allow_repair=True),
    bad_coding("response-coding-chunked-then-gzip", "Transfer-Encoding: chunked, gzip", level=STRICT,
               allow_repair=True),
    bad_coding("response-coding-twice", "Transfer-Encoding: chunked, chunked", level=STRICT, allow_repair=True),
    repeated_framing("response-coding-two-lines", CODING, TE, b"2\r\nok\r\n" + END),
    bad_coding("response-coding-identity", "Transfer-Encoding: identity", level=STRICT, allow_repair=True),
    bad_coding("response-coding-unknown", "Transfer-Encoding: cow", level=STRICT, allow_repair=True),
    bad_coding("response-coding-xchunked", "Transfer-Encoding: xchunked", level=STRICT, allow_repair=True),
    bad_coding("response-coding-empty", "Transfer-Encoding:", level=STRICT, allow_repair=True),
    bad_coding("response-coding-parameter", "Transfer-Encoding: chunked;q=1", level=STRICT, allow_repair=True),
    bad_coding("response-coding-vertical-tab", b"Transfer-Encoding: \x0bchunked"),
    bad_coding("response-coding-space-before-colon", "Transfer-Encoding : chunked", allow_repair=True),
    # Transfer-Encoding in an HTTP/1.0 message is a framing error (§6.1).
    bad_response("response-coding-on-http10", "RFC 9112 §6.1",
                 (raw_response(TE, status=b"HTTP/1.0 200 OK", body=b"2\r\nok\r\n" + END), CLOSE), level=STRICT,
                 allow_repair=True),

    valid_chunks("response-chunks", b"2\r\nok\r\n" + END),
    valid_chunks("response-chunks-none", END, b""),
    valid_chunks("response-chunks-several", b"1\r\no\r\n1\r\nk\r\n" + END),
    valid_chunks("response-chunks-upper-hex", b"A\r\n0123456789\r\n" + END, b"0123456789"),
    valid_chunks("response-chunks-leading-zeros", b"0002\r\nok\r\n" + END),
    valid_chunks("response-chunks-extension", b'2;x=1;y="z"\r\nok\r\n' + END),
    valid_chunks("response-chunks-bad-white-space", b"2 ; x\r\nok\r\n" + END),
    valid_chunks("response-chunks-binary", b"100\r\n" + bytes(range(256)) + b"\r\n" + END, bytes(range(256))),
    valid_chunks("response-chunks-of-crlf", b"4\r\n\r\n\r\n\r\n" + END, b"\r\n\r\n"),
    valid_chunks("response-chunks-many", b"1\r\nx\r\n" * 3000 + END, b"x" * 3000),
    relayed("response-chunks-coding-uppercase", "RFC 9112 §7",
            raw_response("Transfer-Encoding: Chunked", body=b"2\r\nok\r\n" + END), body=b"ok"),
    relayed("response-chunks-to-http10", "RFC 9112 §6.1", raw_response(TE, body=b"2\r\nok\r\n" + END),
            send=HTTP10, body=b"ok", client_lacks=("Transfer-Encoding",), closes=True),

    bad_chunks("response-size-word", b"x\r\nok\r\n" + END),
    bad_chunks("response-size-empty", b"\r\nok\r\n" + END),
    bad_chunks("response-size-minus", b"-2\r\nok\r\n" + END),
    bad_chunks("response-size-0x", b"0x2\r\nok\r\n" + END),
    bad_chunks("response-size-plus", b"+2\r\nok\r\n" + END),
    bad_chunks("response-size-leading-space", b" 2\r\nok\r\n" + END),
    bad_chunks("response-size-trailing-space", b"2 \r\nok\r\n" + END, level=STRICT, allow_repair=True),
    bad_chunks("response-size-overflow", b"10000000000000002\r\nok\r\n" + END),
    bad_chunks("response-size-nul", b"2\x00\r\nok\r\n" + END),
    bad_chunks("response-line-bare-lf", b"2\nok\r\n" + END),
    bad_chunks("response-lines-all-bare-lf", b"2\nok\n0\n\n"),
    bad_chunks("response-line-bare-cr", b"2\rok\r\n" + END),
    truncated_response("response-data-without-crlf", CHUNK, raw_response(TE, body=b"2\r\nok" + END)),
    truncated_response("response-data-too-long", CHUNK, raw_response(TE, body=b"2\r\nokay\r\n" + END)),
    truncated_response("response-data-followed-by-lf", CHUNK, raw_response(TE, body=b"2\r\nok\n" + END)),
    truncated_response("response-second-chunk-bad", CHUNK, raw_response(TE, body=b"2\r\nok\r\nz\r\n" + END),
                       body=b"ok"),
    truncated_response("response-second-chunk-bare-lf", CHUNK, raw_response(TE, body=b"2\r\nok\r\n2\nok\r\n" + END),
                       body=b"ok"),
    truncated_response("response-last-chunk-bare-lf", CHUNK, raw_response(TE, body=b"2\r\nok\r\n0\n\n"), body=b"ok"),
    bad_chunks("response-extension-bare-lf", b"2;x\nok\r\n" + END),
    bad_chunks("response-extension-open-quote", b'2;x="\r\nok\r\n' + END),
    # A pass-through route may forward the head before it detects that the chunk extension is too long.
    relayed("response-extension-too-long", CHUNK,
            raw_response(TE, body=b"2;" + b"x" * 100_000 + b"\r\nok\r\n" + END + b"\r\n" + STRAY), fails=True,
            reuses_upstream=False, key="unknown", keyed={"fails": False, "status": (502,)}, level=STRICT,
            alternatives=(Expect(),)),

    closes_early("short-length", raw_response("Content-Length: 10", body=b"half"), body=b"half"),
    closes_early("short-length-nothing", raw_response("Content-Length: 10"), body=b""),
    closes_early("short-length-by-one", raw_response("Content-Length: 10", body=b"123456789"), body=b"123456789"),
    closes_early("short-length-large", raw_response("Content-Length: 3000000", body=b"y" * 500_000), keyed=STREAMED),
    closes_early("short-chunks-without-last", raw_response(TE, body=b"4\r\nhalf\r\n"), body=b"half"),
    closes_early("short-chunks-in-data", raw_response(TE, body=b"a\r\nhalf"), body=b"half"),
    closes_early("short-chunks-in-size", raw_response(TE, body=b"4\r\nhalf\r\n1"), body=b"half"),
    closes_early("short-chunks-in-last", raw_response(TE, body=b"4\r\nhalf\r\n0\r\n"), body=b"half"),
    closes_early("short-chunks-in-trailers", raw_response(TE, body=b"4\r\nhalf\r\n0\r\nX-T: 1\r\n"), body=b"half"),
    closes_early("short-chunks-nothing", raw_response(TE), body=b""),
    # These bodies are too large to buffer, so a keyed route also streams them and can only truncate the response.
    truncated_response("bad-chunk-after-a-large-one", CHUNK,
                       raw_response(TE, body=b"61a80\r\n" + b"y" * 400_000 + b"\r\nz\r\n" + END), keyed=STREAMED),
    truncated_response("large-chunks-without-last", INCOMPLETE,
                       (raw_response(TE, body=b"61a80\r\n" + b"y" * 400_000 + b"\r\n"), CLOSE), keyed=STREAMED),
    truncated_response("reset-in-a-large-close-delimited-body", INCOMPLETE, (raw_response(body=b"y" * 400_000), RESET),
                       keyed={"fails": True}),
    truncated_response("reset-in-a-length", INCOMPLETE, (raw_response("Content-Length: 10", body=b"half"), RESET)),
    truncated_response("reset-in-chunks", INCOMPLETE, (raw_response(TE, body=b"4\r\nhalf\r\n"), RESET)),
    truncated_response("reset-in-a-close-delimited-body", INCOMPLETE + "; RFC 9112 §9.8",
                       (raw_response(body=b"half"), RESET)),

    relayed("until-close", "RFC 9112 §6.3 item 8", (raw_response(body=b"to the end"), CLOSE), body=b"to the end",
            closes=False, reuses_upstream=False),
    relayed("until-close-empty", "RFC 9112 §6.3 item 8", (raw_response(), CLOSE), body=b"", reuses_upstream=False),
    relayed("until-close-large", "RFC 9112 §6.3 item 8", (raw_response(body=b"z" * 400_000), CLOSE),
            body=b"z" * 400_000, reuses_upstream=False),
    relayed("until-close-http10", "RFC 9112 §6.3 item 8", (raw_response(status=b"HTTP/1.0 200 OK", body=b"old"), CLOSE),
            body=b"old", reuses_upstream=False),
    relayed("until-close-to-http10", "RFC 9112 §6.3 item 8", (raw_response(body=b"to the end"), CLOSE),
            send=HTTP10, body=b"to the end", client_lacks=("Transfer-Encoding",), closes=True),
    relayed("until-close-to-http10-keep-alive", "RFC 9112 §6.3, §9.3", (raw_response(body=b"to the end"), CLOSE),
            send=get("Connection: keep-alive", line=b"GET /wire HTTP/1.0"), body=b"to the end",
            client_lacks=("Transfer-Encoding",), closes=True),
    relayed("until-close-until-the-next-response", "RFC 9112 §6.3 item 8", (raw_response(body=b"ok" + STRAY), CLOSE),
            body=b"ok" + STRAY, reuses_upstream=False),

    bodiless("no-content", 204, raw_response(status=NO_CONTENT), client_lacks=("Content-Length", "Transfer-Encoding"),
             reuses_upstream=True),
    bodiless("no-content-with-length-zero", 204, raw_response("Content-Length: 0", status=NO_CONTENT),
             client_lacks=("Content-Length",)),
    bodiless("no-content-with-a-length", 204, raw_response("Content-Length: 5", status=NO_CONTENT, body=b"hello"),
             client_lacks=("Content-Length",), reuses_upstream=False),
    bodiless("no-content-with-chunks", 204, raw_response(TE, status=NO_CONTENT, body=b"2\r\nok\r\n" + END),
             client_lacks=("Transfer-Encoding",), reuses_upstream=False),
    bodiless("no-content-with-two-lengths", 204,
             raw_response("Content-Length: 0", "Content-Length: 0", status=NO_CONTENT), level=SHOULD),
    bodiless("no-content-with-length-and-coding", 204, raw_response("Content-Length: 0", TE, status=NO_CONTENT),
             reuses_upstream=False, level=SHOULD),
    bodiless("no-content-with-a-stray-body", 204, raw_response(status=NO_CONTENT, body=b"hello"),
             reuses_upstream=False),
    bodiless("not-modified", 304, raw_response('ETag: "x"', status=NOT_MODIFIED), client_has=('ETag: "x"',),
             reuses_upstream=True),
    bodiless("not-modified-with-a-length", 304, raw_response("Content-Length: 500", status=NOT_MODIFIED),
             keyed={"client_has": ()}, reuses_upstream=True),
    bodiless("not-modified-with-a-coding", 304, raw_response(TE, status=NOT_MODIFIED)),
    bodiless("not-modified-with-a-stray-body", 304,
             raw_response("Content-Length: 5", status=NOT_MODIFIED, body=b"hello"), reuses_upstream=False),
    relayed("reset-content", "RFC 9110 §15.3.6", raw_response("Content-Length: 0", status=b"HTTP/1.1 205 Reset"),
            status=(205,), body=b"", closes=False),
    relayed("head-with-a-length", BODILESS, raw_response("Content-Length: 500"), send=HEAD, methods=("HEAD",), body=b"",
            client_has=("Content-Length: 500",), closes=False, reuses_upstream=True),
    relayed("head-with-a-coding", BODILESS, raw_response(TE), send=HEAD, methods=("HEAD",), body=b"", closes=False,
            reuses_upstream=True),
    relayed("head-without-framing", BODILESS, raw_response(), send=HEAD, methods=("HEAD",), body=b"", closes=False,
            client_lacks=("Content-Length",), alternatives=(Expect(),)),
    relayed("head-error", BODILESS, raw_response("Content-Length: 9", status=b"HTTP/1.1 404 No"), send=HEAD,
            methods=("HEAD",), status=(404,), body=b"", closes=False, client_has=("Content-Length: 9",)),
    relayed("head-response-with-a-body", EXTRA, sized_response(b"hello"), send=HEAD, methods=("HEAD",), body=b"",
            closes=False, reuses_upstream=False),

    relayed("stray-bytes-after", EXTRA, sized_response(b"ok") + b"stray", body=b"ok", closes=False,
            reuses_upstream=False),
    relayed("stray-response-after", EXTRA, sized_response(b"ok") + STRAY, body=b"ok", closes=False,
            reuses_upstream=False),
    relayed("stray-response-later", EXTRA, (sized_response(b"ok"), STRAY), body=b"ok", closes=False,
            reuses_upstream=False),
    relayed("stray-crlf-after", EXTRA, sized_response(b"ok") + b"\r\n", body=b"ok", closes=False, reuses_upstream=False,
            level=SHOULD, alternatives=(Expect(body=b"ok"),)),
    relayed("stray-after-chunks", EXTRA, raw_response(TE, body=b"2\r\nok\r\n" + END + STRAY), body=b"ok", closes=False,
            reuses_upstream=False),
    relayed("stray-interim-after", EXTRA, sized_response(b"ok") + b"HTTP/1.1 103 E\r\n\r\n", body=b"ok", closes=False,
            reuses_upstream=False),
    relayed("close-is-honored", "RFC 9112 §9.6", sized_response(b"ok", "Connection: close"), body=b"ok", closes=False,
            reuses_upstream=False),
    relayed("close-in-a-list", "RFC 9112 §9.6", sized_response(b"ok", "Connection: x, Close"), body=b"ok",
            reuses_upstream=False),
    relayed("http10-upstream-without-keep-alive", "RFC 9112 §9.3", sized_response(b"ok", status=b"HTTP/1.0 200 OK"),
            body=b"ok", reuses_upstream=False),
    relayed("http10-upstream-keep-alive", "RFC 9112 §9.3",
            sized_response(b"ok", "Connection: keep-alive", status=b"HTTP/1.0 200 OK"), body=b"ok",
            client_lacks=("Keep-Alive",)),
]
