"""Measures an external Citus cluster: a single-key pgbench baseline, and the work that each node does."""

import json
import os
import secrets
import subprocess

from cases import Case
from cluster import pgbench
from cpu import cpu_seconds

COORDINATOR = "coordinator"

BASELINE_SCHEMA = """
CREATE SCHEMA {schema};
CREATE TABLE {schema}.records (id bytea PRIMARY KEY, state smallint NOT NULL, owner bytea NOT NULL,
    fingerprint bytea NOT NULL, created_at timestamptz NOT NULL, lease_until timestamptz NOT NULL,
    expires_at timestamptz NOT NULL);
CREATE TABLE {schema}.responses (id bytea PRIMARY KEY, head bytea NOT NULL, body bytea NOT NULL);
ALTER TABLE {schema}.responses ALTER COLUMN body SET STORAGE EXTERNAL;
SELECT create_distributed_table('{schema}.records', 'id');
SELECT create_distributed_table('{schema}.responses', 'id', colocate_with => '{schema}.records');
"""
# The key is a bare parameter, because an expression would keep Citus from using its fast-path planner. The server reads
# the 19 digits as a bytea value.
BASELINE_SCRIPT = """\\set id random(1000000000000000000, 9000000000000000000)
INSERT INTO {schema}.records VALUES (:id, 0, :id, :id, now(), now() + interval '60 s', now() + interval '1 h');
BEGIN;
UPDATE {schema}.records SET state = 2 WHERE id = :id AND state = 0;
INSERT INTO {schema}.responses VALUES (:id, repeat('h', 160)::bytea, repeat('x', 1024)::bytea);
COMMIT;
"""
BASELINE_WRITES = 3  # The number of INSERT and UPDATE statements in BASELINE_SCRIPT.
CALLS = ("SELECT coalesce(sum(calls), 0) FROM pg_stat_statements "
         "WHERE dbid = (SELECT oid FROM pg_database WHERE datname = current_database())")


class Citus:
    """Two new schemas on the cluster whose coordinator is at `url`: one for Oncegate and one for pgbench.

    The user must be a superuser, and every node needs the pg_stat_statements extension. stop() drops the schemas.
    """

    def __init__(self, url):
        self.url = url
        self.schema = f"bench_{secrets.token_hex(4)}"
        self.baseline_schema = f"{self.schema}_pgbench"
        pid_files = self._on_all_nodes("SELECT pg_read_file('postmaster.pid')")
        self._pids = {node: pid for node, text in pid_files.items() if (pid := _local_pid(text))}
        self.nodes = list(pid_files)
        self._sql(BASELINE_SCHEMA.format(schema=self.baseline_schema))

    def stop(self):
        self._sql(f"DROP SCHEMA IF EXISTS {self.schema}, {self.baseline_schema} CASCADE")

    def statements(self):
        """Returns {node: statements executed so far}, as counted by pg_stat_statements."""
        return {node: int(calls) for node, calls in self._on_all_nodes(CALLS).items()}

    def baseline_writes(self):
        """Returns the number of statements that the workers have executed on the shards of the baseline tables."""
        pattern = f"^(INSERT INTO|UPDATE) {self.baseline_schema}[.]"
        return sum(map(int, self._on_workers(f"{CALLS} AND query ~ '{pattern}'").values()))

    def cpu_seconds(self):
        """Returns {node: CPU time} for the nodes that run on this host."""
        return {node: cpu_seconds(pid) for node, pid in self._pids.items()}

    def records(self, schema):
        """Returns {node: rows of the `records` table in `schema`} for the nodes that hold shards."""
        counts = {}
        for node, count in self._results(f"run_command_on_placements('{schema}.records', 'SELECT count(*) FROM %s')"):
            counts[node] = counts.get(node, 0) + int(count)
        return counts

    def _on_all_nodes(self, query):
        return {COORDINATOR: self._sql(query), **self._on_workers(query)}

    def _on_workers(self, query):
        return dict(self._results(f"run_command_on_workers($query${query}$query$)"))

    def _results(self, call):
        """Returns the (node, result) pairs of a call to one of Citus's run_command_on functions."""
        rows = json.loads(self._sql(f"SELECT coalesce(json_agg(r ORDER BY nodename, nodeport), '[]') FROM {call} r"))
        if not rows or not all(row["success"] for row in rows):
            raise SystemExit(f"{call} failed: {rows}")
        return [(f"{row['nodename']}:{row['nodeport']}", row["result"]) for row in rows]

    def _sql(self, text):
        result = subprocess.run(["psql", "-XAtq", "-v", "ON_ERROR_STOP=1", "-d", self.url, "-c", text],
                                capture_output=True, text=True, check=False)
        if result.returncode != 0:
            raise SystemExit(f"Citus coordinator: {result.stderr}")
        return result.stdout.strip()


def _local_pid(pid_file):
    """Takes the text of a node's postmaster.pid. Returns the process ID, or None if this host has no such file."""
    pid, data_directory = pid_file.splitlines()[:2]
    try:
        with open(os.path.join(data_directory, "postmaster.pid"), encoding="utf-8") as file:
            return int(pid) if file.read().strip() == pid_file.strip() else None
    except OSError:
        return None


class SingleKeyPgBench(Case):
    """Runs BASELINE_SCRIPT with prepared statements. Aborts the benchmark unless each write reaches one shard."""

    def __init__(self, name, citus, directory, clients):
        super().__init__(name)
        self._citus, self._directory, self._clients = citus, directory, clients

    def measure(self, seconds, round_index):
        script, before = BASELINE_SCRIPT.format(schema=self._citus.baseline_schema), self._citus.baseline_writes()
        run = pgbench(self._citus.url, self._directory, script, self._clients, "-T", seconds)
        writes = self._citus.baseline_writes() - before
        if writes != BASELINE_WRITES * run["requests"]:
            raise SystemExit(f"{self.name}: {run['requests']} requests caused {writes} statements on shards; "
                             f"expected {BASELINE_WRITES} for each request")
        return run


class PerNode(Case):
    """Runs `case` and adds the columns ("statements", NODE) and ("cpu", NODE), both per request.

    `schema` contains the case's records. The `store` column is the CPU time of all nodes, if all run on this host.
    """

    def __init__(self, case, citus, schema):
        super().__init__(case.name)
        self._case, self._citus, self._schema = case, citus, schema

    def measure(self, seconds, round_index):
        statements, cpu = self._citus.statements(), self._citus.cpu_seconds()
        run = self._case.measure(seconds, round_index)
        for node, total in self._citus.cpu_seconds().items():
            run["cpu", node] = 1e6 * (total - cpu[node]) / run["requests"]
        for node, total in self._citus.statements().items():
            run["statements", node] = (total - statements[node]) / run["requests"]
        if len(cpu) == len(statements):
            run["store"] = sum(run["cpu", node] for node in cpu)
        return run

    def node_rows(self):
        """Returns a (node, statements per request, CPU us per request, records) tuple for each node."""
        records = self._citus.records(self._schema)
        return [(node, self.median(("statements", node)), self.median(("cpu", node)), records.get(node))
                for node in self._citus.nodes]
