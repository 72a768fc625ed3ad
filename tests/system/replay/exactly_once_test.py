"""Tests that exactly one of many concurrent duplicates reaches the upstream. The others get 409 or a replay."""

import itertools

import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import Gate

pytestmark = [pytest.mark.protocols, pytest.mark.postgres18]

CLIENTS = 100
ROUNDS = 50
HTTP2_CONNECTIONS = 10


def unique_response():
    """Returns an upstream step that produces a different body for each execution."""
    numbers = itertools.count(1)
    return lambda request: response_bytes(201, b'{"execution":%d}' % next(numbers), [("X-Key", request.key)])


class ConcurrencyCase(SystemCase):
    def run_rounds(self, upstream, proxies, allowed, rounds):
        count = HTTP2_CONNECTIONS if self.client_protocol == "http2" else CLIENTS
        connections = [proxies[number % len(proxies)].connect() for number in range(count)]
        connections += [connections[number % count].multiplexed() for number in range(count, CLIENTS)]
        self.addCleanup(lambda: [connection.close() for connection in connections])
        for number in range(rounds):
            # In odd rounds, delay the response until all requests are sent, so that most find the key in flight.
            gate = Gate()
            upstream.respond_with(*([gate] if number % 2 else []), self.response_step)
            key = f'"round-{number}"'
            request = request_bytes("POST", "/pay/once", keyed(key), b'{"amount":100}')
            for connection in connections:
                connection.send(request)
            upstream.wait_for(number + 1)
            gate.set()
            self.check_round(upstream, key, [connection.receive() for connection in connections], allowed)

    def check_round(self, upstream, key, responses, allowed):
        self.assertEqual(upstream.hits(key), 1, key)
        originals = [response for response in responses if response.status == 201 and not response.replayed]
        self.assertEqual(len(originals), 1, key)
        for response in responses:
            self.assertIn(response.summary(), allowed)
            if response.replayed:
                self.assert_replay_of(originals[0], response)
            elif response.status == 409:
                self.assertRegex(response.get("Retry-After"), r"^[1-9][0-9]*$")

    def setUp(self):
        super().setUp()
        self.response_step = unique_response()


CREATED_OR_IN_FLIGHT = {(201, None), (409, "in-flight")}


@on_both_stores
class HundredParallelRequests(ConcurrencyCase):
    def test_concurrent_duplicates_execute_once(self):
        """Sends 50 rounds of 100 identical concurrent requests."""
        upstream, proxy = self.setup_pair()
        self.run_rounds(upstream, [proxy], CREATED_OR_IN_FLIGHT, ROUNDS)

    def test_all_waiters_receive_recorded_response(self):
        """With `in_flight.action: wait`, no duplicate is rejected."""
        upstream, proxy = self.setup_pair(policy={"in_flight": {"action": "wait", "wait": "15s"}})
        self.run_rounds(upstream, [proxy], {(201, None)}, 10)


class HundredParallelRequestsOnTwoInstances(OnPostgres, ConcurrencyCase):
    def test_concurrent_duplicates_execute_once_across_instances(self):
        """The requests are split evenly between two instances that share a database."""
        upstream = self.upstream()
        config = self.config(upstream)
        proxies = [self.proxy(config, name) for name in ("one", "two")]
        self.run_rounds(upstream, proxies, CREATED_OR_IN_FLIGHT, ROUNDS)

    def test_waiters_on_both_instances_receive_recorded_response(self):
        """`in_flight.action: wait` works across instances."""
        upstream = self.upstream()
        config = self.config(upstream, {"in_flight": {"action": "wait", "wait": "15s"}})
        proxies = [self.proxy(config, name) for name in ("one", "two")]
        self.run_rounds(upstream, proxies, {(201, None)}, 10)
