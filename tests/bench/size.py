"""Measures how the cost of a request depends on the number of records in PostgreSQL."""

import collections
import contextlib
import sys
import threading
import time

from cases import wrk
from cluster import Cluster
from cpu import cpu_seconds
from proxies import Proxy

BASELINE_RECORDS = 100_000
ROUNDS = 2
CHECKPOINTS = 5  # Minimum number of checkpoints during the load on each database.
PARTITIONS = 5  # Typical number of partitions with live records when the ttl is one day.
ROWS_PER_STATEMENT = 1_000_000
RECORD = """
INSERT INTO oncegate.records_{slot} (created_at, lease_until, expires_at, remembered_until, due_at, completed_at, body_bytes, attempt,
    chunks, state, id, owner, fingerprint, route, reason)
SELECT at, at + interval '60 s', at + interval '24 h', at + interval '24 h', at + interval '24 h', at, 256, 1, 0, 2,
    sha256(int8send(n)), int8send((extract(epoch FROM at) * 1000000)::int8 + n) || int8send(n), sha256(int8send(-n)), 'pay', ''
FROM (SELECT n, now() - make_interval(secs => {oldest} - {span} * (n - {first}) / {rows}.0) AS at
      FROM generate_series({first}::int8, {last}::int8) n) AS series;
INSERT INTO oncegate.responses_{slot} (owner, id, head, body)
SELECT owner, id, repeat('h', 100)::bytea, repeat('x', 256)::bytea FROM oncegate.records_{slot} r
WHERE NOT EXISTS (SELECT FROM oncegate.responses_{slot} p WHERE p.owner = r.owner);
"""


def fill(server, database, records):
    """Simulates a day of steady load: completed records in partitions of equal size, and an empty current partition."""
    per_partition, day = records // PARTITIONS, 22 * 3600
    span = day // PARTITIONS
    for slot in range(PARTITIONS):
        first = slot * per_partition
        for begin in range(first, first + per_partition, ROWS_PER_STATEMENT):
            last = min(begin + ROWS_PER_STATEMENT, first + per_partition) - 1
            oldest = day - slot * span - span * (begin - first) // per_partition
            server.sql(database, RECORD.format(slot=slot, first=begin, last=last, rows=last - begin + 1, oldest=oldest,
                                               span=span * (last - begin + 1) // per_partition))
            print(f"inserted {last + 1} of {records} records", file=sys.stderr)
        server.sql(database, f"UPDATE oncegate.generations SET number = {slot + 1}, opened_at = now() - make_interval(secs => {day - slot * span}),"
                             f" closed_at = now() - make_interval(secs => {day - (slot + 1) * span}) WHERE slot = {slot}")
    server.sql(database, f"UPDATE oncegate.generations SET number = {PARTITIONS + 1}, opened_at = now(), closed_at = NULL WHERE slot = {PARTITIONS}")
    server.sql(database, "VACUUM ANALYZE")
    server.sql(database, "CHECKPOINT")


class SizeCase:
    """A proxy with a dedicated cluster that holds `records` records. Measurements are summed over all rounds."""

    def __init__(self, options, upstream, directory, records):
        self.records, self._options = records, options
        self._upstream, self._directory = upstream, directory
        self.cluster = Cluster(directory, [f"checkpoint_timeout={max(30, int(options.minutes * 60 / CHECKPOINTS))}", "max_wal_size=16GB"])
        self.proxy = None
        self.totals = collections.Counter()
        self.p99 = []

    def prepare(self):
        url = self.cluster.new_database()
        store = {"url": url}
        Proxy(self._directory, self._upstream, f"first-{self.records}", store, ttl="24h").stop()  # Creates the schema.
        fill(self.cluster.server, url.rsplit("/", 1)[1], self.records)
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
