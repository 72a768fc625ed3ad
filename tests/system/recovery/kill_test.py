"""Kills the proxy with SIGKILL at each stage of a request, restarts it and retries. With `unknown_outcome: hold`, the
request must never be executed twice, and the retry must always get a response."""

import itertools
import random

import pytest

from tests.harness.blocked import blocked_store
from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import ProtocolError, request_bytes, response_bytes
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

pytestmark = [pytest.mark.protocols, pytest.mark.early]

BODY = b'{"amount":100}'
SHORT_LEASE = {"lease": "1s"}


@on_both_stores
@pytest.mark.ci_on_postgres
class KilledAtEveryStep(SystemCase):
    def assert_outcome_unknown(self, proxy, upstream, key, hits):
        """Asserts that retries are not forwarded and get 409: in-flight until the lease expires, then
        outcome-unknown."""
        first = proxy.post(key, BODY)
        self.assertIn(first.summary(), {(409, "in-flight"), (409, "outcome-unknown")})
        response = self.retry_while_in_flight(lambda: proxy.post(key, BODY))
        self.assert_problem(response, "outcome-unknown")
        self.assert_problem(proxy.post(key, BODY), "outcome-unknown")
        if upstream is not None:
            self.assertEqual(upstream.hits(), hits)

    def assert_replayed_or_unknown(self, proxy, upstream, key, body):
        """Asserts a single execution. The last store write may have been lost, so an unknown outcome is acceptable."""
        response = self.retry_while_in_flight(lambda: proxy.post(key, BODY))
        if response.status == 201:
            self.assertTrue(response.replayed)
            self.assertTrue(response.body == body)
            self.assertEqual(response.all("Idempotency-Recorded"), [])
        else:
            self.assert_problem(response, "outcome-unknown")
        self.assertEqual(upstream.hits(), 1)

    def start_request(self, proxy, key, body=BODY):
        connection = proxy.connect()
        self.addCleanup(connection.close)
        connection.send(request_bytes("POST", "/pay", keyed(key), body))
        return connection

    def test_before_the_claim(self):
        """The proxy is killed while reading the request body, so the retry is treated as a new request."""
        upstream, proxy = self.setup_pair(policy=SHORT_LEASE)
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"early"'), BODY)[:-5])
            # A round trip on a second connection confirms that the proxy is processing requests.
            self.assertEqual(proxy.request("GET", "/").status, 201)
            proxy.kill()
        proxy.restart()
        self.assertEqual(proxy.post('"early"', BODY).summary(), (201, None))
        self.assertTrue(proxy.post('"early"', BODY).replayed)
        self.assertEqual(upstream.hits('"early"'), 1)

    def test_after_the_claim_and_before_the_first_upstream_byte(self):
        """The proxy is killed while connecting to the upstream."""
        upstream = self.blackhole_listener()
        proxy = self.proxy(self.config(upstream, SHORT_LEASE, upstreams={"app": {"timeouts": {"connect": "60s"}}}))
        wait_until(lambda: upstream.pending_connects() == 0, "the startup check of the upstream times out")
        self.start_request(proxy, '"claimed"')
        wait_until(lambda: upstream.pending_connects() > 0, "the proxy connects to the upstream")
        proxy.kill()
        proxy.restart()
        self.assert_outcome_unknown(proxy, None, '"claimed"', hits=0)

    def test_after_the_first_upstream_byte(self):
        """The proxy is killed while the upstream is processing the request."""
        upstream, proxy = self.setup_pair(Gate(), policy=SHORT_LEASE)
        self.start_request(proxy, '"working"')
        upstream.wait_for(1)
        proxy.kill()
        proxy.restart()
        self.assert_outcome_unknown(proxy, upstream, '"working"', hits=1)

    def test_while_forwarding_the_request_body(self):
        """The proxy is killed when the upstream has received only part of the body."""
        upstream, proxy = self.setup_pair(policy=SHORT_LEASE)
        upstream.before_body = Gate()
        body = b"x" * (24 << 20)
        self.start_request(proxy, '"half"', body)
        upstream.wait_for_head(1)
        proxy.kill()
        proxy.restart()
        response = self.retry_while_in_flight(lambda: proxy.post('"half"', body))
        self.assert_problem(response, "outcome-unknown")
        self.assertEqual(upstream.hits(), 1)

    @pytest.mark.default
    def test_after_the_response_and_before_it_is_recorded(self):
        """The proxy is killed after the store write times out. The request is not executed again."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"), policy=SHORT_LEASE,
                                          store={"timeout": "2s"})
        connection = self.start_request(proxy, '"responded"')
        upstream.wait_for(1)
        with blocked_store(self):
            gate.set()
            # The client gets the response despite the blocked store, which proves that the proxy received it.
            response = connection.receive()
            self.assertEqual((response.status, response.body), (201, b"done"))
            self.assertEqual(response.get("Idempotency-Recorded"), "false")
            proxy.kill()
        proxy.restart()
        self.assert_replayed_or_unknown(proxy, upstream, '"responded"', b"done")

    def test_while_the_response_is_being_recorded(self):
        """The proxy is killed during the store write. The retry gets a replay or outcome-unknown."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"), policy=SHORT_LEASE,
                                          store={"timeout": "10s"})
        self.start_request(proxy, '"recording"')
        upstream.wait_for(1)
        with blocked_store(self):
            gate.set()
            wait_until(lambda: upstream.delivered(1), "the proxy has received the response")
            proxy.kill()
        proxy.restart()
        self.assert_replayed_or_unknown(proxy, upstream, '"recording"', b"done")

    def test_after_the_response_is_recorded(self):
        """The proxy is killed right after the client receives the response. The retry gets a replay."""
        upstream, proxy = self.setup_pair(response_bytes(201, b"done", [("X-Order", "7")]), policy=SHORT_LEASE)
        first = self.start_request(proxy, '"done"').receive()
        proxy.kill()
        proxy.restart()
        self.assert_replay_of(first, proxy.post('"done"', BODY))
        self.assertEqual(upstream.hits(), 1)

    def test_while_sending_the_response(self):
        """The client receives a truncated response, and the request is not executed again."""
        body = bytes(range(256)) * (96 << 10)  # 24 MiB exceeds the socket buffers.
        upstream, proxy = self.setup_pair(response_bytes(201, body), policy=SHORT_LEASE)
        connection = self.start_request(proxy, '"responding"')
        self.assertEqual(connection.receive_head().status, 201)
        proxy.kill()
        with self.assertRaises((ProtocolError, ConnectionResetError)):
            connection.input.read_exactly(len(body))
        proxy.restart()
        self.assert_replayed_or_unknown(proxy, upstream, '"responding"', body)

    def test_during_a_replay(self):
        """The proxy is killed during a replay. The next replay is complete."""
        body = bytes(range(256)) * (96 << 10)
        upstream, proxy = self.setup_pair(response_bytes(201, body), policy=SHORT_LEASE)
        first = proxy.post('"replaying"', BODY)
        connection = self.start_request(proxy, '"replaying"')
        self.assertEqual(connection.receive_head().status, 201)
        proxy.kill()
        proxy.restart()
        self.assert_replay_of(first, proxy.post('"replaying"', BODY))
        self.assertEqual(upstream.hits(), 1)

    def test_retry_policy_takes_over_after_lease_expires(self):
        """With `unknown_outcome: retry`, the retry is forwarded with Idempotency-Attempt: 2."""
        upstream, proxy = self.setup_pair(Gate(), policy={**SHORT_LEASE, "unknown_outcome": "retry"})
        self.start_request(proxy, '"again"')
        upstream.wait_for(1)
        proxy.kill()
        upstream.respond_with(response_bytes(201, b"second"))
        proxy.restart()
        response = self.retry_while_in_flight(lambda: proxy.post('"again"', BODY))
        self.assertEqual((response.status, response.body), (201, b"second"))
        self.assertEqual(upstream.wait_for(2).get("Idempotency-Attempt"), "2")
        self.assertEqual(upstream.requests[0].all("Idempotency-Attempt"), [])
        self.assertTrue(proxy.post('"again"', BODY).replayed)
        self.assertEqual(upstream.hits(), 2)

    def test_fail_policy_records_failure_after_lease_expires(self):
        """With `unknown_outcome: fail`, retries receive the recorded error and are not forwarded."""
        upstream, proxy = self.setup_pair(Gate(), policy={**SHORT_LEASE, "unknown_outcome": "fail"})
        self.start_request(proxy, '"failed"')
        upstream.wait_for(1)
        proxy.kill()
        proxy.restart()
        response = self.retry_while_in_flight(lambda: proxy.post('"failed"', BODY))
        self.assertIn(response.status, (502, 504))
        retry = proxy.post('"failed"', BODY)
        self.assertEqual((retry.status, retry.body, retry.replayed), (response.status, response.body, True))
        self.assertEqual(upstream.hits(), 1)

    @pytest.mark.ci
    def test_repeated_kills_under_load(self):
        """Across ten kills, each key is executed at most once and has at most one response body."""
        numbers = itertools.count(1)
        upstream, proxy = self.setup_pair(lambda request: response_bytes(201, b"%d" % next(numbers)),
                                          policy=SHORT_LEASE)
        rng = random.Random(10)
        bodies_by_key = {f'"key-{number}"': set() for number in range(60)}
        for _ in range(10):
            connections = {key: self.start_request(proxy, key) for key in rng.sample(list(bodies_by_key), 30)}
            for key in rng.sample(list(connections), rng.randrange(30)):
                self.collect_body(bodies_by_key[key], connections[key].receive())
            proxy.kill()
            proxy.restart()
        for key, bodies in bodies_by_key.items():
            self.collect_body(bodies, self.retry_while_in_flight(lambda name=key: proxy.post(name, BODY)))
            self.assertLessEqual(upstream.hits(key), 1, key)
            self.assertLessEqual(len(bodies), 1, key)

    def collect_body(self, bodies, response):
        """Adds the body of a 201 response to `bodies`. Any other response must be 409 in-flight or outcome-unknown."""
        if response.status == 201:
            bodies.add(response.body)
        else:
            self.assertIn(response.summary(), {(409, "in-flight"), (409, "outcome-unknown")})
