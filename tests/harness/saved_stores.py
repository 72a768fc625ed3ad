"""Fixtures that save and restore the databases of a release, which are compressed SQL dumps in tests/data/stores.

All clocks are set relative to SAVED_AT. The dumps depend on the routes and requests in this file, so those must keep
their meaning. They therefore name each setting that identifies a record instead of using its default.
"""

import base64
import contextlib
import gzip
import json
import pathlib
import re
import shutil
import sqlite3
import tempfile
import time
import unittest

from .cases import merge_config
from .citus import CITUS_BINDIR, CitusCluster
from .client import keyed
from .http import request_bytes
from .offset_clock import OffsetClock
from .paths import ROOT
from .postgres import NO_FSYNC, Postgres, bin_directory, psql
from .programs import run
from .proxy import run_command
from .records_case import RecordsCase

STORES = ROOT / "tests/data/stores"
SAVED_AT = 1_704_067_200
ENCRYPTION_KEY = bytes(range(32))

POLICY = {
    "preset": "ietf", "scope": ["route", "caller"], "lease": "60s", "ttl": "24h", "tombstone": "0s",
    "key": {"from": "header:Idempotency-Key", "required": True, "syntax": "any", "ignore_uuid_case": False},
    "fingerprint": {"include": ["method", "host", "path", "query", "header:Content-Type?", "operation", "body"],
                    "body": "auto", "mismatch_status": 422},
    "in_flight": {"action": "reject"}, "unknown_outcome": "hold",
    "record": {"free_statuses": [307, 308, 429, 503], "unknown_statuses": [502, 504], "respect_no_store": True,
               "labels": {"order": "json:/order", "name": "header:X-Name"}}}
QUEUE = {"scope": ["route"], "delivery": "async", "unknown_outcome": "retry", "in_flight": None,
         "completer": {"after": "60s", "attempts": 5, "backoff": "1h..1h"}}
ROUTES = {
    "pay": {},
    "small": {"record": {"body_limit": "4B"}},
    "retry": {"unknown_outcome": "retry"},
    "fail": {"unknown_outcome": "fail"},
    "receipts": {"unknown_outcome": "retry", "receipts": True},
    "probe": {"unknown_outcome": "ask", "ask": {"get": "/probe/{key}", "not_done": 404, "not_done_after": "0s"}},
    "brief": {"lease": "1s", "ttl": "1s", "tombstone": "24h", "after_ttl": "reject"},
    "queue": QUEUE,
    "ordered": {**QUEUE, "order": {"entity": "json:/id", "sequence": "json:/version"}},
    "dead": {**QUEUE, "completer": {**QUEUE["completer"], "attempts": 1}},
    # In version 0.5.0, these routes had upstream transactions.
    "committed": {},
    "token": {"ttl": "5m"},
    "checkpoint": {"ttl": "5m"},
}


def saved_request(target, key, body=b'{"order":"A-1"}', caller="alice", fields=(), name=None):
    """Returns the bytes of a request. Its record has `name` or the key in the label `name`, so that a test finds it."""
    headers = [("Authorization", f"Bearer {caller}"), ("X-Name", name or key.strip('"')), *fields]
    return request_bytes("POST", target, keyed(key, headers), body, "shop.example")


def send(proxy, *request, **options):
    """Sends saved_request() and returns the response."""
    with proxy.connect() as connection:
        connection.send(saved_request(*request, **options))
        return connection.receive("POST")


class SavedStoreCase(RecordsCase):
    """A subclass provides `backend`, query(), dump() and run_dump()."""

    @classmethod
    def setUpClass(cls):
        directory = pathlib.Path(tempfile.mkdtemp(prefix="oncegate-clock-"))
        cls.addClassCleanup(shutil.rmtree, directory)
        cls.clock = OffsetClock(directory, "all")
        for path in (directory, *directory.iterdir()):
            path.chmod(0o755)  # A database server may run as another user, and must read the clock.
        cls.set_time(0)

    @classmethod
    def set_time(cls, seconds):
        """Sets all clocks to `seconds` after SAVED_AT."""
        cls.clock.set_offset(SAVED_AT + seconds - int(time.time()))

    def saved_config(self, app, key=ENCRYPTION_KEY, **policies):
        """Returns the configuration of the dumps. `policies` has overrides for the routes with these names."""
        config = self.config(app)
        if key:
            path = pathlib.Path(self.directory, "keys")
            path.write_bytes(b"test:" + base64.b64encode(key))
            config["store"]["encryption_key_file"] = str(path)
        config["routes"] = [{"name": name, "match": {"methods": ["POST"], "path": f"/{name}/**"}, "upstream": "app",
                             "idempotency": merge_config(merge_config(POLICY, policy), policies.get(name, {}))}
                            for name, policy in ROUTES.items()]
        config["routes"].append({"name": "lookup", "match": {"methods": ["GET"], "path": "/**"}, "upstream": "app"})
        return config

    def start(self, app, until="ready", **options):
        return self.proxy(self.saved_config(app, **options), until=until, environment=self.clock.environment)

    def config_file(self, store=(), **options):
        """Writes saved_config() with the store settings in `store`, and returns the path."""
        config = self.saved_config(self.upstream(), **options)
        config["server"]["listeners"] = [{"bind": "127.0.0.1:1"}]
        config["store"].update(store)
        path = pathlib.Path(self.directory, "migrate.yaml")
        path.write_text(json.dumps(config), "utf-8")
        return path

    def try_migrate(self, *arguments, **options):
        return run_command("migrate", "-c", self.config_file(**options), *arguments, env=self.clock.environment,
                           seconds=120)

    def migrate(self, *arguments, **options):
        result = self.try_migrate(*arguments, **options)
        self.assertEqual(result.returncode, 0, result)
        return result

    def save(self, version, observed):
        """Saves the current store. `observed` is any JSON value, which restore() returns."""
        text = (f"-- A store of release {version}, generated by saved_stores_test.py.\n"
                f"-- {json.dumps(observed)}\n{self.dump()}\n")
        with open(STORES / f"{version}.{self.backend}.sql.gz", "xb") as file:
            file.write(gzip.compress(text.encode(), mtime=0))

    def restore(self, version):
        """Loads a dump into a new store, and sets a time at which all leases have expired and no delivery is due."""
        self.set_time(600)
        self.use_new_store()
        text = gzip.decompress((STORES / f"{version}.{self.backend}.sql.gz").read_bytes()).decode()
        self.run_dump(text)
        return json.loads(text.split("\n", 2)[1].removeprefix("-- "))


class SavedSqliteCase(SavedStoreCase):
    backend = "sqlite"

    @property
    def path(self):
        return pathlib.Path(self.store_url().removeprefix("sqlite:"))

    def connect(self):
        self.path.touch(0o600)
        return contextlib.closing(sqlite3.connect(self.path, isolation_level=None))

    def query(self, sql):
        """Runs a statement, and returns its result in the unaligned format of psql."""
        with self.connect() as database:
            return "\n".join("|".join(map(str, row)) for row in database.execute(sql))

    def dump(self):
        with self.connect() as database:
            header = [f"PRAGMA {name} = {database.execute(f'PRAGMA {name}').fetchone()[0]};"
                      for name in ("page_size", "auto_vacuum", "application_id", "user_version", "journal_mode")]
            return "\n".join([*header, *database.iterdump()])

    def run_dump(self, text):
        with self.connect() as database:
            database.executescript(text)


class SavedPostgresCase(SavedStoreCase):
    backend = "postgres"

    @classmethod
    def setUpClass(cls):
        super().setUpClass()
        cls.start_database()

    @classmethod
    def start_database(cls):
        cls.server = Postgres(NO_FSYNC)
        cls.addClassCleanup(cls.server.remove)
        cls.server.environment = cls.clock.environment
        cls.server.start()

    def use_new_store(self):
        self.url = self.server.new_database()

    def store_url(self):
        return self.url

    def query(self, sql):
        return psql(self.url, "SET search_path = oncegate", sql)

    def dump(self, *options):
        text = run(f"{bin_directory()}/pg_dump", "--no-owner", "--inserts", "--schema=oncegate*", *options, self.url)
        # Older versions of psql do not know the meta-commands.
        return re.sub(r"(?m)^(--.*|\\(un)?restrict .*|)\n", "", text.decode()).strip()

    def run_dump(self, text):
        # Some dumps from PostgreSQL 15.20 set an internal version on each column, which 15.18 rejects.
        text = re.sub(r"(?m)^ALTER TABLE .* SET \(pg_attver=\d+\);\n", "", text)
        run(f"{bin_directory()}/psql", "-Xq1", "-v", "ON_ERROR_STOP=1", "-f", "-", self.url, stdin=text.encode())


class ClusterWithClock(CitusCluster):
    def __init__(self, clock):
        super().__init__(workers=2, shard_count=2, settings=NO_FSYNC)
        self._clock = clock

    def _start_node(self, node):
        node.environment.update(self._clock.environment)
        return super()._start_node(node)


@unittest.skipUnless(CITUS_BINDIR, "ONCEGATE_TEST_CITUS_BINDIR is not set")
class SavedCitusCase(SavedPostgresCase):
    """Uses two workers, each of which has one partition."""

    backend = "citus"

    @classmethod
    def start_database(cls):
        cls.cluster = ClusterWithClock(cls.clock)
        cls.addClassCleanup(cls.cluster.stop)
        cls.url = cls.cluster.start().url

    def use_new_store(self):
        self.cluster.sql(*(f"DROP SCHEMA IF EXISTS oncegate{end} CASCADE" for end in ("_p0", "_p1", "")))

    def dump(self, *options):
        """Adds the statements that distribute the tables, which pg_dump omits."""
        distribution = self.cluster.sql(
            "SELECT format('SELECT citus_schema_distribute(%L);', schemaid::regnamespace) FROM pg_dist_schema "
            "ORDER BY 1",
            "SELECT format('SELECT citus_add_local_table_to_metadata(%L);', logicalrelid) FROM pg_dist_partition "
            "WHERE logicalrelid::text LIKE 'oncegate.%' ORDER BY 1")
        return f"SET citus.multi_shard_modify_mode = sequential;\n{super().dump(*options)}\n{distribution}"
