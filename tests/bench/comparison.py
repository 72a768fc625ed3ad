"""Measures the latency and rate of new keys for the project's README. See "Method" in tests/bench/README.md."""

import argparse
import collections
import concurrent.futures
import contextlib
import dataclasses
import functools
import os
import shutil
import statistics
import subprocess
import tempfile
import time
from collections.abc import Callable

from tests.bench import node_peer, redis_peer, size
from tests.bench.cases import wrk
from tests.bench.cluster import Cluster
from tests.bench.cpu import cpu_seconds, real_time_priority
from tests.bench.nginx import Nginx
from tests.bench.open_loop import open_loop
from tests.bench.proxies import Proxy
from tests.bench.report import progress, value_range
from tests.bench.shared_database import CLIENTS, DEFAULT_THREADS, MODERATE_RATE
from tests.harness.postgres import psql
from tests.harness.upstream import RecordingUpstream
from tests.harness.waiting import let_time_pass

LONE, LATENCY, THROUGHPUT, SATURATION = LOADS = ("1 client", f"{MODERATE_RATE}/s", f"{CLIENTS} clients", "256 clients")
CONNECTIONS = {LONE: 1, THROUGHPUT: CLIENTS, SATURATION: 256}
# These are fractions of the duration of a measurement.
WARM_UP, DIRECT, CHECKPOINT_START, CHECKPOINT_DURATION = 1 / 3, 1 / 6, 0.1, 0.7
CHECKPOINT_TIMEOUT_SECONDS = 3600
WAL_FILES = 64
RETENTION_MS = 25 * 3600 * 1000  # With the default ttl of one day, a record is deleted an hour after it has expired.


class Database(Cluster):
    """A PostgreSQL server that makes checkpoints only on request. redis_peer.Redis also has the last two methods."""

    def __init__(self, directory, options):
        target = CHECKPOINT_DURATION * options.seconds / CHECKPOINT_TIMEOUT_SECONDS
        super().__init__(directory, [f"checkpoint_timeout={CHECKPOINT_TIMEOUT_SECONDS}", "log_checkpoints=on",
                                     f"checkpoint_completion_target={target}", "max_wal_size=1TB",
                                     f"min_wal_size={16 * WAL_FILES}MB"])
        self._url = f"postgresql://postgres@127.0.0.1:{self.server.port}/postgres"

    def create_wal_files(self, count):
        """Creates WAL files for reuse, as a server in use has them. Otherwise, commits wait for each new file."""
        psql(self._url, *["SELECT pg_logical_emit_message(false, '', ''), pg_switch_wal()"] * count, "CHECKPOINT")

    def flush(self):
        psql(self._url, "CHECKPOINT")

    def checkpoint(self):
        """Makes a checkpoint and waits for its end."""
        # Unlike CHECKPOINT, this spreads the writes as a scheduled checkpoint does. The backup ends with the session.
        psql(self._url, "SELECT pg_backup_start('benchmark', fast => false)")

    def completed_checkpoints(self):
        return self.server.log_text().count("checkpoint complete")


@dataclasses.dataclass
class Program:
    """A running program. `counters` returns the totals of `recorded` responses, and optionally of `store errors` and
    `expired` records. `store` is None for SQLite, which makes its own checkpoints."""

    proxies: list
    store: Database | redis_peer.Redis | None
    counters: Callable[[], dict]


class Setup(contextlib.ExitStack):
    """Holds the servers that all rounds use. The methods that return a Program register its cleanup with `turn`."""

    def __init__(self, options):
        super().__init__()
        self.options = options

    def prepare(self):
        self.directory = self.enter_context(tempfile.TemporaryDirectory(prefix="oncegate-bench-"))
        self.upstream = running(self, Nginx(self.directory, "upstream"))
        self._database = self._new_server()
        if "node" in self.options.only:
            with contextlib.ExitStack() as turn:
                upstream = running(turn, RecordingUpstream())
                proxy = running(turn, node_peer.NodeProxy(self._new_database(turn), upstream.port))
                node_peer.check_replays(proxy.port, upstream)
        if "large" in self.options.only:
            self._large = self._new_server()
            self._large_url = self._large.new_database()
            with contextlib.ExitStack() as turn:
                self._start(turn, self._large, self._large_url).proxies[0].record_keys("template", 1)
            size.fill(self._large.server, self._large_url.rsplit("/", 1)[1], self.options.records, RETENTION_MS, 1024)
            used = psql(self._large_url, "SELECT pg_size_pretty(pg_database_size(current_database()))")
            print(f"The large store has {self.options.records:,} records in {used}.", flush=True)
            self._large.server.stop()

    def _new_server(self):
        database = Database(self.directory, self.options)
        self.callback(database.remove)
        database.create_wal_files(1 if self.options.smoke else WAL_FILES)
        return database

    def _new_database(self, turn):
        url = self._database.new_database()
        turn.callback(self._database.server.sql, "postgres", f"DROP DATABASE {url.rsplit('/', 1)[1]} WITH (FORCE)")
        return url

    def _new_directory(self, turn):
        return turn.enter_context(tempfile.TemporaryDirectory(dir=self.directory))

    def _start(self, turn, database, url, instances=1, handoff="auto"):
        # Beside other load tests, a commit can exceed the default timeout.
        store = {"url": url, **({"timeout": "10s"} if self.options.smoke else {})}
        directory = self._new_directory(turn)
        proxies = [running(turn, Proxy(directory, self.upstream, f"proxy-{number}", store, DEFAULT_THREADS, "24h",
                                       handoff)) for number in range(instances)]
        return Program(proxies, database, lambda: {
            "recorded": sum(proxy.metric("oncegate_requests_total", route="pay", outcome="forwarded")
                            for proxy in proxies),
            "store errors": sum(proxy.store_errors() for proxy in proxies),
            "expired": sum(proxy.metric("oncegate_reaped_total") for proxy in proxies)})

    def oncegate(self, turn, **settings):
        return self._start(turn, self._database, self._new_database(turn), **settings)

    def instances(self, turn):
        return self.oncegate(turn, instances=self.options.instances)

    def large(self, turn):
        running(turn, self._large.server.start())
        return self._start(turn, self._large, self._large_url)

    def sqlite(self, turn):
        return self._start(turn, None, f"sqlite:{self._new_directory(turn)}/bench.db")

    def redis(self, turn, workers="auto"):
        directory = self._new_directory(turn)
        redis = running(turn, redis_peer.Redis(directory).start())
        nginx = running(turn, redis_peer.NginxLua(directory, self.upstream.port, redis.port, workers))
        return Program([nginx], redis, lambda: {"recorded": redis.records()})

    def node(self, turn):
        proxy = running(turn, node_peer.NodeProxy(self._new_database(turn), self.upstream.port))
        return Program([proxy], self._database, lambda: {"recorded": proxy.records()})


def running(stack, server):
    stack.callback(server.stop)
    return server


Variant = collections.namedtuple("Variant", "title start loads", defaults=[LOADS])
DEFAULT_VARIANTS = {
    "oncegate": Variant("Oncegate, PostgreSQL", Setup.oncegate),
    "redis": Variant("nginx, Lua, Redis", Setup.redis),
    "node": Variant("Node.js, PostgreSQL", Setup.node),
    "large": Variant("Oncegate, {records:,} records", Setup.large, (LATENCY, THROUGHPUT)),
    "instances": Variant("Oncegate, {instances} instances", Setup.instances, (LATENCY, THROUGHPUT)),
}
VARIANTS = {
    **DEFAULT_VARIANTS,
    "sqlite": Variant("Oncegate, SQLite", Setup.sqlite),
    "reuse": Variant("Oncegate, `handoff: reuse`", functools.partial(Setup.oncegate, handoff="reuse")),
    "one-worker": Variant("nginx with one worker, Lua, Redis", functools.partial(Setup.redis, workers=1)),
}


def send(servers, load, seconds, prefix):
    """Sends new keys. Returns `requests`, `errors`, the `rate` of successes, and latencies in milliseconds."""
    ports = [server.port for server in servers]
    if load == LATENCY:
        with real_time_priority():
            run = open_loop(ports, MODERATE_RATE, seconds, prefix)
        return {"rate": (run["requests"] - run["errors"]) / seconds,
                **{name: run[name] for name in ("p50", "p99", "lag", "requests", "errors")}}
    run = wrk(ports, CONNECTIONS[load], max(1, round(seconds)), ["first", prefix])
    return {"rate": (run["requests"] - run["refused"]) / run["seconds"], "p50": run["p50_us"] / 1000,
            "p99": run["p99_us"] / 1000, "requests": run["requests"] + run["failed"],
            "errors": run["failed"] + run["refused"]}


def measure(program, load, seconds, prefix):
    """Sends a load during which the store makes a checkpoint. Returns the result of send() with further counts."""
    store = program.store

    def usage():
        return {"checkpoints": store.completed_checkpoints() if store else 0,
                "store": cpu_seconds(store.pid) if store else 0,
                "proxy": sum(cpu_seconds(proxy.pid) for proxy in program.proxies)}

    def checkpoint():
        if store:
            let_time_pass(CHECKPOINT_START * seconds, "the load starts")
            store.checkpoint()

    before = {**program.counters(), **usage()}
    with concurrent.futures.ThreadPoolExecutor() as background:
        pending = background.submit(checkpoint)
        run = send(program.proxies, load, seconds, prefix)
        after = {**usage(), **program.counters()}
        pending.result()
    change = collections.Counter({name: after[name] - before[name] for name in after})
    unrecorded = max(0, run["requests"] - run["errors"] - change["recorded"])
    return {**run, "errors": run["errors"] + unrecorded + change["store errors"], "expired": change["expired"],
            **({"checkpoints": change["checkpoints"]} if store else {}),
            **{f"{name} us": change[name] * 1e6 / max(1, run["requests"]) for name in ("proxy", "store")}}


def run_rounds(setup, started):
    """Returns {title of the variant: {load: the results of measure() in each round}}."""
    options, results = setup.options, collections.defaultdict(lambda: collections.defaultdict(list))

    def report(title, run):
        progress(f"{time.monotonic() - started:4.0f} s, round {number}, {title}", run)

    for number in range(1, options.rounds + 1):
        os.sync()
        direct = send([setup.upstream], LATENCY, DIRECT * options.seconds, f"direct-{number}")
        report("no proxy", direct)
        for variant in map(VARIANTS.get, options.only):
            title = variant.title.format(**vars(options))
            with contextlib.ExitStack() as turn:
                program = variant.start(setup, turn)
                report(f"{title}, warm-up",
                       send(program.proxies, THROUGHPUT, WARM_UP * options.seconds, f"{number}-warm-up"))
                if isinstance(program.store, Database):
                    program.store.flush()
                os.sync()
                for load in variant.loads:
                    run = measure(program, load, options.seconds, f"{number}-{load}")
                    if load == LATENCY:
                        run |= {f"added {name}": run[name] - direct[name] for name in ("p50", "p99")}
                    results[title][load].append(run)
                    report(f"{title}, {load}", run)
    return results


def print_ratios(results):
    """Prints the median over the rounds of the first program's figure divided by that of each other program."""
    columns = ((LONE, "p50"), (LATENCY, "p50"), (LATENCY, "p99"), (LONE, "store us"), (THROUGHPUT, "rate"),
               (SATURATION, "rate"))
    (first, own), *others = results.items()
    print(f"\n| {first}, divided by | Median, {LONE} | Median, {LATENCY} | p99, {LATENCY} | Store's CPU time, {LONE} "
          f"| Rate, {THROUGHPUT} | Rate, {SATURATION} |\n|---|{'---:|' * len(columns)}")
    for title, loads in others:
        ratios = ([a[name] / b[name] for a, b in zip(own[load], loads[load]) if b[name]] for load, name in columns)
        print(f"| {title} | {' | '.join(f'{statistics.median(each):.2f}' if each else '' for each in ratios)} |")


def print_results(results):
    columns = ((LATENCY, "added p50", ".1f"), (LATENCY, "added p99", ".1f"), (THROUGHPUT, "rate", ",.0f"),
               (THROUGHPUT, "p99", ".0f"), (SATURATION, "rate", ",.0f"))
    print(f"\n| Program | Added median, ms | Added p99, ms | Keys/s, {THROUGHPUT} | p99, {THROUGHPUT}, ms "
          f"| Keys/s, {SATURATION} |\n|---|{'---:|' * len(columns)}")
    for title, loads in results.items():
        print(f"| {title} | {' | '.join(value_range(loads[load], name, spec) for load, name, spec in columns)} |")
    print("\n| Program | Measurements | Checkpoints or rewrites | Expired records | Errors | Generator lag, ms |\n"
          "|---|---:|---:|---:|---:|---:|")
    for title, loads in results.items():
        runs = [run for rounds in loads.values() for run in rounds]
        totals = (f"{sum(run[name] for run in runs):,.0f}" if name in runs[0] else "not counted"
                  for name in ("checkpoints", "expired", "errors"))
        print(f"| {title} | {len(runs)} | {' | '.join(totals)} | {value_range(loads[LATENCY], 'lag', '.2f')} |")


def main():
    parser = argparse.ArgumentParser(description=__doc__, formatter_class=argparse.ArgumentDefaultsHelpFormatter)
    parser.add_argument("binary", help="path to oncegate")
    parser.add_argument("--only", nargs="+", choices=VARIANTS, default=list(DEFAULT_VARIANTS), help="variants to run")
    parser.add_argument("--seconds", type=int, default=30, help="duration of each measurement")
    parser.add_argument("--rounds", type=int, default=3, help="number of interleaved rounds")
    parser.add_argument("--records", type=int, default=3_000_000, help="size of the variant `large`")
    parser.add_argument("--instances", type=int, default=20, help="size of the variant `instances`")
    parser.add_argument("--smoke", action="store_true", help="run every variant briefly, to test this script")
    options = parser.parse_args()
    if options.smoke:
        vars(options).update(only=list(VARIANTS), seconds=1, rounds=1, records=1000, instances=2)
    if not 1 <= options.instances <= CLIENTS:
        parser.error(f"--instances must be from 1 to {CLIENTS}, so that each instance has a client")
    if not (redis_peer.is_installed() and shutil.which("node") and shutil.which("npm")):
        parser.error(f"the peers require Node.js 26 and the packages {redis_peer.PACKAGES}")
    directory = tempfile.gettempdir()
    file_system = subprocess.check_output(["df", "--output=fstype", directory], text=True).split()[-1]
    if file_system in ("tmpfs", "ramfs") and not options.smoke:
        parser.error(f"{directory} is in memory; set TMPDIR to a directory on a disk, such as /var/tmp")
    with real_time_priority() as is_permitted:
        print(f"{os.cpu_count()} cores, load average {os.getloadavg()[0]:.2f}, stores in {directory} ({file_system}), "
              f"latency generator with {'real-time' if is_permitted else 'normal'} priority", flush=True)
    os.environ["ONCEGATE_BIN"], started = os.path.abspath(options.binary), time.monotonic()
    with Setup(options) as setup:
        setup.prepare()
        results = run_rounds(setup, started)
        print_results(results)
        print_ratios(results)
    if any(run["errors"] for loads in results.values() for rounds in loads.values() for run in rounds):
        raise SystemExit("some requests failed or were not recorded")


if __name__ == "__main__":
    main()
