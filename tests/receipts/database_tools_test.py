"""Follows the advice of the examples' README for schema tools and poolers. Each test first runs without the advice."""

import contextlib
import json
import os
import pathlib
import re
import sys
import unittest

import pytest

from tests.harness.ports import free_port
from tests.harness.postgres import NO_FSYNC, Postgres
from tests.harness.programs import find_program, run
from tests.harness.proxy import run_command
from tests.harness.waiting import wait_until
from tests.receipts.examples import StartsExample
from tests.receipts.probe import TABLE
from tests.receipts.stacks import EXAMPLES, PROBES, Postgresql, Program, temporary_directory

pytestmark = pytest.mark.full

ALEMBIC_ENVIRONMENT = """
import os
import sqlalchemy as sa
from alembic import context
import receipts
from app import Base
{advice}
with sa.create_engine(os.environ["DATABASE_URL"].replace(":", "+psycopg2:", 1)).begin() as connection:
    context.configure(connection=connection, target_metadata=Base.metadata, include_schemas=True, {option})
    context.run_migrations()
"""

PGPOOL_CONFIG = """
backend_clustering_mode = 'streaming_replication'
listen_addresses = '127.0.0.1'
port = {port}
pcp_listen_addresses = ''
pcp_port = {control_port}
socket_dir = '{directory}'
unix_socket_directories = '{directory}'
pcp_socket_dir = '{directory}'
pid_file_name = '{directory}/pid'
logdir = '{directory}'
pool_passwd = ''
num_init_children = 4
load_balance_mode = on
sr_check_user = 'postgres'
backend_hostname0 = '127.0.0.1'
backend_port0 = {primary}
backend_weight0 = 0
backend_hostname1 = '127.0.0.1'
backend_port1 = {replica}
backend_weight1 = 1
"""


def readme_text(pattern):
    return re.search(pattern, (EXAMPLES / "README.md").read_text(), re.S)[1]


class SchemaTools(unittest.TestCase):
    """The database has the service's tables, a receipt and the store of Oncegate."""

    def setUp(self):
        resources = self.enterContext(contextlib.ExitStack())
        self.directory, self.database = pathlib.Path(temporary_directory(resources)), Postgresql(resources)
        self.environment = {**os.environ, "API_TOKEN": "x", "DATABASE_URL": self.database.url(), "PGSSLMODE": "disable",
                            "PYTHONPATH": str(EXAMPLES / "fastapi"), "PYTHONDONTWRITEBYTECODE": "1"}
        run(sys.executable, EXAMPLES / "fastapi/app.py", "init", env=self.environment)
        self.database.rows("INSERT INTO receipts (id) VALUES ('paid')")
        config = self.directory / "oncegate.yaml"
        config.write_text(json.dumps({
            "server": {"listeners": [{"bind": "127.0.0.1:8080"}]}, "store": {"url": self.database.url()},
            "upstreams": {"app": {"servers": ["http://127.0.0.1:9000"]}},
            "routes": [{"name": "all", "match": {"path": "/**"}, "upstream": "app", "idempotency": {}}]}))
        result = run_command("migrate", "-c", str(config))
        self.assertEqual(result.returncode, 0, result.stderr)

    def tables(self):
        return {name for name, in self.database.rows(
            "SELECT schemaname || '.' || tablename FROM pg_tables WHERE schemaname IN ('public', 'oncegate')")}

    def generate_migration(self, name, advice="", option=""):
        """Returns the function upgrade() of the migration that Alembic generates in the new folder `name`."""
        folder = self.directory / name
        alembic = [sys.executable, "-m", "alembic", "-c", f"{folder}.ini"]
        run(*alembic, "init", folder)
        (folder / "env.py").write_text(ALEMBIC_ENVIRONMENT.format(advice=advice, option=option))
        run(*alembic, "revision", "--autogenerate", env=self.environment)
        migration, = folder.glob("versions/*.py")
        return re.search(r"def upgrade.*def downgrade", migration.read_text(), re.S)[0]

    @pytest.mark.needs(modules=["alembic", "fastapi", "psycopg2"])
    def test_alembic_drops_no_table(self):
        control = self.generate_migration("control")
        self.assertIn("drop_table('receipts')", control)
        self.assertRegex(control, r"drop_table\(.*schema='oncegate'")
        advice, option = readme_text(r"(def include_name.*?)```"), readme_text(r"`(include_name=\w+)`")
        self.assertNotIn("op.", self.generate_migration("filtered", advice, option))

    def push(self, members):
        """Runs `drizzle-kit push` with a schema that has one new table, and accepts every loss of data."""
        (self.directory / "schema.ts").write_text("import { pgTable, text } from 'drizzle-orm/pg-core';\n"
                                                  "export const orders = pgTable('orders', { id: text() });\n")
        (self.directory / "drizzle.config.ts").write_text(
            f"export default {{ dialect: 'postgresql', schema: './schema.ts', {members}\n"
            f"dbCredentials: {{ url: '{self.database.url()}' }} }};\n")
        run("env", "-C", self.directory, "node", "node_modules/drizzle-kit/bin.cjs", "push", "--force")

    @pytest.mark.needs("node", modules=["fastapi"])
    def test_drizzle_kit_drops_no_table(self):
        (self.directory / "node_modules").symlink_to(PROBES / "node/node_modules")
        self.database.rows("DROP TABLE payments")  # The tool would ask whether the new table is a renamed one.
        tables = self.tables()
        self.push(readme_text(r"(tablesFilter: .*?)```"))
        self.assertEqual(self.tables(), {*tables, "public.orders"})
        self.push("")
        self.assertNotIn("public.receipts", self.tables())


class BehindPgpool(StartsExample):
    def instance_behind_pgpool(self, replica, setting=""):
        resources = self.enterContext(contextlib.ExitStack())
        directory, port = temporary_directory(resources), free_port()
        config = pathlib.Path(directory, "pgpool.conf")
        config.write_text(PGPOOL_CONFIG.format(directory=directory, port=port, control_port=free_port(),
                                               primary=self.database.port, replica=replica.port) + setting + "\n")
        pgpool = Program(resources, [find_program("pgpool"), "-n", "-f", config, "-F", os.devnull], port)
        resources.callback(pgpool.process.wait)
        resources.callback(pgpool.process.terminate)  # SIGKILL would leave its shared memory behind.
        return self.another_instance(DATABASE_URL=self.database.url(port))

    def test_reads_of_the_table_must_go_to_the_primary(self):
        replica = Postgres(NO_FSYNC, standby_of=self.database.server)
        self.addCleanup(replica.remove)
        replica.start().sql("postgres", "SELECT pg_wal_replay_pause()")
        wait_until(lambda: replica.sql("postgres", "SELECT pg_get_wal_replay_pause_state()") == "paused",
                   "the replica lags")
        self.assert_response(self.attempt(service=self.instance_behind_pgpool(replica)), 500, None)

        self.new_operation()
        setting = readme_text(r"`(primary_routing_query_pattern_list = .*?)`").replace("receipts", TABLE)
        service = self.instance_behind_pgpool(replica, setting)
        self.assert_saved(self.attempt(service=service), self.attempt(service=service))


@pytest.mark.needs("pgpool", "node")
class ExpressPostgres(BehindPgpool, unittest.TestCase):
    pass


@pytest.mark.needs("pgpool", "puma")
class RailsPostgres(BehindPgpool, unittest.TestCase):
    pass
