"""Responses with a single byte replaced, inserted or deleted. The upstream closes the connection after sending.

If the reference parser accepts a response, the client must receive the same status and body. Otherwise, the client
must see a failure."""

import dataclasses

from tests.system.wire.case import CLOSE, Case, Expect, raw_response, sized, sized_response
from tests.system.wire.mutation import sample_mutations
from tests.system.wire.reference import parse_response

BASES = {
    "sized": sized_response(b"0123456789", "X-A: 1"),
    "chunked": raw_response("Transfer-Encoding: chunked", "X-A:1",
                            body=b"4;a=\"b\"\r\nWiki\r\n05\r\npedia\r\n0\r\nX-T: 1\r\n\r\n"),
    "with-hints": (b"HTTP/1.1 103 Early Hints\r\nLink: </a>\r\n\r\n"
                   + sized_response(b"ok", status=b"HTTP/1.1 201 Created")),
    "until-close": raw_response("X-A: 1", body=b"to the end"),
    "http10": sized_response(b"ok", "Connection: keep-alive", status=b"HTTP/1.0 200"),
}


def make_case(name, data):
    response = parse_response(data)
    expected = (Expect(fails=True, key="unknown") if response is None
                else Expect(status=(response[0],), body=response[1], key="recorded"))
    return Case(name, "RFC 9112", sized(b"hi"), (dataclasses.replace(expected, hits=1),), responses=((data, CLOSE),))


CASES = [make_case(f"response-{name}", data) for name, data in sample_mutations(BASES, fraction=0.04, salt="answer-")]
