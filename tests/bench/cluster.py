"""A PostgreSQL server with default durability settings, and pgbench scripts for the unbatched baseline."""

import glob
import os
import re
import statistics
import subprocess
import tempfile

from tests.bench.cpu import cpu_seconds
from tests.harness.postgres import Postgres

# pgbench script fragments that generate a random 32-byte key without reading a table.
RANDOM_KEY = "\n".join(f"\\set k{part} random(0, 9000000000000000000)" for part in range(4))
KEY = " || ".join(f"int8send(:k{part})" for part in range(4))

# The baseline stores an equivalent record in one table, with only a primary key index. The server generates the body,
# so the baseline excludes the cost of transferring it.
SCHEMA = """
CREATE TABLE claims (id bytea PRIMARY KEY, state smallint NOT NULL, owner bytea NOT NULL, fingerprint bytea NOT NULL,
    created_at timestamptz NOT NULL, lease_until timestamptz NOT NULL, expires_at timestamptz NOT NULL, head bytea, body bytea);
ALTER TABLE claims ALTER COLUMN body SET STORAGE EXTERNAL;
CREATE TABLE responses (id bytea PRIMARY KEY, head bytea NOT NULL, body bytea NOT NULL);
ALTER TABLE responses ALTER COLUMN body SET STORAGE EXTERNAL;
INSERT INTO responses SELECT sha256(int8send(n)), repeat('h', 160)::bytea, repeat('x', 1024)::bytea FROM generate_series(1, 10000) n;
VACUUM ANALYZE responses;
"""
CLAIM_AND_COMPLETE = f"""{RANDOM_KEY}
INSERT INTO claims VALUES ({KEY}, 0, int8send(:k0) || int8send(:k1), int8send(:k2) || int8send(:k3), now(), now() + interval '60 s', now() + interval '1 h');
UPDATE claims SET state = 2, head = repeat('h', 160)::bytea, body = repeat('x', 1024)::bytea WHERE id = {KEY} AND state = 0;
"""
READ = """\\set n random(1, 10000)
SELECT head, body FROM responses WHERE id = sha256(int8send(:n));
"""


def pgbench(url, directory, script, clients, *limit):
    """Runs a script with prepared statements and returns `requests`, `rate` and the latencies in milliseconds.

    One execution of the script counts as one request. `limit` is `-T SECONDS` or `-t TRANSACTIONS`.
    """
    with tempfile.TemporaryDirectory(dir=directory) as logs:
        result = subprocess.run(["pgbench", "-n", "-M", "prepared", "-c", str(clients), "-j", str(min(2, clients)),
                                 *map(str, limit), "-f", "-", "-l", url],
                                input=script, cwd=logs, capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise SystemExit(f"pgbench failed: {result.stderr}")
        latencies = []
        for path in glob.glob(os.path.join(logs, "pgbench_log.*")):
            with open(path, encoding="ascii") as log:
                latencies += [int(line.split()[2]) / 1000 for line in log]  # The third column is in microseconds.
    latencies.sort()
    return {"requests": len(latencies), "rate": float(re.search(r"tps = ([0-9.]+)", result.stdout).group(1)),
            "mean": statistics.mean(latencies), "p50": statistics.median(latencies),
            "p99": latencies[len(latencies) * 99 // 100]}


class Cluster:
    def __init__(self, directory, settings=()):
        self.server = Postgres(["max_connections=200", "shared_buffers=128MB", *settings])
        self._directory = directory
        self.server.start()
        self._naive = None

    @property
    def pid(self):
        return self.server.pid

    def new_database(self):
        """Creates an empty database and returns its URL."""
        return self.server.new_database()

    def wal_bytes(self):
        """Returns the current WAL position in bytes."""
        return int(self.server.sql("postgres", "SELECT pg_wal_lsn_diff(pg_current_wal_lsn(), '0/0')::int8"))

    def naive_database(self):
        """Returns the URL of the baseline database, which is created on first use."""
        if self._naive is None:
            self._naive = self.new_database()
            for statement in SCHEMA.split(";\n"):
                if statement.strip():
                    self.server.sql(self._naive.rsplit("/", 1)[1], statement)
        return self._naive

    def pgbench(self, script, clients, *limit):
        """Runs pgbench() on the baseline database and adds `cpu`: the server's CPU seconds, including connecting."""
        url = self.naive_database()
        before = cpu_seconds(self.pid)
        run = pgbench(url, self._directory, script, clients, *limit)
        return {**run, "cpu": cpu_seconds(self.pid) - before}

    def remove(self):
        self.server.remove()
