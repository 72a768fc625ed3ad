"""Tests that `order` delivers every event that arrived in order, and that a redelivery has all of its attempts."""

import random
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.cases import OnPostgres, on_both_stores
from tests.harness.http import response_bytes
from tests.harness.queue_case import KEY, OK, RETRY, QueueCase
from tests.harness.upstream import RESET, Gate
from tests.harness.waiting import let_time_pass, wait_until


@on_both_stores
@pytest.mark.ci_on_postgres
class ArrivalInOrder(QueueCase):
    def test_bursts_on_several_threads_and_instances(self):
        proxy = self.start()
        self.send_queues([proxy, self.peer(proxy)], 10, range(4))
        self.assert_all_in_order(proxy, 10, 4)

    @pytest.mark.full
    def test_backlog_that_exceeds_the_memory_of_the_workers(self):
        proxy = self.start()
        self.send_queues([proxy], 40, range(40))
        self.assert_all_in_order(proxy, 40, 40)

    @pytest.mark.ci
    def test_graceful_restart(self):
        proxy = self.start()
        self.send_queues([proxy], 5, range(8))
        with ThreadPoolExecutor() as pool:
            stopped = pool.submit(proxy.stop)
            proxy.assert_logged("draining")
            self.gate.set()
            stopped.result()
        proxy.restart()
        self.assert_all_in_order(proxy, 5, 8)

    @pytest.mark.ci
    def test_kill(self):
        proxy = self.start({"lease": "2s"})
        self.send_queues([proxy], 5, range(8))
        proxy.kill()
        self.gate.set()
        proxy.restart()
        self.send_queues([proxy], 5, [8])
        self.assert_all_in_order(proxy, 5, 9)

    @pytest.mark.ci
    def test_reload_that_changes_the_request_headers(self):
        proxy = self.start(threads=1)
        self.send_queues([proxy], 3, range(4))
        self.reload_headers(proxy, "new")
        self.send_queues([proxy], 3, [4])
        self.assert_all_in_order(proxy, 3, 5)

    @pytest.mark.ci
    def test_older_event_precedes_a_newer_one_that_waits_for_the_concurrency_limit(self):
        proxy = self.start({"completer": {"concurrency": 1}})
        self.send(proxy, 0, 0)
        self.receiver.wait_for(1)
        self.send(proxy, 1, 1)
        let_time_pass(2, "the newer event locks its entity, and waits for more than a second")
        self.send(proxy, 1, 0)
        self.send(proxy, 0, 1)
        self.assert_all_in_order(proxy, 2, 2)

    @pytest.mark.ci
    def test_route_that_sends_each_event_once(self):
        proxy = self.start({"unknown_outcome": "hold"})
        self.send_queues([proxy, self.peer(proxy)], 5, range(6))
        self.assert_all_in_order(proxy, 5, 6)


@on_both_stores
@pytest.mark.ci_on_postgres
class FailedAttempts(QueueCase):
    def test_failed_event_holds_up_only_its_own_object(self):
        """The retry is not due during the test, so the operator requests it."""
        for failure in (*map(response_bytes, (429, 502, 503, 500, 400)), RESET):
            with self.subTest(failure):
                self.use_new_store()
                proxy = self.start({"preset": "webhook", "key": KEY}, threads=1)
                self.gate.set()
                self.receiver.respond_once(failure)
                self.send_queues([proxy], 1, range(3))
                self.wait_for_waiting(proxy, 2)
                self.send(proxy, 1, 0)
                self.assertEqual(self.receiver.wait_for(2).key, "1-0")
                self.retry_now(proxy, "0-0")
                self.receiver.wait_for(5)
                self.assertEqual(self.keys(), ["0-0", "1-0", "0-0", "0-1", "0-2"])

    def test_receiver_that_refuses_connections(self):
        proxy = self.start({"completer": {"backoff": "200ms..200ms", "attempts": 1000}})
        self.receiver.stop()
        self.settings["upstreams"]["app"]["timeouts"]["connect"] = "50ms"
        proxy.reload(self.settings)
        self.send_queues([proxy], 4, range(5))
        wait_until(lambda: len(self.records(proxy, reason="reached")) == 4, "an attempt for each object has failed")
        self.receiver = self.upstream(OK, port=self.receiver.port)
        self.assert_all_in_order(proxy, 4, 5)

    @pytest.mark.ci
    def test_pool_that_client_requests_have_filled(self):
        proxy = self.start(threads=1)
        self.settings["upstreams"]["app"]["pool"] = {"max_connections": 2}
        self.settings["upstreams"]["app"]["timeouts"]["connect"] = "500ms"
        proxy.reload(self.settings)
        with ThreadPoolExecutor() as clients:
            self.addCleanup(self.gate.set)
            reads = [clients.submit(proxy.request, "GET", "/slow") for _ in range(2)]
            self.receiver.wait_for(2)
            self.send_queues([proxy], 1, range(3))
            wait_until(lambda: self.records(proxy, reason="pool"), "the pool is full")
            self.gate.set()
            self.assertEqual([read.result().status for read in reads], [200, 200])
        self.receiver.requests.clear()
        self.retry_now(proxy, "0-0")
        self.assert_all_in_order(proxy, 1, 3)

    @pytest.mark.ci
    def test_redelivered_dead_letter_has_all_of_its_attempts(self):
        for policy, status in ((RETRY, 500), ({**RETRY, "unknown_outcome": "hold"}, 429)):
            with self.subTest(policy):
                self.use_new_store()
                self.receiver = self.upstream(response_bytes(status))
                completer = {"attempts": 3, "backoff": "1ms..1ms"}
                proxy = self.proxy(self.config(self.receiver, {**policy, "completer": completer}))
                self.send(proxy, 1, 1)
                self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="undelivered")
                gate = Gate()
                self.receiver.respond_once(gate, response_bytes(status))
                proxy.keys_confirmed("redeliver", "--all", "--reason", "receiver restored")
                self.receiver.wait_for(4)
                attempts = [self.counted_attempts(proxy)]
                gate.set()
                self.assert_metric(proxy, 2, "oncegate_deliveries_total", route="pay", result="undelivered")
                attempts.append(self.counted_attempts(proxy))
                self.assertEqual((self.receiver.hits(), attempts), (6, [1, 3]))

    def counted_attempts(self, proxy):
        record, = self.records(proxy)
        return proxy.admin_request("GET", f"/v1/records/{record['id']}").json()["delivery"]["attempts"]


@pytest.mark.full
class TwoInstances(OnPostgres, QueueCase):
    def test_all_events_arrive_in_order_despite_reloads_restarts_and_kills(self):
        """The receiver responds only as often as the test permits, so each disruption finds a queue."""
        entities, events_per_round = 20, 10
        first = self.start({"lease": "2s"})
        proxies = [first, self.peer(first)]
        responses = threading.Semaphore(0)
        self.addCleanup(responses.release, 10_000)
        self.receiver.respond_with(lambda _: OK if responses.acquire() else b"")
        for number in range(6):
            self.send_queues(proxies, entities, range(number * events_per_round, (number + 1) * events_per_round))
            hits = self.receiver.hits()
            responses.release(100)
            self.receiver.wait_for(hits + 30)
            proxy = proxies[number % 2]
            if number % 3 == 0:
                self.reload_headers(proxy, f"token{number}")
                continue
            (proxy.stop if number % 3 == 1 else proxy.kill)()
            proxy.restart()
        responses.release(10_000)
        self.assert_all_in_order(first, entities, 6 * events_per_round)

    def test_all_events_arrive_in_order_despite_a_receiver_that_restarts_and_fails(self):
        """The receiver also answers 3% of the requests with 500. Only the other requests count as received."""
        entities, events_per_round = 20, 10
        first = self.start({"preset": "webhook", "key": KEY, "lease": "2s", "completer": {"backoff": "100ms..1s"}})
        proxies = [first, self.peer(first)]
        responses, chance, received = threading.Semaphore(0), random.Random(1), []
        self.addCleanup(responses.release, 10_000)

        def respond(request):
            if chance.random() < 0.03:
                return response_bytes(500)
            received.append(request)
            responses.acquire()
            return OK

        self.receiver.respond_with(respond)
        for number in range(6):
            self.send_queues(proxies, entities, range(number * events_per_round, (number + 1) * events_per_round))
            hits = self.receiver.hits()
            responses.release(100)
            self.receiver.wait_for(hits + 30)
            self.receiver.stop()
            proxy = proxies[number % 2]
            if number % 3 == 0:
                self.reload_headers(proxy, f"token{number}")
            else:
                proxy.kill()
                proxy.restart()
            let_time_pass(1, "the receiver is unavailable")
            self.receiver = self.upstream(respond, port=self.receiver.port)
        responses.release(10_000)
        self.wait_for_empty_queue(first)
        self.receiver.requests = received
        self.assert_all_in_order(first, entities, 6 * events_per_round)
        self.assertEqual(self.records(first, state="not_replayable") + self.records(first, state="undelivered"), [])
