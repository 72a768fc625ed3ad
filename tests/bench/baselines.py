"""Database baselines: the same reads and writes as Oncegate, without batching, in pgbench and SQLite."""

import os
import sqlite3
import time

from tests.bench.cases import Case


class PgBench(Case):
    """Runs a pgbench script and reports the server's CPU time, excluding the cost of connecting."""

    def __init__(self, name, cluster, script, clients):
        super().__init__(name)
        self._cluster, self._script, self._clients = cluster, script, clients
        self._overhead = None

    def measure(self, seconds, round_index):
        if self._overhead is None:
            self._cluster.pgbench(self._script, self._clients, "-t", 1)  # Warms up the catalogue and file caches.
            self._overhead = self._cluster.pgbench(self._script, self._clients, "-t", 1)
        run = self._cluster.pgbench(self._script, self._clients, "-T", seconds)
        cpu = (run["cpu"] - self._overhead["cpu"]) / (run["requests"] - self._overhead["requests"])
        return {"store": cpu * 1e6, **{column: run[column] for column in ("rate", "mean", "p50", "p99")}}


class SqliteNaive(Case):
    """Runs each claim and completion in a separate transaction, using the sqlite3 module's statement cache.

    There is only one writer, so this is the highest throughput that SQLite reaches without batching.
    """

    def __init__(self, name, directory):
        super().__init__(name)
        self._path = os.path.join(directory, "naive.db")
        database = self._open()
        database.execute("CREATE TABLE claims (id BLOB PRIMARY KEY, state INTEGER NOT NULL, owner BLOB NOT NULL, fingerprint BLOB NOT NULL,"
                         " lease_until INTEGER NOT NULL, expires_at INTEGER NOT NULL, head BLOB, body BLOB) WITHOUT ROWID")
        database.close()

    def _open(self):
        database = sqlite3.connect(self._path, isolation_level=None)
        database.execute("PRAGMA journal_mode=WAL")
        database.execute("PRAGMA synchronous=FULL")
        return database

    def measure(self, seconds, round_index):
        database, completed = self._open(), 0
        head, body = b"h" * 160, b"x" * 1024
        start, start_cpu = time.monotonic(), time.process_time()
        while time.monotonic() < start + seconds:
            key = os.urandom(32)
            database.execute("INSERT INTO claims VALUES (?, 0, ?, ?, 0, 0, NULL, NULL)", (key, key[:16], key))
            database.execute("UPDATE claims SET state = 2, head = ?, body = ? WHERE id = ? AND state = 0", (head, body, key))
            completed += 1
        elapsed, cpu = time.monotonic() - start, time.process_time() - start_cpu
        database.close()
        return {"rate": completed / elapsed, "mean": 1e3 * elapsed / completed, "store": 1e6 * cpu / completed}
