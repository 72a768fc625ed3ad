"""Tests that PostgreSQL compresses response bodies."""

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.http import response_bytes

pytestmark = pytest.mark.ci

BODY = b'{"id":1,"status":"paid"},' * 1000


class Compression(OnPostgres, SystemCase):
    def record(self, key, body=BODY):
        proxy = self.proxy(self.config(self.upstream(response_bytes(201, body))))
        self.assert_replay_of(proxy.post(key), proxy.post(key))
        self.assertIsNone(proxy.stop())

    def methods(self, table="responses", column="body"):
        schemas = self.sql("SELECT unnest(partition_schemas())").split() or [self.schema]
        return sorted(self.sql(*(f"SELECT coalesce(pg_column_compression({column}), 'none') FROM {schema}.{table} "
                                 f"WHERE length({column}) > 0" for schema in schemas)).split())

    def test_a_new_store_compresses_bodies_and_chunks(self):
        self.record("inline")
        self.record("chunks", BODY * 20)
        self.assertEqual((self.methods(), self.methods("chunks", "bytes")), (["lz4"], ["lz4", "lz4"]))
