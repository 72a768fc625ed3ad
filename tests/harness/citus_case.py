"""Base class for the system tests that run on a private Citus cluster."""

import concurrent.futures
import itertools
import re
import secrets
import unittest

from .cases import OnPostgres, SystemCase
from .citus import CITUS_BINDIR, DATABASE, CitusCluster
from .external_postgres import drop_store, with_settings
from .http import response_bytes
from .load import BODY
from .waiting import wait_until

NO_CACHE = {"cache": {"size": 0}}  # Every replay must read the database.
ASYNC_POLICY = {"delivery": "async", "unknown_outcome": "retry",
                "completer": {"after": "1s", "attempts": 1000, "backoff": "100ms..200ms"}}

DIRECTLY, THROUGH_COORDINATOR, UNAVAILABLE = "reached directly", "reached through the coordinator", "unavailable"


def new_keys(prefix, count=40):
    """Returns distinct keys. The default number is enough for each of four partitions to get some."""
    return [f"{prefix}-{number}" for number in range(count)]


def response_with_key():
    """Returns an upstream step whose response contains the key and differs for each execution."""
    numbers = itertools.count(1)
    return lambda request: response_bytes(201, f"<{request.key}> {next(numbers)}".encode())


def post_all(proxy, keys, target="/pay"):
    """Sends a request for each key, 16 at a time, and returns the responses by key."""
    with concurrent.futures.ThreadPoolExecutor(16) as clients:
        return dict(zip(keys, clients.map(lambda key: proxy.post(key, BODY, target), keys)))


@unittest.skipUnless(CITUS_BINDIR, "ONCEGATE_TEST_CITUS_BINDIR is not set")
class CitusCase(OnPostgres, SystemCase):
    """The tests of a class share `cluster`, which has two workers. Each test gets a store with four partitions and
    the upstream `app`."""

    cluster_options = {}
    store_settings = {"oncegate.clock_skew_ms": 0}

    @classmethod
    def setUpClass(cls):
        cls.cluster = CitusCluster(**cls.cluster_options)
        cls.addClassCleanup(cls.cluster.stop)
        cls.cluster.start()

    def setUp(self):
        self.use_new_store()
        self.migrate()
        self.app = self.upstream(response_with_key())

    def tearDown(self):
        for node in self.cluster.nodes:
            node.ensure_running()
        super().tearDown()

    def cluster_url(self):
        return self.cluster.url

    def use_new_store(self):
        self._url = with_settings(self.cluster_url(), self.store_settings)
        self.schema = f"oncegate_{secrets.token_hex(4)}"
        self.addCleanup(drop_store, self._url, self.schema)

    def store_config(self):
        return {**super().store_config(), "schema": self.schema}

    def start_proxy(self, policy=None, environment=None, **store):
        """Starts a proxy without a cache. Its route /inbox delivers asynchronously, and /ordered also in order."""
        config = self.config(self.app, policy, store={**NO_CACHE, **store})
        order = {"order": {"entity": "json:/id", "sequence": "json:/created"}}
        for name, extra in (("inbox", {}), ("ordered", order)):
            route = self.config(self.app, {**ASYNC_POLICY, **extra})["routes"][0]
            config["routes"].insert(0, {**route, "name": name, "match": {"methods": ["POST"], "path": f"/{name}"}})
        return self.proxy(config, environment=environment)

    # --- Placement

    def partitions_on(self, worker):
        """Returns the schemas of the partitions that Citus has placed on `worker`."""
        return self.cluster.sql("SELECT DISTINCT split_part(table_name::text, '.', 1) FROM citus_shards "
                                f"WHERE nodeport = {worker.port} AND table_name::text LIKE '{self.schema}_p%' "
                                "ORDER BY 1").split()

    def keys_on(self, worker):
        """Returns the keys that have a response from response_with_key() on `worker`."""
        queries = [f"SELECT encode(body, 'escape') FROM {name}.responses" for name in self.partitions_on(worker)]
        return set(re.findall(r"<(.*?)>", worker.sql(DATABASE, " UNION ALL ".join(queries))))

    # --- Assertions

    def wait_for_state(self, proxy, worker, state):
        """Waits until the latest log line about `worker` reports `state`, and returns the rest of that line."""
        def latest():
            lines = re.findall(rf"store: node 127\.0\.0\.1:{worker.port} is (.*)", proxy.stderr_text())
            return lines[-1] if lines and lines[-1].startswith(state) else None

        return wait_until(latest, f"{proxy.name} reports that the worker is {state}", pause_seconds=0.1)

    def record(self, proxy, keys):
        """Asserts that each key is executed and recorded, and returns the responses by key."""
        responses = post_all(proxy, keys)
        for response in responses.values():
            self.assertEqual((response.status, response.replayed, response.all("Idempotency-Recorded")),
                             (201, False, []), response)
        return responses

    def assert_replays(self, proxy, responses):
        for key, replay in post_all(proxy, list(responses)).items():
            self.assert_replay_of(responses[key], replay)

    def deliver(self, proxy, prefix):
        """Sends asynchronous messages with and without an order, and waits until all records are completed."""
        # Each round ends before the next, because a message is discarded if a newer one for its entity overtakes it.
        for version in range(4):
            for route, entity in itertools.product(("inbox", "ordered"), range(4)):
                body = b'{"id":"%s%d","created":%d}' % (prefix.encode(), entity, version)
                response = proxy.post(f"{prefix}-{route}-{4 * version + entity}", body, f"/{route}")
                self.assertEqual(response.status, 202, response)
            wait_until(lambda: self.sql("SELECT count(*) FROM records WHERE state <> 'completed'") == "0",
                       "all messages are delivered", 60, 0.2)

    @staticmethod
    def store_errors(proxy):
        """Returns the samples of oncegate_store_errors_total that are not zero."""
        return [line for line in proxy.admin("/metrics").body.decode().splitlines()
                if line.startswith("oncegate_store_errors_total") and float(line.split()[-1])]
