"""Tests `oncegate migrate` while autovacuum works on the records. The store's role is not a superuser."""

import pytest

from tests.harness.postgres import psql
from tests.harness.saved_stores import SavedPostgresCase
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.full


class RunningVacuum(SavedPostgresCase):
    @classmethod
    def start_database(cls):
        super().start_database()
        cls.server.sql("postgres", "CREATE ROLE owner LOGIN")
        cls.server.sql("postgres", "ALTER SYSTEM SET autovacuum_naptime = 1")
        cls.server.sql("postgres", "SELECT pg_reload_conf()")

    def use_new_store(self):
        self.superuser_url = self.server.new_database()
        psql(self.superuser_url, f"ALTER DATABASE {psql(self.superuser_url, 'SELECT current_database()')} OWNER TO owner")
        self.url = self.superuser_url.replace("//postgres@", "//owner@")
        self.assertEqual(psql(self.url, "SELECT current_user"), "owner")

    def start_vacuum(self, prevents_wraparound):
        """Restores a store that needs a migration, and returns the process ID of a vacuum that runs for minutes."""
        self.restore("1.4.0")
        self.query("""ALTER TABLE records SET (autovacuum_vacuum_cost_delay = 100, autovacuum_vacuum_cost_limit = 1,
                                               autovacuum_freeze_max_age = 100000, autovacuum_enabled = false)""")
        self.query("""INSERT INTO records SELECT copy.* FROM records model, generate_series(1, 20000) n,
                      sha256(int8send(n)) AS hash, jsonb_populate_record(model, jsonb_build_object(
                          'id', short_id(hash), 'full_id', hash)) copy
                      WHERE model.id = (SELECT id FROM records LIMIT 1)""")
        if prevents_wraparound:
            self.query("DO $$ BEGIN FOR n IN 1..100001 LOOP PERFORM txid_current(); COMMIT; END LOOP; END $$")
        else:
            self.query("ALTER TABLE records RESET (autovacuum_enabled, autovacuum_freeze_max_age)")
        return wait_until(lambda: psql(self.superuser_url, """
            SELECT pid FROM pg_stat_progress_vacuum
            WHERE datname = current_database() AND relid = 'oncegate.records'::regclass"""), "the vacuum runs")

    def version(self):
        return int(self.query("SELECT max(version) FROM schema_migrations"))

    def test_an_ordinary_vacuum_yields(self):
        self.start_vacuum(prevents_wraparound=False)
        before = self.version()
        self.migrate()
        self.assertGreater(self.version(), before)

    def test_a_vacuum_against_wraparound_is_named(self):
        process = self.start_vacuum(prevents_wraparound=True)
        before, result = self.version(), self.try_migrate()
        self.assertEqual((result.returncode, self.version()), (2, before), result)
        self.assertIn(f"autovacuum to prevent wraparound (process {process}) locks the table records", result.stderr)
