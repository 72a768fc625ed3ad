"""Valid and invalid chunked request bodies (RFC 9112 §7.1).

Chunk lines must end in CRLF. The permission to accept a bare LF (§2.2) applies only to the message head. The proxy
rejects any line whose end is ambiguous."""

from tests.system.wire.case import HALF_CLOSE, SHOULD, STRICT, Case, Expect, chunked, forwarded, rejected_body

CHUNK = "RFC 9112 §7.1"
EXTENSION = "RFC 9112 §7.1.1"
END = b"0\r\n\r\n"
HELLO = b"5\r\nhello\r\n"
SMUGGLED = b"POST /wire/hidden HTTP/1.1\r\nHost: a.example\r\nContent-Length: 0\r\n\r\n"


def valid(id, body, upstream_body=b"hello", source=CHUNK, **kwargs):
    return forwarded(id, source, chunked(body), upstream_body=upstream_body, **kwargs)


def invalid(id, body, source=CHUNK, **kwargs):
    return rejected_body(id, source, chunked(body + SMUGGLED), **kwargs)


def incomplete(id, *steps):
    """The client half-closes during the body. The request must not be treated as complete (RFC 9112 §8)."""
    passthrough = Expect(status=(400,), closes=True, hits=0, key="free", response_optional=True)
    return Case(id, "RFC 9112 §8", (*steps, HALF_CLOSE), (passthrough,), keyed={"may_reach_upstream": False})


CASES = [
    valid("chunk-one", HELLO + END),
    valid("chunk-none", END, b""),
    valid("chunk-several", b"1\r\nh\r\n3\r\nell\r\n1\r\no\r\n" + END),
    valid("chunk-size-upper-hex", b"A\r\n0123456789\r\n" + END, b"0123456789"),
    valid("chunk-size-lower-hex", b"a\r\n0123456789\r\n" + END, b"0123456789"),
    valid("chunk-size-two-digits", b"1f\r\n" + b"x" * 31 + b"\r\n" + END, b"x" * 31),
    valid("chunk-size-leading-zeros", b"00005\r\nhello\r\n" + END),
    valid("chunk-size-many-leading-zeros", b"0" * 15 + b"5\r\nhello\r\n" + END),
    valid("chunk-size-longer-than-64-bits-of-zeros", b"0" * 30 + b"5\r\nhello\r\n" + END),
    valid("chunk-last-longer-than-64-bits-of-zeros", HELLO + b"0" * 30 + b"\r\n\r\n"),
    valid("chunk-last-many-zeros", HELLO + b"0000\r\n\r\n"),
    valid("chunk-of-crlf", b"4\r\n\r\n\r\n\r\n" + END, b"\r\n\r\n"),
    valid("chunk-like-an-end", b"5\r\n0\r\n\r\n\r\n" + END, b"0\r\n\r\n"),
    valid("chunk-binary", b"100\r\n" + bytes(range(256)) + b"\r\n" + END, bytes(range(256))),
    valid("chunk-many", b"1\r\nx\r\n" * 2000 + END, b"x" * 2000),
    valid("chunk-large", b"20000\r\n" + b"y" * 0x20000 + b"\r\n" + END, b"y" * 0x20000),
    # A recipient must ignore unrecognized extensions.
    valid("extension-name", b"5;x\r\nhello\r\n" + END, source=EXTENSION),
    valid("extension-value", b"5;x=1\r\nhello\r\n" + END, source=EXTENSION),
    valid("extension-quoted", b'5;x="a b"\r\nhello\r\n' + END, source=EXTENSION),
    valid("extension-quoted-with-semicolon", b'5;x="a;b"\r\nhello\r\n' + END, source=EXTENSION),
    valid("extension-quoted-escape", b'5;x="a\\"b"\r\nhello\r\n' + END, source=EXTENSION),
    valid("extension-two", b"5;x=1;y=2\r\nhello\r\n" + END, source=EXTENSION),
    valid("extension-on-last", HELLO + b"0;x=1\r\n\r\n", source=EXTENSION),
    # A sender must not generate "bad" whitespace (BWS), but a recipient must accept it (RFC 9110 §5.6.3).
    valid("extension-space-before-semicolon", b"5 ;x\r\nhello\r\n" + END, source=EXTENSION),
    valid("extension-space-after-semicolon", b"5; x\r\nhello\r\n" + END, source=EXTENSION),
    valid("extension-spaces-around-equals", b"5;x = 1\r\nhello\r\n" + END, source=EXTENSION),
    valid("extension-tabs", b"5\t;\tx\t=\t1\r\nhello\r\n" + END, source=EXTENSION),
    valid("extension-of-4-KiB", b"5;x=" + b"y" * 4096 + b"\r\nhello\r\n" + END, source=EXTENSION),

    invalid("size-empty", b"\r\nhello\r\n" + END),
    invalid("size-word", b"x\r\nhello\r\n" + END),
    invalid("size-letter-g", b"g\r\nhello\r\n" + END),
    invalid("size-0x", b"0x5\r\nhello\r\n" + END),
    invalid("size-plus", b"+5\r\nhello\r\n" + END),
    invalid("size-minus", b"-5\r\nhello\r\n" + END),
    invalid("size-minus-zero", b"-0\r\n\r\n"),
    invalid("size-inner-space", b"1 5\r\nhello\r\n" + END),
    invalid("size-underscore", b"0_5\r\nhello\r\n" + END),
    invalid("size-comma", b"5,\r\nhello\r\n" + END),
    invalid("size-decimal-point", b"5.0\r\nhello\r\n" + END),
    invalid("size-leading-space", b" 5\r\nhello\r\n" + END),
    invalid("size-leading-tab", b"\t5\r\nhello\r\n" + END),
    invalid("size-trailing-space", b"5 \r\nhello\r\n" + END, level=STRICT, allow_repair=True),
    invalid("size-trailing-tab", b"5\t\r\nhello\r\n" + END, level=STRICT, allow_repair=True),
    invalid("size-nul", b"5\x00\r\nhello\r\n" + END),
    invalid("size-obs-text", b"5\xa0\r\nhello\r\n" + END),
    invalid("size-quoted", b'"5"\r\nhello\r\n' + END),
    invalid("size-over-64-bits", b"10000000000000005\r\nhello\r\n" + END),
    invalid("size-wraps-64-bits", b"FFFFFFFFFFFFFFFF0\r\nhello\r\n" + END),
    invalid("size-of-a-thousand-digits", b"5" * 1000 + b"\r\nhello\r\n" + END),
    # The grammar allows any number of leading zeros, but the proxy limits the length of the line.
    invalid("size-of-20-KiB-of-zeros", b"0" * 20_480 + b"5\r\nhello\r\n" + END, level=STRICT, allow_repair=True),
    invalid("size-larger-than-data", b"6\r\nhello\r\n" + END),
    invalid("size-smaller-than-data", b"4\r\nhello\r\n" + END),
    invalid("data-without-crlf", b"5\r\nhello" + END),
    invalid("data-followed-by-lf", b"5\r\nhello\n" + END),
    invalid("data-followed-by-cr", b"5\r\nhello\r" + END),
    invalid("data-followed-by-others", b"5\r\nhelloXX" + END),
    invalid("data-followed-by-two-crlf", b"5\r\nhello\r\n\r\n" + END),
    invalid("line-with-bare-lf", b"5\nhello\r\n" + END),
    invalid("line-with-bare-cr", b"5\rhello\r\n" + END),
    invalid("line-lf-cr", b"5\n\rhello\r\n" + END),
    invalid("line-cr-cr-lf", b"5\r\r\nhello\r\n" + END),
    invalid("all-lines-with-bare-lf", b"5\nhello\n0\n\n"),
    invalid("last-line-with-bare-lf", HELLO + b"0\n\r\n"),
    invalid("last-line-bare-lf-twice", HELLO + b"0\n\n"),
    invalid("end-with-bare-lf", HELLO + b"0\r\n\n"),
    invalid("end-with-bare-cr", HELLO + b"0\r\n\rX"),
    invalid("second-chunk-bad", HELLO + b"zz\r\nhello\r\n" + END),
    invalid("second-chunk-bare-lf", HELLO + b"5\nhello\r\n" + END),

    invalid("extension-bare-lf", b"5;x\nhello\r\n" + END, EXTENSION),
    invalid("extension-bare-lf-then-lines", b"5;x\nGET / HTTP/1.1\r\nhello\r\n" + END, EXTENSION),
    invalid("extension-bare-cr", b"5;x\ry\r\nhello\r\n" + END, EXTENSION),
    invalid("extension-nul", b"5;x\x00\r\nhello\r\n" + END, EXTENSION),
    invalid("extension-lf-in-quotes", b'5;x="a\nb"\r\nhello\r\n' + END, EXTENSION),
    invalid("extension-crlf-in-quotes", b'5;x="a\r\nb"\r\nhello\r\n' + END, EXTENSION),
    invalid("extension-open-quote", b'5;x="a\r\nhello\r\n' + END, EXTENSION),
    invalid("extension-empty-name", b"5;\r\nhello\r\n" + END, EXTENSION, level=STRICT, allow_repair=True),
    invalid("extension-without-semicolon", b"5 x=1\r\nhello\r\n" + END, EXTENSION),
    invalid("extension-of-100-KB", b"5;" + b"x" * 100_000 + b"\r\nhello\r\n" + END, EXTENSION, level=STRICT,
            allow_repair=True),
    invalid("extension-on-every-chunk", b"1;xxxxxxxxxxxxxxxxxxxxxxxxxxxxxx\r\nh\r\n" * 4000 + END, EXTENSION,
            level=STRICT, allow_repair=True),

    incomplete("ends-before-the-size", chunked(b"")),
    incomplete("ends-in-the-size", chunked(b"5")),
    incomplete("ends-in-the-data", chunked(b"5\r\nhel")),
    incomplete("ends-after-the-data", chunked(b"5\r\nhello")),
    incomplete("ends-after-the-chunk", chunked(HELLO)),
    incomplete("ends-in-the-last-chunk", chunked(HELLO + b"0")),
    incomplete("ends-after-the-last-size", chunked(HELLO + b"0\r\n")),
    incomplete("ends-in-the-trailers", chunked(HELLO + b"0\r\nX-T: 1\r\n")),

    # The proxy returns 413 as soon as the body exceeds the limit. A pass-through route may have forwarded part of it.
    Case("chunked-over-the-limit", "RFC 9110 §15.5.14",
         chunked((b"10000\r\n" + b"z" * 0x10000 + b"\r\n") * 17 + END),
         (Expect(status=(413,), hits=0, key="free"), Expect()), level=SHOULD, keyed={"may_reach_upstream": False}),
]
