"""Request headers: syntax, exact forwarding and size limits (RFC 9112 §5, RFC 9110 §5)."""

from tests.system.wire.case import SHOULD, STRICT, Expect, forwarded, post, rejected, sized

NAME = "RFC 9112 §5.1; RFC 9110 §5.1"
VALUE = "RFC 9110 §5.5"
FOLD = "RFC 9112 §5.2"
PRESERVED = "RFC 9110 §5.1, §5.3, §5.5"


def bad_header(id, line, source=NAME, **kwargs):
    return rejected(id, source, sized(b"", line), **kwargs)


def preserved(id, *lines, source=PRESERVED, **kwargs):
    """The upstream must receive each of the header `lines` unchanged."""
    return forwarded(id, source, sized(b"hi", *lines), upstream_has=lines, upstream_body=b"hi", **kwargs)


CASES = [
    bad_header("name-space-before-colon", "X-A : 1"),
    bad_header("name-tab-before-colon", "X-A\t: 1"),
    bad_header("name-nul-before-colon", b"X-A\x00: 1"),
    bad_header("name-empty", ": 1", level=SHOULD, allow_repair=True),
    bad_header("name-empty-with-space", " : 1", allow_repair=True),
    bad_header("name-without-colon", "X-A", level=SHOULD, allow_repair=True),
    bad_header("name-with-space", "X A: 1", allow_repair=True),
    bad_header("name-with-parenthesis", "X(A): 1", allow_repair=True),
    bad_header("name-with-slash", "X/A: 1", allow_repair=True),
    bad_header("name-with-at", "X@A: 1", allow_repair=True),
    bad_header("name-with-comma", "X,A: 1", allow_repair=True),
    bad_header("name-with-semicolon", "X;A: 1", allow_repair=True),
    bad_header("name-with-equals", "X=A: 1", allow_repair=True),
    bad_header("name-with-brackets", "X[A]: 1", allow_repair=True),
    bad_header("name-with-braces", "X{A}: 1", allow_repair=True),
    bad_header("name-with-question-mark", "X?A: 1", allow_repair=True),
    bad_header("name-with-angle", "X<A: 1", allow_repair=True),
    bad_header("name-with-backslash", "X\\A: 1", allow_repair=True),
    bad_header("name-quoted", '"X-A": 1', allow_repair=True),
    bad_header("name-with-nul", b"X\x00A: 1", allow_repair=True),
    bad_header("name-with-control", b"X\x01A: 1", allow_repair=True),
    bad_header("name-with-del", b"X\x7fA: 1", allow_repair=True),
    bad_header("name-with-obs-text", b"X\xe9A: 1", allow_repair=True),
    bad_header("name-with-utf8", "X-é: 1".encode(), allow_repair=True),
    bad_header("name-with-bare-cr", b"X\rA: 1", "RFC 9112 §2.2", allow_repair=True),

    bad_header("value-with-nul", b"X-A: a\x00b", VALUE, allow_repair=True),
    bad_header("value-with-nul-first", b"X-A: \x00", VALUE, allow_repair=True),
    bad_header("value-with-bare-cr", b"X-A: a\rb", "RFC 9112 §2.2; " + VALUE, allow_repair=True),
    bad_header("value-with-bare-cr-hiding-a-line", b"X-A: a\rX-B: b", "RFC 9112 §2.2; " + VALUE, allow_repair=True),
    bad_header("value-ending-in-cr", b"X-A: a\r", "RFC 9112 §2.2; " + VALUE, allow_repair=True),
    # Some parsers treat a bare LF as a line ending (§2.2), so the proxy rejects it.
    bad_header("value-with-bare-lf", b"X-A: a\nX-B: b", "RFC 9112 §2.2; " + VALUE, level=STRICT, allow_repair=True),
    # Other control characters may be retained only in a safe context (§5.5), so the proxy rejects them.
    bad_header("value-with-control", b"X-A: a\x01b", VALUE, level=STRICT, allow_repair=True),
    bad_header("value-with-escape", b"X-A: a\x1b[2Jb", VALUE, level=STRICT, allow_repair=True),
    bad_header("value-with-vertical-tab", b"X-A: a\x0bb", VALUE, level=STRICT, allow_repair=True),
    bad_header("value-with-form-feed", b"X-A: a\x0cb", VALUE, level=STRICT, allow_repair=True),
    bad_header("value-with-backspace", b"X-A: a\x08b", VALUE, level=STRICT, allow_repair=True),
    bad_header("value-with-del", b"X-A: a\x7fb", VALUE, level=STRICT, allow_repair=True),

    bad_header("fold-with-space", "X-A: 1\r\n 2", FOLD, allow_repair=True),
    bad_header("fold-with-tab", "X-A: 1\r\n\t2", FOLD, allow_repair=True),
    bad_header("fold-of-an-empty-value", "X-A:\r\n 1", FOLD, allow_repair=True),
    bad_header("fold-hiding-a-length", "X-A: 1\r\n Content-Length: 5", FOLD, allow_repair=True),
    bad_header("fold-to-an-empty-line", "X-A: 1\r\n \r\nX-B: 2", FOLD, allow_repair=True),
    bad_header("fold-after-a-bare-lf", b"X-A: 1\n 2", FOLD, allow_repair=True),
    rejected("fold-of-host", FOLD, post("Content-Length: 0", host=b"Host: a\r\n .example")),
    rejected("fold-of-the-key", FOLD, post("Content-Length: 0", key=b'Idempotency-Key:\r\n "K"'), allow_repair=True),

    preserved("field-unknown", "X-Anything: at all"),
    preserved("field-with-underscore", "X_Under_Score: 1"),
    preserved("field-with-dot", "X.Dotted: 1"),
    preserved("field-of-every-token-character", "!#$%&'*+-.^_`|~09azAZ: 1"),
    preserved("field-case", "x-LoWer-UpPer: 1"),
    preserved("field-empty", "X-Empty: ", alternatives=(Expect(upstream_has=("X-Empty:",)),)),
    preserved("field-obs-text", b"X-Name: caf\xe9"),
    preserved("field-utf8", "X-Name: café".encode()),
    preserved("field-every-obs-text-byte", b"X-Bytes: " + bytes(range(0x80, 0x100))),
    preserved("field-every-visible-byte", b"X-Bytes: " + bytes(range(0x21, 0x7F))),
    preserved("field-inner-spaces-and-tabs", b"X-Spaces: a  b\tc"),
    preserved("field-with-colons", "X-Colons: a:b: c"),
    preserved("field-quoted-comma", 'X-List: "a,b", c'),
    preserved("field-repeated-not-merged", "X-R: 1", "X-Other: x", "X-R: 2", "x-r: 3"),
    preserved("field-cookies-not-merged", "Cookie: a=1", "Cookie: b=2"),
    preserved("field-authorization", "Authorization: Bearer abc.def==", source="RFC 9110 §11.6.2"),
    preserved("field-cache-control", "Cache-Control: no-cache", "Pragma: no-cache"),
    preserved("field-conditional", 'If-Match: "x"', 'If-None-Match: "y"', source=PRESERVED),
    preserved("field-range", "Range: bytes=0-1"),
    preserved("field-date", "Date: Tue, 15 Nov 1994 08:12:31 GMT"),
    preserved("field-content-fields", "Content-Type: text/plain", "Content-Encoding: gzip", "Content-Language: de",
              "Content-MD5: xx"),
    preserved("field-cdn-loop", "CDN-Loop: other", source="RFC 8586 §2"),
    preserved("field-early-data", "Priority: u=1", "DNT: 1"),
    preserved("field-long", "X-Long: " + "v" * 8000, level=SHOULD),
    preserved("field-many", *(f"X-{number}: {number}" for number in range(200)), level=SHOULD),
    forwarded("field-padded", "RFC 9112 §5.1", sized(b"hi", "X-A: \t  padded \t "), upstream_has=("X-A: padded",),
              level=STRICT, alternatives=(Expect(),)),
    forwarded("field-without-space", "RFC 9112 §5.1", sized(b"hi", "X-A:tight"), upstream_has=("X-A: tight",),
              alternatives=(Expect(upstream_has=("X-A:tight",)),)),

    rejected("head-too-large-one-field", "RFC 9110 §5.4; RFC 6585 §5", sized(b"", "X-A: " + "v" * 70_000), 431,
             level=STRICT, allow_repair=True),
    rejected("head-too-large-many-fields", "RFC 9110 §5.4; RFC 6585 §5",
             sized(b"", *("X-A: " + "v" * 60 for _ in range(2000))), 431, level=STRICT, allow_repair=True),
    rejected("head-too-large-long-name", "RFC 9110 §5.4; RFC 6585 §5", sized(b"", "X" * 70_000 + ": v"), 431,
             level=STRICT, allow_repair=True),
    # Only the proxy may set these headers, so it removes the client's values.
    forwarded("forwarded-attempt-from-client", "Oncegate behavior",
              sized(b"", "Idempotency-Attempt: 7", "Idempotency-Operation: x"),
              upstream_lacks=("Idempotency-Attempt", "Idempotency-Operation"), level=STRICT, alternatives=(Expect(),)),
]
