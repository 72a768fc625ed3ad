"""Runs one proxy under mixed traffic and faults, and checks that no resource keeps growing. See tests/bench/README.md."""

import argparse
import contextlib
import csv
import json
import math
import os
import pathlib
import statistics
import subprocess
import sys
import tempfile
import time
import traceback

from tests.harness.certificates import CertificateAuthority
from tests.harness.ports import free_port
from tests.harness.postgres import Postgres
from tests.harness.processes import spawn
from tests.harness.proxy import Oncegate
from tests.harness.waiting import let_time_pass

HERE = os.path.dirname(os.path.abspath(__file__))
SAMPLE_SECONDS = 10
RELOAD_SECONDS = 120
RESTART_SECONDS = 300
WARM_UP_MINUTES = 20
SHORTEST_EVALUATED_MINUTES = 50  # Each third of the time after the warm-up then has two upstream restarts.
MIB = 1 << 20

# Maps a column of the samples to its title and to the relative increase that counts as growth.
SERIES = {"anonymous_mib": ("Anonymous memory (MiB)", 0.02), "descriptors": ("File descriptors", 0.05),
          "store_mib": ("Store size (MiB)", 0.05), "p99_ms": ("p99 of new keys (ms)", 0.25)}
DATABASE_SETTINGS = ["max_wal_size=256MB", "wal_keep_size=256MB"]
STORE_SIZE = "SELECT sum(pg_total_relation_size(relid)) FROM pg_stat_user_tables"


class Soak:
    """Starts the database servers, the proxy and the traffic. The ExitStack `cleanup` stops them."""

    def __init__(self, cleanup, program, seconds, output):
        self.cleanup, self.reloads = cleanup, 0
        directory = cleanup.enter_context(tempfile.TemporaryDirectory(prefix="oncegate-soak-"))
        self.primary = self.start_database()
        self.start_standby()
        self.store_url = (f"postgresql://postgres@127.0.0.1:{self.primary.port},127.0.0.1:{self.standby.port}"
                          "/postgres")
        self.authority = CertificateAuthority(directory)
        self.issue_certificate()
        self.tls_port = free_port()
        self.upstream_ports = {name: free_port() for name in ("plain", "tls", "http2", "auto")}
        self.proxy = Oncegate(output, self.config(), out_path=os.devnull, program=program).start()
        cleanup.callback(self.proxy.stop)
        settings = {"seconds": seconds, "port": self.proxy.port, "tls_port": self.tls_port,
                    "upstreams": self.upstream_ports, "authority": self.authority.certificate,
                    "certificate": self.certificate, "key": self.key}
        self.traffic = cleanup.enter_context(spawn(["node", f"{HERE}/soak_traffic.mjs", json.dumps(settings)],
                                                   stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True))

    def start_database(self, standby_of=None):
        server = Postgres(DATABASE_SETTINGS, standby_of)
        self.cleanup.callback(server.remove)
        return server.start()

    def start_standby(self):
        self.standby = self.start_database(self.primary)
        self.primary.use_synchronous_standby(self.standby)

    def issue_certificate(self):
        self.certificate, self.key = self.authority.issue("server", "DNS:localhost,IP:127.0.0.1")

    def config(self):
        """Returns the configuration, in which a response header and a timeout depend on the number of reloads."""
        def route(name, upstream, **policy):
            return {"name": name, "match": {"methods": ["POST"], "path": f"/{name}"}, "upstream": upstream,
                    "idempotency": {"scope": ["route", "caller"], "ttl": "2m", "tombstone": "1m", "lease": "10s",
                                    **policy}}

        def tls_upstream(name, **settings):
            return {"servers": [f"https://127.0.0.1:{self.upstream_ports[name]}"],
                    "tls": {"ca": self.authority.certificate}, **settings}

        listener = {"bind": f"127.0.0.1:{self.tls_port}",
                    "tls": {"certificate": self.certificate, "private_key": self.key}}
        return {
            "server": {"threads": 2, "listeners": [listener]},
            "store": {"url": self.store_url, "cache": {"size": "4MiB"}},  # The cache must fill during the warm-up.
            "upstreams": {"plain": {"servers": [f"http://127.0.0.1:{self.upstream_ports['plain']}"]},
                          "tls": tls_upstream("tls", protocol="http1", timeouts={"connect": f"{2000 + self.reloads}ms"}),
                          "http2": tls_upstream("http2", protocol="http2"),
                          "auto": tls_upstream("auto", protocol="auto")},
            "routes": [route("pay-plain", "plain"), route("pay-tls", "tls"), route("pay-auto", "auto"),
                       route("pay-http2", "http2", in_flight={"action": "wait", "wait": "5s"}),
                       route("receipts", "tls", receipts=True),
                       route("async", "plain", delivery="async", unknown_outcome="retry",
                             completer={"after": "1s", "attempts": 20, "backoff": "1s..5s"}),
                       {"name": "pass", "match": {"path": "/pass"}, "upstream": "plain",
                        "headers": {"response": {"set": {"Configuration": f"version-{self.reloads}"}}}}]}

    def command(self, name):
        """Runs a command of soak_traffic.mjs and returns its result."""
        print(name, file=self.traffic.stdin, flush=True)
        return json.loads(self.traffic.stdout.readline())

    @contextlib.contextmanager
    def fault(self):
        """Allows operations to fail during the `with` block and shortly after it."""
        self.command("beginFault")
        try:
            yield
        finally:
            self.command("endFault")

    def reload(self):
        self.reloads += 1
        self.issue_certificate()
        self.proxy.reload(self.config())

    def restart(self):
        with self.fault():
            self.command("restartUpstreams")

    def failover(self):
        """Crashes the primary and promotes the standby. A new standby keeps the cost of a commit the same."""
        with self.fault():
            self.primary.crash()
            self.primary = self.standby
            self.primary.promote()
            self.start_standby()

    def sample(self):
        self.proxy.admin("/metrics")  # A monitoring system is part of the workload.
        return {"anonymous_mib": round(self.proxy.anonymous_memory_bytes() / MIB, 2),
                "descriptors": self.proxy.descriptors(),
                "store_mib": round(int(self.primary.sql("postgres", STORE_SIZE)) / MIB, 2), **self.command("sample")}

    def events(self, second, seconds):
        """Returns the methods to call at `second` in a run of `seconds`. Even a short run calls each of them."""
        def is_due(period):
            return (second - min(period, seconds) // 2) % period < SAMPLE_SECONDS

        due = {self.reload: is_due(RELOAD_SECONDS), self.restart: is_due(RESTART_SECONDS),
               self.failover: 0 <= second - seconds // 3 < SAMPLE_SECONDS}
        return [event for event in due if due[event]]


def run(program, seconds, output):
    """Runs the test and appends each sample to samples.csv in `output`. Returns a list of error messages."""
    errors = []
    with contextlib.ExitStack() as cleanup, open(output / "samples.csv", "x", buffering=1, encoding="ascii") as file:
        soak = Soak(cleanup, program, seconds, output)
        writer, start = csv.writer(file, lineterminator="\n"), time.monotonic()
        for second in range(SAMPLE_SECONDS, seconds + 1, SAMPLE_SECONDS):
            let_time_pass(max(0, start + second - time.monotonic()), "the traffic runs until the next sample")
            if not soak.proxy.running() or soak.traffic.poll() is not None:
                errors.append(f"the proxy or the load generator exited before second {second}")
                break
            try:
                events = soak.events(second, seconds)
                row = {"minute": round((time.monotonic() - start) / 60, 2), **soak.sample(),
                       "events": " ".join(event.__name__ for event in events)}
                if second + SAMPLE_SECONDS > seconds:
                    row |= soak.command("finish")
                writer.writerows([row.values()] if file.tell() else [row.keys(), row.values()])
                for event in events:
                    event()
            except Exception as error:  # The test fails, but the remaining samples are still useful.
                traceback.print_exc()
                errors.append(f"second {second}: {error!r}")
        if error := soak.proxy.stop():
            errors.append(error)
    return errors


def medians_of_thirds(values):
    return [statistics.median(values[len(values) * part // 3:len(values) * (part + 1) // 3]) for part in range(3)]


def evaluate(rows):
    """Prints a summary of the rows of samples.csv, and returns a list of error messages."""
    counts = {name: int(rows[-1][name]) for name in ("requests", "succeeded", "failed_in_fault", "failed", "violations")}
    print(", ".join(f"{name}: {count:,}" for name, count in counts.items()))
    errors = [f"{name}: {counts[name]}" for name in ("failed", "violations") if counts[name]]
    if counts["succeeded"] <= counts["failed_in_fault"]:
        errors.append("most operations did not succeed")
    if float(rows[-1]["minute"]) < SHORTEST_EVALUATED_MINUTES:
        print(f"Growth is not checked in a run of less than {SHORTEST_EVALUATED_MINUTES} minutes.")
        return errors
    print("\n| Series | First sample | First third | Second third | Last third | Last sample |\n|---|" + "---:|" * 5)
    for column, (title, tolerance) in SERIES.items():
        values = [float(row[column]) for row in rows if float(row["minute"]) > WARM_UP_MINUTES]
        first, second, last = medians_of_thirds([value for value in values if not math.isnan(value)])
        figures = (float(rows[0][column]), first, second, last, values[-1])
        print(f"| {title} | " + " | ".join(f"{figure:.1f}" for figure in figures) + " |")
        if last > max(first, second) * (1 + tolerance):
            errors.append(f"{column} keeps growing")
    return errors


def plot(rows, output):
    """Draws the series of samples.csv in soak.svg. Both files are in the directory `output`."""
    script = ["set terminal svg size 900,1000 font 'sans-serif,12' background 'white'", "set output 'soak.svg'",
              "set datafile separator ','", "unset key", "set grid ytics", "set lmargin 8",
              f"set xrange [0:{rows[-1]['minute']}]", "set yrange [0:*]", "set offsets 0, 0, graph 0.1, 0",
              f"set object rectangle from 0, graph 0 to {WARM_UP_MINUTES}, graph 1 behind "
              "fillcolor '#f0f0f0' fillstyle solid noborder"]
    for event, color in (("restart", "#c0c0c0"), ("failover", "#d62728")):
        script += [f"set arrow from {row['minute']}, graph 0 to {row['minute']}, graph 1 nohead linecolor '{color}'"
                   for row in rows if event in row["events"]]
    script.append("set multiplot layout 4,1 title 'Shaded: warm-up. Gray: upstream restarts. Red: database failover.'")
    for column, (title, _) in SERIES.items():
        if column == "p99_ms":
            script += ["unset offsets", "set yrange [1:*]", "set logscale y", "set xlabel 'Minutes'"]
        script += [f"set title '{title}' offset 0,-0.7",
                   f"plot 'samples.csv' using 'minute':'{column}' with lines linecolor '#1f77b4' linewidth 1.5"]
    subprocess.run(["gnuplot"], input="\n".join([*script, "unset multiplot\n"]), text=True, cwd=output, check=True)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", nargs="?", help="path to oncegate; omit it to evaluate the existing samples")
    parser.add_argument("--minutes", type=int, default=90, help="duration of the run")
    parser.add_argument("--output", type=pathlib.Path, required=True, help="directory of the samples, plot and log")
    options = parser.parse_args()
    output, errors = options.output.resolve(), []
    if options.program:
        output.mkdir(parents=True, exist_ok=True)
        errors = run(os.path.abspath(options.program), options.minutes * 60, output)
    with open(output / "samples.csv", encoding="ascii") as file:
        rows = list(csv.DictReader(file))
    if rows:
        errors += evaluate(rows)
        plot(rows, output)
    else:
        errors.append("there are no samples")
    print("\n".join(f"FAILED: {error}" for error in errors) or "PASSED")
    return 1 if errors else 0


if __name__ == "__main__":
    sys.exit(main())
