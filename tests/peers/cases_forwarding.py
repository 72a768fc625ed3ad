"""Checks that a proxy forwards requests and responses unchanged.

RFC 9110 requires an intermediary to preserve bodies, header values and the order of headers with the same name. Cases
that check more than that are marked "optional"."""

import collections

from tests.harness.client import FRAMING_HEADERS, keyed
from tests.harness.http import ProtocolError, request_bytes, response_bytes
from tests.harness.responses import BINARY, DATE, RESPONSES, upstream_fields
from tests.harness.upstream import CLOSE, RESET
from tests.peers.case import Case, CaseFailure, expect, expect_no_errors

# Parsing and reserializing this document changes its numbers, escapes, whitespace and duplicate member.
JSON = b'{ "amount" : 9007199254740993,"amount":1.10 ,\t"note":"caf\\u00e9 \xc3\xa9", "none":null,"e":1E400 }\r\n'
TARGET = "/pay/a%2fb/~x?q=%41&q=a+b&&=;"
LONG = 7000
ROUNDS = 5  # Repetitions for cases that depend on timing.
ACCEPT_GZIP = [("Accept-Encoding", "gzip")]
NOT_COMPARED = FRAMING_HEADERS | {b"date"}


def request_body(fixture):
    errors = []
    for name, body in (("JSON", JSON), ("binary", BINARY)):
        key = fixture.key()
        fixture.peer.post(key, body)
        if fixture.wait_for_request(key).body != body:
            errors.append(f"{name} changed")
        key = fixture.key()
        chunks = b"%x\r\n%s\r\n0\r\n\r\n" % (len(body), body)
        with fixture.peer.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed(key, [("Transfer-Encoding", "chunked")])) + chunks)
            response = connection.receive()
        if response is None or response.status != 201:
            errors.append(f"chunked {name} returned {response and response.status}")
        elif fixture.wait_for_request(key).body != body:
            errors.append(f"chunked {name} changed")
    expect_no_errors(errors)


def no_body_and_empty_body(fixture):
    key = fixture.key()
    fixture.peer.request("GET", "/", [("Idempotency-Key", key)])
    request = fixture.wait_for_request(key)
    expect(not request.all("Content-Length") + request.all("Transfer-Encoding"),
           "a framing header was added to a GET without a body")
    key = fixture.key()
    fixture.peer.post(key, b"")
    expect(fixture.wait_for_request(key).all("Content-Length") == ["0"], "Content-Length: 0 was removed from a POST")


def target(fixture):
    key = fixture.key()
    response = fixture.peer.post(key, target=TARGET)
    expect(fixture.upstream.hits(key) == 1, f"rejected with {response.status}")
    expect(fixture.wait_for_request(key).target == TARGET, f"changed to {fixture.wait_for_request(key).target}")


def request_fields(fixture):
    key = fixture.key()
    sent = [("X-Repeat", "1"), ("X-Name", b"caf\xe9"), ("Cookie", "a=1; b=2"), ("X-Repeat", "2, 3"), ("X-Empty", ""),
            ("x-repeat", "1")]
    fixture.peer.post(key, fields=sent)
    expected = [(name.encode(), value if isinstance(value, bytes) else value.encode()) for name, value in sent]
    compare_headers(expected, fixture.wait_for_request(key), "the request")


def long_fields(fixture):
    key = fixture.key()
    long = "x" * LONG
    response = fixture.peer.post(key, fields=[("X-Long", long)])
    expect(fixture.upstream.hits(key) == 1 and fixture.wait_for_request(key).get("X-Long") == long,
           f"a long request header was not forwarded; status {response.status}")
    fixture.upstream.respond_once(response_bytes(201, b"ok", [("X-Long", long)]))
    response = fixture.peer.post(fixture.key())
    expect(response.get("X-Long") == long, f"a long response header caused status {response.status}")


def all_responses(fixture):
    """Yields (name, raw upstream response, expected body, received response) for each sample without trailers.
    The received response is None if it was truncated."""
    for name, (steps, body) in RESPONSES.items():
        if name == "chunked with trailers":
            continue
        fixture.upstream.respond_once(*steps)
        try:
            yield name, steps[0], body, fixture.peer.post(fixture.key(), fields=ACCEPT_GZIP)
        except ProtocolError:
            yield name, steps[0], body, None


def response_bodies(fixture):
    expect_no_errors([f"'{name}' {'changed' if response else 'truncated'}"
                      for name, _, body, response in all_responses(fixture) if response is None
                      or response.body != body])


def status_codes(fixture):
    expect_no_errors([f"'{name}' returned {response and response.status}"
                      for name, raw, _, response in all_responses(fixture) if response is None
                      or response.status != int(raw.split(b" ")[1])])


def response_fields(fixture):
    errors = []
    for name, raw, _, response in all_responses(fixture):
        try:
            if response is not None:
                compare_headers(upstream_fields(raw), response, f"'{name}'")
        except CaseFailure as failure:
            errors.append(str(failure))
    expect_no_errors(errors)


def compare_headers(expected, message, label):
    """Checks that `message` has the expected values for each header, in order. A proxy may join repeated headers with
    commas, except for Set-Cookie (RFC 9110 section 5.3)."""
    expected = [(name.lower(), value) for name, value in expected if name.lower() not in NOT_COMPARED]
    pairs = [(name.lower(), value) for name, value in message.pairs()]

    def values(fields, header_name):
        found = [value for name, value in fields if name == header_name]
        return found if header_name == b"set-cookie" or not found else b", ".join(found)

    changed = [name
               for name in dict.fromkeys(name for name, _ in expected) if values(pairs, name) != values(expected, name)]
    expect(not changed, f"{label}: {', '.join(name.decode() for name in changed)}")


def header_case_and_order(fixture):
    errors = collections.Counter()
    for _, raw, _, response in all_responses(fixture):
        expected = [field for field, _ in upstream_fields(raw) if field.lower() not in NOT_COMPARED]
        known = {field.lower() for field in expected}
        actual = [] if response is None else [field for field, _ in response.pairs() if field.lower() in known]
        if actual != expected:
            only_case_differs = [field.lower() for field in actual] == [field.lower() for field in expected]
            errors["header name case changed" if only_case_differs else "header order changed"] += 1
    expect_no_errors([f"{error} in {count} of {len(RESPONSES) - 1} responses" for error, count in errors.items()])


def date(fixture):
    fixture.upstream.respond_once(response_bytes(201, b"ok", [DATE]))
    actual = fixture.peer.post(fixture.key()).all("Date")
    expect(actual == [DATE[1]], "the proxy replaced the `Date` header")


def responses_without_body(fixture):
    """Each request uses a different target, because a cache may turn HEAD into GET and store the response."""
    def handler(request):
        unchanged = request.all("If-None-Match") == ['"x"']
        head = b"HTTP/1.1 %d X\r\nETag: \"x\"\r\n%s\r\n" % ((304, b"") if unchanged
                                                            else (200, b"Content-Length: 5\r\n"))
        return head + (b"" if unchanged or request.method == "HEAD" else b"hello")

    with fixture.peer.connect() as connection:
        fixture.upstream.respond_with(handler)
        response = connection.request("HEAD", "/head")
        expect(response is not None and (response.status, response.get("Content-Length")) == (200, "5"),
               f"HEAD: {response}")
        response = connection.request("GET", "/unchanged", [("If-None-Match", '"x"')])
        expect(response is not None and response.status == 304, f"304: {response}")
        fixture.upstream.respond_with(response_bytes(204))
        response = connection.request("GET", "/nothing")
        expect(response is not None and response.status == 204, f"204: {response}")
        fixture.upstream.respond_with(response_bytes(200, b"next"))
        response = connection.request("GET", "/next")
        expect(response is not None and response.body == b"next", f"next request: {response}")


def early_hints(fixture):
    fixture.upstream.respond_once(b"HTTP/1.1 103 Early Hints\r\nLink: </a.css>; rel=preload\r\n\r\n",
                                  response_bytes(201, b"ok"))
    response = fixture.peer.post(fixture.key())
    expect(response.status == 201 and response.body == b"ok", f"the final response had status {response.status}")
    expect([head.status for head in response.interim] == [103], "the 103 response was dropped")


def trailers(fixture):
    steps, body = RESPONSES["chunked with trailers"]
    for _ in range(ROUNDS):
        fixture.upstream.respond_once(*steps)
        response = fixture.peer.post(fixture.key())
        expect(response.status == 201, f"returned {response.status}")
        expect(response.body == body, "the body changed")
        expect(not response.all("X-Trailer"), "trailers were merged into the headers")


def truncated_response(fixture):
    half = b"x" * 5000
    for name, framing in (("fixed-length", b"Content-Length: 9000\r\n\r\n" + half),
                          ("chunked", b"Transfer-Encoding: chunked\r\n\r\n%x\r\n%s\r\n" % (len(half), half))):
        fixture.upstream.respond_once(b"HTTP/1.1 200 OK\r\n" + framing, CLOSE)
        try:
            response = fixture.peer.post(fixture.key())
        except (ProtocolError, ConnectionResetError):
            continue
        expect(response is None or response.status >= 500, f"a truncated {name} response was presented as complete")


def sent_once(fixture):
    """The upstream receives the request on a reused connection and disconnects without responding."""
    for step in (CLOSE, RESET):
        fixture.peer.post(fixture.key())
        key = fixture.key()
        fixture.upstream.respond_once(step)
        try:
            fixture.peer.post(key)
        except (OSError, ProtocolError):
            pass
        fixture.expect_executions(key)


CASES = tuple(Case(name, run, lambda peer: peer.forwards) for name, run in (
    ("preserves JSON and binary request bodies, fixed-length or chunked", request_body),
    ("distinguishes a missing request body from an empty one", no_body_and_empty_body),
    ("preserves the request target", target),
    ("preserves request header values, including repeated headers", request_fields),
    (f"forwards a {LONG:,}-byte header in both directions", long_fields),
    ("preserves response statuses", status_codes),
    ("preserves response bodies", response_bodies),
    ("preserves response header values, including repeated headers", response_fields),
    ("preserves response header case and order (optional)", header_case_and_order),
    ("preserves the upstream's `Date` (optional)", date),
    ("keeps the connection usable after 204, 304 and HEAD", responses_without_body),
    ("forwards 103 Early Hints", early_hints),
    ("keeps trailers separate from headers", trailers),
    ("does not present a truncated response as complete", truncated_response),
    ("does not resend a POST after the upstream disconnects", sent_once),
))
