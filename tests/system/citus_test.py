"""Tests the Citus cluster whose coordinator ONCEGATE_TEST_STORE_URL names. See tests/README.md."""

import collections
import concurrent.futures
import re
import unittest

from harness.cases import OnPostgres, SystemCase
from harness.client import keyed
from harness.external_postgres import EXTERNAL_URL, external_address, external_url_through
from harness.http import request_bytes
from harness.load import BODY, report, unique_response
from harness.postgres import psql
from harness.transaction_recorder import TransactionRecorder
from harness.upstream import CLOSE, Gate
from harness.waiting import wait_until

HAS_CITUS = bool(EXTERNAL_URL and psql(EXTERNAL_URL, "SELECT extversion FROM pg_extension WHERE extname = 'citus'"))
DISTRIBUTED_TABLES = ("records", "responses", "chunks", "requests", "entity_locks", "invalidations")
SHARD_NAME = re.compile(rf"\b(?:{'|'.join(DISTRIBUTED_TABLES)})_(\d+)\b")
WRITE = re.compile(r"\b(INSERT INTO|UPDATE|DELETE FROM) ")
CLIENTS = 16
NO_CACHE = {"cache": {"size": 0}}  # Every replay must read the database.
ASYNC_POLICY = {"delivery": "async", "unknown_outcome": "retry"}

needs_citus = unittest.skipUnless(HAS_CITUS, "ONCEGATE_TEST_STORE_URL does not name a database with Citus")


@needs_citus
class Distribution(OnPostgres, SystemCase):
    def start_proxies(self, **store):
        """Starts two proxies. The route /inbox delivers asynchronously, and /ordered also orders the messages."""
        self.migrate()
        upstream = self.upstream(unique_response())
        config = self.config(upstream, store={**NO_CACHE, **store})
        order = {"order": {"entity": "json:/id", "sequence": "json:/created"}}
        for name, policy in (("inbox", ASYNC_POLICY), ("ordered", {**ASYNC_POLICY, **order})):
            route = self.config(upstream, policy)["routes"][0]
            config["routes"].insert(0, {**route, "name": name, "match": {"methods": ["POST"], "path": f"/{name}"}})
        return upstream, [self.proxy(config) for _ in range(2)]

    def run_clients(self, upstream, proxies, rounds):
        """Each client repeatedly sends a new key, a retry to the other proxy, and two asynchronous messages. Asserts
        that no request fails and that each key reaches the upstream once. Returns the number of keys."""
        def send(number):
            proxy, other = proxies[number % 2], proxies[1 - number % 2]
            first = proxy.post(f'"pay-{number}"', BODY)
            self.assertEqual((first.status, first.all("Idempotency-Recorded")), (201, []), first)
            self.assert_replay_of(first, other.post(f'"pay-{number}"', BODY))
            for route in ("inbox", "ordered"):
                response = proxy.post(f'"{route}-{number}"', b'{"id":%d,"created":1}' % number, f"/{route}")
                self.assertEqual(response.status, 202, response)

        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as clients:
            list(clients.map(send, range(CLIENTS * rounds)))
        keys = 3 * CLIENTS * rounds
        wait_until(lambda: self.sql("SELECT count(*) FROM records WHERE state = 'completed'") == str(keys),
                   "all messages are delivered", 90, 0.5)
        hits = collections.Counter(request.key for request in upstream.requests)
        self.assertEqual((len(hits), set(hits.values())), (keys, {1}))
        return keys

    def test_migrate_distributes_the_tables(self):
        """A second migration changes nothing."""
        for _ in range(2):
            self.migrate()
            tables = self.sql("SELECT logicalrelid FROM pg_dist_partition JOIN pg_class ON oid = logicalrelid "
                              f"WHERE relnamespace = '{self.schema}'::regnamespace AND partmethod = 'h'")
            self.assertCountEqual(tables.split(), DISTRIBUTED_TABLES)
        workers = self.sql("SELECT count(DISTINCT (nodename, nodeport)) FROM citus_shards "
                           "WHERE table_name = 'records'::regclass")
        self.assertGreaterEqual(int(workers), 2)

    def test_sixteen_clients_get_no_error(self):
        """[R56] Concurrent requests neither deadlock nor time out."""
        upstream, proxies = self.start_proxies()
        self.run_clients(upstream, proxies, rounds=20)
        errors = [line for proxy in proxies for line in proxy.admin("/metrics").body.decode().splitlines()
                  if line.startswith("oncegate_store_errors_total") and float(line.split()[-1])]
        self.assertEqual(errors, [])

    def test_each_key_reaches_one_shard_without_two_phase_commit(self):
        """With citus.log_remote_commands, the coordinator reports each command that it sends to a worker as a notice.
        A transaction is per-key if its parameters contain a record ID or if it writes. The others, such as the search
        for due messages, may read all shards."""
        recorder = TransactionRecorder(external_address())
        self.addCleanup(recorder.stop)
        url = external_url_through(recorder.port, "sslmode=disable", "gssencmode=disable",
                                   "options=-c%20citus.log_remote_commands%3Don")
        upstream, proxies = self.start_proxies(url=url)
        # A write to all shards confirms that the notices reveal both kinds of violation.
        psql(url, f"DELETE FROM {self.schema}.chunks WHERE bytes = 'control'")
        control, = ("\n".join(found.notices) for found in recorder.transactions if b"'control'" in found.sent)
        self.assertIn("PREPARE TRANSACTION", control)
        self.assertGreater(len(set(SHARD_NAME.findall(control))), 1)

        start = len(recorder.transactions)
        keys = self.run_clients(upstream, proxies, rounds=4)
        transactions = recorder.transactions[start:]

        # Colocated shards have the same hash range and are stored on the same worker.
        ranges = dict(row.split("|") for row in self.sql("SELECT shardid, shardminvalue FROM pg_dist_shard").split())
        ids = self.sql("SELECT encode(id, 'hex') FROM records").split()
        observed = collections.Counter()
        for transaction in transactions:
            commands = "\n".join(transaction.notices)
            self.assertNotIn("PREPARE TRANSACTION", commands)
            reached = {ranges[shard] for shard in SHARD_NAME.findall(commands)}
            named = [name for name in ids if bytes.fromhex(name) in transaction.sent]
            if named or WRITE.search(commands):
                self.assertLessEqual(len(reached), 1, commands)
            if reached:
                observed.update(named)
        self.assertEqual(len(observed), keys)
        self.assertGreaterEqual(min(observed.values()), 2, "the claim and the completion of each key are observed")
        report(self, keys=keys, per_key_transactions=sum(observed.values()), transactions=len(transactions))


@needs_citus
class SqlFunctions(OnPostgres, SystemCase):
    """The upstream calls the functions in a transaction that also writes to one of its own distributed tables."""

    def setUp(self):
        super().setUp()
        self.migrate()
        self.sql("CREATE TABLE payments (id int)", "SELECT create_distributed_table('payments', 'id')")
        self.server = self.upstream()
        self.oncegate = self.proxy(self.config(self.server, {"expose_token": True, "unknown_outcome": "retry"},
                                               store=NO_CACHE))

    def pay(self, call, end="COMMIT"):
        self.sql("BEGIN", "INSERT INTO payments VALUES (1)", f"SELECT {self.schema}.{call}", end)

    def interrupted_attempt(self):
        """Sends a request that the upstream drops without responding, and returns the request that it received."""
        self.server.respond_once(CLOSE)
        self.assert_problem(self.oncegate.post('"k"', BODY), "upstream-failed")
        return self.server.requests[-1]

    def test_complete_records_the_response_at_commit(self):
        """[R68] The client gets the committed response, although the upstream's connection fails."""
        gate = Gate()
        self.server.respond_once(gate, CLOSE)
        with self.oncegate.connect() as client:
            client.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            token = self.server.wait_for(1).get("Idempotency-Token")
            self.pay(f"complete('{token}', 200, '{{}}', 'rolled back')", "ROLLBACK")
            self.pay(f"""complete('{token}', 201, '{{"X-Order": "7"}}', 'paid')""")
            gate.set()
            responses = [client.receive(), self.oncegate.post('"k"', BODY)]
        for response in responses:
            self.assertEqual((response.status, response.get("X-Order"), response.body), (201, "7", b"paid"))
        self.assertEqual((self.server.hits(), self.sql("SELECT count(*) FROM payments")), (1, "1"))

    def test_complete_stores_a_large_response(self):
        """[R68] The body spans several chunks."""
        token = self.interrupted_attempt().get("Idempotency-Token")
        self.pay(f"complete('{token}', 201, '{{}}', repeat('0123456789', 70000)::bytea)")
        response = self.oncegate.post('"k"', BODY)
        self.assertEqual((response.status, response.replayed), (201, True))
        self.assertTrue(response.body == b"0123456789" * 70000, "the replayed body differs")

    def test_checkpoint_reaches_the_next_attempt_and_old_token_is_rejected(self):
        """[R68] After a takeover, the transaction of the first attempt fails with SQLSTATE OG001."""
        first = self.interrupted_attempt().get("Idempotency-Token")
        self.pay(f"""checkpoint('{first}', 'charged', '{{"charge": 1}}')""")
        retry = self.interrupted_attempt()
        self.assertEqual((retry.get("Idempotency-Attempt"), retry.get("Idempotency-Recovery-Point")), ("2", "charged"))
        self.assertEqual(self.sql(f"SELECT * FROM recovery_point('{retry.get('Idempotency-Token')}')"),
                         'charged|{"charge": 1}')
        for call in (f"complete('{first}', 201, '{{}}', 'late')", f"checkpoint('{first}', 'late', NULL)"):
            with self.assertRaisesRegex(AssertionError, "OG001"):
                self.pay(call)
        self.assertEqual(self.sql("SELECT count(*) FROM payments"), "1")


if __name__ == "__main__":
    unittest.main(verbosity=2)
