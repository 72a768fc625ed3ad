"""Request framing with valid, unusual and invalid Content-Length and Transfer-Encoding headers (RFC 9112 §6).

Request smuggling relies on two parsers disagreeing about where a message ends. The proxy therefore rejects ambiguous
framing even where the standard allows it to choose an interpretation."""

from tests.system.wire.case import SHOULD, STRICT, chunked, forwarded, get, post, rejected, sized

SMUGGLED = b"POST /wire/hidden HTTP/1.1\r\nHost: a.example\r\nContent-Length: 0\r\n\r\n"
EMPTY = b"0\r\n\r\n"
TE = b"Transfer-Encoding: chunked"
LENGTH = "RFC 9112 §6.3 item 5; RFC 9110 §8.6"
CODING = "RFC 9112 §6.1, §6.3 item 4"


def bad_length(id, *values, level="MUST", **kwargs):
    """Sends one Content-Length per value and a smuggled request as the body. Expects 400 and a close (§6.3)."""
    return rejected(id, LENGTH, post(*(b"Content-Length: " + value for value in values), body=SMUGGLED), level=level,
                    **kwargs)


def bad_coding(id, *values, status=frozenset({400, 501}), body=EMPTY, **kwargs):
    return rejected(id, CODING, post(*(b"Transfer-Encoding: " + value for value in values), body=body + SMUGGLED),
                    status, **kwargs)


BOTH = "RFC 9112 §6.1, §6.3 item 3"

CASES = [
    forwarded("length-zero", LENGTH, sized(b""), upstream_body=b""),
    forwarded("length-exact", LENGTH, sized(b"hello"), upstream_body=b"hello"),
    forwarded("length-leading-zeros", LENGTH, post("Content-Length: 0005", body=b"hello"), upstream_body=b"hello"),
    forwarded("length-spaces-around", "RFC 9112 §5.1", post("Content-Length: \t 5 \t", body=b"hello"),
              upstream_body=b"hello"),
    forwarded("length-no-space", "RFC 9112 §5.1", post("Content-Length:5", body=b"hello"), upstream_body=b"hello"),
    forwarded("length-name-in-upper-case", "RFC 9110 §5.1", post("CONTENT-LENGTH: 5", body=b"hello"),
              upstream_body=b"hello"),
    forwarded("length-binary-body", "RFC 9110 §6.4", sized(bytes(range(256)) * 4),
              upstream_body=bytes(range(256)) * 4),
    forwarded("body-like-a-request", "RFC 9112 §6.3", sized(b"GET / HTTP/1.1\r\n\r\n"),
              upstream_body=b"GET / HTTP/1.1\r\n\r\n"),
    forwarded("body-like-chunks", "RFC 9112 §6.3", sized(b"5\r\nhello\r\n0\r\n\r\n"),
              upstream_body=b"5\r\nhello\r\n0\r\n\r\n"),
    forwarded("post-without-framing", "RFC 9112 §6.3 item 7", post(), upstream_body=b""),

    # The standard allows merging equal values. Oncegate rejects them, because legitimate clients do not send them.
    bad_length("length-list-of-equal-values", b"0, 0", level=STRICT, allow_repair=True),
    bad_length("length-two-equal-lines", b"0", b"0", level=STRICT, allow_repair=True),
    bad_length("length-list", b"5, 6"),
    bad_length("length-two-lines", b"5", b"6"),
    bad_length("length-two-lines-zero-first", b"0", b"69"),
    bad_length("length-two-lines-zero-last", b"69", b"0"),
    bad_length("length-plus", b"+5"),
    bad_length("length-minus", b"-1"),
    bad_length("length-minus-zero", b"-0"),
    bad_length("length-hex", b"0x5"),
    bad_length("length-hex-digit", b"a"),
    bad_length("length-empty", b""),
    bad_length("length-blank", b"  "),
    bad_length("length-word", b"five"),
    bad_length("length-fraction", b"5.0"),
    bad_length("length-exponent", b"1e1"),
    bad_length("length-inner-space", b"1 5"),
    bad_length("length-inner-tab", b"1\t5"),
    bad_length("length-underscore", b"1_0"),
    bad_length("length-quoted", b'"5"'),
    bad_length("length-parameter", b"5;x=1"),
    bad_length("length-trailing-comma", b"5,", level=STRICT, allow_repair=True),
    bad_length("length-leading-comma", b",5", level=STRICT, allow_repair=True),
    bad_length("length-trailing-letter", b"5x"),
    bad_length("length-over-63-bits", b"9223372036854775808"),
    bad_length("length-over-64-bits", b"18446744073709551621"),
    bad_length("length-of-a-thousand-digits", b"1" * 1000),
    bad_length("length-full-width-digit", b"\xef\xbc\x95"),
    bad_length("length-obs-text", b"5\xa0"),
    bad_length("length-vertical-tab", b"\x0b5"),
    bad_length("length-form-feed", b"5\x0c"),
    rejected("length-on-http10-twice", LENGTH,
             post("Content-Length: 5", "Content-Length: 6", line=b"POST /wire HTTP/1.0", body=SMUGGLED)),
    rejected("length-on-get-bad", LENGTH, get("Content-Length: x", body=SMUGGLED)),

    rejected("both-framings", BOTH, post(TE, "Content-Length: 5", body=EMPTY + SMUGGLED), allow_repair=True,
             level=STRICT),
    rejected("both-framings-length-first", BOTH, post("Content-Length: 5", TE, body=EMPTY + SMUGGLED),
             allow_repair=True, level=STRICT),
    rejected("both-framings-length-zero", BOTH, post("Content-Length: 0", TE, body=EMPTY + SMUGGLED), allow_repair=True,
             level=STRICT),
    rejected("both-framings-matching-length", BOTH, post("Content-Length: 5", TE, body=EMPTY), allow_repair=True,
             level=STRICT),
    rejected("both-framings-on-get", BOTH, get("Content-Length: 5", TE, body=EMPTY), allow_repair=True, level=STRICT),
    rejected("both-framings-bad-length", BOTH, post("Content-Length: x", TE, body=EMPTY), allow_repair=True,
             level=STRICT),
    rejected("both-framings-bad-coding", BOTH, post("Content-Length: 5", "Transfer-Encoding: x", body=b"hello"),
             {400, 501}),

    forwarded("coding-uppercase", "RFC 9112 §7; RFC 9110 §10.1.4",
              post("Transfer-Encoding: CHUNKED", body=b"5\r\nhello\r\n" + EMPTY), upstream_body=b"hello"),
    forwarded("coding-name-uppercase", "RFC 9110 §5.1",
              post("TRANSFER-ENCODING:chunked", body=b"5\r\nhello\r\n" + EMPTY), upstream_body=b"hello"),
    forwarded("coding-spaces-around", "RFC 9112 §5.1",
              post("Transfer-Encoding: \tchunked\t ", body=b"5\r\nhello\r\n" + EMPTY), upstream_body=b"hello"),
    # If chunked is not the final coding, the body length is unknown. Expect 400, or 501 for an unknown coding.
    bad_coding("coding-gzip", b"gzip"),
    bad_coding("coding-chunked-then-gzip", b"chunked, gzip"),
    bad_coding("coding-chunked-then-identity", b"chunked, identity"),
    bad_coding("coding-chunked-then-gzip-two-lines", b"chunked", b"gzip"),
    bad_coding("coding-identity", b"identity"),
    bad_coding("coding-xchunked", b"xchunked"),
    bad_coding("coding-chunked-x", b"chunked-x"),
    bad_coding("coding-chunk", b"chunk"),
    bad_coding("coding-quoted", b'"chunked"'),
    bad_coding("coding-single-quoted", b"'chunked'"),
    bad_coding("coding-two-words", b"chunked chunked"),
    bad_coding("coding-unknown", b"cow"),
    bad_coding("coding-vertical-tab", b"\x0bchunked"),
    bad_coding("coding-form-feed", b"chunked\x0c"),
    bad_coding("coding-nul", b"chunked\x00"),
    bad_coding("coding-obs-text", b"chunked\xa0"),
    bad_coding("coding-bare-cr", b"\rchunked", allow_repair=True),
    bad_coding("coding-empty", b""),
    bad_coding("coding-blank-tab", b"\t"),
    bad_coding("coding-parameter", b"chunked;q=1"),
    bad_coding("coding-parameter-quoted", b'chunked;a="b, c"'),
    # A sender must not apply chunked twice (§6.1). A recipient that accepted it would have to decode the body twice.
    bad_coding("coding-chunked-twice", b"chunked, chunked", level=STRICT, allow_repair=True),
    bad_coding("coding-chunked-on-two-lines", b"chunked", b"chunked", level=STRICT, allow_repair=True),
    # Lists may contain empty elements (RFC 9110 §5.6.1.2), but the proxy rejects them in a framing header.
    bad_coding("coding-leading-comma", b", chunked", level=STRICT, allow_repair=True),
    bad_coding("coding-trailing-comma", b"chunked,", level=STRICT, allow_repair=True),
    # Chunked is the final coding, but the other coding is unsupported, for which §6.1 recommends 501.
    bad_coding("coding-gzip-then-chunked", b"gzip, chunked", level=SHOULD),
    bad_coding("coding-gzip-then-chunked-two-lines", b"gzip", b"chunked", level=SHOULD),
    bad_coding("coding-identity-then-chunked", b"identity, chunked", level=SHOULD),
    bad_coding("coding-unknown-then-chunked", b"cow, chunked", level=SHOULD),
    rejected("coding-on-http10", "RFC 9112 §6.1", chunked(EMPTY + SMUGGLED, line=b"POST /wire HTTP/1.0")),
    rejected("coding-on-http10-with-length", "RFC 9112 §6.1",
             chunked(EMPTY + SMUGGLED, "Content-Length: 5", line=b"POST /wire HTTP/1.0")),
    rejected("coding-on-http10-keep-alive", "RFC 9112 §6.1",
             chunked(EMPTY + SMUGGLED, "Connection: keep-alive", line=b"POST /wire HTTP/1.0")),
    rejected("coding-space-before-colon", "RFC 9112 §5.1",
             post("Transfer-Encoding : chunked", body=EMPTY + SMUGGLED)),
    rejected("coding-tab-before-colon", "RFC 9112 §5.1",
             post("Transfer-Encoding\t: chunked", body=EMPTY + SMUGGLED)),
    rejected("length-space-before-colon", "RFC 9112 §5.1", post("Content-Length : 5", body=b"hello")),
    rejected("coding-nul-before-colon", CODING, post(b"Transfer-Encoding\x00: chunked", body=EMPTY + SMUGGLED)),
    rejected("coding-obs-text-before-colon", CODING, post(b"Transfer-Encoding\xa0: chunked", body=EMPTY + SMUGGLED),
             allow_repair=True),
    rejected("coding-after-a-fold", "RFC 9112 §5.2", sized(b"", "X-A: 1\r\n\tTransfer-Encoding: chunked"),
             allow_repair=True),
    rejected("coding-after-a-bare-lf", "RFC 9112 §2.2", sized(b"", b"X-A: 1\nTransfer-Encoding: chunked"),
             level=STRICT, allow_repair=True),
    rejected("coding-after-a-bare-cr", "RFC 9112 §2.2", sized(b"", b"X-A: 1\rTransfer-Encoding: chunked"),
             allow_repair=True),
    rejected("coding-after-two-bare-cr", "RFC 9112 §2.2", sized(b"", b"X-A: 1\r\rTransfer-Encoding: chunked"),
             allow_repair=True),
    rejected("length-after-a-bare-lf", "RFC 9112 §2.2", post(b"X-A: 1\nContent-Length: 5", body=b"hello"),
             level=STRICT, allow_repair=True),
    rejected("lengths-one-with-a-space", LENGTH, post("Content-Length: 5", "Content-Length : 0", body=b"hello")),
    rejected("coding-folded", "RFC 9112 §5.2", post("Transfer-Encoding:\r\n chunked", body=EMPTY + SMUGGLED),
             allow_repair=True),
    rejected("length-folded", "RFC 9112 §5.2", post("Content-Length:\r\n 5", body=b"hello"), allow_repair=True),
    # Headers with similar names are ordinary headers (RFC 9110 §5.1) and must not affect framing.
    forwarded("similar-name-underscore", "RFC 9110 §5.1", post("Content_Length: 9", "Content-Length: 5", body=b"hello"),
              upstream_body=b"hello"),
    forwarded("similar-name-coding-underscore", "RFC 9110 §5.1",
              post("Transfer_Encoding: chunked", "Content-Length: 5", body=b"hello"), upstream_body=b"hello"),
    forwarded("similar-name-coding", "RFC 9110 §5.1",
              post("X-Transfer-Encoding: chunked", "Content-Length: 5", body=b"hello"), upstream_body=b"hello",
              upstream_has=("X-Transfer-Encoding: chunked",)),

    forwarded("body-on-get", "RFC 9110 §9.3.1; RFC 9112 §6.3", get("Content-Length: 5", body=b"hello"),
              upstream_body=b"hello", hits=1),
    forwarded("body-on-delete", "RFC 9110 §9.3.5",
              get("Content-Length: 5", line=b"DELETE /wire HTTP/1.1", body=b"hello"), upstream_body=b"hello"),
    forwarded("body-on-options", "RFC 9110 §9.3.7",
              get("Content-Length: 5", line=b"OPTIONS /wire HTTP/1.1", body=b"hello"), upstream_body=b"hello"),
    forwarded("body-on-head", "RFC 9110 §9.3.2",
              get("Content-Length: 5", line=b"HEAD /wire HTTP/1.1", body=b"hello"), upstream_body=b"hello",
              methods=("HEAD",), body=b""),
    forwarded("body-on-unknown-method", "RFC 9110 §9.1",
              get("Content-Length: 5", line=b"BREW /wire HTTP/1.1", body=b"hello"), upstream_body=b"hello"),
    forwarded("chunked-body-on-get", "RFC 9112 §6.3", get(TE, body=b"5\r\nhello\r\n" + EMPTY),
              upstream_body=b"hello"),
    forwarded("chunked-body-on-delete", "RFC 9112 §6.3",
              get(TE, line=b"DELETE /wire HTTP/1.1", body=b"5\r\nhello\r\n" + EMPTY), upstream_body=b"hello"),
    forwarded("request-in-body-on-get", "RFC 9112 §6.3",
              get(b"Content-Length: %d" % len(SMUGGLED), body=SMUGGLED), upstream_body=SMUGGLED),
]

