"""Compares the cost of a request in Oncegate with nginx, PostgreSQL and SQLite. See tests/bench/README.md."""

import argparse
import os
import shutil
import sys
import tempfile

from tests.bench import size
from tests.bench.baselines import PgBench, SqliteNaive
from tests.bench.cases import Http2Load, Identified, Load, Recorded, Storm
from tests.bench.cluster import CLAIM_AND_COMPLETE, READ, Cluster
from tests.bench.nginx import BARE, CACHE, SAME_WORK, SAME_WORK_TO_HTTP2, UPSTREAM, UPSTREAM_WITH_USER, Nginx, with_http2
from tests.bench.proxies import Proxy
from tests.bench.report import Target, print_cases, print_targets
from tests.bench.workloads import Guarded, OpaqueToken
from tests.harness.certificates import CertificateAuthority

HOT_KEYS = 200
COLD_KEYS = 2_000
GROUPS = ("cpu", "http2", "postgres", "replay", "single", "sqlite", "handoff", "guards", "lookup")


class Bench:
    """Holds the cases, targets and servers of a run. Servers start on first use and stop in close()."""

    def __init__(self, options, directory):
        self.options, self.directory = options, directory
        self._cleanups = []
        self._servers = {}
        self.cases, self.targets = [], []

    def close(self):
        for stop in reversed(self._cleanups):
            stop()

    def _get_or_start(self, name, make, stop_method="stop"):
        if name not in self._servers:
            server = self._servers[name] = make()
            self._cleanups.append(getattr(server, stop_method))
        return self._servers[name]

    def upstream(self):
        return self._get_or_start("upstream", lambda: Nginx(self.directory, "upstream"))

    def nginx(self, name, template, upstream=None):
        upstream = upstream or self.upstream()
        return self._get_or_start(name, lambda: Nginx(self.directory, name, upstream.port, template))

    def cluster(self):
        return self._get_or_start("cluster", lambda: Cluster(self.directory), "remove")

    def proxy(self, name, store, upstream=None, **settings):
        upstream = upstream or self.upstream()
        return self._get_or_start(
            name, lambda: Proxy(self.directory, upstream, name, store, self.options.threads, **settings))

    def on_sqlite(self):
        return self.proxy("sqlite", {"url": f"sqlite:{self.directory}/bench.db"})

    def on_postgres(self, mode="auto"):
        """Returns the proxy with the handoff mode `mode`. Each mode has its own database."""
        return self._servers.get(mode) or self.proxy(mode, {"url": self.cluster().new_database()}, handoff=mode)

    def first_seen(self, clients, mode="auto"):
        """Returns the case for new keys on PostgreSQL. Groups that pass the same arguments share one case."""
        name = f"first seen, PostgreSQL, {count(clients)}, handoff {mode}"
        existing = next((case for case in self.cases if case.name == name), None)
        script = ["first", f"c{clients}r{{}}"]
        return existing or self.load(name, self.on_postgres(mode), script, self.cluster(), clients, Recorded)

    def load(self, name, proxy, script, store=None, connections=None, kind=Load):
        return self.add(kind(name, proxy, script, connections or self.options.connections, self.upstream(), store))

    def add(self, case):
        self.cases.append(case)
        return case

    def target(self, *arguments, **kwargs):
        self.targets.append(Target(*arguments, **kwargs))


def count(clients):
    return "one client" if clients == 1 else f"{clients} clients"


def cpu(bench):
    """Adds the three main cases, each directly after its nginx baseline."""
    same_work = bench.load("nginx, the same work", bench.nginx("same-work", SAME_WORK), ["post", "/plain"])
    plain = bench.load("pass-through", bench.on_sqlite(), ["post", "/plain"])
    bench.target("pass-through: proxy CPU", plain, "proxy", same_work, 1.0, goal=0.85)
    bare = bench.load("nginx, bare, the same POST", bench.nginx("bare", BARE), ["first", "r{}"])
    bench.target("first seen: proxy CPU", bench.first_seen(bench.options.connections), "proxy", bare, 2.8, goal=2.0)
    hit = bench.load("nginx, cache hit", bench.nginx("cache", CACHE), ["spread", "/cached", HOT_KEYS])
    bench.on_postgres().record_keys("hot", HOT_KEYS)
    hot = bench.load("replay, hot", bench.on_postgres(), ["replay", "hot", HOT_KEYS], bench.cluster())
    bench.target("replay, hot: proxy CPU", hot, "proxy", hit, 0.85, goal=0.6)


def http2(bench):
    """Adds the pass-through cases with HTTP/2 clients."""
    certificate = CertificateAuthority(bench.directory).issue("server", "IP:127.0.0.1")
    upstreams = {"http1": (bench.upstream(), SAME_WORK),
                 "http2": (bench.nginx("http2-upstream", with_http2(UPSTREAM)), SAME_WORK_TO_HTTP2)}
    for title, tls, protocol in (("HTTP/2 to HTTP/1.1", None, "http1"),
                                 ("HTTP/2 with TLS to HTTP/1.1", certificate, "http1"),
                                 ("HTTP/2 to HTTP/2", None, "http2")):
        (upstream, template), scheme = upstreams[protocol], "https" if tls else "http"
        name, load = f"{scheme}-to-{protocol}", ((scheme, "/plain"), bench.options.connections, upstream)
        nginx = bench.nginx(f"nginx-{name}", with_http2(template, tls), upstream)
        proxy = bench.proxy(name, {"url": f"sqlite:{bench.directory}/{name}.db"}, upstream, protocol=protocol, tls=tls)
        baseline = bench.add(Http2Load(f"nginx, the same work, {title}", nginx, *load))
        case = bench.add(Http2Load(f"pass-through, {title}", proxy, *load))
        bench.target(f"{title}: proxy CPU", case, "proxy", baseline, 1.1, goal=0.9)


def postgres(bench):
    """Adds the cases for new keys and concurrent duplicates on PostgreSQL."""
    clients = bench.options.connections
    naive = bench.add(PgBench("pgbench, claim and complete", bench.cluster(), CLAIM_AND_COMPLETE, clients))
    first = bench.first_seen(clients)
    storm = bench.load("duplicate storm, PostgreSQL", bench.on_postgres(), ["storm", "s{}"], bench.cluster(), kind=Storm)
    bench.target(f"{count(clients)}: PostgreSQL CPU", first, "store", naive, 0.2)
    bench.target("duplicate storm: requests/s", storm, "rate", first, 1, at_least=True)


def replay(bench):
    """Adds the case for replays from PostgreSQL."""
    read = bench.add(PgBench("pgbench, one row by key", bench.cluster(), READ, bench.options.connections))
    cold_proxy = bench.proxy("cold", {"url": bench.cluster().new_database(), "cache": {"size": 0}})
    cold_proxy.record_keys("cold", COLD_KEYS)
    cold = bench.load("replay, cold", cold_proxy, ["replay", "cold", COLD_KEYS], bench.cluster())
    bench.target("replay, cold: PostgreSQL CPU", cold, "store", read, 0.333)


def single(bench):
    """Adds the single-client cases, which cannot benefit from batching."""
    commits = bench.add(PgBench("pgbench, claim and complete, one client", bench.cluster(), CLAIM_AND_COMPLETE, 1))
    first = bench.first_seen(1)
    bench.target("one client: PostgreSQL CPU", first, "store", commits, 1.3)


def sqlite(bench):
    """Adds the SQLite cases. The proxy's CPU time includes that of SQLite."""
    naive = bench.add(SqliteNaive("SQLite, claim and complete, one writer", bench.directory))
    proxy = bench.on_sqlite()
    proxy.record_keys("cached", HOT_KEYS)
    first = bench.load("first seen, SQLite", proxy, ["first", "q{}"])
    bench.load("replay, SQLite", proxy, ["replay", "cached", HOT_KEYS])
    bench.target("first seen, SQLite: requests/s", first, "rate", naive, 10, at_least=True)


def handoff(bench):
    """Adds first-seen keys with each explicit handoff mode."""
    for mode in ("reuse", "confirm", "fresh"):
        bench.first_seen(bench.options.connections, mode)
        bench.first_seen(1, mode)


def guards(bench):
    """Adds new keys that need a guard, and the same requests with a policy that switches guards off."""
    workload, cases = Guarded(), []
    for identity in ("unknown", "static_token"):
        proxy = bench.proxy(identity, {"url": bench.cluster().new_database()}, workload=workload,
                            policy={"credentials": {"identity": identity}})
        cases.append(bench.add(Recorded(f"opaque token, identity {identity}", proxy, ["first", "g{}"],
                                        bench.options.connections, bench.upstream(), bench.cluster(), workload)))
    bench.target("new key with a guard: requests/s", cases[0], "rate", cases[1], 0.6, at_least=True, goal=0.85)


def lookup(bench):
    """Adds new keys without an identity lookup, with a cached user, and with a new token in every request."""
    workload, upstream, cases = OpaqueToken(), bench.nginx("upstream-with-user", UPSTREAM_WITH_USER), []
    policy = {"credentials": {"identity": {"get": "/me", "id": "json:/id"}}}
    for name, kind, mode, settings in (("no lookup", Recorded, "first", None),
                                       ("cached user", Identified, "first", policy),
                                       ("new token", Identified, "new_token", policy)):
        proxy = bench.proxy(name.replace(" ", "-"), {"url": bench.cluster().new_database()}, upstream,
                            workload=workload, policy=settings)
        cases.append(bench.add(kind(f"identity, {name}", proxy, [mode, "l{}"], bench.options.connections, upstream,
                                    bench.cluster(), workload)))
    bench.target("cached user: requests/s", cases[1], "rate", cases[0], 0.95, at_least=True)


def measure(options, bench):
    for group in GROUPS:
        if group in options.only:
            globals()[group](bench)
    for round_index in range(options.rounds):
        for case in bench.cases:
            case.run(options.seconds, round_index)
            print(f"round {round_index + 1}/{options.rounds}: {case.name}: {case.runs[-1]['rate']:.0f} requests/s", file=sys.stderr)
    print_cases(bench.cases)
    print_targets(bench.targets)


def select_groups(parser, requested):
    """Returns the groups to run. A group that cannot run is an error if it was requested, and is skipped otherwise."""
    unavailable = {}
    if not shutil.which("h2load"):
        unavailable["http2"] = "the http2 group requires the package nghttp2-client"
    for group, reason in unavailable.items():
        if not requested:
            print(f"SKIPPED: {reason}", file=sys.stderr)
        elif group in requested:
            parser.error(reason)
    return requested or [group for group in GROUPS if group not in unavailable]


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--binary", default=os.environ.get("ONCEGATE_BIN"), help="path to oncegate (default: $ONCEGATE_BIN)")
    parser.add_argument("--seconds", type=int, default=5, help="duration of each run")
    parser.add_argument("--rounds", type=int, default=5, help="number of times to run each case")
    parser.add_argument("--connections", type=int, default=64, help="number of persistent client connections")
    parser.add_argument("--only", nargs="+", choices=GROUPS, help="groups of cases to run")
    parser.add_argument("--threads", type=int, default=1, help="number of Oncegate threads; nginx uses one worker")
    parser.add_argument("--size", action="store_true", help="run the database size benchmark instead")
    parser.add_argument("--records", type=int, default=10_000_000, help="with --size: records in the large database")
    parser.add_argument("--minutes", type=float, default=10, help="with --size: duration of the load on each database")
    parser.add_argument("--smoke", action="store_true", help="run each case briefly, to test this script")
    options = parser.parse_args()
    if options.smoke:
        options.seconds, options.rounds, options.connections = 1, 1, 8
        Load.repeats_empty_rounds = True
    missing = [program for program in ("nginx", "wrk", "pgbench") if not shutil.which(program, path=os.environ["PATH"] + ":/usr/sbin")]
    if missing or not options.binary:
        parser.error(f"missing {' and '.join(missing) or '--binary'}")
    options.skips_groups = False
    if not options.size:
        requested = options.only
        options.only = select_groups(parser, requested)
        options.skips_groups = len(options.only) < len(requested or GROUPS)
    os.environ["ONCEGATE_BIN"] = os.path.abspath(options.binary)
    return options


def main():
    options = parse_options()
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
    return 77 if options.skips_groups else 0  # run_script() reports status 77 as a skip.


if __name__ == "__main__":
    sys.exit(main())
