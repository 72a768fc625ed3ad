"""Measures Oncegate on a PostgreSQL server that is backed up, locked or far away. See tests/bench/README.md."""

import argparse
import contextlib
import itertools
import json
import math
import os
import random
import statistics
import tempfile
import threading
import time
import uuid

from tests.bench.cases import Load, Recorded, wrk
from tests.bench.cluster import Cluster, pgbench
from tests.bench.cpu import cpu_seconds
from tests.bench.delay import Delay
from tests.bench.nginx import Nginx
from tests.bench.open_loop import open_loop
from tests.bench.proxies import Proxy
from tests.bench.report import Figure, median, print_figures, progress
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.open_transaction import old_snapshot, open_transaction
from tests.harness.postgres import bin_directory, psql
from tests.harness.processes import spawn
from tests.harness.upstream import Gate, RecordingUpstream
from tests.harness.waiting import wait_until

CLIENTS = 32
TTL_SECONDS = 10
RETENTION_SECONDS = TTL_SECONDS + 10  # A record is removed after its TTL and the shortest grace period.
WINDOW_SECONDS = 10
AUTOVACUUM_SECONDS = 60  # The default of autovacuum_naptime.
ROUND_TRIP_MS = 2.4
STANDBY_MS = 2
MODERATE_RATE = 500
DEFAULT_THREADS = 0
LOCK_RECORDS = "SELECT count(*) FROM (SELECT FROM oncegate.records WHERE route = 'slow' FOR UPDATE) AS locked"


class Servers(contextlib.ExitStack):
    """A PostgreSQL server and an upstream. They stop with the `with` block, as does everything passed to keep()."""

    store_settings = {}
    database_settings = ()

    def __enter__(self):
        self.directory = self.enter_context(tempfile.TemporaryDirectory(prefix="oncegate-bench-"))
        self.upstream = self.keep(Nginx(self.directory, "upstream"))
        self.cluster = Cluster(self.directory, self.database_settings)
        self.callback(self.cluster.remove)
        self._numbers = itertools.count()
        return self

    def keep(self, server):
        self.callback(server.stop)
        return server

    def proxy(self, binary, url, handoff="auto", **settings):
        os.environ["ONCEGATE_BIN"] = os.path.abspath(binary)
        return self.keep(Proxy(self.directory, self.upstream, f"proxy-{next(self._numbers)}",
                               {"url": url, **self.store_settings}, handoff=handoff, **settings))

    def configure(self, name, value):
        for statement in (f"ALTER SYSTEM SET {name} = '{value}'", "SELECT pg_reload_conf()"):
            self.cluster.server.sql("postgres", statement)

    def add_standby(self):
        """Makes each commit wait for a synchronous standby that is STANDBY_MS away."""
        server = self.cluster.server
        delay = self.keep(Delay(server.port, STANDBY_MS / 1000))
        receiver = self.enter_context(spawn(
            [f"{bin_directory()}/pg_receivewal", "--synchronous", "-D", tempfile.mkdtemp(dir=self.directory),
             "-d", f"host=127.0.0.1 port={delay.port} user=postgres"]))
        self.callback(receiver.kill)
        self.configure("synchronous_standby_names", "*")
        wait_until(lambda: server.sql("postgres", "SELECT sync_state FROM pg_stat_replication") == "sync",
                   "the standby is synchronous")


def database_bytes(url):
    return int(psql(url, "SELECT pg_database_size(current_database())"))


# --- Expiry


def load_while_records_expire(binary, minutes, holds_snapshot):
    """Returns the windows before expiry starts and those after it. A window is a dict of measurements."""
    with Servers() as servers:
        url = servers.cluster.new_database()
        proxy = servers.proxy(binary, url, ttl=f"{TTL_SECONDS}s", lease="5s")
        if holds_snapshot and not servers.enter_context(old_snapshot(url)):
            raise SystemExit("cannot take a snapshot")

        def counters():
            return {"time": time.monotonic(), "proxy": cpu_seconds(proxy.pid),
                    "store": cpu_seconds(servers.cluster.pid), "wal": servers.cluster.wal_bytes(),
                    "size": database_bytes(url),
                    "created": proxy.metric("oncegate_requests_total", route="pay", outcome="forwarded"),
                    "removed": proxy.metric("oncegate_reaped_total"), "store errors": proxy.store_errors()}

        samples, windows = [counters()], []
        seconds = min(WINDOW_SECONDS, math.ceil(minutes * 60))
        for index in range(math.ceil(minutes * 60 / seconds)):
            load = wrk(proxy.port, CLIENTS, seconds, ["first", f"w{index}"])
            samples.append(counters())
            windows.append(summarize_window(load, samples))
            progress(f"{binary}, {(index + 1) * seconds} s", windows[-1])
    first_expiring = RETENTION_SECONDS // seconds
    return windows[:first_expiring], windows[first_expiring:]


def summarize_window(load, samples):
    """Combines the result of wrk with the counters. The last two `samples` are from before and after the window."""
    first, previous, last = samples[0], samples[-2], samples[-1]
    change = {name: last[name] - previous[name] for name in last}
    keys, stored = max(1, change["created"]), max(1, last["created"] - last["removed"])
    # No record has expired in the first window, so it shows the size of one.
    capacity = (last["size"] - first["size"]) * samples[1]["created"] / max(1, samples[1]["size"] - first["size"])
    return {"rate": (load["requests"] - load["refused"]) / load["seconds"], "p50": load["p50_us"] / 1000,
            "p99": load["p99_us"] / 1000, "errors": load["failed"] + load["refused"] + change["store errors"],
            "backlog s": max(0, last["time"] - RETENTION_SECONDS - creation_time(samples, last["removed"])),
            "MB": last["size"] / 1e6, "bytes/key": (last["size"] - first["size"]) / stored,
            "size s": last["time"] - creation_time(samples, max(0, last["created"] - capacity)),
            "WAL/key": change["wal"] / keys, "proxy us": change["proxy"] * 1e6 / keys,
            "database us": change["store"] * 1e6 / keys}


def creation_time(samples, number):
    """Estimates when the record `number` was created. A query for the oldest record would disturb the measurement."""
    for earlier, later in itertools.pairwise(samples):
        if later["created"] > number:
            fraction = (number - earlier["created"]) / (later["created"] - earlier["created"])
            return earlier["time"] + fraction * (later["time"] - earlier["time"])
    return samples[-1]["time"]


def snapshot(options):
    for binary in options.binaries:
        before, after = load_while_records_expire(binary, options.minutes or 10, holds_snapshot=True)
        initial, worst = median(before, "rate"), min(before + after, key=lambda window: window["rate"])
        yield [Figure("requests/s before expiry", initial), Figure("requests/s in the worst 10 s", worst["rate"]),
               Figure("worst rate / initial rate", worst["rate"] / initial, at_least=0.6),
               Figure("median in the worst 10 s, ms", worst["p50"]),
               Figure("expiry backlog at the end, s", median(after[-1:], "backlog s")),
               Figure("errors", sum(window["errors"] for window in before + after), at_most=0)]


def expiry(options):
    for binary in options.binaries:
        before, after = load_while_records_expire(binary, options.minutes or 6, holds_snapshot=False)
        third = len(before + after) // 3
        steady = after[-2 * third:]
        parts = after[:-2 * third], after[-2 * third:-third], after[-third:]
        yield [Figure("p99 before expiry, ms", median(before, "p99")),
               Figure("p99 during expiry, ms", median(after, "p99")),
               Figure("p99 during expiry in the worst 10 s, ms", highest(after, "p99")),
               Figure("p99 during / before", median(after, "p99") / median(before, "p99"), at_most=2),
               Figure("expiry backlog in the last third, s", median(after[-third:], "backlog s"), at_most=5),
               Figure("largest database size, MB", highest(after, "MB")),
               # A deleted row can wait one interval for a vacuum to start, and another for it to finish.
               *(Figure(f"largest size in part {number}/3, in seconds of new keys", highest(part, "size s"),
                        at_most=RETENTION_SECONDS + 2 * AUTOVACUUM_SECONDS) for number, part in enumerate(parts, 1)),
               Figure("errors", sum(window["errors"] for window in before + after), at_most=0),
               Figure("requests/s before expiry", median(before, "rate")),
               Figure("worst rate / initial rate", min(w["rate"] for w in before + after) / median(before, "rate")),
               Figure("steady state: requests/s", statistics.fmean([w["rate"] for w in steady] or [math.nan])),
               Figure("steady state: proxy CPU per key, us", mean_per_key(steady, "proxy us")),
               Figure("steady state: database CPU per key, us", mean_per_key(steady, "database us")),
               Figure("steady state: WAL per key, bytes", mean_per_key(steady, "WAL/key")),
               Figure("steady state: size per stored key, with free space, bytes", median(steady, "bytes/key")),
               Figure("size per stored key before expiry, bytes", median(before[-1:], "bytes/key"))]


def highest(windows, name):
    return max((window[name] for window in windows), default=math.nan)


def mean_per_key(windows, name):
    """Returns the mean over all keys. A median would omit vacuum and checkpoints, which affect only some windows."""
    return statistics.fmean([w[name] for w in windows], [w["rate"] for w in windows]) if windows else math.nan


# --- Row locks


def load_beside_locked_records(binary, records, seconds, rate=200):
    """Locks `records` in-flight records. Their renewals start after a quarter of the run, and their responses arrive
    after half of it. Returns the result of open_loop() for other keys."""
    with Servers() as servers:
        url, gate = servers.cluster.new_database(), Gate()
        slow = servers.keep(RecordingUpstream(gate, response_bytes(200, b"{}")))
        proxy = servers.proxy(binary, url, lease=f"{max(1000, 750 * seconds)}ms", slow_upstream=slow)
        for number in range(records):
            client = servers.enter_context(Connection(proxy.port))
            client.send(request_bytes("POST", "/slow", keyed(f'"locked-{number}"'), b"{}"))
        slow.wait_for(records)
        if servers.enter_context(open_transaction(url, LOCK_RECORDS)) != str(records):
            raise SystemExit(f"cannot lock {records} records")
        threading.Timer(seconds / 2, gate.set).start()
        return open_loop(proxy.port, rate, seconds, "other")


def locks(options):
    for binary in options.binaries:
        figures = []
        for records in (1, 50):
            run = load_beside_locked_records(binary, records, options.seconds or 12)
            progress(f"{binary}, {records} locked", run)
            figures += [Figure(f"{records} locked: errors in {run['requests']} requests", run["errors"], at_most=0),
                        Figure(f"{records} locked: p99, ms", run["p99"], at_most=100)]
        yield figures


# --- Distance


def distance(options):
    with Servers() as servers:
        server = servers.cluster.server

        def database_behind(relay):
            return servers.cluster.new_database().replace(f":{server.port}/", f":{relay.port}/")

        def round_trip_ms(relay):
            url = f"postgresql://postgres@127.0.0.1:{relay.port}/postgres"
            return pgbench(url, servers.directory, "SELECT 1", 1, "-t", 100)["p50"]

        # The relay and the server need time of their own, which is part of the round trip.
        overhead_ms = round_trip_ms(servers.keep(Delay(server.port, ROUND_TRIP_MS / 1000))) - ROUND_TRIP_MS
        delay = servers.keep(Delay(server.port, max(0, ROUND_TRIP_MS - overhead_ms) / 1000))
        cases = [(binary, servers.proxy(binary, database_behind(delay)), servers.proxy(binary, database_behind(server)),
                  []) for binary in options.binaries]
        for index, (binary, far_proxy, near_proxy, runs) in itertools.product(range(options.rounds), cases):
            round_trip = round_trip_ms(delay)
            far, near = (open_loop(proxy.port, MODERATE_RATE, options.seconds or 5, f"r{index}")
                         for proxy in (far_proxy, near_proxy))
            runs.append({"round trip": round_trip, "p50": far["p50"], "p99": far["p99"], "local p50": near["p50"],
                         "round trips": far["p50"] / round_trip, "added": (far["p50"] - near["p50"]) / round_trip,
                         "errors": far["errors"] + near["errors"]})
            progress(f"{binary}, round {index + 1}", runs[-1])
    for *_, runs in cases:
        yield [Figure("round trip, ms", median(runs, "round trip")), Figure("median, ms", median(runs, "p50")),
               Figure("p99, ms", median(runs, "p99")),
               Figure("median in round trips", median(runs, "round trips"), at_most=3, goal=2.4),
               Figure("median without the delay, ms", median(runs, "local p50")),
               Figure("round trips that the delay adds", median(runs, "added")),
               Figure("errors", sum(run["errors"] for run in runs), at_most=0)]


def standby(options):
    with Servers() as servers:
        server = servers.cluster.server
        cases = [(binary, servers.proxy(binary, servers.cluster.new_database()), []) for binary in options.binaries]
        servers.add_standby()
        for index, (binary, proxy, runs) in itertools.product(range(options.rounds), cases):
            alone = wrk(proxy.port, 1, options.seconds or 2, ["first", f"one{index}"])["p50_us"] / 1000
            cpu = cpu_seconds(server.pid)
            run = open_loop(proxy.port, MODERATE_RATE, options.seconds or 5, f"r{index}")
            runs.append({**run, "alone": alone, "ratio": run["p50"] / alone,
                         "cpu": (cpu_seconds(server.pid) - cpu) * 1e6 / run["requests"]})
            progress(f"{binary}, round {index + 1}", runs[-1])
    for *_, runs in cases:
        yield [Figure("median with one client, ms", median(runs, "alone")), Figure("median, ms", median(runs, "p50")),
               Figure("median / one client", median(runs, "ratio"), at_most=1.25),
               Figure("database CPU per key, us", median(runs, "cpu")),
               Figure("errors", sum(run["errors"] for run in runs), at_most=0)]


# --- Capacity


def invoice_lines(size):
    """Returns about `size` bytes of JSON with random identifiers, amounts and times, and recurring names."""
    choice, lines = random.Random(size), []
    while len(json.dumps(lines)) < size:
        start = 1_790_000_000 + choice.randrange(10**7)
        lines.append({"id": str(uuid.UUID(int=choice.getrandbits(128))), "object": "line_item",
                      "product": f"prod_{choice.getrandbits(56):x}", "amount": choice.randrange(10**5),
                      "currency": choice.choice(["eur", "usd"]), "quantity": choice.randrange(1, 9),
                      "description": " ".join(choice.sample(["annual", "plan", "seat", "support", "storage"], 3)),
                      "period": {"start": start, "end": start + 2_592_000}, "discounts": [], "proration": False})
    return json.dumps(lines).encode()


def send_keys(proxy, prefix, count):
    """Sends new keys one after another to the route of `slow_upstream`."""
    with Connection(proxy.port) as client:
        for number in range(count):
            if client.request("POST", "/slow", keyed(f'"{prefix}-{number}"'), b"{}").status != 200:
                raise SystemExit("a request failed")


def storage(options):
    # With a single size, the result would depend on how that size happens to fit into 8 KiB pages.
    sizes, keys_per_size = range(14_000, 18_001, 100), 1 if options.smoke else 50
    keys, first = len(sizes) * keys_per_size, None
    with Servers() as servers:
        upstream = servers.keep(RecordingUpstream())
        for binary in options.binaries:
            url = servers.cluster.new_database()
            proxy = servers.proxy(binary, url, slow_upstream=upstream)
            before = database_bytes(url), servers.cluster.wal_bytes()
            for size in sizes:
                upstream.respond_with(response_bytes(200, invoice_lines(size)))
                send_keys(proxy, size, keys_per_size)
            disk, wal = database_bytes(url) - before[0], servers.cluster.wal_bytes() - before[1]
            ratios, first = (disk / first[0], wal / first[1]) if first else (math.nan, math.nan), first or (disk, wal)
            yield [Figure("disk per key, bytes", disk / keys), Figure("WAL per key, bytes", wal / keys),
                   Figure("disk / first binary", ratios[0]), Figure("WAL / first binary", ratios[1])]


def wal_of_aged_store(binary, checkpoint_steps, compression, steps):
    """Advances the store's clock by five minutes after each 250 keys. Returns the WAL per key in the last seventh of
    the steps, when records expire and their space is reused."""
    keys, measured = 250, steps // 7
    with Servers() as servers:
        servers.configure("wal_compression", compression)
        servers.configure("fsync", "off")  # This does not change the size of the WAL.
        url = servers.cluster.new_database()
        upstream = servers.keep(RecordingUpstream(response_bytes(200, invoice_lines(1024)[:1024])))
        proxy = servers.proxy(binary, url, ttl="24h", slow_upstream=upstream)
        wal = 0
        for step in range(1, steps + 1):
            psql(url, "CREATE OR REPLACE FUNCTION oncegate.now_ms() RETURNS bigint LANGUAGE sql STABLE "
                      f"RETURN floor(date_part('epoch', statement_timestamp()) * 1000) + {step * 300_000}",
                 *["CHECKPOINT"] * (step % checkpoint_steps == 0))
            start = servers.cluster.wal_bytes() if step > steps - measured else None
            send_keys(proxy, step, keys)
            # A record is deleted an hour after it has expired.
            wait_until(lambda due=(step - 301) * keys: proxy.metric("oncegate_reaped_total") >= due, "expiry")
            if step % 60 == 0:
                psql(url, "VACUUM")
            wal += servers.cluster.wal_bytes() - start if start else 0
        return wal / (measured * keys)


def aged(options):
    steps = 7 if options.smoke else 420
    for binary in options.binaries:
        yield [Figure("WAL per key with the defaults, bytes", wal_of_aged_store(binary, 1, "off", steps)),
               Figure("with LZ4 and checkpoints every 30 min", wal_of_aged_store(binary, 6, "lz4", steps))]


def idle(options):
    seconds = options.seconds or 60
    with Servers() as servers:
        proxies = [servers.proxy(binary, servers.cluster.new_database(), threads=DEFAULT_THREADS)
                   for binary in options.binaries]
        totals = []
        for _ in range(2):
            time.sleep(seconds)
            totals.append([proxy.metric("oncegate_store_statements_total") for proxy in proxies])
    for first, second in zip(*totals):
        yield [Figure("statements per minute", (second - first) * 60 / seconds)]


# --- Throughput


def threads(options):
    with Servers() as servers:
        cases = [Recorded(binary, servers.proxy(binary, servers.cluster.new_database(), threads=8), ["first", "r{}"],
                          CLIENTS, servers.upstream, servers.cluster) for binary in options.binaries]
        for index, case in itertools.product(range(options.rounds), cases):
            case.run(options.seconds or 5, index)
        for case in cases:
            operations, commits = (case.proxy.metric(f"oncegate_store_batch_size_{part}") for part in ("sum", "count"))
            yield [Figure("operations per commit", operations / commits, at_least=6),
                   Figure("requests/s", case.median("rate")), Figure("proxy CPU per key, us", case.median("proxy")),
                   Figure("database CPU per key, us", case.median("store"))]


# A condition yields one list of figures for each binary.
CONDITIONS = {condition.__name__: condition for condition in (
    snapshot, expiry, locks, distance, standby, storage, aged, idle, threads)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+", help="paths to oncegate; the first is the baseline of ratios")
    parser.add_argument("--only", nargs="+", choices=CONDITIONS, default=list(CONDITIONS), help="conditions to run")
    parser.add_argument("--minutes", type=float, help="duration of snapshot (default: 10) and expiry (default: 6)")
    parser.add_argument("--seconds", type=int, help="duration of each other run (default: 12 for locks, 60 for idle, or 5)")
    parser.add_argument("--rounds", type=int, default=5, help="number of interleaved runs")
    parser.add_argument("--smoke", action="store_true", help="run each condition for one second, to test this script")
    options = parser.parse_args()
    if options.smoke:
        options.minutes, options.seconds, options.rounds = 1 / 60, 1, 1
        Load.repeats_empty_rounds = True
        Servers.store_settings = {"timeout": "10s"}  # Beside other load tests, a commit can exceed the default.
    for name in options.only:
        print_figures(name, options.binaries, list(CONDITIONS[name](options)))


if __name__ == "__main__":
    main()
