"""Tests that PostgreSQL compresses response bodies, and that enabling this never depends on a lock."""


from harness.cases import OnPostgres, SystemCase
from harness.http import response_bytes
from harness.open_transaction import open_transaction

BODY = b'{"id":1,"status":"paid"},' * 1000


class Compression(OnPostgres, SystemCase):
    def record(self, key, body=BODY):
        proxy = self.proxy(self.config(self.upstream(response_bytes(201, body))))
        self.assert_replay_of(proxy.post(key), proxy.post(key))
        self.assertIsNone(proxy.stop())
        return proxy.stderr_text()

    def methods(self, table="responses", column="body"):
        schemas = self.sql("SELECT unnest(partition_schemas())").split() or [self.schema]
        return sorted(self.sql(*(f"SELECT coalesce(pg_column_compression({column}), 'none') FROM {schema}.{table} "
                                 f"WHERE length({column}) > 0" for schema in schemas)).split())

    def test_a_new_store_compresses_bodies_and_chunks(self):
        self.record("inline")
        self.record("chunks", BODY * 20)
        self.assertEqual((self.methods(), self.methods("chunks", "bytes")), (["lz4"], ["lz4", "lz4"]))
        self.assertEqual(self.sql("RESET search_path", f"SELECT {self.schema}.compress_bodies()"), "t")

    def test_a_backup_only_postpones_compression(self):
        self.require_single_server("an existing Citus store keeps its settings")
        self.migrate()
        self.sql("ALTER TABLE responses ALTER body SET STORAGE EXTERNAL, ALTER body SET COMPRESSION default")
        with open_transaction(self.store_url(), f"SELECT count(*) FROM {self.schema}.responses") as count:
            self.assertEqual(count, "0")
            self.assertIn("not compressed yet", self.record("during"))
        self.assertNotIn("not compressed yet", self.record("after"))
        self.assertEqual(self.methods(), ["lz4", "none"])
