"""Cases that kill the peer with SIGKILL or interrupt its store. They apply to keyed peers that the runner started."""

import contextlib
import select

from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until
from tests.peers.case import Case, CaseFailure, expect
from tests.peers.cases_forwarding import ROUNDS
from tests.peers.cases_retries import PAYMENT_RESPONSE, classify, retry_while_in_flight
from tests.peers.peer import response_or_none

BODY = b'{"amount":100}'
MAX_ATTEMPTS = 50
RECOVERY_SECONDS = 10.0  # The time allowed for recovery after a kill or a store outage.


@contextlib.contextmanager
def request_in_flight(fixture, gate):
    """Yields (key, connection) for a request that the upstream blocks until `gate` opens. A rejected request is
    retried with a new key, because a peer may briefly reject requests after its store recovers."""
    for _ in range(MAX_ATTEMPTS):
        key = fixture.key()
        fixture.upstream.clear_queued_responses()
        fixture.upstream.respond_once(gate, PAYMENT_RESPONSE)
        with fixture.peer.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed(key), BODY))
            wait_until(lambda: fixture.upstream.hits(key) or select.select([connection.sock], [], [], 0)[0],
                       "the request is forwarded or rejected", RECOVERY_SECONDS)
            if fixture.upstream.hits(key):
                fixture.wait_for_request(key)
                yield key, connection
                return
    raise CaseFailure("all requests were rejected")


def kill_in_flight(fixture):
    """Kills and restarts the peer while the upstream is processing a request.
    Returns (key, classify() of a retry before the kill, final response to a retry after the restart)."""
    with request_in_flight(fixture, Gate()) as (key, _):
        in_flight = classify(response_or_none(lambda: fixture.peer.post(key, BODY)))
        fixture.peer.kill()
    fixture.peer.restart()
    return key, in_flight, retry_while_in_flight(fixture, key, RECOVERY_SECONDS, in_flight)


def not_executed_again(fixture):
    key, _, _ = kill_in_flight(fixture)
    fixture.expect_executions(key)


def not_stuck(fixture):
    key, in_flight, response = kill_in_flight(fixture)
    fixture.expect_executions(key)
    expect(response is not None, f"no response for {RECOVERY_SECONDS:.0f} s")
    expect(classify(response) != in_flight,
           f"still reported as in flight after {RECOVERY_SECONDS:.0f} s ({response.status})")


def outcome_recovered(fixture):
    """The upstream supports outcome probes: a GET returns the result of the original request."""
    result = response_bytes(200, b'{"id":"pay_7"}', [("Content-Type", "application/json")])
    fixture.upstream.respond_with(result)
    key, _, response = kill_in_flight(fixture)
    fixture.expect_executions(key)
    expect(response is not None and (response.status, response.body) == (200, b'{"id":"pay_7"}'),
           f"returned {response and response.status}")


def killed_after_response(fixture):
    """Runs several rounds, because a peer that responds before it records loses the response only occasionally."""
    for _ in range(ROUNDS):
        key = fixture.key()
        fixture.upstream.respond_once(PAYMENT_RESPONSE)
        first = fixture.peer.post(key)
        fixture.peer.kill()
        fixture.peer.restart()
        retry = response_or_none(lambda: fixture.peer.post(key))
        fixture.expect_executions(key)
        expect(retry is not None and (retry.status, retry.body) == (first.status, first.body),
               f"returned {retry and retry.status}")


def store_outage(fixture):
    key = fixture.key()
    with fixture.peer.store_outage():
        response_or_none(lambda: fixture.peer.post(key))
        fixture.expect_executions(key, 0)


def store_recovers(fixture):
    with fixture.peer.store_outage():
        response_or_none(lambda: fixture.peer.post(fixture.key()))

    def recorded():
        key = fixture.key()
        responses = [response_or_none(lambda: fixture.peer.post(key)) for _ in range(2)]
        if not all(response is not None and response.status == 201 for response in responses):
            return False
        fixture.expect_executions(key)
        return True

    try:
        wait_until(recorded, "a retry gets a replay", RECOVERY_SECONDS)
    except AssertionError:
        raise CaseFailure(f"did not recover within {RECOVERY_SECONDS:.0f} s") from None


def store_fails_in_flight(fixture):
    """The store fails after the key is claimed and before the upstream responds."""
    gate = Gate()
    with request_in_flight(fixture, gate) as (key, connection):
        with fixture.peer.store_outage():
            gate.set()
            response_or_none(connection.receive)
    response_or_none(lambda: fixture.peer.post(key, BODY))
    fixture.expect_executions(key)


def killable(peer):
    return peer.keyed and peer.can_restart


def with_store(peer):
    return peer.keyed and peer.can_lose_store


CASES = (
    Case("after a crash in mid-request, a retry is not executed", not_executed_again, killable),
    Case(f"after a crash in mid-request, the in-flight state ends within {RECOVERY_SECONDS:.0f} s", not_stuck,
         killable),
    Case("after a crash in mid-request, a retry gets the upstream's result", outcome_recovered,
         lambda peer: peer.probes_outcome),
    Case("a response sent before a crash is replayed", killed_after_response, killable),
    Case("no request is executed during a store outage", store_outage, with_store),
    Case("requests are served and recorded after the store recovers", store_recovers, with_store),
    Case("after a store outage in mid-request, a retry is not executed", store_fails_in_flight, with_store),
)
