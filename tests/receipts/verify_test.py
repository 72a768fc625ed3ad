"""Runs `oncegate verify` on faulty handlers behind nginx and the proxy, and again after their correction."""

import json
import re
import shlex
import unittest

import pytest

from tests.harness.paths import ROOT
from tests.harness.postgres import bin_directory
from tests.harness.programs import Nginx
from tests.harness.proxy import Oncegate
from tests.harness.verify import RunsVerify
from tests.harness.waiting import wait_until
from tests.receipts.examples import StartsExample
from tests.receipts.probe import TABLE, action, once, sql, transaction
from tests.receipts.stacks import AUTHORIZATION

PAY = sql("INSERT INTO payments (reference, amount) VALUES ('order-{random}', 100)")
CHARGE_FEE = sql("INSERT INTO payments (reference, amount) VALUES ('order-{random}', 1)")
VALIDATE = action("require", text="SELECT 1 WHERE 'order-{random}' NOT IN (SELECT reference FROM payments)")
PAY_ON_OTHER_CONNECTION = action("other-connection", text=PAY["text"])

MANUAL = (ROOT / "deploy/docs/how-to/verify.md").read_text()
ADD_CONSTRAINT, DROP_CONSTRAINT = re.findall(r"(?s)```sql\n(.*?)```", MANUAL.replace(" receipts ", f" {TABLE} "))

pytestmark = pytest.mark.needs("nginx")


class BehindGateway(RunsVerify, StartsExample):
    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        proxy = Oncegate(cls.directory, {
            "server": {"threads": 1}, "store": {"url": f"sqlite:{cls.directory}/records.db", "timeout": "10s"},
            "upstreams": {"app": {"servers": [f"http://127.0.0.1:{cls.service.port}"]}},
            "routes": [{"name": "pay", "match": {"methods": ["POST"], "path": "/probe"}, "upstream": "app",
                        "idempotency": {"preset": "receipts"}}]}).start()
        cls.addClassCleanup(proxy.stop)
        cls.gateway = Nginx(cls.directory, f"""server {{
            listen 127.0.0.1:{{port}};
            location / {{ proxy_pass http://127.0.0.1:{proxy.port}; proxy_http_version 1.1; }} }}""")
        cls.addClassCleanup(cls.gateway.stop)

    def verify_actions(self, actions, *options, error_status=500):
        """Deletes all payments, and runs the command with the receipts check on a handler with these actions."""
        self.database.rows("DELETE FROM payments")
        plan = {"actions": actions, "status": 201, "error_status": error_status, "stream": False}
        return self.verify(self.gateway, "-H", ": ".join(AUTHORIZATION), "--json", json.dumps(plan), "--retries", 2,
                           "--service-url", f"http://127.0.0.1:{self.service.port}", *options, target="/probe")


class FaultyHandler(BehindGateway, unittest.TestCase):
    stack = "DjangoSqlite"

    def verify_handler(self, *actions, rows, count=False):
        """Runs the command on a handler with these actions. `rows` has the expected number of rows for the operation
        at the public URL and for the one at the service. `count` adds the count command."""
        command = ["sqlite3", "-init", "/dev/null", "-cmd", ".timeout 10000", self.database.url().removeprefix("sqlite:"),
                   "SELECT count(*) FROM payments"]
        options = ["--count-command", shlex.join(command)] if count else []
        result = self.verify_actions([transaction(*actions)], *options)
        counts = self.database.rows("SELECT count(*) FROM payments GROUP BY reference ORDER BY min(id)")
        self.assertEqual([int(number) for number, in counts], rows, result)
        return result

    def test_does_not_call_once(self):
        self.assert_fails(self.verify_handler(PAY, rows=[1, 1]), "committed", "calls `once`")
        self.assert_passes(self.verify_handler(once(PAY), rows=[1, 1]), "second attempt")

    def test_validates_before_once(self):
        self.assert_fails(self.verify_handler(VALIDATE, once(PAY), rows=[1, 1]), "402", "validate", "before `once`")
        self.assert_passes(self.verify_handler(once(VALIDATE, PAY), rows=[1, 1]), "second attempt")

    def test_writes_outside_once(self):
        for actions in ((CHARGE_FEE, once(PAY)), (once(PAY), CHARGE_FEE)):
            self.assert_passes(self.verify_handler(*actions, rows=[2, 3]))  # Only the count reveals this mistake.
            self.assert_fails(self.verify_handler(*actions, rows=[2, 3], count=True), "write outside `once`")
        self.assert_passes(self.verify_handler(once(CHARGE_FEE, PAY), rows=[2, 2], count=True), "raises the count")


class Rollback(BehindGateway):
    """Tests --check-rollback with the statements in the manual."""

    def add_constraint(self, statements=ADD_CONSTRAINT):
        self.database.rows(statements)
        self.addCleanup(self.database.rows, DROP_CONSTRAINT)

    def check(self, *calls, counted="amount = 100", **plan):
        """Checks a handler that makes each of the `calls` in its own transaction. `counted` selects the payments."""
        url = self.database.url()
        client = [*self.database.client, "-e"] if url.startswith("mysql") else [f"{bin_directory()}/psql", url, "-XAtc"]
        command = shlex.join([*client, f"SELECT count(*) FROM payments WHERE {counted}"])
        actions = [transaction(call) for call in calls]
        return self.verify_actions(actions, "--check-rollback", "--count-command", command, **plan)

    def test_correct_handler_passes_after_its_function_has_run(self):
        self.add_constraint()
        gate, start = self.gate(), len(self.service.log_text())
        gate.open()
        result = self.check(once(VALIDATE, PAY, gate))
        self.assert_passes(result, "rejected receipt")
        self.assertIn("at most 4 of them", result.stdout)
        gate.wait(handlers=4)
        self.assertEqual(self.database.rows("SELECT count(*) FROM payments"), [["3"]])
        wait_until(lambda: "oncegate_verify" in self.service.log_text()[start:], "the log names the constraint")

    def test_write_on_another_connection_fails(self):
        self.add_constraint()
        self.assert_fails(self.check(once(PAY_ON_OTHER_CONNECTION)), "another connection")

    def test_missing_constraint_is_inconclusive_until_it_is_added(self):
        for write in (PAY, PAY_ON_OTHER_CONNECTION):
            self.assert_inconclusive(self.check(once(write)), "201", "Add the constraint")
        ids = self.database.rows(f"SELECT id FROM {TABLE} WHERE id LIKE 'deadbeef%' AND id NOT LIKE '%:%'")
        self.assertRegex(" ".join(receipt for receipt, in ids), "^[0-9a-f]{32} [0-9a-f]{32}$")
        self.add_constraint()  # These two receipts would violate it.
        self.assert_passes(self.check(once(PAY)), "rejected receipt")


@pytest.mark.full
class DjangoPostgres(Rollback, unittest.TestCase):
    def test_5xx_with_another_cause_is_inconclusive(self):
        self.add_constraint()
        fail_after_two_payments = sql("SELECT 1 / (2 - count(*)) FROM payments")
        self.assert_inconclusive(self.check(once(fail_after_two_payments, PAY_ON_OTHER_CONNECTION)), "control", "500")

    def test_count_that_never_changes_fails(self):
        self.add_constraint()
        self.assert_fails(self.check(once(PAY_ON_OTHER_CONNECTION), counted="false"), "did not raise the count")

    def test_handler_that_reports_a_violated_constraint_as_409(self):
        self.add_constraint()
        self.assert_passes(self.check(once(PAY), error_status=409), "rejected receipt")
        self.assert_fails(self.check(once(PAY_ON_OTHER_CONNECTION), error_status=409), "another connection")

    def test_first_step(self):
        self.add_constraint()
        self.assert_passes(self.check(once(PAY, step="ride"), once(PAY)), "only the first")
        self.assert_fails(self.check(once(PAY_ON_OTHER_CONNECTION, step="ride"), once(PAY)), "another connection")

    def test_call_after_a_step(self):
        exemption = re.search(r"`(OR id LIKE .*?)`", MANUAL)[1].replace("NAME", "ride")
        self.add_constraint(ADD_CONSTRAINT.replace(");", f" {exemption});"))
        step = once(CHARGE_FEE, step="ride")
        self.assert_passes(self.check(step, once(PAY)), "rejected receipt")
        self.assert_fails(self.check(step, once(PAY_ON_OTHER_CONNECTION)), "another connection")


@pytest.mark.full
@pytest.mark.needs("node")
class ExpressPostgres(Rollback, unittest.TestCase):
    pass


@pytest.mark.full
@pytest.mark.needs("node", "mariadbd")
class ExpressMariadb(Rollback, unittest.TestCase):
    pass


@pytest.mark.full
@pytest.mark.needs("node", "mariadbd")
class ExpressMysql(Rollback, unittest.TestCase):
    pass
