"""Tests takeovers, in which a retry claims the key of an attempt whose outcome is unknown, and upstream responses that
arrive after the lease has expired."""

import json
import re

import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import ProtocolError, request_bytes, response_bytes
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

BODY = b'{"amount":100}'


class SuspendedOwner(OnPostgres, SystemCase):
    def test_late_response_completes_unknown_record(self):
        """The proxy that forwarded the request is suspended until its lease expires and the outcome becomes unknown.
        When it resumes, it must still record the upstream's response."""
        gate = Gate()
        upstream = self.upstream(gate, response_bytes(201, b"late"))
        config = self.config(upstream, {"lease": "1s"})
        owner = self.proxy(config)
        observer = self.proxy(config)
        with owner.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            with owner.suspended():
                self.assert_problem(self.retry_while_in_flight(lambda: observer.post('"k"', BODY)), "outcome-unknown")
                gate.set()
            first = connection.receive()
        self.assertEqual(first.body, b"late")
        replay = wait_until(lambda: (response := observer.post('"k"', BODY)).status == 201 and response,
                            "the late response is recorded")
        self.assertEqual((replay.body, replay.replayed), (b"late", True))
        self.assertEqual(upstream.hits(), 1)

    def test_late_response_is_recorded_after_inconclusive_probe(self):
        """While the proxy that forwarded the request is suspended, a second proxy queries the upstream for the outcome
        and gets 500. When the first proxy resumes, it must still record the upstream's response."""
        gate = Gate()
        upstream = self.upstream(response_bytes(500))
        upstream.respond_once(gate, response_bytes(201, b"late"))
        config = self.config(upstream, {"lease": "1s", "unknown_outcome": "ask", "ask": {"get": "/by-key/{key}"}})
        owner, other = self.proxy(config), self.proxy(config)
        with owner.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            with owner.suspended():
                self.assert_problem(self.retry_while_in_flight(lambda: other.post('"k"', BODY)), "outcome-unknown")
                self.assertEqual(upstream.wait_for(2).method, "GET")
                gate.set()
            self.assertEqual(connection.receive().body, b"late")
        replay = other.post('"k"', BODY)
        self.assertEqual((replay.body, replay.replayed), (b"late", True))
        self.assertEqual(owner.metric("oncegate_stale_completions_total", route="pay"), 0)

    def test_late_response_is_not_recorded_after_takeover(self):
        """With `unknown_outcome: retry`, another instance has already completed the record."""
        gate = Gate()
        upstream = self.upstream(response_bytes(201, b"second"))
        upstream.respond_once(gate, response_bytes(201, b"late"))
        config = self.config(upstream, {"lease": "1s", "unknown_outcome": "retry"})
        owner, other = self.proxy(config), self.proxy(config)
        with owner.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            with owner.suspended():
                second = self.retry_while_in_flight(lambda: other.post('"k"', BODY))
                self.assertEqual((second.status, second.body), (201, b"second"))
                gate.set()
            self.assert_replay_of(second, connection.receive())
        self.assertEqual(upstream.wait_for(2).get("Idempotency-Attempt"), "2")
        self.assert_replay_of(second, other.post('"k"', BODY))
        self.assert_replay_of(second, self.retry_while_in_flight(lambda: owner.post('"k"', BODY)))
        self.assertEqual(upstream.hits(), 2)
        self.assertEqual(owner.metric("oncegate_stale_completions_total", route="pay"), 1)
        self.assertEqual(other.metric("oncegate_takeovers_total", route="pay"), 1)
        pattern = r"may have been executed twice; record (\w+)"
        record, = re.findall(pattern, owner.assert_log_matches(pattern))
        self.assertIn("second", other.keys("show", record).stdout)

    def test_superseded_owner_never_completes_a_different_response(self):
        """The owner's client gets the recorded response, or a reset if the owner's response has started. It does not
        get the response to a different request that reused the key after an operator released it."""
        gate = Gate()
        large = response_bytes(201, b"x" * 300_000)
        scripts = {"reused": (gate, response_bytes(201, b"own")), "large": (gate, large), "failed": (gate, CLOSE),
                   "released": (gate, response_bytes(429)), "started": (large[:-1], gate, large[-1:])}
        upstream = self.upstream(response_bytes(201, b"second"))
        config = self.config(upstream, {"lease": "1s", "unknown_outcome": "retry"})
        owner, other = self.proxy(config), self.proxy(config)
        connections = {}
        for key, steps in scripts.items():
            upstream.respond_once(*steps)
            connections[key] = owner.connect()
            self.addCleanup(connections[key].close)
            connections[key].send(request_bytes("POST", "/pay", keyed(key), BODY))
            upstream.wait_for(len(connections))
        self.assertEqual(connections["started"].receive_head().status, 201)
        with owner.suspended():
            second = {key: self.retry_while_in_flight(lambda key=key: other.post(key, BODY))
                      for key in scripts if key != "reused"}
            record, = wait_until(
                lambda: json.loads(other.keys("list", "--state", "unknown", "--json").stdout)["records"],
                "the lease expires")
            self.assertEqual(other.keys("release", record["id"], "--reason", "not processed").returncode, 0)
            self.assertEqual(other.post("reused", b"different").body, b"second")
            gate.set()
        for key in ("large", "failed", "released"):
            self.assert_replay_of(second[key], connections[key].receive())
        own = connections["reused"].receive()
        self.assertEqual((own.body, own.get("Idempotency-Recorded")), (b"own", "false"))
        self.assertRaises((ProtocolError, ConnectionResetError), connections["started"].input.read_exactly, 300_000)


@on_both_stores
@pytest.mark.ci_on_postgres
class Takeover(SystemCase):
    @pytest.mark.default
    def test_only_one_concurrent_retry_takes_over(self):
        """With `unknown_outcome: retry`, exactly one of 50 concurrent retries is forwarded as attempt 2."""
        upstream, proxy = self.setup_pair(policy={"unknown_outcome": "retry"})
        connections = [instance.connect() for instance in (proxy, self.peer(proxy)) * 25]
        for connection in connections:
            self.addCleanup(connection.close)
        for number in range(1, 21):  # The takeovers of two instances overlap only in some rounds.
            key, gate = f'"k{number}"', Gate()
            upstream.respond_with(gate, response_bytes(201, b"second"))
            upstream.respond_once(CLOSE)
            self.assert_problem(proxy.post(key, BODY), "upstream-failed")
            for connection in connections:
                connection.send(request_bytes("POST", "/pay", keyed(key), BODY))
            second = upstream.wait_for(2 * number)
            gate.set()
            responses = [connection.receive() for connection in connections]
            self.assertEqual(upstream.hits(key), 2)
            self.assertEqual(
                [response.status for response in responses if not response.replayed and response.status != 409], [201])
            self.assertLessEqual({response.summary() for response in responses}, {(201, None), (409, "in-flight")})
            self.assertEqual(second.get("Idempotency-Attempt"), "2")

    def test_different_payload_does_not_take_over(self):
        """The unknown record keeps its fingerprint."""
        upstream, proxy = self.setup_pair(policy={"unknown_outcome": "retry"})
        upstream.respond_once(CLOSE)
        proxy.post('"k"', BODY)
        self.assert_problem(proxy.post('"k"', b"other"), "key-reused")
        self.assertEqual(upstream.hits(), 1)

    def test_unsent_second_attempt_keeps_outcome_unknown(self):
        """The key cannot be released, because the first attempt may have been executed."""
        upstream, proxy = self.setup_pair(policy={"unknown_outcome": "retry"})
        upstream.respond_once(CLOSE)
        proxy.post('"k"', BODY)
        upstream.stop()
        self.assert_problem(proxy.post('"k"', BODY), "upstream-unreachable")
        self.assert_problem(proxy.post('"k"', b"other"), "key-reused")
        restarted = self.upstream(port=upstream.port)
        self.assertEqual(proxy.post('"k"', BODY).status, 201)
        self.assertIn(restarted.requests[0].get("Idempotency-Attempt"), ("2", "3"))
