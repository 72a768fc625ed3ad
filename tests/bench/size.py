"""Measures how the cost of a request depends on the number of records in PostgreSQL."""

import collections
import contextlib
import sys
import threading
import time

from tests.bench.cases import wrk
from tests.bench.cluster import Cluster
from tests.bench.cpu import cpu_seconds
from tests.bench.proxies import Proxy

BASELINE_RECORDS = 100_000
ROUNDS = 2
CHECKPOINT_SECONDS = 120  # The WAL volume of a large database depends on this interval.
SPAN_MS = 22 * 3600 * 1000  # The age of the oldest record. With a ttl of one day, no record expires during the load.
BODY_BYTES = 256
PRIMARY_KEY_FILLFACTOR = 70  # Random inserts leave B-tree pages about 70% full.

# The columns in which record number n differs from the template. An ID begins with 8 bytes that identify the scope.
OVERRIDES = {
    "full_id": "substr(full_id, 1, 8) || substr(sha256(int8send(n)), 1, 24)",
    "id": "oncegate.short_id(substr(full_id, 1, 8) || sha256(int8send(n)))",
    "owner": "overlay(owner PLACING int8send(n) FROM 1)",
    **{column: f"{column} - age_ms" for column in ("created_ms", "lease_until_ms", "completed_ms", "expires_ms")},
}
COLUMNS = ("SELECT attname FROM pg_attribute WHERE attrelid = 'oncegate.records'::regclass AND attnum > 0 "
           "AND NOT attisdropped ORDER BY attnum")
INDEXES = ("SELECT indexrelid::regclass, pg_get_indexdef(indexrelid), indisprimary FROM pg_index "
           "WHERE indrelid = 'oncegate.records'::regclass")
# This is one transaction. With wal_level = minimal, it writes no WAL for the tables that it has truncated.
FILL = """
SET maintenance_work_mem = '1GB';
CREATE TEMPORARY TABLE template AS SELECT * FROM oncegate.records WHERE state = 'completed';
ANALYZE template;
CREATE TEMPORARY TABLE response AS SELECT head, substr(body, 1, {body_bytes}) AS body FROM oncegate.responses;
ANALYZE response;
TRUNCATE oncegate.records, oncegate.responses;
{drop_indexes};
INSERT INTO oncegate.records
SELECT {values}
FROM template, (SELECT n, {span_ms} - {span_ms} * n / {records} AS age_ms
                FROM (SELECT generate_series(1::int8, {records}) AS n) AS numbers) AS series;
INSERT INTO oncegate.responses SELECT created_ms, id, head, body FROM oncegate.records, response;
{create_indexes};
"""
SCOPES = """SELECT count(DISTINCT substr(full_id, 1, 8))
FROM ((SELECT full_id FROM oncegate.records ORDER BY id LIMIT 1)
      UNION ALL (SELECT full_id FROM oncegate.records ORDER BY id DESC LIMIT 1)) AS extremes"""


@contextlib.contextmanager
def minimal_wal(server):
    """Runs the server with wal_level = minimal during the `with` block, and with the default afterwards."""
    server.sql("postgres", "ALTER SYSTEM SET wal_level = minimal")
    server.sql("postgres", "ALTER SYSTEM SET max_wal_senders = 0")
    server.stop()
    server.start()
    yield
    server.sql("postgres", "ALTER SYSTEM RESET ALL")
    server.sql("postgres", "CHECKPOINT")  # The shutdown has a time limit, so it must have little to write.
    server.stop()
    server.start()


def index_statements(server, database):
    """Returns two SQL scripts: one drops the indexes of `records`, and the other creates them again."""
    drop, create = [], []
    for line in server.sql(database, INDEXES).splitlines():
        name, definition, is_primary = line.split("|")
        if is_primary == "t":
            constraint = name.removeprefix("oncegate.")
            drop.append(f"ALTER TABLE oncegate.records DROP CONSTRAINT {constraint}")
            create += [f"{definition} WITH (fillfactor = {PRIMARY_KEY_FILLFACTOR})",
                       f"ALTER INDEX {name} RESET (fillfactor)",
                       f"ALTER TABLE oncegate.records ADD PRIMARY KEY USING INDEX {constraint}"]
        else:
            drop.append(f"DROP INDEX {name}")
            create.append(definition)
    return ";\n".join(drop), ";\n".join(create)


def fill(server, database, records, span_ms=SPAN_MS, body_bytes=BODY_BYTES):
    """Replaces the one completed record in the database with `records` copies that simulate a steady load.

    The oldest copy is `span_ms` old, and each response is cut to `body_bytes`."""
    if server.sql(database, "SELECT count(*) FROM oncegate.records WHERE state = 'completed'") != "1":
        raise SystemExit("the database must contain exactly one completed record before it is filled")
    print(f"inserting {records} records", file=sys.stderr)
    start = time.monotonic()
    overrides = {**OVERRIDES, "body_bytes": str(body_bytes)}
    values = ", ".join(overrides.get(column, column) for column in server.sql(database, COLUMNS).split())
    drop, create = index_statements(server, database)
    with minimal_wal(server):
        server.sql(database, FILL.format(drop_indexes=drop, create_indexes=create, values=values, records=records,
                                         span_ms=span_ms, body_bytes=body_bytes))
        server.sql(database, "VACUUM ANALYZE")
    print(f"inserted {records} records in {time.monotonic() - start:.0f} s", file=sys.stderr)


class SizeCase:
    """A proxy with a dedicated cluster that holds `records` records. Measurements are summed over all rounds."""

    def __init__(self, options, upstream, directory, records):
        self.records, self._options = records, options
        self._upstream, self._directory = upstream, directory
        self.cluster = Cluster(directory, [f"checkpoint_timeout={CHECKPOINT_SECONDS}", "max_wal_size=16GB"])
        self.proxy = self._database = None
        self.totals = collections.Counter()
        self.p99 = []

    def prepare(self):
        url = self.cluster.new_database()
        store, self._database = {"url": url}, url.rsplit("/", 1)[1]
        first = Proxy(self._directory, self._upstream, f"first-{self.records}", store, ttl="24h")
        try:
            first.record_keys("template", 1)
        finally:
            first.stop()
        fill(self.cluster.server, self._database, self.records)
        self.proxy = Proxy(self._directory, self._upstream, f"size-{self.records}", store, self._options.threads, ttl="24h")

    def run_load(self):
        before, start, finished = self._counters(), time.monotonic(), threading.Event()
        watcher = threading.Thread(target=lambda: print_progress(self.proxy, finished, start), daemon=True)
        watcher.start()
        load = wrk(self.proxy.port, self._options.connections, int(self._options.minutes * 60 / ROUNDS), ["mixed", f"m{start:.0f}"])
        finished.set()
        watcher.join()
        if load["failed"]:
            raise SystemExit(f"{load['failed']} of {load['requests']} requests failed")
        self.totals.update({name: value - before[name] for name, value in self._counters().items()})
        self.totals.update(requests=load["requests"], seconds=load["seconds"])
        self.p99.append(load["p99_us"] / 1000)
        if self.cluster.server.sql(self._database, SCOPES) != "1":
            raise SystemExit("the new records are not in the same part of the primary key index as the initial ones")

    def checkpoint(self):
        self.cluster.server.sql("postgres", "CHECKPOINT")

    def _counters(self):
        if int(self.cluster.server.sql("postgres", "SHOW server_version_num")) >= 170000:
            checkpoints = "SELECT num_timed + num_requested FROM pg_stat_checkpointer"
        else:
            checkpoints = "SELECT checkpoints_timed + checkpoints_req FROM pg_stat_bgwriter"
        return {"cpu": cpu_seconds(self.cluster.pid) * 1e6, "wal": self.cluster.wal_bytes(),
                "checkpoints": int(self.cluster.server.sql("postgres", checkpoints))}

    def per_request(self, name):
        """Returns the mean of a counter per request: "cpu" in microseconds or "wal" in bytes."""
        return self.totals[name] / self.totals["requests"]

    def close(self):
        if self.proxy:
            self.proxy.stop()
        self.cluster.remove()


def print_progress(proxy, finished, start):
    while not finished.wait(60):
        forwarded = proxy.metric("oncegate_requests_total", route="pay", outcome="forwarded")
        print(f"{time.monotonic() - start:.0f} s: {forwarded:.0f} requests forwarded", file=sys.stderr)


def measure(options, upstream, directory):
    with contextlib.ExitStack() as cleanup:
        small, large = sizes = [SizeCase(options, upstream, directory, records) for records in (BASELINE_RECORDS, options.records)]
        for size in sizes:
            cleanup.callback(size.close)
        for size in sizes:
            size.prepare()
        for _ in range(ROUNDS):  # Alternate between the databases so that background load affects both.
            for size in sizes:
                small.checkpoint()
                large.checkpoint()
                size.run_load()
    print("| initial records | requests/s | database CPU us | WAL bytes per request | p99 ms | checkpoints |\n"
          "|---:|---:|---:|---:|---:|---:|")
    for size in sizes:
        print(f"| {size.records} | {size.totals['requests'] / size.totals['seconds']:.0f} | {size.per_request('cpu'):.1f} | {size.per_request('wal'):.0f} |"
              f" {max(size.p99):.1f} | {size.totals['checkpoints']} |")
    for name, column in (("database CPU", "cpu"), ("WAL", "wal")):
        ratio = large.per_request(column) / small.per_request(column)
        verdict = "met" if ratio <= 1.3 else f"missed by {100 * (ratio / 1.3 - 1):.0f}%"
        print(f"\n{name} per request: {ratio:.2f} times the value with {BASELINE_RECORDS} records; target 1.3 {verdict}")
