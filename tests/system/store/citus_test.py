"""Tests a store on a healthy Citus cluster. See tests/README.md."""

import json
import pathlib

from tests.harness.citus import DATABASE
from tests.harness.citus_case import DIRECTLY, CitusCase, new_keys, post_all
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.load import BODY
from tests.harness.open_transaction import open_transaction
from tests.harness.postgres import shared_postgres
from tests.harness.proxy import run_command
from tests.harness.upstream import Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

LARGE = bytes(range(256)) * 5000  # It is stored in chunks.
VISIBILITY_SECONDS = 60


def single_server():
    """Returns the `store` section for a new database without Citus."""
    return {"url": shared_postgres().new_database(), "schema": "oncegate"}


class Placement(CitusCase):
    cluster_options = {"settings": ["log_statement=all"]}

    def test_migrate_spreads_the_partitions_over_the_workers(self):
        """A second migration changes nothing."""
        self.migrate()
        placed = {name: worker.port for worker in self.cluster.workers for name in self.partitions_on(worker)}
        self.assertEqual(sorted(placed), [f"{self.schema}_p{number}" for number in range(4)])
        self.assertEqual([len(self.partitions_on(worker)) for worker in self.cluster.workers], [2, 2])
        self.assertEqual(self.sql("SELECT * FROM partition_nodes()").split(),
                         [f"{name}|127.0.0.1|{port}|{DATABASE}" for name, port in sorted(placed.items())])

    def test_each_key_reaches_one_worker_without_the_coordinator_or_two_phase_commit(self):
        """The servers log each statement with its parameters, which include the record ID."""
        first, second = self.start_proxy(), self.start_proxy()
        for worker in self.cluster.workers:
            for proxy in (first, second):
                self.wait_for_state(proxy, worker, DIRECTLY)
        starts = {node: len(node.log_text()) for node in self.cluster.nodes}
        self.assert_replays(second, self.record(first, new_keys("pay", 160)))
        self.deliver(first, "message")
        logs = {node: node.log_text()[start:] for node, start in starts.items()}

        for worker in self.cluster.workers:
            ids = self.sql(*(f"SELECT encode(id, 'hex') FROM {name}.records WHERE route = 'pay'"
                             for name in self.partitions_on(worker))).split()
            self.assertGreater(len(ids), 40)
            reached = {node.port for node, log in logs.items() for name in ids if name in log}
            self.assertEqual(reached, {worker.port})
            self.assertFalse("PREPARE TRANSACTION" in logs[worker], "a transaction used two-phase commit")
        self.assertEqual(self.store_errors(first) + self.store_errors(second), [])
        self.assertEqual(self.app.hits(), 160 + 32)

        # A write to all partitions confirms that the log would show a two-phase commit.
        self.sql("SELECT in_each_partition('UPDATE records SET note = note')")
        worker = self.cluster.workers[0]
        self.assertTrue("PREPARE TRANSACTION" in worker.log_text()[starts[worker]:])

    def test_locked_row_affects_only_its_key(self):
        gate, proxy = Gate(), self.start_proxy()
        self.app.respond_once(gate, response_bytes(201, b"locked"))
        with proxy.connect() as client:
            client.send(request_bytes("POST", "/pay", keyed("locked"), BODY))
            self.app.wait_for(1)
            partition, = (name for name in self.sql("SELECT unnest(partition_schemas())").split()
                          if self.sql(f"SELECT id FROM {name}.records"))
            with open_transaction(self.store_url(), f"SELECT 1 FROM {partition}.records FOR UPDATE") as row:
                self.assertEqual(row, "1")
                gate.set()
                worker, = (node for node in self.cluster.workers if partition in self.partitions_on(node))
                wait_until(lambda: "due to lock timeout" in worker.log_text(), "the completion is blocked")
                self.assert_replays(proxy, self.record(proxy, new_keys("other")))
            first = client.receive()
        self.assertEqual(first.body, b"locked")
        self.assert_replay_of(first, self.retry_while_in_flight(lambda: proxy.post("locked", BODY)))


class DefaultPartitions(CitusCase):
    cluster_options = {"workers": 3, "shard_count": None}

    def test_new_store_has_two_partitions_for_each_worker(self):
        self.assertEqual([len(self.partitions_on(worker)) for worker in self.cluster.workers], [2, 2, 2])


class Passwords(CitusCase):
    cluster_options = {"passwords": True}

    def test_ordinary_role_with_scram_uses_the_workers_directly(self):
        self.assertEqual(self.sql("SHOW is_superuser"), "off")
        proxy = self.start_proxy()
        for worker in self.cluster.workers:
            self.wait_for_state(proxy, worker, DIRECTLY)
        responses = self.record(proxy, new_keys("pay"))
        self.deliver(proxy, "message")
        self.assertEqual(proxy.keys("list").returncode, 0)
        self.assertEqual(self.store_errors(proxy), [])

        added = self.cluster.add_worker()
        self.cluster.rebalance()
        self.wait_for_state(proxy, added, DIRECTLY)
        self.assert_replays(proxy, responses)
        self.sql("SELECT in_each_partition('UPDATE records SET expires_ms = 1')")
        wait_until(lambda: self.sql("SELECT count(*) FROM records") == "0", "the records are deleted", 90, 0.5)


class MigrateFrom(CitusCase):
    def copy(self, source, target):
        path = pathlib.Path(self.directory, "target.yaml")
        config = {**self.config(self.app), "store": target, "server": {"listeners": [{"bind": "127.0.0.1:1"}]}}
        path.write_text(json.dumps(config), encoding="utf-8")
        schema = ["--from-schema", source["schema"]] if "schema" in source else []

        def attempt():
            result = run_command("migrate", "-c", path, "--from", source["url"], *schema, seconds=120)
            return None if "the source is in use" in result.stderr else result

        result = wait_until(attempt, "the lease of the stopped instance expires", 60, 1)
        self.assertEqual(result.returncode, 0, result)

    def check_round_trip(self, source):
        """Copies records and queued messages from `source` to the cluster, and from there to a single server."""
        def start(store):
            return self.start_proxy(**{"schema": None, **store})

        def queue(proxy, keys):
            self.app.respond_with(response_bytes(503, b""))
            self.assertEqual({response.status for response in post_all(proxy, keys, "/inbox").values()}, {202})
            self.assertIsNone(proxy.stop())
            self.app.respond_with(lambda request: delivered.add(request.key) or response_bytes(200, b""))

        delivered, proxy = set(), start(source)
        self.app.respond_once(response_bytes(201, LARGE))
        responses = self.record(proxy, new_keys("pay"))
        for number, target in enumerate((self.store_config(), single_server())):
            messages = new_keys(f"message{number}", 12)
            queue(proxy, messages)
            self.copy(source, target)
            source, proxy = target, start(target)
            self.assert_replays(proxy, responses)
            # If the instance stopped during a dequeue, those messages are due only after the visibility timeout.
            wait_until(lambda messages=messages: delivered >= set(messages), "the queued messages are delivered",
                       VISIBILITY_SECONDS + DEFAULT_TIMEOUT)

    def test_records_of_a_single_server_move_to_the_cluster_and_back(self):
        self.check_round_trip(single_server())

    def test_records_of_sqlite_move_to_the_cluster_and_to_a_single_server(self):
        self.check_round_trip({"url": f"sqlite:{self.directory}/records.db"})
