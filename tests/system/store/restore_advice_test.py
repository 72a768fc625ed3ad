"""Tests that the log advises a restore only if an object of the schema is missing."""

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.waiting import wait_until

pytestmark = [pytest.mark.ci, pytest.mark.postgres18]


class RestoreAdvice(OnPostgres, SystemCase):
    def setUp(self):
        super().setUp()
        self.require_own_server()
        self.migrate()
        self.role = "role_" + self.store_url().rpartition("/")[2]
        self.sql(f"CREATE ROLE {self.role} LOGIN", f"GRANT USAGE ON SCHEMA oncegate TO {self.role}",
                 f"GRANT ALL ON ALL TABLES IN SCHEMA oncegate TO {self.role}")

    def log_after(self, statement):
        """Returns the log of an instance that `statement` has made unready."""
        url = self.store_url().replace("//postgres@", f"//{self.role}@")
        proxy = self.proxy(self.config(self.upstream(), store={"url": url}))
        self.sql(statement)
        wait_until(lambda: proxy.admin("/readyz").status == 503, "the instance is not ready")
        self.assert_problem(proxy.post("k"), "store-unavailable")
        self.assertIsNone(proxy.stop())  # The log is complete only after the exit.
        return proxy.stderr_text()

    def test_log_advises_a_restore_if_a_table_is_missing(self):
        self.assertIn("restore it from a backup", self.log_after("DROP TABLE responses"))

    def test_missing_privilege_is_not_a_missing_object(self):
        """PostgreSQL reports both with the same SQLSTATE, because the search path skips such a schema."""
        log = self.log_after(f"REVOKE USAGE ON SCHEMA oncegate FROM {self.role}")
        self.assertIn("the role needs USAGE on the schema", log)
        self.assertNotIn("backup", log)

    def test_newer_schema_version_is_not_a_missing_object(self):
        self.assertNotIn("backup", self.log_after("INSERT INTO schema_migrations VALUES (99, 'newer')"))
