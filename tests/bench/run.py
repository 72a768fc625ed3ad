#!/usr/bin/env python3
"""What a request costs here and in the yardsticks, and which targets that meets. See README.md beside this file."""

import argparse
import os
import shutil
import sys
import tempfile

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), "system"))
sys.path.insert(0, HERE)

import size  # noqa: E402
from cases import Load, Storm  # noqa: E402
from cluster import CLAIM_AND_COMPLETE, READ, Cluster  # noqa: E402
from fronts import Front  # noqa: E402
from nginx import BARE, CACHE, SAME_WORK, Nginx  # noqa: E402
from report import Target, print_cases, print_targets  # noqa: E402
from yardsticks import PgBench, SqliteNaive  # noqa: E402

HOT_KEYS = 200
COLD_KEYS = 2_000
GROUPS = ("plain", "postgres", "replay", "alone", "sqlite")


class Bench:
    """The parts, started when a group of cases asks for them, and ended together."""

    def __init__(self, options, directory):
        self.options, self.directory = options, directory
        self._stoppers = []
        self._made = {}
        self.cases, self.targets = [], []

    def close(self):
        for stop in reversed(self._stoppers):
            stop()

    def _once(self, name, make, ending="stop"):
        if name not in self._made:
            part = self._made[name] = make()
            self._stoppers.append(getattr(part, ending))
        return self._made[name]

    def upstream(self):
        return self._once("upstream", lambda: Nginx(self.directory, "upstream"))

    def nginx(self, name, template):
        return self._once(name, lambda: Nginx(self.directory, name, self.upstream().port, template))

    def cluster(self):
        return self._once("cluster", lambda: Cluster(self.directory), "remove")

    def front(self, name, store):
        return self._once(name, lambda: Front(self.directory, self.upstream(), name, store, self.options.threads))

    def on_sqlite(self):
        return self.front("sqlite", {"url": f"sqlite:{self.directory}/bench.db"})

    def on_postgres(self):
        return self.front("postgres", {"url": self.cluster().new_database()})

    def load(self, name, front, script, store=None, connections=None, kind=Load):
        return self.add(kind(name, front, script, connections or self.options.connections, self.upstream(), store))

    def add(self, case):
        self.cases.append(case)
        return case

    def target(self, *arguments, **named):
        self.targets.append(Target(*arguments, **named))


def plain(bench):
    """Requests without a key."""
    bench.load("nginx, bare", bench.nginx("bare", BARE), ["get", "/plain"])
    same_work = bench.load("nginx, the same work", bench.nginx("same-work", SAME_WORK), ["get", "/plain"])
    proxy = bench.load("pass-through", bench.on_sqlite(), ["get", "/plain"])
    bench.target("pass-through: proxy CPU", proxy, "front", same_work, 1.0)


def postgres(bench):
    """First seen, durable in Postgres, and in a storm of duplicates."""
    relay = bench.load("nginx, bare, the same POST", bench.nginx("bare", BARE), ["first", "r{}"])
    naive = bench.add(PgBench("pgbench, claim and complete", bench.cluster(), CLAIM_AND_COMPLETE, bench.options.connections))
    first = bench.load("first seen, PostgreSQL", bench.on_postgres(), ["first", "r{}"], bench.cluster())
    storm = bench.load("duplicate storm, PostgreSQL", bench.on_postgres(), ["storm", "s{}"], bench.cluster(), kind=Storm)
    bench.target("first seen: requests/s", first, "rate", naive, 4, at_least=True)
    bench.target("first seen: Postgres CPU", first, "store", naive, 0.1)
    bench.target("first seen: proxy CPU", first, "front", relay, 2.0)
    bench.target("duplicate storm: requests/s", storm, "rate", first, 1, at_least=True)


def replay(bench):
    """From memory, and from Postgres."""
    hit = bench.load("nginx, cache hit", bench.nginx("cache", CACHE), ["spread", "/kept", HOT_KEYS])
    hot_front = bench.on_postgres()
    hot_front.record_keys("hot", HOT_KEYS)
    hot = bench.load("replay, hot", hot_front, ["replay", "hot", HOT_KEYS], bench.cluster())
    read = bench.add(PgBench("pgbench, one row by key", bench.cluster(), READ, bench.options.connections))
    cold_front = bench.front("cold", {"url": bench.cluster().new_database(), "cache": {"size": 0}})
    cold_front.record_keys("cold", COLD_KEYS)
    cold = bench.load("replay, cold", cold_front, ["replay", "cold", COLD_KEYS], bench.cluster())
    bench.target("replay, hot: proxy CPU", hot, "front", hit, 0.85)
    bench.target("replay, cold: Postgres CPU", cold, "store", read, 0.333)


def alone(bench):
    """One client, so nothing can be batched."""
    relay = bench.load("pass-through, one client", bench.on_postgres(), ["get", "/plain"], connections=1)
    commits = bench.add(PgBench("pgbench, claim and complete, one client", bench.cluster(), CLAIM_AND_COMPLETE, 1))
    first = bench.load("first seen, PostgreSQL, one client", bench.on_postgres(), ["first", "a{}"], bench.cluster(), connections=1)
    bench.target("one client: median latency", first, "p50", commits, 1.2, plus=relay)


def sqlite(bench):
    """The embedded store, whose CPU is part of the proxy's."""
    naive = bench.add(SqliteNaive("SQLite, claim and complete, one writer", bench.directory))
    front = bench.on_sqlite()
    front.record_keys("kept", HOT_KEYS)
    first = bench.load("first seen, SQLite", front, ["first", "q{}"])
    bench.load("replay, SQLite", front, ["replay", "kept", HOT_KEYS])
    bench.target("first seen, SQLite: requests/s", first, "rate", naive, 10, at_least=True)


def measure(options, bench):
    for group in GROUPS:
        if group in options.only:
            globals()[group](bench)
    for number in range(options.rounds):
        for case in bench.cases:
            case.run(options.seconds, number)
            print(f"round {number + 1}/{options.rounds}: {case.name}: {case.runs[-1]['rate']:.0f} requests/s", file=sys.stderr)
    print_cases(bench.cases)
    print_targets(bench.targets)


def parse():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=os.environ.get("ONCEGATE_BIN"), help="the program (default: $ONCEGATE_BIN)")
    parser.add_argument("--seconds", type=int, default=5, help="of each run")
    parser.add_argument("--rounds", type=int, default=5, help="of all cases in turn")
    parser.add_argument("--connections", type=int, default=64, help="kept alive by the load generators")
    parser.add_argument("--only", nargs="+", choices=GROUPS, default=GROUPS, help="some of the cases")
    parser.add_argument("--threads", type=int, default=1, help="of the proxy; nginx has one worker")
    parser.add_argument("--size", action="store_true", help="instead: the same load with few records and with many")
    parser.add_argument("--records", type=int, default=10_000_000, help="with --size: how many are many")
    parser.add_argument("--minutes", type=float, default=10, help="with --size: of load, for each of the two")
    options = parser.parse_args()
    missing = [program for program in ("nginx", "wrk", "pgbench") if not shutil.which(program, path=os.environ["PATH"] + ":/usr/sbin")]
    if missing or not options.binary:
        parser.error(f"needs {' and '.join(missing) or '--binary'}")
    os.environ["ONCEGATE_BIN"] = os.path.abspath(options.binary)
    return options


def main():
    options = parse()
    directory = tempfile.mkdtemp(prefix="oncegate-bench-")
    bench = Bench(options, directory)
    try:
        if options.size:
            size.measure(options, bench.upstream(), directory)
        else:
            measure(options, bench)
    finally:
        bench.close()
        shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
