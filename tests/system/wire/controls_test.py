"""Controls for the runner. The client connects directly to the upstream, and each case violates one check."""

import pytest

from tests.harness.waiting import DEFAULT_TIMEOUT
from tests.system.wire.case import CLOSE, Case, Expect, raw_response, sized, sized_response
from tests.system.wire.recorder import Recorder
from tests.system.wire.runner import Runner

FORWARDING = (b"Via: 1.1 proxy", b"X-Forwarded-For: 127.0.0.1", b"Forwarded: for=127.0.0.1")
DATE = b"Date: Sun, 06 Nov 1994 08:49:37 GMT"


def request(*fields, **options):
    return sized(b"hello", *FORWARDING, *fields, **options)


def response(*fields, **options):
    return sized_response(b"ok", DATE, *fields, **options)


def case(*responses, send=request(), **expected):
    return Case("control", "", send, (Expect(**expected),), responses or (response(),))


# Maps a part of the expected error message to the case.
CONTROLS = {
    "status 200, expected 400": case(status=(400,)),
    "closed after 0 of 1": case((CLOSE,)),
    "did not close": case(response() + b"more", closes=True),
    "the same connection failed": case(response(), sized_response(b"other"), closes=False),
    "got 1 complete requests": case(hits=0),
    "unexpected data reached": case(may_reach_upstream=False),
    "request line": case(line=b"POST /other HTTP/1.1"),
    "the upstream did not get": case(upstream_has=(b"A: 1",)),
    "the upstream got Via": case(upstream_lacks=("Via",)),
    "and a name": case(via=b"1.0 "),
    "upstream body": case(upstream_body=b""),
    "trailers at the upstream": case(upstream_trailers=(b"A: 1",)),
    "status line": case(status_line_prefix=b"HTTP/1.0"),
    "invalid Date": case(sized_response(b"ok", b"Date: today"), has_date=True),
    "the client did not get": case(client_has=(b"A: 1",)),
    "in this order": case(response(b"A: 1"), client_has=(b"A: 1", DATE), ordered=True),
    "the client got Date": case(client_lacks=("Date",)),
    "body b'ok'": case(body=b""),
    "unexpected trailers": case(trailers=(b"A: 1",)),
    "interim responses": case(interim=(103,)),
    "is not truncated": case(truncated=True),
    "is truncated": case((response()[:-1], CLOSE)),
    "invalid response was forwarded": case(fails=True),
    "was not reused": case(reuses_upstream=True),
    "the key is not free": case(response(), response(status=b"HTTP/1.1 409 Conflict"), key="free"),
    "a retry reached the upstream": case(key="recorded"),
    "malformed field line": case(send=request(b"A : 1")),
    "malformed request line": case(send=request(line=b"POST /a b HTTP/1.1")),
    "malformed status line": case(response(status=b"HTTP/1.1 200")),
    "more than one framing field": case(send=request(b"Content-Length: 5")),
    "without a body": case(raw_response(DATE, b"Content-Length: 0", status=b"HTTP/1.1 204 "), status=(204,)),
    "repeated Host": case(send=request(host=None)),
    "repeated Date": case(response(DATE)),
    "no Via": case(send=sized(b"hello")),
    "keep-alive was forwarded": case(send=request(b"Keep-Alive: 1")),
    "keep-alive was delivered": case(response(b"Keep-Alive: 1")),
}


def errors_of(control):
    recorder = Recorder(DEFAULT_TIMEOUT)
    try:
        return Runner(recorder.port, recorder, DEFAULT_TIMEOUT, is_oncegate=True).run(control, keyed=True)
    finally:
        recorder.stop()


class TestRunner:
    def test_correct_exchange_has_no_errors(self):
        assert not errors_of(case())

    @pytest.mark.parametrize("message", CONTROLS)
    def test_violation_is_reported(self, message):
        errors = errors_of(CONTROLS[message])
        assert errors and message in errors[0], errors
