"""Tests shard moves, and Citus workers with another address, clock or configuration. See tests/README.md."""

import glob
import os
import tempfile
import time

from tests.harness.citus import DATABASE, PASSWORDS, ROLE, CitusCluster
from tests.harness.citus_case import DIRECTLY, THROUGH_COORDINATOR, CitusCase, new_keys
from tests.harness.client import keyed
from tests.harness.http import request_bytes
from tests.harness.load import BODY, Load
from tests.harness.offset_clock import OffsetClock
from tests.harness.proxy import preload
from tests.harness.upstream import Gate

# This preloaded library connects to the port TO instead of the port FROM, as address translation would.
REDIRECT = r"""
#include <netinet/in.h>
#include <sys/syscall.h>
#include <unistd.h>

int connect(int socket, const struct sockaddr* address, socklen_t size) {
    if (address->sa_family != AF_INET) return syscall(SYS_connect, socket, address, size);
    struct sockaddr_in target = *(const struct sockaddr_in*)address;
    if (target.sin_port == htons(FROM)) target.sin_port = htons(TO);
    return syscall(SYS_connect, socket, &target, size);
}
"""


class ShardMoves(CitusCase):
    def test_stale_placement_is_still_correct(self):
        """The proxy cannot learn of the move, because it is suspended at first and the coordinator is down later."""
        source, target = self.cluster.workers[:2]
        proxy = self.start_proxy()
        self.wait_for_state(proxy, source, DIRECTLY)
        before = self.record(proxy, new_keys("before"))
        with proxy.suspended():
            self.cluster.move_schema(self.partitions_on(source)[0], target)
            self.cluster.coordinator.stop()
        self.assert_replays(proxy, before)
        after = self.record(proxy, new_keys("after"))
        self.cluster.coordinator.start()
        self.assert_replays(self.start_proxy(), {**before, **after})


class Rebalancing(CitusCase):
    def test_each_key_is_executed_once_while_a_worker_is_added(self):
        proxies = [self.start_proxy({"lease": "5s"}) for _ in range(2)]
        with Load(self.app, proxies, workers=8) as load:
            load.wait_for(50)
            added = self.cluster.add_worker()
            self.cluster.rebalance()
            for proxy in proxies:
                self.wait_for_state(proxy, added, DIRECTLY)
            load.wait_for(100)
        self.assertEqual({result.summary for result in load.all_results()}, {(201, None)})
        self.assertEqual(load.verify(self), [])
        self.assertTrue(self.keys_on(added))


class ClockSkew(CitusCase):
    store_settings = {}

    def test_lease_does_not_end_early_on_a_worker_whose_clock_is_ahead(self):
        lease_seconds, (source, target) = 8, self.cluster.workers
        self.advance_clock(target, 5)
        moved = self.partitions_on(source)
        policy = {"lease": f"{lease_seconds}s", "unknown_outcome": "retry"}
        owner, other = self.start_proxy(policy), self.start_proxy(policy)
        self.record(owner, new_keys("pay"))
        key = min(self.keys_on(source))
        self.sql("SELECT in_each_partition('DELETE FROM records')")

        self.app.respond_once(Gate())
        hits, claimed_at = self.app.hits(), time.monotonic()
        with owner.connect() as client:
            client.send(request_bytes("POST", "/pay", keyed(key), BODY))
            self.app.wait_for(hits + 1)
            with owner.suspended():
                partition, = (name for name in moved if self.sql(f"SELECT id FROM {name}.records"))
                self.cluster.move_schema(partition, target)
                response = self.retry_while_in_flight(lambda: other.post(key, BODY))
                self.assertGreaterEqual(time.monotonic() - claimed_at, lease_seconds)
        self.assertEqual((response.status, self.app.requests[-1].get("Idempotency-Attempt")), (201, "2"))

    def advance_clock(self, node, seconds):
        directory = self.enterContext(tempfile.TemporaryDirectory())
        clock = OffsetClock(directory, "worker")
        clock.set_offset(seconds)
        for path in (directory, *glob.glob(f"{directory}/*")):  # The server may run as another user.
            os.chmod(path, 0o755)
        node.stop()
        node.environment.update(clock.environment)
        node.start()
        before = time.time()
        self.assertGreaterEqual(float(node.sql(DATABASE, "SELECT extract(epoch FROM now())")), before + seconds)


class Durability:
    """The workers have synchronous_commit = off. A check constraint is evaluated on the node that stores the row."""

    def test_writes_are_synchronous_on_each_worker_including_a_new_one(self):
        for worker in self.cluster.workers:
            worker.sql(DATABASE, "ALTER SYSTEM SET synchronous_commit = off")
            worker.sql(DATABASE, "SELECT pg_reload_conf()")
        proxy = self.start_proxy()
        added = self.cluster.add_worker(["synchronous_commit=off"])
        partition = self.partitions_on(self.cluster.workers[0])[0]
        self.cluster.move_schema(partition, added)
        self.wait_for_state(proxy, added, self.route)
        self.sql(*(f"ALTER TABLE {name}.{table} ADD CONSTRAINT durable "
                   "CHECK (current_setting('synchronous_commit') = 'on')"
                   for name in self.sql("SELECT unnest(partition_schemas())").split()
                   for table in ("records", "responses", "requests", "chunks", "entity_locks")))
        self.record(proxy, new_keys("pay"))
        self.deliver(proxy, "message")
        for worker in self.cluster.workers:
            self.assertNotIn("violates check constraint", worker.log_text())
        with self.assertRaisesRegex(AssertionError, "violates check constraint"):
            self.sql(f"UPDATE {partition}.records SET note = 'control'")


class DirectDurability(Durability, CitusCase):
    route = DIRECTLY


class WorkersRejectTheProxy(Durability, CitusCase):
    """The workers require a password that only the other nodes have."""

    cluster_options = {"passwords": True}
    route = THROUGH_COORDINATOR

    def cluster_url(self):
        self.cluster.coordinator.allow(f"host all {ROLE} 127.0.0.1/32 trust")
        return self.cluster.url.replace(f":{PASSWORDS[ROLE]}@", "@")

    def test_coordinator_is_used_and_the_reason_is_logged(self):
        proxy = self.start_proxy()
        for worker in self.cluster.workers[:2]:
            self.assertIn("password", self.wait_for_state(proxy, worker, THROUGH_COORDINATOR))
        self.assert_replays(self.start_proxy(), self.record(proxy, new_keys("pay")))
        self.deliver(proxy, "message")


class WorkerWithoutMetadata(CitusCase):
    def test_coordinator_is_used(self):
        proxy, worker = self.start_proxy(), self.cluster.workers[0]
        self.wait_for_state(proxy, worker, DIRECTLY)
        self.cluster.sql(f"SELECT stop_metadata_sync_to_node('127.0.0.1', {worker.port})")
        self.wait_for_state(proxy, worker, THROUGH_COORDINATOR)
        self.assert_replays(self.start_proxy(), self.record(proxy, new_keys("pay")))


class AddressOfAnotherServer(CitusCase):
    def check_coordinator_is_used(self, port):
        worker = self.cluster.workers[0]
        source = f"#define FROM {worker.port}\n#define TO {port}\n{REDIRECT}"
        proxy = self.start_proxy(environment=preload(self.directory, "redirect", source))
        responses = self.record(proxy, new_keys("pay"))
        self.wait_for_state(proxy, worker, THROUGH_COORDINATOR)
        self.wait_for_state(proxy, self.cluster.workers[1], DIRECTLY)
        self.assert_replays(self.start_proxy(), responses)

    def test_worker_of_another_cluster_with_the_same_schemas_is_not_used(self):
        other = CitusCluster()
        self.addCleanup(other.stop)
        self.assertIsNone(self.start_proxy(url=other.start().url).stop())
        self.check_coordinator_is_used(other.workers[0].port)
        self.assertEqual(other.sql(f"SELECT count(*) FROM {self.schema}.records"), "0")

    def test_other_worker_of_the_same_cluster_is_not_used(self):
        self.check_coordinator_is_used(self.cluster.workers[1].port)
