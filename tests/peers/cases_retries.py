"""Retry cases, for peers that support Idempotency-Key."""

import contextlib
import select

from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.responses import BINARY, DATE
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until
from tests.peers.case import Case, expect
from tests.peers.cases_forwarding import JSON, ROUNDS, compare_headers
from tests.peers.peer import response_or_none

JSON_TYPE = ("Content-Type", "application/json")
FIELDS = [DATE, JSON_TYPE, ("Location", "/pay/7"), ("Set-Cookie", "a=1"), ("X-Order", "7"),
          ("Set-Cookie", "b=2; Path=/")]
PAYMENT_RESPONSE = response_bytes(201, JSON, FIELDS)
CONCURRENCY = 20
DUPLICATE_WAIT_SECONDS = 1.0  # The time allowed for concurrent duplicates to be rejected or forwarded.


def first_and_retry(fixture, raw=PAYMENT_RESPONSE, body=b'{"amount":100}'):
    """Sends a request twice, checks that it was executed once, and returns both responses."""
    key = fixture.key()
    fixture.upstream.respond_once(raw)
    first = fixture.peer.post(key, body)
    expect(first.status == int(raw.split(b" ")[1]), f"the first request returned {first.status}")
    retry = fixture.peer.post(key, body)
    fixture.expect_executions(key)
    expect(retry.status == first.status, f"status changed from {first.status} to {retry.status}")
    return first, retry


def same_body(raw):
    def run(fixture):
        first, retry = first_and_retry(fixture, raw)
        expect(retry.body == first.body,
               f"the body changed ({len(first.body)} bytes originally, {len(retry.body)} on retry)")
    return run


def same_fields(fixture):
    first, retry = first_and_retry(fixture)
    names = {name.lower().encode() for name, _ in FIELDS}
    compare_headers([pair for pair in first.pairs() if pair[0].lower() in names], retry, "missing or changed headers")


def same_lines(fixture):
    """Ignores headers that the peer adds only to the replay, such as Age."""
    first, retry = first_and_retry(fixture)
    lines = first.end_to_end()
    names = {header_name(line) for line in lines}
    retry_lines = [line for line in retry.end_to_end() if header_name(line) in names]
    changed = dict.fromkeys(header_name(line) for line in lines if retry_lines.count(line) != lines.count(line))
    expect(not changed, f"missing or changed headers: {', '.join(changed)}")
    expect(retry_lines == lines, "header order changed")


def header_name(line):
    return line.partition(b":")[0].decode().lower()


def different_body(fixture):
    key = fixture.key()
    fixture.peer.post(key, b'{"amount":100}')
    response = fixture.peer.post(key, b'{"amount":999}')
    fixture.expect_executions(key)
    expect(400 <= response.status < 500, f"returned {response.status} with the result of the first request")
    expect(fixture.peer.post(key, b'{"amount":100}').status == 201,
           "the original response was lost after the key was reused")


def concurrent_duplicates(fixture):
    """Runs several rounds, because a check-then-write race shows up only occasionally."""
    for _ in range(ROUNDS):
        run_concurrent_round(fixture)


def run_concurrent_round(fixture):
    key, gate = fixture.key(), Gate()
    fixture.upstream.respond_with(gate, PAYMENT_RESPONSE)
    with contextlib.ExitStack() as stack:
        connections = [stack.enter_context(fixture.peer.connect()) for _ in range(CONCURRENCY)]
        for connection in connections:
            connection.send(request_bytes("POST", "/pay", keyed(key), b'{"amount":100}'))
        fixture.wait_for_request(key)
        with contextlib.suppress(AssertionError):  # Some peers make duplicates wait instead of rejecting them.
            sockets = [connection.sock for connection in connections]
            wait_until(lambda: len(select.select(sockets, [], [], 0)[0]) == CONCURRENCY - 1,
                       "the duplicates are rejected", DUPLICATE_WAIT_SECONDS)
        gate.set()
        responses = [response_or_none(connection.receive) for connection in connections]
    fixture.expect_executions(key)
    expect(any(response is not None and response.status == 201 for response in responses),
           "no client received the response")


def two_callers(fixture):
    key = fixture.key()
    for number, caller in enumerate(fixture.peer.callers):
        fixture.upstream.respond_once(response_bytes(201, b"%d" % number, [JSON_TYPE]))
        response = fixture.peer.post(key, fields=[caller])
        expect(response.status == 201, f"returned {response.status}")
        expect(response.body == b"%d" % number, "the second caller received the first caller's response")


def client_disconnects(fixture):
    key, gate = fixture.key(), Gate()
    fixture.upstream.respond_once(gate, PAYMENT_RESPONSE)
    with fixture.peer.connect() as connection:
        connection.send(request_bytes("POST", "/pay", keyed(key), b'{"amount":100}'))
        fixture.wait_for_request(key)
    gate.set()
    response = retry_while_in_flight(fixture, key)
    fixture.expect_executions(key)
    expect(response is not None and response.status == 201, f"returned {response and response.status}")


def upstream_disconnects(fixture):
    """The upstream disconnects after receiving the request, so the outcome is unknown."""
    key = fixture.key()
    fixture.upstream.respond_once(CLOSE)
    response_or_none(lambda: fixture.peer.post(key))
    response_or_none(lambda: fixture.peer.post(key))
    fixture.expect_executions(key)


def retry_while_in_flight(fixture, key, seconds=None, in_flight=None):
    """Retries until the request is no longer in flight or the timeout expires, and returns the last response.
    `in_flight` is the classify() value of the peer's in-flight response. By default, any 409 counts as in flight."""
    last = None

    def try_request():
        nonlocal last
        last = response_or_none(lambda: fixture.peer.post(key))
        return last is not None and (last.status != 409 if in_flight is None else classify(last) != in_flight)

    with contextlib.suppress(AssertionError):
        wait_until(try_request, "a response other than in-flight", seconds or fixture.peer.timeout, 0.1)
    return last


def classify(response):
    """Returns (status, problem type or body), which distinguishes errors that have the same status."""
    return response and (response.status, response.problem() or response.body)


def keyed_peer(peer):
    return peer.keyed


CASES = tuple(Case(name, run, keyed_peer) for name, run in (
    ("a retry gets the same JSON, byte for byte", same_body(PAYMENT_RESPONSE)),
    ("a retry gets the same binary body",
     same_body(response_bytes(201, BINARY, [("Content-Type", "application/octet-stream")]))),
    ("a retry gets the same 204", same_body(response_bytes(204))),
    ("a retry gets the same 402", same_body(response_bytes(402, b'{"error":"declined"}', [JSON_TYPE]))),
    ("a retry gets the same 500", same_body(response_bytes(500, b'{"error":"oops"}', [JSON_TYPE]))),
    ("a retry gets `Location`, `Set-Cookie` and other headers", same_fields),
    ("a retry gets all header lines unchanged", same_lines),
    ("a reused key with a different body is rejected", different_body),
    (f"{CONCURRENCY} concurrent duplicates are executed once", concurrent_duplicates),
    ("two callers with the same key get separate responses", two_callers),
    ("a retry after a client disconnect gets the original response", client_disconnects),
    ("a retry after an upstream disconnect is not executed", upstream_disconnects),
))
