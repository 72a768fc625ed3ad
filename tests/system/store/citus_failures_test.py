"""Tests a Citus cluster with a node that hangs or is down. See tests/README.md."""

import collections
import time

from tests.harness.citus import DATABASE
from tests.harness.citus_case import DIRECTLY, UNAVAILABLE, CitusCase, new_keys, post_all, response_with_key
from tests.harness.http import response_bytes
from tests.harness.load import Load
from tests.harness.waiting import wait_until

SECONDS_WITHOUT_ERRORS = 10  # This spans several rounds of each periodic task.


class WorkerFailure:
    """`disrupt` makes the first worker unusable."""

    def setUp(self):
        super().setUp()
        self.failed, self.healthy = self.cluster.workers
        self.oncegate = self.start_proxy(timeout="3s")

    def fail_worker(self):
        self.disrupt(self.failed)
        self.wait_for_state(self.oncegate, self.failed, UNAVAILABLE)

    def recover_worker(self, *proxies):
        self.failed.ensure_running()
        for proxy in proxies:
            self.wait_for_state(proxy, self.failed, DIRECTLY)

    def test_only_the_keys_of_the_failed_worker_are_rejected(self):
        """This also applies to an instance that starts during the failure."""
        recorded = self.record(self.oncegate, new_keys("before"))
        available = self.keys_on(self.healthy)
        self.fail_worker()
        proxies = [self.oncegate, self.start_proxy(timeout="3s")]
        responses = {}
        for proxy in proxies:
            self.assert_replays(proxy, {key: recorded[key] for key in available})
            responses.update(post_all(proxy, new_keys(proxy.name)))
            self.assertEqual(proxy.admin("/readyz").status, 200)
        rejected = [key for key, response in responses.items() if response.status != 201]
        for key in rejected:
            self.assert_problem(responses[key], "store-unavailable")

        self.recover_worker(*proxies)
        self.record(self.oncegate, rejected)
        self.assertEqual(set(rejected), self.keys_on(self.failed) - set(recorded))
        self.assert_replays(proxies[1], recorded)
        self.assertEqual(self.app.hits(), len(recorded) + len(responses))

    def test_deliveries_and_expiry_continue_on_the_other_worker(self):
        self.record(self.oncegate, new_keys("pay"))
        self.app.respond_with(response_bytes(503, b""))
        responses = post_all(self.oncegate, new_keys("message", 24), "/inbox")
        self.assertEqual({response.status for response in responses.values()}, {202})
        partitions = self.partitions_on(self.healthy)

        def count(condition):
            counts = (f"(SELECT count(*) FROM {name}.records WHERE {condition})" for name in partitions)
            return int(self.healthy.sql(DATABASE, "SELECT " + " + ".join(counts)))

        self.assertGreater(min(count("route = 'pay'"), count("route = 'inbox'")), 0)
        self.fail_worker()
        self.app.respond_with(response_with_key())
        for name in partitions:
            self.healthy.sql(DATABASE, f"UPDATE {name}.records SET expires_ms = 1 WHERE route = 'pay'")
        wait_until(lambda: count("state <> 'completed'") == 0, "the messages are delivered", 60, 0.2)
        wait_until(lambda: count("route = 'pay'") == 0, "the expired records are deleted", 90, 0.2)

        self.recover_worker(self.oncegate)
        wait_until(lambda: self.sql("SELECT count(*) FROM records WHERE state <> 'completed'") == "0",
                   "the messages of the recovered worker are delivered", 90, 0.2)

    def test_errors_do_not_return_after_recovery(self):
        with Load(self.app, [self.oncegate]) as load:
            load.wait_for(30)
            self.fail_worker()
            load.wait_for(30)
            self.recover_worker(self.oncegate)
            load.wait_for(30)
            since, errors = time.monotonic(), self.store_errors(self.oncegate)
            wait_until(lambda: load.all_results()[-1].finished_at > since + SECONDS_WITHOUT_ERRORS,
                       "the load has continued", 60, 0.2)
        later = collections.Counter(result.summary[0] for result in load.all_results() if result.finished_at > since)
        self.assertNotIn(503, later)
        self.assertEqual(self.store_errors(self.oncegate), errors)
        self.assertEqual(load.errors, [])
        self.assertEqual(max(collections.Counter(request.key for request in self.app.requests).values()), 1)


class HungWorker(WorkerFailure, CitusCase):
    @staticmethod
    def disrupt(node):
        node.pause()


class KilledWorker(WorkerFailure, CitusCase):
    @staticmethod
    def disrupt(node):
        node.kill()


class CoordinatorFailure(CitusCase):
    def check_keys_are_served(self, disrupt):
        proxy = self.start_proxy(timeout="3s")
        for worker in self.cluster.workers:
            self.wait_for_state(proxy, worker, DIRECTLY)
        recorded = self.record(proxy, new_keys("before"))
        disrupt()
        since = time.monotonic()
        with Load(self.app, [proxy]) as load:
            load.wait_for(1)
            wait_until(lambda: load.all_results()[-1].finished_at > since + SECONDS_WITHOUT_ERRORS,
                       "the load has continued", 60, 0.2)
        self.assertEqual({result.summary for result in load.all_results()}, {(201, None)})
        self.assertEqual(proxy.admin("/readyz").status, 200)
        self.assert_replays(proxy, recorded)
        self.cluster.coordinator.ensure_running()
        self.assertEqual(load.verify(self), [])
        wait_until(lambda: proxy.keys("list").returncode == 0, "records can be listed", pause_seconds=0.2)

    def test_keys_are_served_while_the_coordinator_is_down(self):
        self.check_keys_are_served(self.cluster.coordinator.crash)

    def test_keys_are_served_while_the_coordinator_hangs(self):
        self.check_keys_are_served(self.cluster.coordinator.pause)
