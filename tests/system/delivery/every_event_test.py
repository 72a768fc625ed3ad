"""Tests that `order` delivers every event that arrived in order, and that a redelivery has all of its attempts."""

import collections
import json
import threading
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.cases import OnPostgres, on_both_stores
from tests.harness.http import response_bytes
from tests.harness.records_case import RecordsCase
from tests.harness.upstream import Gate
from tests.harness.waiting import let_time_pass, wait_until

RETRY = {"delivery": "async", "unknown_outcome": "retry"}
ORDER = {**RETRY, "order": {"entity": "json:/id", "sequence": "json:/version"}, "completer": {"backoff": "30m..30m"}}
OK = response_bytes(200)


class QueueCase(RecordsCase):
    def start(self, policy=None, threads=2):
        """Starts a receiver that holds its responses until `self.gate` is set, and returns a proxy."""
        self.gate = Gate()
        self.receiver = self.upstream(self.gate, OK)
        self.settings = self.config(self.receiver, {**ORDER, **(policy or {})}, server={"threads": threads},
                                    upstreams={"app": {"timeouts": {"response": "10m"}}})
        return self.proxy(self.settings)

    def send(self, proxy, entity, version, suffix=""):
        body = json.dumps({"id": entity, "version": version}).encode()
        self.assertEqual(proxy.post(f"{entity}-{version}{suffix}", body).status, 202)

    def send_queues(self, proxies, entities, versions):
        """Sends the next event of an entity only after the previous one has been acknowledged."""
        def send_queue(entity):
            for version in versions:
                self.send(proxies[(entity + version) % len(proxies)], entity, version)

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(send_queue, range(entities)))

    def keys(self):
        return [request.key for request in self.receiver.requests]

    def wait_for_empty_queue(self, proxy):
        """The timeout applies to each step, so that a long queue can drain on a slow machine."""
        def is_empty():
            return not proxy.admin_request("GET", "/v1/records?state=in_flight&limit=1").json()["records"]

        while not is_empty():
            hits = self.receiver.hits()
            wait_until(lambda hits=hits: self.receiver.hits() > hits or is_empty(), "a delivery follows",
                       pause_seconds=0.1)

    def assert_all_in_order(self, proxy, entities, events):
        """An event that a kill has interrupted can arrive again, but only before the next one."""
        self.gate.set()
        self.wait_for_empty_queue(proxy)
        received = collections.defaultdict(list)
        for key in self.keys():
            entity, version = map(int, key.split("-"))
            if received[entity][-1:] != [version]:
                received[entity].append(version)
        self.assertEqual(received, {entity: list(range(events)) for entity in range(entities)})

    def reload_headers(self, proxy, value):
        self.settings["routes"][0]["headers"] = {"request": {"set": {"X-Token": value}}}
        proxy.reload(self.settings)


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
    def test_newer_event_passes_a_failed_value_but_not_the_others(self):
        """The second event with version 2 waits for the retry of the first, which is not due during the test."""
        proxy = self.start(threads=1)
        self.receiver.respond_once(self.gate, OK)
        self.receiver.respond_once(response_bytes(500))
        for version, suffix in ((0, ""), (4, ""), (2, ""), (2, "b"), (3, "")):
            self.send(proxy, 7, version, suffix)
        self.gate.set()
        self.receiver.wait_for(4)
        self.assertEqual(self.keys(), ["7-0", "7-2", "7-3", "7-4"])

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
