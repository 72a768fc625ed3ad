"""Tests that an identity lookup which is slow, large or interrupted does not harm the requests that it serves."""

import concurrent.futures
import contextlib
import threading
import time
import uuid

import pytest

from tests.harness.client import keyed
from tests.harness.http import request_bytes
from tests.harness.proxy import is_sanitized_build
from tests.harness.time_limits import assert_time_limit
from tests.harness.tokens import bearer
from tests.harness.waiting import DEFAULT_TIMEOUT, let_time_pass, wait_until
from tests.system.callers.identity_lookup_test import LOOKUPS, LookupCase, disconnect, repeated_after_timeout, user
from tests.system.callers.new_token_test import ASYNC, BODY, MISMATCH, pay


def new_keys(count):
    """Returns unused keys, which are alternately guessable and random."""
    return [str(uuid.uuid4()) if number % 2 else f"order-{uuid.uuid4().hex[:8]}" for number in range(count)]


class FaultCase(LookupCase):
    def start_with(self, pool=10000, connect="2s", server=None, **policy):
        config = self.settings(**policy)
        config["upstreams"]["app"] |= {"pool": {"max_connections": pool}, "timeouts": {"connect": connect}}
        config["server"] |= server or {}
        return self.proxy(config)

    def send_all(self, proxy, keys, token=None):
        """Sends a payment for each key, by default with a new token of Alice. Returns the connections."""
        connections = [self.enterContext(proxy.connect()) for _ in keys]
        for connection, key in zip(connections, keys, strict=True):
            connection.send(request_bytes("POST", "/pay", keyed(key, bearer(token or f"alice-{key}")), BODY))
        return connections

    def receive_all(self, connections):
        responses = [connection.receive() for connection in connections]
        self.assertEqual([response.summary() for response in responses], [(201, None)] * len(responses))
        return responses

    def hold_lookups(self, keys):
        """Delays the lookups for the tokens that send_all() uses, until the returned Gate is set."""
        gate, answer = self.gated(user(id="alice"))
        self.answers |= {f"alice-{key}": answer for key in keys}
        return gate


class Turns(FaultCase):
    def test_lookups_use_half_as_many_connections_of_their_own(self):
        proxy, keys = self.start_with(pool=4, connect="1h", server={"threads": 4}), new_keys(8)
        gate = self.hold_lookups(keys)
        connections = self.send_all(proxy, keys)
        wait_until(lambda: len(self.payments()) >= 6, "the requests without a turn continue")
        self.assertEqual(len(self.lookups()), 2)
        gate.set()
        self.receive_all(connections)
        proxy.assert_logged("exceed half of upstreams.app.pool.max_connections")
        looked_up = [lookup.get("Authorization") for lookup in self.lookups()]
        for key in keys:
            if f"Bearer alice-{key}" not in looked_up:
                self.assert_unverified(proxy, key)

    def test_lookup_leaves_the_only_connection_to_a_payment(self):
        proxy, keys = self.start_with(pool=1, connect="500ms", server={"threads": 1}), new_keys(1)
        self.assertEqual(pay(proxy, "bob-1", "first").status, 201)
        gate = self.hold_lookups(keys)
        connections = self.send_all(proxy, keys)
        wait_until(lambda: len(self.lookups()) == 2, "the slow lookup arrives")
        self.assertEqual(pay(proxy, "bob-1", "second").status, 201)
        gate.set()
        self.receive_all(connections)

    def test_three_timeouts_leave_one_turn_until_a_lookup_is_answered(self):
        proxy, abandoned, limited, restored = self.start_with(), new_keys(3), new_keys(3), new_keys(3)
        self.hold_lookups(abandoned)
        self.receive_all(self.send_all(proxy, abandoned))

        gate = self.hold_lookups(limited)
        connections = self.send_all(proxy, limited)
        wait_until(lambda: len(self.payments()) >= 5, "two requests continue without a turn")
        self.assertEqual(len(self.lookups()), 4)
        gate.set()
        self.receive_all(connections)

        self.assertEqual(pay(proxy, "bob-1", "answered").status, 201)
        gate = self.hold_lookups(restored)
        connections = self.send_all(proxy, restored)
        wait_until(lambda: len(self.lookups()) == 8, "three lookups run at once")
        gate.set()
        self.receive_all(connections)
        for key in abandoned:
            self.assert_unverified(proxy, key)

    @repeated_after_timeout
    def test_healthy_burst_keeps_every_replay(self):
        def answer():
            let_time_pass(0.02, "the service reads the user")
            return user(id="alice", tenant=1)

        proxy, keys = self.start_with(pool=4, connect="1h"), new_keys(20)
        self.answers = {f"alice-{key}": answer for key in keys} | {"alice-new": answer}
        firsts = self.receive_all(self.send_all(proxy, keys))
        retries = self.receive_all(self.send_all(proxy, keys, "alice-new"))
        for key, first, retry in zip(keys, firsts, retries, strict=True):
            self.assert_replay_of(first, retry)
            self.assert_problem(pay(proxy, "bob-1", key), MISMATCH)
        self.assertEqual(len(self.payments()), len(keys))

    @repeated_after_timeout
    def test_lookups_reach_every_server(self):
        servers, config = [self.app, self.upstream(self.serve)], self.settings()
        config["upstreams"]["app"]["servers"] = [f"http://127.0.0.1:{server.port}" for server in servers]
        config["server"]["threads"] = 1
        proxy = self.proxy(config)
        for key in new_keys(4):
            pay(proxy, f"alice-{key}", key)
        for server in servers:
            self.assertEqual([request.method for request in server.requests], ["GET", "POST"] * 2)


@pytest.mark.full
class SlowService(FaultCase):
    def run_traffic(self, proxy, lookup_seconds, workers, rates, seconds):
        """Sends payments with new and with cached tokens, at the two `rates` per second, and expects all to succeed.
        Returns the longest time that one took."""
        cached, busy = [f"user{number}-1" for number in range(20)], threading.Semaphore(workers)
        for token in cached:
            pay(proxy, token, token)

        def serve(request):
            with busy:
                let_time_pass(lookup_seconds if request.method == "GET" else 0.02, "the service works")
                return self.serve(request)

        def timed_pay(token, key):
            start = time.monotonic()
            return pay(proxy, token, key).summary(), time.monotonic() - start

        self.app.respond_with(serve)
        new_rate, cached_rate = rates
        new = new_keys(new_rate * seconds)
        schedule = [(number / new_rate, f"alice-{key}", key) for number, key in enumerate(new)]
        schedule += [(number / cached_rate, cached[number % len(cached)], key)
                     for number, key in enumerate(new_keys(cached_rate * seconds))]
        start, calls = time.monotonic(), []
        with concurrent.futures.ThreadPoolExecutor(len(schedule)) as clients:
            for offset, token, key in sorted(schedule):
                let_time_pass(max(0, start + offset - time.monotonic()), "the next client arrives")
                calls.append(clients.submit(timed_pay, token, key))
        results, durations = zip(*(call.result() for call in calls), strict=True)
        failed = [result for result in results if result != (201, None)]
        print(f"{len(failed)} of {len(results)} failed, and {sum(each > 10 for each in durations)} took over 10 s")
        self.assertEqual(failed, [])
        self.lookups_sent = len(self.lookups()) - len(cached)

        self.app.respond_with(self.serve)
        for key in new:
            self.assertIn(pay(proxy, f"alice-retry-{key}", key).summary(), [(201, None), (409, MISMATCH)])
            self.assert_problem(pay(proxy, "bob-1", key), MISMATCH)
            self.assertEqual(self.app.hits(key), 1)
        return max(durations)

    def test_small_pool(self):
        proxy = self.start_with(pool=4, server={"threads": self.threads})
        self.run_traffic(proxy, lookup_seconds=1, workers=100, rates=(5, 20), seconds=12)

    @pytest.mark.timed
    def test_few_workers(self):
        longest = self.run_traffic(self.start_with(), lookup_seconds=3, workers=4, rates=(3, 3), seconds=20)
        # Nine lookups start before the third timeout, and then one every two seconds.
        self.assertLess(self.lookups_sent, 30)
        assert_time_limit(longest, 10, "the slowest payment")


class SlowServiceWithFourThreads(SlowService):
    threads = 4


class Restart(FaultCase):
    def restart_service(self):
        self.app = self.upstream(self.serve, port=self.app.port)

    @repeated_after_timeout
    def test_first_requests_wait_and_then_look_up_their_user(self):
        proxy, keys, shared_keys = self.start_with(connect="1h"), new_keys(2), new_keys(4)
        self.app.stop()
        connections = self.send_all(proxy, keys) + self.send_all(proxy, shared_keys, "alice-shared")
        self.wait_for_in_flight([proxy], len(connections))
        let_time_pass(2.5, "the restart takes longer than the timeout of a lookup")
        self.assertEqual(proxy.metric(LOOKUPS, result="unavailable"), 0)
        self.restart_service()
        firsts = self.receive_all(connections)
        self.assertEqual(len(self.lookups()), 3)
        for key, first in zip(keys + shared_keys, firsts, strict=True):
            self.assert_verified(proxy, key, first)

    @repeated_after_timeout
    def test_retries_with_new_tokens_during_the_wait_execute_once(self):
        proxy, keys = self.start_with(connect="1h", in_flight={"action": "wait", "wait": "30s"}), new_keys(2)
        self.app.stop()
        attempts = [self.send_all(proxy, keys, token) for token in ("alice-1", "alice-2")]
        self.wait_for_in_flight([proxy], 4)
        self.restart_service()
        for key, first, second in zip(keys, *map(self.receive_all, attempts), strict=True):
            self.assertEqual((first.body, first.replayed), (second.body, not second.replayed))
            self.assert_verified(proxy, key, second if first.replayed else first)

    @repeated_after_timeout
    def test_replay_does_not_wait(self):
        proxy, keys, self.outages = self.start_with(connect="1h"), new_keys(2), 4
        firsts = [pay(proxy, "alice-1", key) for key in keys]
        self.assertIsNone(proxy.stop())
        proxy.restart()  # The cache would name the user without a lookup.
        self.app.stop()
        for key, first in zip(keys, firsts, strict=True):
            self.assert_replay_of(first, pay(proxy, "alice-1", key))
        self.assert_problem(pay(proxy, "bob-1", keys[1]), "upstream-unreachable", 503)
        # The refused lookups of the replays must not leave the token's next payment unverified.
        self.restart_service()
        self.assert_verified(proxy, "next", pay(proxy, "alice-1", "next"))

    def test_event_is_acknowledged_without_a_wait(self):
        proxy = self.start_with(connect="1h", **ASYNC)
        self.app.stop()
        self.assertEqual([pay(proxy, token).summary() for token in ("alice-1", "alice-2", "bob-1")],
                         [(202, None), (409, MISMATCH), (409, MISMATCH)])
        self.restart_service()
        self.assert_delivered(1)

    @pytest.mark.timed
    @repeated_after_timeout
    def test_both_waits_share_the_connect_timeout(self):
        proxy, self.outages = self.start_with(connect="1500ms"), 1
        self.app.stop()
        start = time.monotonic()
        self.assert_problem(pay(proxy, "alice-1"), "upstream-unreachable")
        seconds = time.monotonic() - start
        self.assertGreaterEqual(seconds, 1.4)
        assert_time_limit(seconds, 2.5, "the request")
        self.restart_service()
        self.assert_verified(proxy, "order-17", pay(proxy, "alice-1"))


class ClosedConnections(FaultCase):
    def check_one_repetition(self, proxy, idle):
        """Leaves `idle` connections in the pool. Returns the response for a token whose every GET is disconnected."""
        barrier, keys = threading.Barrier(idle), new_keys(idle)

        def answer():
            with contextlib.suppress(threading.BrokenBarrierError):
                barrier.wait(DEFAULT_TIMEOUT)
            return user(id="alice")

        self.answers = {f"alice-{key}": answer for key in keys} | {"alice-closed": disconnect}
        self.receive_all(self.send_all(proxy, keys))
        response = pay(proxy, "alice-closed")
        self.assertEqual(len(self.lookups()), idle + 2)
        return response

    def test_lookup(self):
        proxy = self.start_with(server={"threads": 1})
        self.assertEqual(self.check_one_repetition(proxy, 10).status, 201)
        self.assert_unverified(proxy, "order-17")

    def test_authorize(self):
        config = self.settings(identity=None)
        config["server"]["threads"] = 1
        config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{self.app.port}/me"}
        self.assert_problem(self.check_one_repetition(self.proxy(config), 10), "upstream-unreachable")
        self.assertNotIn("order-17", [payment.key for payment in self.payments()])


@pytest.mark.ci
class ClosedHttp2Streams(ClosedConnections):
    upstream_protocol = "http2"


class LargeResponses(FaultCase):
    def run_burst(self, count):
        """Sends `count` new tokens whose responses of 1 MB all lack their last byte until every lookup has failed.
        Returns the proxy, the keys, and by how many bytes its peak memory has grown."""
        proxy, keys = self.start_with(server={"limits": {"memory": "64MiB"}}), new_keys(count)
        large = user(id="alice", tenant=1, avatar="x" * 1_000_000)
        self.answers["alice-large"] = large
        self.assert_verified(proxy, "alone", pay(proxy, "alice-large", "alone"))
        before = proxy.memory_peak_bytes()
        self.answers |= {f"alice-{key}": large[:-1] for key in keys}
        self.receive_all(self.send_all(proxy, keys))
        proxy.assert_logged("server.limits.memory has no room for the response")
        return proxy, keys, proxy.memory_peak_bytes() - before

    def test_lookup_fails_if_the_budget_has_no_room(self):
        proxy, keys, _ = self.run_burst(16)
        for key in keys[-2:]:
            self.assert_unverified(proxy, key)
        self.answers["alice-later"] = self.answers["alice-large"]
        self.assert_verified(proxy, "later", pay(proxy, "alice-later", "later"))

    @pytest.mark.full
    def test_burst_stays_within_the_budget(self):
        _, _, growth = self.run_burst(400)
        print(f"the peak memory grew by {growth >> 20} MiB")
        if not is_sanitized_build():
            self.assertLess(growth, 64 << 20)
