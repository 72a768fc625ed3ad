#!/usr/bin/env python3
"""Runs a proxy under sustained load.

The default test checks that memory and file descriptor usage do not grow. With --overload, the load is three times the
upstream's capacity. The proxy must maintain throughput, reject the excess quickly, and recover when the load drops.

    ONCEGATE_BIN=build/release/src/oncegate python3 -B tests/chaos/soak.py --minutes 60
    ONCEGATE_BIN=build/release/src/oncegate python3 -B tests/chaos/soak.py --overload --minutes 3"""

import argparse
import os
import statistics
import sys
import tempfile
import threading

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path[:0] = [HERE, os.path.join(os.path.dirname(HERE), "system"), os.path.join(os.path.dirname(HERE), "bench")]

from cases import wrk
from harness.postgres import Postgres
from harness.proxy import Oncegate
from nginx import Nginx
from slow_upstream import SlowUpstream
from workloads import Plain

SLICE_SECONDS = 30
GROWTH_BYTES_MAX = 4 << 20  # Between the second and the last quarter of the run.
DESCRIPTOR_GROWTH_MAX = 5

# In the overload test, the capacity is POOL / SERVICE_SECONDS requests per second, and WAITING requests may queue.
SERVICE_SECONDS, POOL, WAITING = 0.05, 32, 32
REJECTED_WITHIN_SECONDS = 0.025


def proxy_config(upstream, store, **sections):
    routes = [{"name": "pay", "match": {"methods": ["POST"], "path": "/pay"}, "upstream": "app",
               "idempotency": {"scope": ["route"], "ttl": "1h"}},
              {"name": "plain", "match": {"path": "/**"}, "upstream": "app"}]
    return {"server": {"threads": 2, "limits": sections.get("limits", {})},
            # A small cache fills early, so its growth is not mistaken for a leak.
            "store": {"url": store, "cache": {"size": "4MiB"}},
            "upstreams": {"app": {"servers": [f"http://127.0.0.1:{upstream.port}"], "pool": sections.get("pool", {})}},
            "routes": routes}


class ResourceMonitor(threading.Thread):
    """Samples the anonymous memory and file descriptor usage of a proxy every second."""

    def __init__(self, proxy):
        super().__init__(daemon=True)
        self._proxy, self._stopping = proxy, threading.Event()
        self.memory, self.descriptors = [], []

    def run(self):
        while not self._stopping.wait(1):
            self.memory.append(self._proxy.anonymous_memory_bytes())
            self.descriptors.append(self._proxy.descriptors())

    def stop(self):
        self._stopping.set()
        self.join()

    @staticmethod
    def quarters(samples):
        """Returns the medians of the second and the last quarter of the samples."""
        length = len(samples) // 4
        return statistics.median(samples[length:2 * length]), statistics.median(samples[-length:])


def load(proxy, rate, seconds, name, connections):
    """Sends about `rate` requests per second, or as many as possible if `rate` is None. Returns wrk's summary."""
    pause_ms = round(1000 * connections / rate) if rate else 0
    return wrk(proxy.port, connections, seconds, ["mixed", name, 0, pause_ms], os.path.join(HERE, "steady.lua"),
               Plain())


def steady(proxy, options):
    """Runs the steady load test and yields a message for each failed check."""
    monitor = ResourceMonitor(proxy)
    monitor.start()
    slices = []
    for number in range(max(4, round(options.minutes * 60 / SLICE_SECONDS))):
        slices.append(load(proxy, options.rate, SLICE_SECONDS, f"s{number}", 100))
        last = slices[-1]
        print(f"{(number + 1) * SLICE_SECONDS} s: {last['requests'] / last['seconds']:.0f} requests/s, "
              f"median {last['p50_us'] / 1000:.1f} ms, p99 {last['p99_us'] / 1000:.1f} ms, "
              f"memory {monitor.memory[-1] / 2**20:.1f} MiB, descriptors {monitor.descriptors[-1]}", flush=True)
    monitor.stop()
    memory, descriptors = monitor.quarters(monitor.memory), monitor.quarters(monitor.descriptors)
    print(f"{sum(part['requests'] for part in slices)} requests; "
          f"median {statistics.median(part['p50_us'] for part in slices) / 1000:.1f} ms, "
          f"p99 {statistics.median(part['p99_us'] for part in slices) / 1000:.1f} ms "
          f"(worst interval {max(part['p99_us'] for part in slices) / 1000:.1f} ms); "
          f"memory {memory[0] / 2**20:.1f} MiB in the second quarter, {memory[1] / 2**20:.1f} MiB in the last; "
          f"descriptors {descriptors[0]:.0f} and {descriptors[1]:.0f}")
    if errors := sum(part["failed"] for part in slices):
        yield f"{errors} requests failed"
    if memory[1] - memory[0] > GROWTH_BYTES_MAX:
        yield f"memory grew from {memory[0]:.0f} to {memory[1]:.0f} bytes"
    if descriptors[1] - descriptors[0] > DESCRIPTOR_GROWTH_MAX:
        yield f"open file descriptors grew from {descriptors[0]:.0f} to {descriptors[1]:.0f}"


class MetricsDelta:
    """Measures the change in the proxy's metrics since this object was created."""

    def __init__(self, proxy):
        self._proxy = proxy
        self._before = self._scrape()

    def _scrape(self):
        """Returns a dict that maps each series (the metric name with its labels) to its value."""
        lines = self._proxy.admin("/metrics").body.decode().splitlines()
        return {line.rpartition(" ")[0]: float(line.rpartition(" ")[2]) for line in lines if not line.startswith("#")}

    def delta(self):
        now = self._scrape()
        return {series: value - self._before.get(series, 0.0) for series, value in now.items()}


def sum_series(series, name, *labels):
    return sum(value for label, value in series.items()
               if label.startswith(name + "{") and all(wanted in label for wanted in labels))


def phase(proxy, name, rate, seconds, connections):
    metrics = MetricsDelta(proxy)
    summary = load(proxy, rate, seconds, name, connections)
    series = metrics.delta()
    rejected = sum_series(series, "oncegate_requests_total", 'outcome="rejected"')
    early = sum_series(series, "oncegate_request_duration_seconds_bucket", 'outcome="rejected"',
                       f'le="{REJECTED_WITHIN_SECONDS}"')
    in_flight = sum_series(series, "oncegate_requests_total", 'outcome="in_flight"')  # The load repeats some keys.
    done = sum_series(series, "oncegate_upstream_duration_seconds_count")  # Excludes replays.
    # The proxy can count rejections that wrk misses at the end of a phase, so the error count is clamped at zero.
    result = {"rate": summary["requests"] / summary["seconds"], "done": done / summary["seconds"],
              "rejected": rejected / summary["requests"], "early": early / rejected if rejected else 1.0,
              "errors": max(0, summary["failed"] + summary["refused"] - rejected - in_flight)}
    print(f"{name}: {result['rate']:.0f} requests/s, {result['done']:.0f} executed by the upstream, "
          f"{result['rejected']:.1%} rejected with 503 "
          f"({result['early']:.2%} of those within {REJECTED_WITHIN_SECONDS * 1000:.0f} ms), "
          f"{result['errors']:.0f} other errors, "
          f"median {summary['p50_us'] / 1000:.1f} ms, p99 {summary['p99_us'] / 1000:.1f} ms", flush=True)
    return result


def overload(proxy, options):
    """Runs the overload test and yields a message for each failed check."""
    seconds = max(5, round(options.minutes * 60 / 5))
    full = phase(proxy, "full load", None, seconds, POOL)
    capacity = full["rate"]
    before = phase(proxy, "half load", capacity / 2, seconds, 400)
    during = phase(proxy, "triple load", capacity * 3, 2 * seconds, 1600)
    phase(proxy, "first second of recovery", capacity / 2, 1, 400)
    after = phase(proxy, "half load after recovery", capacity / 2, seconds, 400)
    if during["done"] < 0.9 * full["done"]:
        yield f"upstream throughput fell from {full['done']:.0f} to {during['done']:.0f} requests/s under overload"
    if during["early"] < 0.99:
        yield f"only {during['early']:.2%} of rejections met the latency limit"
    if errors := sum(result["errors"] for result in (full, before, during, after)):
        yield f"{errors:.0f} requests failed with unexpected errors"
    if after["rejected"] or before["rejected"]:
        yield (f"requests were rejected at half load: {before['rejected']:.2%} before the overload, "
               f"{after['rejected']:.2%} after recovery")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--minutes", type=float, default=60)
    parser.add_argument("--rate", type=float, default=1000, help="requests per second in the steady load test")
    parser.add_argument("--overload", action="store_true", help="send three times the capacity of a slow upstream")
    options = parser.parse_args()

    with tempfile.TemporaryDirectory(prefix="oncegate-soak-") as directory:
        database = Postgres(["shared_buffers=128MB"])
        services = [database.start()]
        try:
            upstream = SlowUpstream(SERVICE_SECONDS) if options.overload else Nginx(directory, "upstream")
            services.append(upstream)
            overload_sections = {"limits": {"in_flight": POOL + WAITING}, "pool": {"max_connections": POOL}}
            sections = overload_sections if options.overload else {}
            proxy = Oncegate(directory, proxy_config(upstream, database.new_database(), **sections),
                             out_path=os.devnull)
            services.append(proxy)
            proxy.start()
            failures = list((overload if options.overload else steady)(proxy, options))
        finally:
            for service in reversed(services):
                service.stop()
            database.remove()
    print("\n".join(failures) or "all checks passed")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
