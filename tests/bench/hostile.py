"""Measures what a hostile client costs the proxy and a well-behaved client. See tests/bench/README.md."""

import argparse
import collections
import concurrent.futures
import contextlib
import dataclasses
import functools
import glob
import gzip
import itertools
import json
import math
import multiprocessing
import os
import queue
import resource
import sys
import tempfile
import time
from collections.abc import Callable

from tests.bench.attackers import ADDRESS, MAX_STREAMS, Attacker, Http1, Http2, attack
from tests.bench.cpu import cpu_seconds
from tests.bench.nginx import Nginx
from tests.bench.report import Figure, print_figures, progress
from tests.harness.cases import merge_config
from tests.harness.client import Connection, keyed
from tests.harness.frames import encode, repeated_field, request_fields
from tests.harness.http import ProtocolError, request_bytes
from tests.harness.programs import ConfiguredServer, find_program
from tests.harness.proxy import Oncegate, run_command

KIB, MIB = 1 << 10, 1 << 20
BUDGET = 256 * MIB
SIDECAR_LIMITS = {"server": {"limits": {"request_body": "16MiB", "connections": 1000, "in_flight": 1000}}}
TIMEOUT_SECONDS = 30
THREADS = max(1, len(os.sched_getaffinity(0)) // 2)  # The other cores run the attacker, the client and the upstream.

# nginx serves files only for GET, and error_page changes the method to that.
UPSTREAM = """large_client_header_buffers 4 128k; client_max_body_size 0;
  server {{ listen 127.0.0.1:{port} backlog=1024 sndbuf=64k; root {directory}; default_type application/json;
    location / {{ return 200 "{body}"; }}
    location /files/ {{ }}
    location = /pay/missing {{ error_page 404 /files/page; return 404; }}
    location = /pay/report {{ error_page 404 =200 /files/report; return 404; }} }}"""
FILES = {"page": 20 * KIB, "report": 250 * KIB, "download": 8 * MIB}

# The balancer has its own address, so that the trusted address is not also that of the well-behaved client.
BALANCER_ADDRESS = "127.0.0.3"
# HAProxy detects the preface of cleartext HTTP/2 on an HTTP/1.1 listener.
BALANCER = """global
  nbthread 1
  maxconn {maxconn}
  tune.h2.max-concurrent-streams {streams}
listen oncegate
  mode http
  bind 127.0.0.1:{port}
  option forwardfor
  timeout connect 2s
  timeout client 90s
  timeout server 90s
  server oncegate 127.0.0.1:{proxy} source {source}
"""


# --- Attacks

KEYS = itertools.count()
KEY_MARK = b"#" * 12


def with_keys(template, keys=KEYS):
    """Returns a function that returns `template` with the next of `keys` in place of KEY_MARK."""
    before, _, after = template.partition(KEY_MARK)
    return lambda: b"%s%012d%s" % (before, next(keys), after)


def keyed_http1(target, body=b"", fields=(), length=None):
    """Returns an attacker that sends POST requests with new keys. It stalls if `length` exceeds the body."""
    head = with_keys(request_bytes("POST", target, keyed(KEY_MARK, [*fields, ("Content-Length", length or len(body))])))
    return lambda: Http1(lambda: [head(), body] if body else [head()], ends=length is None)


def keyed_block(target, keys=KEYS):
    return with_keys(encode(request_fields("POST", target, ("idempotency-key", KEY_MARK))), keys)


def cookie_blocks(value):
    """Returns the field blocks of a cookie of almost 64 KiB for the first request (True) and for later ones."""
    return {is_first: repeated_field("cookie", value, 16, not is_first) for is_first in (False, True)}


def large_heads(_):
    start, cookie = encode(request_fields()), encode([("cookie", "a=" + "b" * 3900)] * 16)
    return lambda: Http2(lambda _: start + cookie, reads=False)


def many_cookies(_):
    start, cookie = keyed_block("/pay"), cookie_blocks(";".join("a" * 1940))
    return lambda: Http2(lambda is_first: start() + cookie[is_first])


def stalled_streams(_):
    block = keyed_block("/pay")
    return lambda: Http2(lambda _: block(), ends=False)


def compressed_bodies(_):
    return keyed_http1("/pay", gzip.compress(b"[" + b"0," * (30 * MIB) + b"0]"), [("Content-Encoding", "gzip")])


def stored_errors(_):
    return keyed_http1("/pay/missing")


def partial_heads(_):
    head = request_bytes("GET", "/", [(f"X-{number}", "v" * KIB) for number in range(60)])[:60 * KIB]
    return lambda: Http1(lambda: [head])


def stalled_uploads(_):
    return keyed_http1("/pay", bytes(MIB - 2 * KIB), length=MIB - KIB)


def many_stalled_uploads(_):
    return keyed_http1("/pay", b'{"amount":', length=KIB)


def stalled_replays(target, records=None):
    """By default, each stream has its own record, because concurrent replays of one record share their memory."""
    keys = range(records or target.connections * MAX_STREAMS)
    request = with_keys(request_bytes("POST", "/pay/report", [("Idempotency-Key", KEY_MARK)], b""), iter(keys))
    with Connection(target.port, source=ADDRESS) as connection:
        for _ in keys:
            connection.send(request())
            if len((response := connection.receive()).body) != FILES["report"]:
                raise SystemExit(f"cannot record a response: {response}")
    block = keyed_block("/pay/report", itertools.cycle(keys))
    return lambda: Http2(lambda _: block(), reads=False)


def stalled_downloads(_):
    block = encode(request_fields("GET", "/files/download"))
    return lambda: Http2(lambda _: block, reads=False)


def pipelined_requests(_):
    request = [request_bytes("GET", "/")]
    return lambda: Http1(lambda: request, depth=256)


def multiplexed_requests(_):
    block = encode(request_fields())
    return lambda: Http2(lambda _: block)


def multiplexed_keys(_):
    block = keyed_block("/pay")
    return lambda: Http2(lambda _: block())


def multiplexed_uploads(_):
    block = keyed_block("/pay")
    return lambda: Http2(lambda _: block(), ends=False, uploads=True)


def wrong_signatures(_):
    fields = [("X-GitHub-Delivery", "1"), ("X-Hub-Signature-256", "sha256=" + "0" * 64)]
    return keyed_http1("/hook", bytes(60 * MIB), fields)


Target = collections.namedtuple("Target", "port connections")


@dataclasses.dataclass
class Attack:
    """`prepare(Target)` runs before the measurement, and returns a function that creates the Attacker for one
    connection. `settings` are sections of the configuration, and `storage` is the value of `store.max_size`."""

    prepare: Callable
    connections: int
    settings: dict = dataclasses.field(default_factory=dict)
    storage: str = "1GiB"


ATTACKS = {
    "large_heads": Attack(large_heads, 60, SIDECAR_LIMITS),
    "many_cookies": Attack(many_cookies, 2),
    "stalled_streams": Attack(stalled_streams, 8, SIDECAR_LIMITS),
    "compressed_bodies": Attack(compressed_bodies, 24),
    "stored_errors": Attack(stored_errors, 64, storage="128MiB"),
    "partial_heads": Attack(partial_heads, 6000),
    "idle_connections": Attack(lambda _: Attacker, 3000, SIDECAR_LIMITS),
    "stalled_uploads": Attack(stalled_uploads, 600),
    "many_stalled_uploads": Attack(many_stalled_uploads, 1500, SIDECAR_LIMITS),
    "stalled_replays": Attack(stalled_replays, 12),
    "shared_replays": Attack(functools.partial(stalled_replays, records=MAX_STREAMS), 16,
                             {"store": {"cache": {"size": 0}}}),
    "stalled_downloads": Attack(stalled_downloads, 16),
    "pipelined_requests": Attack(pipelined_requests, 256),
    "multiplexed_requests": Attack(multiplexed_requests, 32),
    "multiplexed_keys": Attack(multiplexed_keys, 32),
    "multiplexed_uploads": Attack(multiplexed_uploads, 20),
    "wrong_signatures": Attack(wrong_signatures, 16),
}


# --- The well-behaved client

GZIP_BODY = gzip.compress(b"{}")
GOOD_CONNECTIONS = 8  # The maximum for each kind of request.

# name -> (requests per second, whether the connection is reused, function from a number to a request)
GOOD_REQUESTS = {
    "keyed": (40, True, lambda n: ("POST", "/pay", keyed(f"keyed-{n}"), b'{"amount":100}')),
    "pass-through": (40, True, lambda n: ("GET", "/")),
    "gzip": (10, True, lambda n: ("POST", "/pay", keyed(f"gzip-{n}", [("Content-Encoding", "gzip")]), GZIP_BODY)),
    "new connection": (10, False, lambda n: ("GET", "/")),
}


def error_in(response):
    """Returns a description of the error in a response, or None."""
    if response is None:
        return "connection closed"
    if response.status != 200:
        return f"{response.status} {response.problem()}"
    return "not recorded" if response.get("Idempotency-Recorded") == "false" else None


def send_steadily(port, seconds, name):
    """Sends one kind of request at its rate. Returns the latencies in milliseconds and a description of each error.

    A latency starts when the request is due, so it includes any wait for one of the client's connections. A request
    that is still waiting after the run is not sent."""
    rate, reuses, request = GOOD_REQUESTS[name]
    latencies, errors, idle, start = [], [], queue.SimpleQueue(), time.monotonic()

    def exchange(number):
        try:
            connection = idle.get_nowait()
        except queue.Empty:
            connection = Connection(port, TIMEOUT_SECONDS)
        with contextlib.ExitStack() as stack:
            stack.enter_context(connection)
            if not (error := error_in(connection.request(*request(number)))) and reuses:
                stack.pop_all()
                idle.put(connection)
        return error

    def send(number):
        try:
            error = exchange(number) if time.monotonic() < start + seconds + 1 else None
        except (OSError, ProtocolError) as exception:
            error = type(exception).__name__
        latencies.append((time.monotonic() - start - number / rate) * 1000)
        if error:
            errors.append(f"{name} ({error})")

    with concurrent.futures.ThreadPoolExecutor(GOOD_CONNECTIONS) as threads:
        futures = []
        for number in range(math.ceil(rate * seconds)):
            time.sleep(max(0, start + number / rate - time.monotonic()))
            futures.append(threads.submit(send, number))
    for future in futures:
        future.result()
    return latencies, errors


def good_client(port, seconds):
    """Sends all kinds of requests concurrently. Returns {name: result of send_steadily()}."""
    with concurrent.futures.ThreadPoolExecutor(len(GOOD_REQUESTS)) as threads:
        return dict(zip(GOOD_REQUESTS, threads.map(functools.partial(send_steadily, port, seconds), GOOD_REQUESTS)))


# --- Measurement


def with_sections(config, sections):
    return {**config, **{name: merge_config(config.get(name, {}), section) for name, section in sections.items()}}


def configuration(directory, upstream, storage):
    """Returns the default configuration with a keyed, a signed and a pass-through route, and with those
    budgets that the binary accepts."""
    secret, candidate = os.path.join(directory, "secret"), os.path.join(directory, "candidate.yaml")
    with open(secret, "w", encoding="ascii") as file:
        file.write(os.urandom(16).hex())
    config = {"server": {"threads": THREADS}, "store": {"url": f"sqlite:{directory}/records.db"},
              "upstreams": {"app": {"servers": [f"http://127.0.0.1:{upstream.port}"]}},
              "routes": [{"name": "pay", "match": {"methods": ["POST"], "path": "/pay/**"}, "upstream": "app",
                          "idempotency": {"key": {"syntax": "any"}, "scope": ["route", "caller?"]}},
                         {"name": "hook", "match": {"path": "/hook"}, "upstream": "app",
                          "signature": {"scheme": "github", "secret_file": secret}},
                         {"name": "plain", "match": {"path": "/**"}, "upstream": "app"}]}
    budgets = {"server.limits.memory": {"server": {"limits": {"memory": f"{BUDGET // MIB}MiB"}}},
               "store.max_size": {"store": {"max_size": storage}}}
    for name, sections in budgets.items():
        extended = with_sections(config, sections)
        with open(candidate, "w", encoding="utf-8") as file:
            json.dump(with_sections(extended, {"server": {"listeners": [{"bind": "127.0.0.1:1"}]}}), file)
        if run_command("check", "-c", candidate).returncode == 0:
            config = extended
        else:
            print(f"{os.environ['ONCEGATE_BIN']} rejects {name} and runs without it", file=sys.stderr)
    return config


class Balancer(ConfiguredServer):
    """Runs HAProxy in front of the proxy, with room for an attack of `connections` connections."""

    def __init__(self, directory, proxy, connections):
        super().__init__()
        # HAProxy reserves two descriptors for each connection. HTTP/2 streams use the spare ones to reach the proxy.
        maxconn = min(resource.getrlimit(resource.RLIMIT_NOFILE)[1], 65_536) // 2 - 100
        if maxconn < connections + 100:
            raise SystemExit(f"the limit of open files is too low for {connections} connections through HAProxy")
        config = BALANCER.format(maxconn=maxconn, streams=MAX_STREAMS, port=self.port, proxy=proxy.port,
                                 source=BALANCER_ADDRESS)
        self._start(find_program("haproxy"), "-db", "-f", self._write(f"{directory}/haproxy.cfg", config))


@contextlib.contextmanager
def running_proxy(options, case, connections):
    """Yields a new proxy, its directory, and the port for clients."""
    with contextlib.ExitStack() as stack:
        directory = stack.enter_context(tempfile.TemporaryDirectory(prefix="oncegate-bench-"))
        os.mkdir(os.path.join(directory, "files"))
        for name, size in FILES.items():
            with open(os.path.join(directory, "files", name), "wb") as file:
                file.write(os.urandom(size))
        upstream = Nginx(directory, "upstream", template=UPSTREAM)
        stack.callback(upstream.stop)
        config = with_sections(configuration(directory, upstream, case.storage), case.settings)
        if options.balancer and not options.untrusted:
            config = with_sections(config, {"server": {"trusted_proxies": [BALANCER_ADDRESS]}})
        front = proxy = Oncegate(directory, config, out_path=os.devnull).start()
        stack.callback(proxy.kill)  # A drain would wait for the queued work of the attack.
        if options.balancer:
            front = Balancer(directory, proxy, connections)
            stack.callback(front.stop)
        yield proxy, directory, front.port


def metric_sum(samples, name):
    """Returns the sum of all samples of a metric, or NaN if the binary does not have it."""
    values = [float(line.split()[-1]) for line in samples if line.startswith(name + "{")]
    return sum(values) if values else math.nan


def p99(latencies):
    return sorted(latencies)[len(latencies) * 99 // 100]


def measure(options, binary, name):
    os.environ["ONCEGATE_BIN"] = os.path.abspath(binary)
    case = ATTACKS[name]
    connections = math.ceil(case.connections * options.scale)
    with running_proxy(options, case, connections) as (proxy, directory, port), multiprocessing.Pool(1) as process:
        new_attacker = case.prepare(Target(port, connections))
        start, cpu_before = time.monotonic(), cpu_seconds(proxy.process.pid)
        client = process.apply_async(good_client, (port, options.seconds))
        counts = attack(port, new_attacker, connections, client.ready)
        if not proxy.running():
            raise SystemExit(f"{binary}, {name}: the proxy has exited\n{proxy.stderr_text()}")
        cores = (cpu_seconds(proxy.process.pid) - cpu_before) / (time.monotonic() - start)
        results, peak = client.get(), proxy.memory_peak_bytes()
        samples = proxy.admin("/metrics").body.decode().splitlines()
        stored = sum(map(os.path.getsize, glob.glob(f"{directory}/records.db*")))
    latencies, errors = ([item for result in results.values() for item in result[index]] for index in (0, 1))
    progress(f"{binary}, {name}, p99 in ms", {kind: p99(result[0]) for kind, result in results.items()})
    if errors:
        progress(f"{binary}, {name}, errors", {error: errors.count(error) for error in sorted(set(errors))})
    return [Figure("Peak resident memory / budget", peak / BUDGET, at_most=1.25),
            Figure("Well-behaved client: errors", len(errors), at_most=0),
            Figure("Well-behaved client: p99, ms", p99(latencies), at_most=100),
            Figure("Well-behaved client: slowest request, ms", max(latencies)),
            Figure("Attacker: MiB sent", counts["bytes"] / MIB),
            Figure("Attacker: requests started", counts["requests"]),
            Figure("Attacker: responses and resets", counts["ended"]),
            Figure("Attacker: connections replaced", counts["closed"]),
            Figure("Proxy: refused", metric_sum(samples, "oncegate_budget_refused_total")),
            Figure("Proxy: shed", metric_sum(samples, "oncegate_budget_shed_total")),
            Figure("Proxy: cores used", cores),
            Figure("Proxy: database, MiB", stored / MIB)]


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+", help="paths to oncegate")
    parser.add_argument("--only", nargs="+", choices=ATTACKS, default=list(ATTACKS), help="attacks to run")
    parser.add_argument("--seconds", type=float, default=30, help="duration of each attack")
    parser.add_argument("--scale", type=float, default=1, help="factor for the number of the attacker's connections")
    parser.add_argument("--balancer", action="store_true", help="send all requests through HAProxy")
    parser.add_argument("--untrusted", action="store_true", help="omit the balancer from server.trusted_proxies")
    parser.add_argument("--smoke", action="store_true", help="run each attack briefly and small, to test this script")
    options = parser.parse_args()
    if options.untrusted and not options.balancer:
        parser.error("--untrusted requires --balancer")
    if options.smoke:
        options.seconds, options.scale = 0.5, 0.02
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    for name in options.only:
        print_figures(name, options.binaries, [measure(options, binary, name) for binary in options.binaries])


if __name__ == "__main__":
    main()
