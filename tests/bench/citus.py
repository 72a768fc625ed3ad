"""Compares Oncegate on Citus clusters with Oncegate on one PostgreSQL server. See tests/bench/README.md."""

import argparse
import concurrent.futures
import contextlib
import itertools
import math
import os
import statistics
import tempfile
import time

from tests.bench.cases import wrk
from tests.bench.cpu import CPU_GROUPS, cpu_quota, cpu_seconds
from tests.bench.nginx import Nginx
from tests.bench.open_loop import open_loop
from tests.bench.proxies import Proxy
from tests.bench.report import Figure, median, print_figures, progress
from tests.harness.citus import CITUS_BINDIR, CitusCluster
from tests.harness.postgres import Postgres, psql

CLIENTS = 64
CAPACITY_CLIENTS = 1_024
FIXED_RATE = 200
REPLAYED_KEYS = 2_000
SETTINGS = ["max_connections=300", "shared_buffers=128MB"]  # All servers keep the default durability settings.


class Store(contextlib.ExitStack):
    """A plain server or, with `workers`, a cluster, for one binary. The servers stop with the `with` block.

    `partitions` overrides the option --partitions.
    The servers are suspended outside proxy(), so that their background work does not disturb another case."""

    def __init__(self, options, binary, workers=0, partitions=None):
        super().__init__()
        self.name = f"{workers} workers" if workers else "plain"
        if partitions:
            self.name += f" with {partitions} partitions"
        self.binary, self._options, self._workers = binary, options, workers
        self._partitions = partitions or options.partitions
        self._numbers = itertools.count()

    def __enter__(self):
        with contextlib.ExitStack() as on_error:
            on_error.callback(self.close)
            self._directory = self.enter_context(tempfile.TemporaryDirectory(prefix="oncegate-bench-"))
            self._upstream = Nginx(self._directory, "upstream")
            self.callback(self._upstream.stop)
            self._url, self.nodes = self._start_cluster() if self._workers else self._start_server()
            self._suspend()
            on_error.pop_all()
        return self

    def _start_server(self):
        server = Postgres(SETTINGS, programs=CITUS_BINDIR and os.path.abspath(CITUS_BINDIR))
        self.callback(server.remove)
        return server.start().new_database(), {"server": server}

    def _start_cluster(self):
        cluster = CitusCluster(self._workers, self._partitions, SETTINGS)
        self.callback(cluster.stop)
        cluster.start()
        workers = {f"worker {number}": worker for number, worker in enumerate(cluster.workers, 1)}
        return cluster.url, {"coordinator": cluster.coordinator, **workers}

    def _suspend(self):
        for node in self.nodes.values():
            node.pause()

    @contextlib.contextmanager
    def proxy(self, ttl="1h", lease="60s", **settings):
        """Resumes the servers and runs a new proxy during a `with` block. `settings` are members of `store`."""
        for node in self.nodes.values():
            node.resume()
        os.environ["ONCEGATE_BIN"] = os.path.abspath(self.binary)
        proxy = Proxy(self._directory, self._upstream, f"proxy-{next(self._numbers)}", {"url": self._url, **settings},
                      ttl=ttl, lease=lease)
        try:
            yield proxy
        finally:
            proxy.stop()
        self._suspend()

    def count_partitions(self):
        """Returns the number of partitions on each worker that has any."""
        with self.proxy():
            counts = psql(self._url, "SELECT count(*) FROM pg_dist_shard JOIN pg_dist_placement USING (shardid) "
                                     "WHERE logicalrelid::text LIKE 'oncegate_p%.records' GROUP BY groupid")
        return [int(count) for count in counts.split()]

    def new_keys(self):
        """Returns the arguments of load.lua for keys that this store has not seen."""
        return ["first", f"k{next(self._numbers)}"]

    def measure(self, clients, load="keys", quota=None):
        """Runs a warm-up and a measured load of `keys`, `replays` or `expiry`, with `quota` cores for each node. Returns
        `rate`, `errors`, and the CPU microseconds per request of the `proxy`, of each node by its name, and of all
        nodes (`database`)."""
        replays = load == "replays"
        # A node under a quota is slow by design, so requests must wait instead of timing out.
        settings = {**({"cache": {"size": 0}} if replays else {}), **({"timeout": "10s"} if quota else {})}
        if load == "expiry":
            settings.update(ttl="5s", lease="5s")
        with (self.proxy(**settings) as proxy,
              concurrent.futures.ThreadPoolExecutor() as pool, contextlib.ExitStack() as quotas):
            if replays:
                proxy.record_keys("replayed", REPLAYED_KEYS)
            script = ["replay", "replayed", REPLAYED_KEYS] if replays else self.new_keys()
            # Records are deleted ten seconds after they expire.
            warm_up, settling = self._options.warm_up, (16 if load == "expiry" else 2) if quota else 0
            # One load spans all phases, because many requests are unfinished when wrk starts or stops.
            running = pool.submit(wrk, proxy.port, clients, warm_up + settling + self._options.seconds + 1, script)
            if load != "expiry":  # A fast start would leave a backlog of expired records.
                concurrent.futures.wait([running], warm_up)
            for node in self.nodes.values() if quota else ():
                quotas.enter_context(cpu_quota(node.pid, quota))
            concurrent.futures.wait([running], settling + (warm_up if load == "expiry" else 0))
            before = self._counters(proxy)
            concurrent.futures.wait([running], self._options.seconds)
            used = {name: value - before[name] for name, value in self._counters(proxy).items()}
            quotas.close()
            errors = used.pop("errors") + running.result()["failed"] + running.result()["refused"]
        seconds, served = used.pop("seconds"), used.pop("served")
        if not served:
            raise SystemExit(f"{self.binary}, {self.name}: no request succeeded")
        cpu = {name: value * 1e6 / served for name, value in used.items()}
        nodes = [cpu[name] for name in self.nodes]
        return {"rate": served / seconds, **cpu, "database": sum(nodes), "errors": errors}

    def _counters(self, proxy):
        served = sum(proxy.metric("oncegate_requests_total", route="pay", outcome=outcome)
                     for outcome in ("forwarded", "replayed"))
        return {"served": served, "seconds": time.monotonic(), "errors": proxy.store_errors(),
                "proxy": cpu_seconds(proxy.pid), **{name: cpu_seconds(node.pid) for name, node in self.nodes.items()}}


def interleave(options, stores, *arguments):
    """Measures each store once per round. Returns one list of runs for each store."""
    results = [[] for _ in stores]
    for index, (store, runs) in itertools.product(range(options.rounds), zip(stores, results)):
        runs.append(store.measure(*arguments))
        progress(f"{store.binary}, {store.name}, round {index + 1}", runs[-1])
    return results


def ratio(runs, name, baseline, baseline_name):
    """Returns the median of the ratios of the rounds, or NaN if the baseline was too small to measure."""
    ratios = [run[name] / other[baseline_name] for run, other in zip(runs, baseline) if other[baseline_name]]
    return statistics.median(ratios) if ratios else math.nan


def details(title, store, runs):
    parts = [*store.nodes, *(["database"] if len(store.nodes) > 1 else []), "proxy"]
    return [Figure(f"{title}: requests/s", median(runs, "rate")),
            *(Figure(f"{title}: {part} CPU per request, us", median(runs, part)) for part in parts),
            Figure(f"{title}: errors", sum(run["errors"] for run in runs), at_most=0)]


# --- Capacity


def capacity(options, load, clients=CAPACITY_CLIENTS):
    for binary in options.binaries:
        with contextlib.ExitStack() as stack:
            stores = [stack.enter_context(Store(options, binary, workers)) for workers in (0, 1, 4)]
            server, one, four = results = interleave(options, stores, clients, load, options.quota)
        to_server, to_one = ({"at_least": 1.7, "goal": 2}, {"at_least": 3, "goal": 3.6}) if load == "keys" else ({}, {})
        yield [Figure("rate of 4 workers / one server", ratio(four, "rate", server, "rate"), **to_server),
               Figure("rate of 4 workers / 1 worker", ratio(four, "rate", one, "rate"), **to_one),
               *(figure for store, runs in zip(stores, results) for figure in details(store.name, store, runs))]


def keys(options):
    return capacity(options, "keys")


def replays(options):
    return capacity(options, "replays")


def expiry(options):
    # With more clients, requests would take long enough to renew the short lease that a short TTL requires.
    return capacity(options, "expiry", CAPACITY_CLIENTS // 4)


def partitions(options):
    for binary in options.binaries:
        with contextlib.ExitStack() as stack:
            stores = [stack.enter_context(Store(options, binary, workers, count))
                      for workers, count in ((0, None), (4, None), (4, 4))]
            if (counts := stores[-1].count_partitions()) != [1, 1, 1, 1]:
                raise SystemExit(f"each of 4 workers must have one partition, but the counts are {counts}")
            server, four, one_each = results = interleave(options, stores, CAPACITY_CLIENTS, "keys", options.quota)
        yield [Figure("rate of 4 workers / one server", ratio(four, "rate", server, "rate")),
               Figure("rate with one partition each / one server", ratio(one_each, "rate", server, "rate")),
               Figure("rate with one partition each / 4 workers", ratio(one_each, "rate", four, "rate")),
               *(figure for store, runs in zip(stores, results) for figure in details(store.name, store, runs))]


# --- A hung worker


@contextlib.contextmanager
def proxy_with_hung_worker(options, store):
    """Yields a proxy whose worker has just been suspended, so that a load includes the time to detect the fault."""
    with store.proxy() as proxy:
        wrk(proxy.port, CLIENTS, options.warm_up, store.new_keys())
        store.nodes["worker 1"].pause()
        try:
            yield proxy
        finally:
            store.nodes["worker 1"].resume()


def hung(options):
    seconds = 3 * options.seconds
    for binary in options.binaries:
        with Store(options, binary, workers=2) as store:
            with proxy_with_hung_worker(options, store) as proxy:
                load = wrk(proxy.port, CLIENTS, seconds, store.new_keys())
            with proxy_with_hung_worker(options, store) as proxy:
                fixed = open_loop(proxy.port, FIXED_RATE, seconds, "fixed")
        served, total = load["requests"] - load["refused"], load["requests"] + load["failed"]
        yield [Figure(f"{CLIENTS} clients: failed requests, %", 100 * (1 - served / max(1, total)), at_most=55,
                      goal=50),
               Figure(f"{CLIENTS} clients: successful requests/s", served / load["seconds"]),
               Figure(f"{FIXED_RATE} requests/s: failed requests, %", 100 * fixed["errors"] / fixed["requests"],
                      at_most=55, goal=50),
               Figure(f"{FIXED_RATE} requests/s: median, ms", fixed["p50"]),
               Figure(f"{FIXED_RATE} requests/s: p99, ms", fixed["p99"])]


# --- One server


def plain(options):
    with contextlib.ExitStack() as stack:
        stores = [stack.enter_context(Store(options, binary)) for binary in options.binaries]
        loads = {"1 client": interleave(options, stores, 1), f"{CLIENTS} clients": interleave(options, stores, CLIENTS)}
    comparisons = [("rate", "rate", {"at_least": 0.95}), ("database CPU", "database", {"at_most": 1.05}),
                   ("proxy CPU", "proxy", {"at_most": 1.05})]
    for index, store in enumerate(stores):
        figures = []
        for title, results in loads.items():
            figures += [Figure(f"{title}: {label} / first binary",
                               ratio(results[index], name, results[0], name) if index else math.nan, **bounds)
                        for label, name, bounds in comparisons]
            figures += details(title, store, results[index])
        yield figures


# A condition produces one list of figures for each binary.
CONDITIONS = {condition.__name__: condition for condition in (keys, replays, expiry, partitions, hung, plain)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+", help="paths to oncegate; the first is the baseline for plain")
    parser.add_argument("--only", nargs="+", choices=CONDITIONS, default=list(CONDITIONS), help="conditions to run")
    parser.add_argument("--partitions", type=int, help="citus.shard_count (default: as for any new store)")
    parser.add_argument("--quota", type=float, default=0.15, help="cores for each node when measuring capacity")
    parser.add_argument("--seconds", type=int, default=8, help="duration of each run; hung takes three times as long")
    parser.add_argument("--warm-up", type=int, default=3, help="seconds of load before each run")
    parser.add_argument("--rounds", type=int, default=3, help="number of runs of each case, except for hung")
    parser.add_argument("--smoke", action="store_true", help="run each case for one second, to test this script")
    options = parser.parse_args()
    if options.smoke:
        options.seconds = options.warm_up = options.rounds = 1
    if not CITUS_BINDIR and options.only != ["plain"]:
        parser.error("all conditions except plain require ONCEGATE_TEST_CITUS_BINDIR")
    if set(options.only) - {"hung", "plain"} and not os.access(CPU_GROUPS / "cpu.cfs_quota_us", os.W_OK):
        parser.error(f"the CPU limits require write access to the cgroup v1 controller in {CPU_GROUPS}")
    for name in options.only:
        print_figures(name, options.binaries, list(CONDITIONS[name](options)))


if __name__ == "__main__":
    main()
