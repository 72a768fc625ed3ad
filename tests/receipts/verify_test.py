"""Runs `oncegate verify` on faulty Django handlers behind nginx and the proxy, and again after their correction."""

import json
import shlex
import unittest

import pytest

from examples import StartsExample
from harness.programs import Nginx
from harness.proxy import Oncegate
from harness.verify import RunsVerify
from probe import action, once, sql, transaction
from stacks import AUTHORIZATION

PAY = sql("INSERT INTO payments (reference, amount) VALUES ('order-{random}', 100)")
CHARGE_FEE = sql("INSERT INTO payments (reference, amount) VALUES ('order-{random}', 1)")
VALIDATE = action("require", text="SELECT 1 WHERE 'order-{random}' NOT IN (SELECT reference FROM payments)")


@pytest.mark.needs("nginx")
class FaultyHandler(RunsVerify, StartsExample, unittest.TestCase):
    stack = "DjangoSqlite"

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

    def verify_handler(self, *actions, rows, count=False):
        """Runs the command on a handler with these actions. `rows` has the expected number of rows for the operation
        at the public URL and for the one at the service. `count` adds the count command."""
        self.database.rows("DELETE FROM payments")
        plan = {"actions": [transaction(*actions)], "status": 201, "error_status": 500, "stream": False}
        command = ["sqlite3", "-cmd", ".timeout 10000", self.database.url().removeprefix("sqlite:"),
                   "SELECT count(*) FROM payments"]
        result = self.verify(self.gateway, "-H", ": ".join(AUTHORIZATION), "--json", json.dumps(plan), "--retries", 2,
                             "--service-url", f"http://127.0.0.1:{self.service.port}",
                             *(["--count-command", shlex.join(command)] if count else []), target="/probe")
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
