"""Requests with a single byte replaced, inserted or deleted. The proxy must agree with the reference parser.

The client half-closes after sending, so that the proxy does not wait for the rest of an incomplete request."""

from tests.system.wire.case import HALF_CLOSE, Case, Expect, chunked, get, sized
from tests.system.wire.mutation import sample_mutations
from tests.system.wire.reference import INCOMPLETE, INVALID, parse_requests

BASES = {
    "chunked": chunked(b"4;a=\"b\"\r\nWiki\r\n05\r\npedia\r\n0\r\nX-T: 1\r\n\r\n", "X-A: 1", key=None) + get(),
    "sized": sized(b"0123456789", "X-A:1", key=None, host=b"Host: a.example:80") + get(),
    "absolute": get("Accept: a", line=b"GET http://a.example/wire?q=1 HTTP/1.1") + get(),
    "http10": sized(b"01234", key=None, line=b"POST /wire HTTP/1.0"),
}


def make_case(name, data):
    bodies, end = parse_requests(data)
    if b" HTTP/1.0\r\n" in data.partition(b"\n")[0] + b"\n":
        bodies, end = bodies[:1], end if not bodies else "closed"  # HTTP/1.0 closes after one request.
    error_statuses = ({400, 408, 413, 414, 431, 501, 505},) if end in (INVALID, INCOMPLETE) else ()
    expect = Expect(status=(200,) * len(bodies) + error_statuses, closes=True, hits=len(bodies),
                    response_optional=bool(error_statuses), upstream_body=bodies[-1] if bodies else None)
    return Case(name, "RFC 9112", (data, HALF_CLOSE), (expect,), keyed=None)


CASES = [make_case(*mutation) for mutation in sample_mutations(BASES, fraction=0.05)]
