"""Compares the costs of large configurations, stores and inputs with those of their jobs. See tests/bench/README.md."""

import argparse
import contextlib
import json
import os
import sqlite3
import ssl
import subprocess
import sys
import tempfile
import time
from concurrent.futures import ThreadPoolExecutor

from tests.bench import parsers
from tests.bench.cpu import children_cpu_seconds, process_cpu_seconds
from tests.bench.delay import Delay
from tests.bench.report import Figure, Invariant, missed_limits, print_figures
from tests.bench.shared_database import Servers
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import Connection
from tests.harness.http import SocketReader, request_bytes, response_bytes
from tests.harness.key_updates import connect_with_key_updates
from tests.harness.ports import free_port
from tests.harness.postgres import psql
from tests.harness.proxy import Oncegate, run_command
from tests.harness.upstream import CLOSE, RecordingUpstream
from tests.harness.waiting import let_time_pass, wait_until

DISTANCE_SECONDS = 0.002
PATIENCE_SECONDS = 900


class Setup(contextlib.ExitStack):
    """A directory, and the processes that end with the `with` block."""

    def __init__(self, options):
        super().__init__()
        self.options = options
        self.directory = self.enter_context(tempfile.TemporaryDirectory(prefix="oncegate-bench-"))

    def scaled(self, count):
        return max(2, round(count * self.options.scale))

    def config(self, routes, url=None, port=1, **server):
        return {"server": {"threads": 1, **server}, "store": {"url": url or f"sqlite:{self.directory}/bench.db"},
                "upstreams": {"app": {"servers": [f"http://127.0.0.1:{port}"]}}, "routes": routes}

    def start(self, config, **settings):
        proxy = Oncegate(self.directory, config, f"proxy-{free_port()}", out_path=os.devnull, **settings)
        self.callback(proxy.start("spawned").kill)
        wait_until(lambda: not proxy.running() or proxy._health_check_passes("ready"), "a start",
                   PATIENCE_SECONDS, 0.05)
        return proxy.wait_for_start("ready")

    def command_cpu(self, command, routes, *arguments):
        """Returns the lowest CPU time of three runs of a command on a file with `routes`."""
        path, times = f"{self.directory}/command.yaml", []
        with open(path, "w", encoding="ascii") as file:
            json.dump(self.config(routes, listeners=[{"bind": "127.0.0.1:1"}]), file)
        for _ in range(3):
            before = children_cpu_seconds()
            run_command(command, "-c", path, *arguments, seconds=PATIENCE_SECONDS).check_returncode()
            times.append(children_cpu_seconds() - before)
        return min(times)


def route(name, path, host=None, **policy):
    return {"name": name, "match": {"path": path, **({"host": host} if host else {})}, "upstream": "app",
            **({"idempotency": policy} if policy else {})}


def cpu_of(proxy, action):
    before = process_cpu_seconds(proxy.process.pid)
    action()
    return process_cpu_seconds(proxy.process.pid) - before


def seconds_of(action):
    start = time.monotonic()
    action()
    return time.monotonic() - start


def tls(setup):
    authority = CertificateAuthority(setup.directory)
    certificate, private_key = authority.issue("server", "IP:127.0.0.1")
    port, environment = free_port(), {"OPENSSL_CONF": os.devnull}
    listener = {"bind": f"127.0.0.1:{port}", "tls": {"certificate": certificate, "private_key": private_key}}
    upstream = RecordingUpstream(response_bytes(200))
    setup.callback(upstream.stop)
    config = setup.config([route("only", "/only")], port=upstream.port, listeners=[listener])
    proxy = setup.start(config, environment=environment)

    def handshake(group):
        command = ["openssl", "s_client", "-connect", f"127.0.0.1:{port}", "-tls1_3", "-groups", group]
        return min(cpu_of(proxy, lambda: subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True,
                                                        env={**os.environ, **environment}, check=False))
                   for _ in range(3))

    usual = handshake("X25519")
    for group in ("P-521", "ffdhe3072", "ffdhe8192"):
        yield Figure(f"CPU time of a handshake with {group} / X25519", handshake(group) / usual, at_most=20)

    sock, records = connect_with_key_updates(port, setup.scaled(100_000), request_bytes("GET", "/only"))
    with sock, proxy.connect() as other, ThreadPoolExecutor(1) as pool:
        sent, stalls = pool.submit(sock.sendall, records), []
        start = process_cpu_seconds(proxy.process.pid)
        while not stalls or not (sent.done() and upstream.hits()):
            stalls.append(cpu_of(proxy, lambda: other.request("GET", "/")))
    yield Figure("key updates: longest CPU time during another client's request, ms", max(stalls) * 1000)
    yield Figure("key updates: that time / the total",
                 max(stalls) / (process_cpu_seconds(proxy.process.pid) - start), at_most=0.1)

    upload = request_bytes("POST", "/only", body=bytes(setup.scaled(8_000_000)))
    context = ssl.create_default_context(cafile=authority.certificate)

    def send(connection):
        connection.send(upload)
        assert connection.receive().status == 200

    with proxy.connect() as plain, Connection(port) as encrypted:
        encrypted.sock = context.wrap_socket(encrypted.sock, server_hostname="127.0.0.1")
        encrypted.input = SocketReader(encrypted.sock)
        costs = [min(cpu_of(proxy, lambda each=each: send(each)) for _ in range(5)) for each in (encrypted, plain)]
    yield Figure("CPU time of an upload with TLS / without", costs[0] / costs[1])


def key(setup):
    proxy = setup.start(parsers.configuration(setup.directory, 1))
    requests = [parsers.body_request("json", pattern, parsers.BODY_BYTES) for pattern in ",a"]
    commas, letters = (min(parsers.cost(proxy, request) for _ in range(5)) for request in requests)
    yield Figure("CPU time of a key of a million commas / letters", commas / letters, at_most=2)


def reload(setup):
    for count in map(setup.scaled, (500, 5000)):
        routes = [route(f"r{n}", f"/v1/r{n}", scope=["route"], ttl="1h") for n in range(count)]
        config = setup.config(routes, f"sqlite:{setup.directory}/{count}.db")
        proxy = setup.start(config)
        first = process_cpu_seconds(proxy.process.pid)
        routes[0]["idempotency"]["ttl"] = "2h"
        proxy._write_config()
        with ThreadPoolExecutor(1) as pool:
            result, silences = pool.submit(run_command, "reload", "--pid", proxy.process.pid, "-c", proxy.config_path,
                                           seconds=PATIENCE_SECONDS), [0]
            while not result.done():
                silences.append(cpu_of(proxy, lambda proxy=proxy: proxy.admin("/healthz")))
                let_time_pass(0.01, "frequent health checks would add to the CPU time of the reload")
        yield Invariant(f"{count} routes: exit code of reload", result.result().returncode, at_most=0)
        yield Figure(f"{count} routes: CPU time of a first start, ms", first * 1000)
        yield Figure(f"{count} routes: reload / first start",
                     process_cpu_seconds(proxy.process.pid) / first - 1, at_most=3)
        yield Figure(f"{count} routes: longest health check / first start", max(silences) / first, at_most=1)
        proxy.kill()
        yield Figure(f"{count} routes: restart / first start",
                     process_cpu_seconds(setup.start(config).process.pid) / first, at_most=3)


def check(setup):
    hosts, own = [f"t{n}.example" for n in range(setup.scaled(200))], {"scope": ["route"]}
    shapes = {"/pay and the rest": [("/pay", own), ("/**", {})],
              "/public and the rest": [("/public/**", {}), ("/**", own)],
              "two policies": [("/pay", own), ("/**", own)]}
    for name, shape in shapes.items():
        routes = [route(f"r{n}-{part}", path, host, **policy)
                  for n, host in enumerate(hosts) for part, (path, policy) in enumerate(shape)]
        yield Figure(f"{len(hosts)} hosts with {name}: check / loading",
                     setup.command_cpu("check", routes) / setup.command_cpu("explain", routes, "GET", "/"), at_most=10)
    count = setup.scaled(3000)
    default, explicit = (setup.command_cpu("check", [route(f"r{n}", f"/v1/r{n}", **policy) for n in range(count)])
                         for policy in ({"ttl": "1h"}, own))
    yield Figure(f"{count} routes: check with the default scope / an explicit one", default / explicit, at_most=2)


def search(setup):
    """The store has one record for each 100 ms, all of another route than the one whose scope changes."""
    count = setup.scaled(2_000_000)
    routes = [route("busy", "/busy", scope=["route"]), route("unused", "/unused", scope=["route"])]
    proxy = setup.start(setup.config(routes))
    proxy.kill()
    with contextlib.closing(sqlite3.connect(f"{setup.directory}/bench.db")) as database, database:
        database.execute("""WITH RECURSIVE numbers (n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM numbers WHERE n < ?1)
            INSERT INTO records (id, route, state, owner, fingerprint, created_ms, lease_until_ms, expires_ms, ttl_ms,
                                 tombstone_ms)
            SELECT CAST(printf('%032d', n) AS BLOB), 'busy', 'not_replayable', zeroblob(16), zeroblob(32),
                   ?2 - 100 * (?1 - n), 0, ?2 + 3600000, 3600000, 0 FROM numbers""", (count, int(time.time() * 1000)))
    proxy = setup.start(setup.config(routes))

    def listing(*period):
        return cpu_of(proxy, lambda: run_command("keys", "list", "--route", "unused", *period, "--admin",
                                                 f"http://127.0.0.1:{proxy.admin_port}",
                                                 seconds=PATIENCE_SECONDS).check_returncode())

    whole, middle = listing(), count // 20
    yield Figure(f"{count} records: CPU time of a search of all, ms", whole * 1000)
    yield Figure("search of the last minute / all", listing("--since", "1m") / whole, at_most=0.1)
    yield Figure("search of an earlier minute / all",
                 listing("--since", f"{middle + 60}s", "--until", f"{middle}s") / whole, at_most=0.1)
    routes[1]["idempotency"]["scope"] = ["route", "host"]
    results = []
    yield Figure("change of an unused scope / search of all",
                 cpu_of(proxy, lambda: results.append(proxy.run_reload(setup.config(routes)))) / whole, at_most=2)
    yield Invariant("exit code of that reload", results[0].returncode, at_most=0)


def bulk(setup):
    """The commands wait for round trips, so these figures are elapsed times."""
    cluster = setup.enter_context(Servers()).cluster
    delay, upstream = Delay(cluster.server.port, DISTANCE_SECONDS), RecordingUpstream(CLOSE)
    setup.callback(delay.stop)
    setup.callback(upstream.stop)
    routes = [route("pay", "/pay", scope=["route"]),
              route("events", "/events", scope=["route"], delivery="async", completer={"backoff": "1h..1h"})]
    for count in map(setup.scaled, (200, 2000)):
        url = cluster.new_database()
        distant_url = url.replace(f":{cluster.server.port}/", f":{delay.port}/")
        proxy = setup.start(setup.config(routes, distant_url, upstream.port))
        for target in ("/pay", "/events"):
            proxy.post("key", target=target)
        wait_until(lambda url=url: psql(url, "SELECT count(*) FROM oncegate.records WHERE state = 'unknown'") == "2",
                   "both attempts have failed")
        psql(url, "SET search_path = oncegate", "CREATE TABLE model_records AS TABLE records",
             "CREATE TABLE model_requests AS TABLE requests")
        yield from bulk_figures(proxy, url, count)


def bulk_figures(proxy, url, count):
    def fill(name):
        """Replaces the records with `count` copies of the one that the route `name` has created."""
        psql(url, "SET search_path = oncegate", "DELETE FROM records", "DELETE FROM requests",
             f"""INSERT INTO records SELECT copy.* FROM model_records m, generate_series(1, {count}) n,
                 sha256(int8send(n)) AS hash, jsonb_populate_record(m, jsonb_build_object(
                     'id', short_id(hash), 'full_id', hash)) copy WHERE m.route = '{name}'""",
             """INSERT INTO requests SELECT copy.* FROM model_requests m, records r,
                jsonb_populate_record(m, jsonb_build_object('id', r.id)) copy WHERE r.route = 'events'""")

    def keys(*arguments):
        result = run_command("keys", *arguments, "--json", "--admin", f"http://127.0.0.1:{proxy.admin_port}",
                             seconds=PATIENCE_SECONDS)
        return json.loads(result.stdout or sys.exit(result.stderr))

    def confirmed(*arguments):
        confirmation, results = keys(*arguments, "--dry-run")["confirm"], []
        seconds = seconds_of(lambda: results.append(keys(*arguments, "--reason", "test", "--confirm", confirmation)))
        return seconds, count - results[0]["changed"]

    fill("pay")
    summaries = []
    summary = seconds_of(lambda: summaries.append(proxy.admin_request("GET", "/v1/incidents").json()))
    found = seconds_of(lambda: keys("list", "--route", "pay", "--path", "/none"))
    listed = seconds_of(lambda: keys("release", "--route", "pay", "--dry-run"))
    preview = seconds_of(lambda: keys("erase", "--route", "pay", "--all", "--dry-run"))
    erasure = seconds_of(lambda: keys("erase", "--route", "pay", "--all", "--reason", "test"))
    yield Invariant(f"{count} records: left after the erasure", int(psql(url, "SELECT count(*) FROM oncegate.records")),
                    at_most=0)
    fill("pay")
    release, unreleased = confirmed("release", "--route", "pay")
    fill("events")
    redelivery, unqueued = confirmed("redeliver", "--route", "events", "--allow-duplicate")
    yield Figure(f"{count} records: erasure, ms", erasure * 1000)
    for name, seconds in (("erase --dry-run", preview), ("search without a match", found),
                          ("release --dry-run", listed), ("summary of incidents", summary),
                          ("release", release), ("redelivery", redelivery)):
        yield Figure(f"{count} records: {name} / erasure", seconds / erasure, at_most=10)
    yield Figure(f"{count} records: missing from the summary",
                 count - sum(incident["count"] for incident in summaries[0]["incidents"]), at_most=0)
    yield Invariant(f"{count} records: not released or redelivered", unreleased + unqueued, at_most=0)
    proxy.kill()


def resolve(setup):
    """The blocked records are the newest, so that each completed one checks the export. The figures are elapsed times,
    because the work is divided between the command, the proxy and the database."""
    completed, blocked = setup.scaled(100_000), setup.scaled(2000)
    total = completed + blocked
    url, upstream = setup.enter_context(Servers()).cluster.new_database(), RecordingUpstream()
    setup.callback(upstream.stop)
    routes = [route("pay", "/pay", scope=["route"], record={"labels": {"order": "json:/order"}})]
    proxy = setup.start(setup.config(routes, url, upstream.port))
    upstream.respond_once(CLOSE)
    for name in ("blocked", "completed"):
        proxy.post(name, b'{"order":"ORDER"}')
    psql(url, "SET search_path = oncegate", "CREATE TABLE model_records AS TABLE records",
         "CREATE TABLE model_responses AS TABLE responses", "DELETE FROM records", "DELETE FROM responses")

    def add_copies(state, first, last):
        psql(url, "SET search_path = oncegate",
             f"""INSERT INTO records SELECT copy.* FROM model_records m, generate_series({first}, {last}) n,
                 sha256(int8send(n)) AS hash, jsonb_populate_record(m, jsonb_build_object(
                     'id', short_id(hash), 'full_id', hash,
                     'created_ms', (SELECT min(created_ms) FROM model_records) - 5 * ({total} - n),
                     'summary', decode(replace(encode(m.summary, 'escape'), 'ORDER', n::text), 'escape'))) copy
                 WHERE m.state = '{state}'""", "VACUUM ANALYZE records")

    add_copies("completed", 1, completed)
    psql(url, "SET search_path = oncegate", """INSERT INTO responses SELECT copy.* FROM model_responses m, records r,
         jsonb_populate_record(m, jsonb_build_object('id', r.id, 'created_ms', r.created_ms)) copy""",
         "VACUUM ANALYZE responses")
    path = f"{setup.directory}/paid.jsonl"
    newest_ms = int(psql(url, "SELECT min(created_ms) FROM oncegate.model_records"))
    lines = ({"match": n, "time": newest_ms - 5 * (total - n), "exported": time.time(), "status": 201,
              "json": {"id": n}} for n in range(1, total + 1))
    with open(path, "w", encoding="ascii") as file:
        file.writelines(json.dumps(line) + "\n" for line in lines)

    def keys(*arguments):
        """Returns the elapsed time and the result of a command."""
        start = time.monotonic()
        result = run_command("keys", *arguments, "--route", "pay", "--since", "23h", "--json", "--admin",
                             f"http://127.0.0.1:{proxy.admin_port}", seconds=PATIENCE_SECONDS)
        return time.monotonic() - start, json.loads(result.stdout or sys.exit(result.stderr))

    def confirmed(*arguments):
        return keys(*arguments, "--reason", "test", "--confirm", keys(*arguments, "--dry-run")[1]["confirm"])

    add_copies("unknown", completed + 1, total)
    keys("list", "--limit", total)  # The first listing would also pay for filling the database's cache.
    listing, listed = keys("list", "--limit", total)
    release, released = confirmed("release")
    add_copies("unknown", completed + 1, total)
    resolution, resolved = confirmed("resolve", "--from", path, "--by", "order")
    yield Invariant("records that were not listed, released, checked or resolved",
                    total - len(listed["records"]) + completed - resolved["checked"]
                    + 2 * blocked - released["changed"] - resolved["changed"], at_most=0)
    yield Figure(f"listing of {total} records, ms", listing * 1000)
    yield Figure(f"release of {blocked} records, ms", release * 1000)
    yield Figure("resolution from an export / listing and release", resolution / (listing + release), at_most=2)


CASES = {case.__name__: case for case in (tls, key, reload, check, search, bulk, resolve)}


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath, help="path to oncegate")
    parser.add_argument("--only", nargs="+", choices=CASES, default=CASES, help="cases to run")
    parser.add_argument("--scale", type=float, default=1, help="factor for all sizes")
    parser.add_argument("--smoke", action="store_true", help="use small sizes, and do not fail because of a cost")
    options, missed = parser.parse_args(), []
    options.scale = 0.02 if options.smoke else options.scale
    os.environ["ONCEGATE_BIN"] = options.binary
    for name in options.only:
        with Setup(options) as setup:
            figures = list(CASES[name](setup))
        print_figures(name, ["result"], [figures])
        missed += [f"{name}: {figure.name}" for figure in missed_limits(figures, options.smoke)]
    if missed:
        sys.exit("\nMissed limits:\n" + "\n".join(missed))


if __name__ == "__main__":
    main()
