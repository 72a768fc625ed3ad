"""Checks that every operation has exactly one effect despite faults. README.md describes the runs."""

import contextlib
import unittest

import pytest

from tests.harness.ports import free_port
from tests.harness.programs import find_program
from tests.harness.waiting import wait_until
from tests.receipts.stacks import (HERE, RECOVERY_SECONDS, STACKS, TOKEN, Postgresql, Program, Sqlite,
                                   temporary_directory)
from tests.receipts.workload import CLIENTS, RECEIPTS, Clients, Deployment, Result, count_payments, run_with_faults

pytestmark = [pytest.mark.timeout(1800), pytest.mark.needs("nginx")]

OPERATIONS, FAULTS = 5000, 30
SHORT_LEASE = {**RECEIPTS, "lease": "2s"}  # After each crash of a proxy, the retries wait for its leases to expire.
# The two proxies send as many concurrent requests as the clients. With more, a slow service would exceed the gateway's
# timeout in every attempt, and no delivery would finish.
COMPLETER = {"after": "1s", "attempts": 100, "backoff": "500ms..2s", "concurrency": CLIENTS // 2}


class FaultCase(unittest.TestCase):
    def setUp(self):
        self.resources = self.enterContext(contextlib.ExitStack())

    def run_clients(self, deployment, faults, operations=OPERATIONS, count=FAULTS, **options):
        """Runs the workload until the clients have finished, and returns (clients, keys)."""
        clients = Clients(self.resources, deployment, **options)
        keys = run_with_faults(deployment, clients.submit, operations, faults, count)
        clients.wait()
        print(f"\nretries: {len(clients.retried)}")
        return clients, keys

    def assert_exactly_once(self, deployment, keys, responses=()):
        try:
            wait_until(lambda: not deployment.unfinished_records(), "every record has an outcome", RECOVERY_SECONDS,
                       0.2)
        except AssertionError as error:
            records = deployment.unfinished_records()
            error.add_note(f"At least {len(records)} records have none, such as {records[:3]}")
            raise
        result = count_payments(deployment, keys, responses)
        print(result)
        self.assertEqual(result, Result(len(keys)))
        deployment.assert_services_running()
        for proxy in deployment.proxies:
            self.assertTrue(proxy.running())
            self.assertNotIn("missing receipt", proxy.stderr_text())


class Short(FaultCase):
    def test_one_fault_of_each_kind(self):
        deployment = Deployment(self.resources, "DjangoSqlite", SHORT_LEASE, gateways=True)
        faults = [deployment.erase_store, *deployment.crashes(), deployment.overload]
        clients, keys = self.run_clients(deployment, faults, 400, len(faults))
        self.assert_exactly_once(deployment, keys, clients.finished)

        # As a control, assign one payment to another operation. Each of the three counts must notice the change.
        deployment.database.rows(f"UPDATE payments SET reference = '{keys[0]}' WHERE reference = '{keys[1]}'")
        self.assertEqual(count_payments(deployment, keys, clients.finished),
                         Result(len(keys), duplicates=1, lost=1, wrong_responses=1))


class ShortRun:
    """The run for every library and database. The name of the test class selects the stack."""

    size = 500, 6  # operations and faults
    policy = SHORT_LEASE

    def deploy(self, **options):
        stack = type(self).__name__
        return Deployment(self.resources, stack, self.policy, two_instances=STACKS[stack][1] is not Sqlite, **options)

    def run_with_freezes(self, deployment, faults):
        """Adds a frozen instance to the faults, except on SQLite, where a frozen process keeps the only write lock."""
        if not deployment.database.port:
            return self.run_clients(deployment, faults, *self.size)
        clients, keys = self.run_clients(deployment, [*faults, deployment.freeze_instance], *self.size)
        print(f"freezes that blocked a retry: {deployment.blocked_freezes}")
        self.assertGreater(deployment.blocked_freezes, 0)
        return clients, keys

    def test_one_proxy(self):
        deployment = self.deploy()
        clients, keys = self.run_with_freezes(deployment, deployment.crashes())
        self.assertTrue(clients.retried)
        self.assert_exactly_once(deployment, keys, clients.finished)


class StackRuns(ShortRun):
    """The runs for every framework."""

    size = OPERATIONS, FAULTS
    policy = RECEIPTS

    def test_gateways_and_erased_store(self):
        deployment = self.deploy(gateways=True)
        faults = [deployment.erase_store, *deployment.crashes(), deployment.overload]
        clients, keys = self.run_with_freezes(deployment, faults)
        self.assertTrue(any(response and response.body == b"overloaded" for response in clients.retried))
        clients.submit(keys[:500])  # Most records of these finished operations have been erased.
        clients.wait()
        self.assert_exactly_once(deployment, keys, clients.finished)

    def test_control_without_receipts_has_duplicates(self):
        deployment = self.deploy(gateways=True, receipts=False)
        _, keys = self.run_clients(deployment, [*deployment.crashes(), deployment.overload], 2000, 12)
        result = count_payments(deployment, keys)
        print(result)
        self.assertGreater(result.duplicates, 0)
        deployment.proxies[0].assert_logged("missing receipt")


@pytest.mark.full
class DjangoPostgres(StackRuns, FaultCase):
    pass


@pytest.mark.full
class FastapiPostgres(StackRuns, FaultCase):
    pass


@pytest.mark.full
class ExpressMariadb(StackRuns, FaultCase):
    pass


@pytest.mark.full
class GoPostgres(StackRuns, FaultCase):
    pass


@pytest.mark.full
class RailsPostgres(StackRuns, FaultCase):
    pass


@pytest.mark.full
class SpringPostgres(StackRuns, FaultCase):
    pass


@pytest.mark.manual
@pytest.mark.full
class SpringMariadb(StackRuns, FaultCase):
    pass


@pytest.mark.manual
@pytest.mark.full
class DjangoSqlite(StackRuns, FaultCase):
    pass


@pytest.mark.manual
@pytest.mark.full
class ExpressPostgres(StackRuns, FaultCase):
    pass


@pytest.mark.full
class GoSqlite(StackRuns, FaultCase):
    pass


@pytest.mark.full
class FastapiSyncPostgres(ShortRun, FaultCase):
    pass


@pytest.mark.full
class ExpressMysql(ShortRun, FaultCase):
    pass


@pytest.mark.full
class PgPostgres(ShortRun, FaultCase):
    pass


@pytest.mark.full
class PrismaPostgres(ShortRun, FaultCase):
    pass


@pytest.mark.full
class DrizzlePostgres(ShortRun, FaultCase):
    pass


@pytest.mark.full
class TypeormPostgres(ShortRun, FaultCase):
    pass


@pytest.mark.full
class TypeormMariadb(ShortRun, FaultCase):
    pass


@pytest.mark.full
class TypeormMysql(ShortRun, FaultCase):
    pass


@pytest.mark.full
class SequelizePostgres(ShortRun, FaultCase):
    pass


@pytest.mark.full
class SequelizeMariadb(ShortRun, FaultCase):
    pass


@pytest.mark.full
class SequelizeMysql(ShortRun, FaultCase):
    pass


@pytest.mark.full
class SpringMysql(ShortRun, FaultCase):
    pass


@pytest.mark.full
class AsyncDelivery(FaultCase):
    def test_accepted_requests_execute_once(self):
        policy = {**RECEIPTS, "delivery": "async", "completer": COMPLETER}
        deployment = Deployment(self.resources, "ExpressMariadb", policy, gateways=True)
        clients, keys = self.run_clients(deployment, [*deployment.crashes(), deployment.overload])
        self.assertEqual({response.status for _, response in clients.finished}, {202})
        self.assert_exactly_once(deployment, keys)


@pytest.mark.full
class Completer(FaultCase):
    def test_abandoned_requests_execute_once(self):
        """A client does not retry after a 500 from the service or a slow 503."""
        deployment = Deployment(self.resources, "GoPostgres", {**RECEIPTS, "completer": COMPLETER}, gateways=True)
        clients, keys = self.run_clients(deployment, [*deployment.crashes(), deployment.overload],
                                         gives_up=lambda response: response.summary() in ((500, None), (503, None)))
        abandoned = sum(response.status >= 500 for _, response in clients.finished)
        print(f"abandoned: {abandoned}")
        self.assertGreater(abandoned, 0)
        self.assert_exactly_once(deployment, keys, clients.finished)


@pytest.mark.full
class Outbox(FaultCase):
    def test_each_order_causes_one_payment(self):
        deployment = Deployment(self.resources, "DjangoPostgres")
        source, port = Postgresql(self.resources), free_port()
        source.rows("CREATE TABLE carts (id text PRIMARY KEY); CREATE TABLE orders (id text PRIMARY KEY);"
                    "CREATE TABLE outbox (position serial PRIMARY KEY, id text NOT NULL)")
        nats = Program(self.resources, [find_program("nats-server"), "--jetstream", "--addr=127.0.0.1",
                                        f"--port={port}", f"--store_dir={temporary_directory(self.resources)}"], port)
        settings = {"DATABASE_URL": source.url(), "NATS_URL": f"127.0.0.1:{port}", "API_TOKEN": TOKEN,
                    "PAYMENTS_URL": f"http://127.0.0.1:{deployment.port}/payments"}

        def start(role):
            return Program(self.resources, ["node", HERE / "outbox/pipeline.mjs", role], environment=settings)

        def run(role):
            program = start(role)
            self.assertEqual(program.process.wait(RECOVERY_SECONDS), 0, program.log_text())
            return program.log_text()

        def crash(program):
            return lambda: (program.kill(), program.start())

        def submit(keys):
            source.rows(f"INSERT INTO carts SELECT unnest(ARRAY{keys})")

        run("create")
        programs = [source.server, start("producer"), start("publisher"), nats, start("subscriber")]
        keys = run_with_faults(deployment, submit, OPERATIONS, [*map(crash, programs), *deployment.crashes()], FAULTS)
        wait_until(lambda: not source.rows("SELECT id FROM carts UNION SELECT id FROM outbox"), "the outbox is empty",
                   RECOVERY_SECONDS, 0.2)
        messages, deliveries = map(int, run("drain").split())
        print(f"\nmessages: {messages}, deliveries: {deliveries}")
        self.assertGreater(deliveries, OPERATIONS)
        self.assertCountEqual([row[0] for row in source.rows("SELECT id FROM orders")], keys)
        self.assert_exactly_once(deployment, keys)
