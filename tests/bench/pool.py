"""Compares one instance with an earlier version where a small pool of database connections could do harm.

See tests/bench/README.md."""

import contextlib
import itertools
import math
import os
import signal
import statistics

from tests.bench.cases import wrk
from tests.bench.fleet import Fleet, PlainAt, run_cases
from tests.bench.open_loop import open_loop
from tests.bench.report import Figure, median, progress
from tests.bench.shared_database import DEFAULT_THREADS, MODERATE_RATE, Servers, load_beside_locked_records
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.postgres import Postgres, psql
from tests.harness.programs import APPS, Gunicorn
from tests.harness.upstream import Gate, RecordingUpstream
from tests.harness.waiting import let_time_pass

LIGHT_RATE = 50
RUNNING_KEYS = 10
P99_TOLERANCE_MS = 10
# The additional column shows which session has claimed each key.
RECORD_SESSIONS = "ALTER TABLE oncegate.records ADD claimed_by integer DEFAULT pg_backend_pid()"
BUSIEST_SESSION = """SELECT mode() WITHIN GROUP (ORDER BY pid)
    FROM oncegate.records JOIN pg_stat_activity ON pid = claimed_by WHERE route = 'pay'"""
SYNCHRONOUS_APPLICATION = """
import random
from tests.harness.waiting import let_time_pass
def application(request, start_response):
    request["wsgi.input"].read()
    let_time_pass(random.uniform(0.01, 0.03), "the handler works")
    start_response("200 OK", [("Content-Length", "0")])
    return []
"""


class Comparison:
    """Calls `measure` for the old and the new subject in each round. The default subjects are the two programs."""

    def __init__(self, options, measure, subjects=None):
        self.old, self.new = [], []
        sides = list(zip(("old", "new"), subjects or (options.old, options.binary), (self.old, self.new)))
        for options.round in range(options.rounds):
            for title, subject, runs in sides:
                runs.append(measure(subject))
                progress(f"{title}, round {options.round + 1}", runs[-1])
            sides.reverse()

    def medians(self, name, title, tolerance=math.inf):
        """Returns both medians. The new one may exceed the highest old result by `tolerance`."""
        limit = round(max(run[name] for run in self.old) + tolerance, 2)
        return [Figure(f"{title}: old", median(self.old, name)),
                Figure(f"{title}: new", median(self.new, name), at_most=limit)]

    def ratio(self, name, title, **limit):
        ratios = [new[name] / max(old[name], 0.001) for old, new in zip(self.old, self.new)]
        return [*self.medians(name, title), Figure(f"{title}: new / old", statistics.median(ratios), **limit)]

    def total(self, name="errors"):
        """Returns the sums of all rounds. The new one must not exceed the old one."""
        old, new = (sum(run[name] for run in runs) for runs in (self.old, self.new))
        return [Figure(f"{name}: old", old), Figure(f"{name}: new", new, at_most=old)]


# --- One busy instance


def compare_busy(options, load, has_standby=False):
    """Compares the results of `load(port, seconds, prefix)`. A warm-up precedes each run, because idle pools shrink."""
    prefixes = (f"r{number}" for number in itertools.count())

    def measure(proxy):
        warm_up, run = (load(proxy.port, seconds, next(prefixes)) for seconds in (1, options.seconds))
        return {**run, "errors": warm_up["errors"] + run["errors"]}

    with Servers() as servers:
        proxies = [servers.proxy(program, servers.cluster.new_database(), threads=DEFAULT_THREADS)
                   for program in (options.old, options.binary)]
        if has_standby:
            servers.add_standby()
        return Comparison(options, measure, proxies)


def throughput(options, clients=32):
    def load(port, seconds, prefix):
        run = wrk(port, clients, seconds, ["first", prefix])
        return {"rate": run["requests"] / run["seconds"], "errors": run["failed"] + run["refused"]}

    runs = compare_busy(options, load)
    return [*runs.ratio("rate", "requests/s", at_least=0.9), *runs.total()]


def saturation(options):
    return throughput(options, clients=256)


def latency(options, has_standby=False):
    runs = compare_busy(options, lambda port, *rest: open_loop(port, MODERATE_RATE, *rest), has_standby)
    return [*runs.ratio("p50", "median, ms", at_most=1.1), *runs.total()]


def standby(options):
    return latency(options, has_standby=True)


def synchronous(options):
    """The only worker of the upstream is idle from its read of a request's first byte until the proxy notices it."""
    def measure(program):
        with Fleet(options) as fleet:
            with open(os.path.join(fleet.directory, "slow.py"), "w", encoding="ascii") as file:
                file.write(SYNCHRONOUS_APPLICATION)
            modules = f"{fleet.directory},{os.path.dirname(APPS)}"
            fleet.service = fleet.keep(Gunicorn("slow:application", "--pythonpath", modules))
            run = wrk(fleet.add(program, threads=DEFAULT_THREADS).port, 8, options.seconds, ["first", "key"])
            return {"rate": run["requests"] / run["seconds"], "errors": run["failed"] + run["refused"]}

    runs = Comparison(options, measure)
    return [*runs.ratio("rate", "requests/s", at_least=0.9), *runs.total()]


def burst(options):
    def measure(program):
        with Fleet(options) as fleet:
            fleet.add(program).stop()  # Creating the schema over the slow connection would take long.
            fleet.instances.clear()
            fleet.add_distance(0.06)
            fleet.service = fleet.upstream  # Node.js would need too much CPU time at this rate.
            fleet.add(program)
            let_time_pass(fleet.duration(4), "the connections of the startup close")
            return fleet.load(3, 2000).result()

    runs = Comparison(options, measure)
    return [*runs.total(), *runs.medians("p50", "median, ms"), *runs.medians("p99", "p99, ms")]


# --- Faults


def hung(options):
    def send_running_keys(connections, instance):
        for number in range(RUNNING_KEYS):
            connections.enter_context(Connection(instance.port)).send(
                request_bytes("POST", "/slow", keyed(f'"running-{number}"'), b"{}"))

    def measure(program):
        with Fleet(options) as fleet:
            gate = Gate()
            slow = fleet.keep(RecordingUpstream(gate, response_bytes(200, b"{}")))
            fleet.callback(gate.set)
            owner, other = (fleet.add(program, slow_upstream=slow, lease="3s", policy={"unknown_outcome": "retry"})
                            for _ in range(2))
            fleet.instances.remove(other)
            psql(fleet.url, RECORD_SESSIONS)
            # This stack precedes repeat(), so the connections close only after its thread has stopped.
            connections = fleet.enter_context(contextlib.ExitStack())
            send_running_keys(connections, owner)
            slow.wait_for(RUNNING_KEYS)
            fleet.load(4, 15).result()
            backend = int(psql(fleet.url, BUSIEST_SESSION))
            os.kill(backend, signal.SIGSTOP)
            fleet.callback(os.kill, backend, signal.SIGCONT)
            # The other instance executes a key again as soon as its lease has expired.
            fleet.repeat(0.2, lambda: send_running_keys(connections, other))
            return {**fleet.load(5, 15).result(), "repeated executions": len(slow.requests) - RUNNING_KEYS,
                    "timeouts": owner.metric("oncegate_store_errors_total", kind="timeout")}

    runs = Comparison(options, measure)
    return [*runs.medians("errors", "errors", tolerance=1), *runs.total("repeated executions"),
            Figure("runs that did not use the hung connection",
                   sum(not run["timeouts"] for run in runs.old + runs.new), at_most=0)]


def locked(options):
    runs = Comparison(options, lambda program: load_beside_locked_records(program, 1, options.seconds, LIGHT_RATE))
    return [*runs.total(), *runs.medians("p99", "p99, ms", P99_TOLERANCE_MS)]


def failover(options, fail=Postgres.crash, seconds=3):
    def measure(program):
        with Fleet(options) as fleet:
            replica = Postgres(Fleet.database_settings, standby_of=fleet.server)
            fleet.callback(replica.remove)
            fleet.url = fleet.url.replace("/postgres", f",127.0.0.1:{replica.start().port}/postgres")
            fleet.url += "?target_session_attrs=read-write"
            fleet.configure("synchronous_standby_names", "standby")
            fleet.add(program)
            fleet.load(1, LIGHT_RATE).result()
            load = fleet.load(seconds, LIGHT_RATE)
            fail(fleet.server)
            replica.promote()
            return load.result()

    runs = Comparison(options, measure)
    return [*runs.medians("gap", "longest time without a success, s", tolerance=0.5), *runs.medians("errors", "errors"),
            Figure("runs that did not recover", sum(run["gap"] > seconds - 0.5 for run in runs.new), at_most=0)]


def silent_failover(options):
    return failover(options, Postgres.pause, seconds=9)


# --- Other work beside payments


def large(options):
    def measure(program):
        with Fleet(options) as fleet:
            fleet.add(program, slow_upstream=fleet.start_service(delay_ms=0, size=8_000_000))
            exports = fleet.load(options.seconds, 1, workload=PlainAt("/slow"))
            run = fleet.load(options.seconds, LIGHT_RATE).result()
            return {**run, "errors": run["errors"] + exports.result()["errors"]}

    runs = Comparison(options, measure)
    return [*runs.total(), *runs.medians("p99", "p99, ms", P99_TOLERANCE_MS)]


def polls(options):
    def measure(program):
        with Fleet(options) as fleet:
            fleet.add(program, receiver=fleet.start_service(delay_ms=1000, size=2))
            backlog = fleet.load(1, 2000, workload=PlainAt("/events"), status=202).result()
            let_time_pass(fleet.duration(4), "the pool shrinks")
            run = fleet.load(options.seconds, LIGHT_RATE).result()
            return {**run, "errors": run["errors"] + backlog["errors"]}

    runs = Comparison(options, measure)
    return [*runs.total(), *runs.medians("p99", "p99, ms", P99_TOLERANCE_MS)]


CASES = (throughput, saturation, latency, standby, synchronous, burst, hung, locked, failover, silent_failover, large,
         polls)

if __name__ == "__main__":
    run_cases(__doc__, CASES, need_old=CASES, seconds=5)
