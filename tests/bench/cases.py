"""Benchmark cases. A case runs once per round and produces one row of the results table."""

import functools
import json
import os
import re
import statistics
import subprocess
import tempfile

from tests.bench.cpu import cpu_seconds, children_cpu_seconds
from tests.bench.workloads import USERS, default_workload

TIMEOUT_SECONDS = 60  # A slower request counts as failed.
STREAMS_PER_CONNECTION = 8
HERE = os.path.dirname(os.path.abspath(__file__))


class Case:
    """A named workload and its measurements.

    Each run is a dict with `rate` (requests per second), latencies in milliseconds (`mean`, `p50`, `p99`), and CPU
    microseconds per request for the `proxy`, the `store` and the `harness` (load generator and upstream).
    """

    def __init__(self, name):
        self.name, self.runs = name, []

    def measure(self, seconds, round_index):
        raise NotImplementedError

    def run(self, seconds, round_index):
        self.runs.append(self.measure(seconds, round_index))

    def column(self, name):
        return [run[name] for run in self.runs if name in run]

    def median(self, name):
        """Returns the median over all runs, or None if the case does not measure this column."""
        values = self.column(name)
        return statistics.median(values) if values else None


@functools.cache
def request_templates(workload):
    """Returns the requests of all users for load.lua. Each entry has a kind, a space, a request and a null byte.

    A sequence of @ stands for the path, the nine digits of the amount, or the key. A `post` starts after its path."""
    return b"".join(b"get %s\0post %s\0keyed %s\0" % (
        workload.get(user, "@"), workload.post(user, "", "@" * 9).removeprefix(b"POST "), workload.keyed(user, "@"))
        for user in range(USERS))


def wrk(port, connections, seconds, script, file=os.path.join(HERE, "load.lua"), workload=None):
    """Runs wrk with the Lua script `file` and the script arguments `script`. Returns the parsed JSON summary.

    If `port` is a list, load.lua assigns the connections to its ports in turn."""
    ports = port if isinstance(port, list) else [port]
    threads = connections if len(ports) > 1 else 1  # All connections of a thread have the same address.
    with tempfile.NamedTemporaryFile(prefix="oncegate-bench-") as templates:
        templates.write(request_templates(workload or default_workload()))
        templates.flush()
        process = subprocess.run(
            ["wrk", "-t", str(threads), "-c", str(connections), "-d", f"{seconds}s", "--timeout", f"{TIMEOUT_SECONDS}s",
             "--latency", "-s", file, f"http://127.0.0.1:{ports[0]}", "--", *map(str, script)],
            env={**os.environ, "ONCEGATE_BENCH_TEMPLATES": templates.name,
                 "ONCEGATE_BENCH_PORTS": " ".join(map(str, ports))},
            capture_output=True, text=True, check=True, timeout=seconds + 2 * TIMEOUT_SECONDS)
    return json.loads(next(line for line in process.stdout.splitlines() if line.startswith("JSON "))[5:])


class Load(Case):
    """Sends load from wrk through a proxy. A failed request aborts the benchmark.

    `script` holds the arguments for load.lua. Any {} in it is replaced by the round index, so each round uses new keys.
    If `store` is given, the CPU time of that PostgreSQL or Redis server is also measured.
    """

    # Only a smoke run may repeat a round without responses. In a benchmark, that would hide a stall.
    repeats_empty_rounds = False

    def __init__(self, name, proxy, script, connections, upstream, store=None, workload=None):
        super().__init__(name)
        self.proxy, self.store, self._upstream = proxy, store, upstream
        self._script, self._connections, self._workload = script, connections, workload

    def measure(self, seconds, round_index):
        pids = {"proxy": self.proxy.pid, "harness": self._upstream.pid, **({"store": self.store.pid} if self.store else {})}
        before, before_wrk = {column: cpu_seconds(pid) for column, pid in pids.items()}, children_cpu_seconds()
        result = self._generate(seconds, round_index)
        cpu_used = {column: cpu_seconds(pid) - before[column] for column, pid in pids.items()}
        cpu_used["harness"] += children_cpu_seconds() - before_wrk
        if self.repeats_empty_rounds and not result["requests"] and not result["failed"] and seconds < TIMEOUT_SECONDS:
            # On a busy machine, a short round can end before its first response. The next round needs other keys.
            return Load.measure(self, 2 * seconds, f"{round_index}r")
        if result["failed"] or not result["requests"] or not self.allows_rejections(result["refused"]):
            raise SystemExit(f"{self.name}: of {result['requests']} requests, {result['failed']} failed and "
                             f"{result['refused']} were rejected")
        return {"requests": result["requests"], "rate": result["requests"] / result["seconds"],
                **{column: result[f"{column}_us"] / 1000 for column in ("mean", "p50", "p99")
                   if f"{column}_us" in result},
                **{column: seconds * 1e6 / result["requests"] for column, seconds in cpu_used.items()}}

    def _generate(self, seconds, round_index):
        script = [str(word).format(round_index) for word in self._script]
        return wrk(self.proxy.port, self._connections, seconds, script, workload=self._workload)

    def allows_rejections(self, count):
        return count == 0


class Http2Load(Load):
    """Sends GET requests from h2load. `script` is (scheme, path), and `connections` is the total number of streams."""

    def _generate(self, seconds, round_index):
        (scheme, path), streams = self._script, min(STREAMS_PER_CONNECTION, self._connections)
        output = subprocess.run(
            ["h2load", "-c", str(self._connections // streams), "-m", str(streams), "-D", str(seconds),
             "--tls13-ciphers", "TLS_AES_128_GCM_SHA256", f"{scheme}://127.0.0.1:{self.proxy.port}{path}"],
            capture_output=True, text=True, check=True, timeout=seconds + 2 * TIMEOUT_SECONDS).stdout
        if not re.search(r"^Application protocol: h2c?$", output, re.MULTILINE):
            raise SystemExit(f"{self.name}: HTTP/2 was not negotiated\n{output}")
        done, succeeded, failed = map(int, re.search(r"(\d+) done, (\d+) succeeded, (\d+) failed", output).groups())
        mean, unit = re.search(r"time for request: +\S+ +\S+ +([\d.]+)(us|ms|s)", output).groups()
        return {"requests": done, "seconds": seconds, "failed": failed, "refused": done - succeeded,
                "mean_us": float(mean) * {"us": 1, "ms": 1e3, "s": 1e6}[unit]}


class Recorded(Load):
    """Also aborts the benchmark on a store error. The client receives the response even if it cannot be recorded."""

    def measure(self, seconds, round_index):
        run = super().measure(seconds, round_index)
        if errors := self.proxy.store_errors():
            raise SystemExit(f"{self.name}: {errors:.0f} store operations failed")
        return run


class Identified(Recorded):
    """Also aborts the benchmark if an identity lookup names no user, because such a request does less work."""

    def measure(self, seconds, round_index):
        run = super().measure(seconds, round_index)
        identified, *failed = (self.proxy.metric("oncegate_identity_lookups_total", route="pay", result=result)
                               for result in ("identified", "unauthorized", "unavailable", "unusable"))
        if any(failed) or not identified:
            raise SystemExit(f"{self.name}: {identified:.0f} lookups succeeded and {sum(failed):.0f} failed")
        return run


class Storm(Load):
    """Sends concurrent duplicates. The only rejection allowed is 409 for a key that is in flight."""

    def __init__(self, *arguments, **kwargs):
        super().__init__(*arguments, **kwargs)
        self._last_total = 0

    def allows_rejections(self, count):
        total = self.proxy.metric("oncegate_requests_total", route="pay", outcome="in_flight")
        self._last_total, increase = total, total - self._last_total
        return count <= increase
