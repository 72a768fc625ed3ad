"""The additional cases for the examples: their commands, and what a client receives through the proxy."""

import datetime
import uuid

from tests.harness.proxy import Oncegate
from tests.harness.waiting import wait_until
from tests.receipts.probe import ROLLBACK, TABLE, Probe, catch, once, throw, transaction
from tests.receipts.stacks import AUTHORIZATION, STACKS, Example


class StartsExample(Probe):
    """Starts the example `stack`, which defaults to the name of the class, with the variables in `environment`."""

    stack = environment = None

    @classmethod
    def database_class(cls):
        return STACKS[cls.stack or cls.__name__][1]

    @classmethod
    def start_service(cls, resources, url, environment):
        framework, _ = STACKS[cls.stack or cls.__name__]
        return Example(resources, framework, url, True, {**environment, **(cls.environment or {})})


class FromExample(StartsExample):
    def test_example_endpoint(self):
        self.assert_response(self.attempt(target="/payments"), 422, None)
        first, second = (self.attempt(target="/payments", reference=self.operation, amount=5) for _ in range(2))
        self.assertEqual(first.status, 201)
        self.assert_saved(first, second)

    def test_log_explains_a_replaced_response(self):
        start = len(self.service.log_text())
        self.attempt(transaction(self.pay_once, ROLLBACK))
        wait_until(lambda: "replacing the status 201" in self.service.log_text()[start:], "the reason is logged")

    def test_only_receipts_of_old_finished_operations_are_deleted(self):
        step, remaining = transaction(once(step="ride")), {}
        # Each row has the actions, the age of the final receipt in days, and the receipts that must remain.
        for actions, days, count in (([], 29, 1), ([], 31, 0), ([step], 31, 1), ([step, transaction(once())], 29, 2),
                                     ([step, transaction(once())], 31, 0)):
            self.new_operation()
            self.attempt(*actions)
            remaining[self.operation] = count
            for receipt, age in ((self.operation, days), (f"{self.operation}:ride", 40)):
                created = datetime.datetime.now(datetime.timezone.utc) - datetime.timedelta(age)
                self.database.rows(f"UPDATE {TABLE} SET created_at = '{created:%F %T}' WHERE id = '{receipt}'")
        self.service.run_command("prune")
        operations = [receipt[:32] for receipt, in self.database.rows(f"SELECT id FROM {TABLE}")]
        self.assertEqual({operation: operations.count(operation) for operation in remaining}, remaining)

    def test_table_of_the_application_is_not_mistaken_for_receipts(self):
        self.database.rows("CREATE TABLE shop_receipts (id varchar(32) PRIMARY KEY, created_at timestamp)")
        self.database.rows("INSERT INTO shop_receipts VALUES ('sale-1', '2001-01-01 00:00:00')")
        for command in ("init", "prune"):
            with self.assertRaises(AssertionError):
                self.service.run_command(command, RECEIPTS_TABLE="shop_receipts")
            self.service.run_command(command, RECEIPTS_TABLE="other_receipts")
        self.assertEqual(self.database.rows("SELECT id FROM shop_receipts"), [["sale-1"]])

    def test_successive_attempts_through_the_proxy(self):
        # The body selects the failure of each attempt, so it must not be part of the fingerprint.
        policy = {"preset": "receipts", "fingerprint": "off", "scope": ["route", "caller"]}
        proxy = Oncegate(self.directory, {
            "server": {"threads": 1}, "store": {"url": f"sqlite:{self.directory}/records.db", "timeout": "10s"},
            "upstreams": {"app": {"servers": [f"http://127.0.0.1:{self.service.port}"]}},
            "routes": [{"name": "probe", "match": {"path": "/probe"}, "upstream": "app", "idempotency": policy}]})
        self.addCleanup(proxy.start().kill)

        def options(authorization=AUTHORIZATION):
            key = uuid.UUID(self.operation[::-1], version=4)  # A key that occurs in the body does not count as random.
            return {"service": proxy, "fields": [authorization, ("Idempotency-Key", str(key))]}

        def send(*actions, **plan):
            return self.attempt(*actions, **plan, **options()).status

        def check(statuses, expected, payments=1):
            """Adds an attempt without a failure to `statuses`, and checks that its response is final."""
            self.assertEqual([*statuses, send()], expected)
            replay = self.attempt(**options())
            self.assertEqual((replay.status, replay.replayed, self.count_payments()), (expected[-1], True, payments))
            self.new_operation()

        if self.relay:
            for message, error_status in (("reply", 500), ("reply", 400), ("request", 409)):
                check([self.lose_commit(message, error_status=error_status, **options()).status], [500, 201])
        refreshed = ("Authorization", "Bearer refreshed")
        for status in (429, 409, 403, 401):  # The handler relays the error of a mail service after its commit.
            check([send(status=status), self.attempt(**options(refreshed)).status], [status, 409, 201])
        for status in (402, 422):  # The guide recommends these statuses for a refusal that the function has saved.
            check([send(status=status)], [status, status])
        # Without a commit, the key is released, so the other token reaches the service.
        check([send(transaction(once(throw(401)))), self.attempt(**options(refreshed)).status], [401, 401, 201])
        check([send(status=500), send(status=400)], [500, 400, 201])  # A retry's error must not hide the payment.
        check([send(transaction(catch(transaction(self.pay_once, throw(429)))), status=429)], [500, 201])
        check([send(throw(500)), send(transaction(once(self.pay, throw(402))))], [500, 402, 402], payments=0)
        check([send(transaction(catch(once(self.pay, throw(402)))), status=402)], [402, 402], payments=0)
        check([send(catch(transaction(once(throw(402)))), transaction(self.pay), throw(402))], [402, 402])
        check([send(transaction(once(self.pay, step="ride")), throw(402)),
               send(transaction(once(self.pay, step="ride")), transaction(once()), status=402)], [500, 402, 402])
        self.assertNotIn("missing receipt", proxy.stderr_text())
