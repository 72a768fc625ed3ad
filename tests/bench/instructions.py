#!/usr/bin/env python3
"""Counts the user-space instructions per request of one or more binaries with callgrind. See tests/bench/README.md."""

import argparse
import contextlib
import os
import re
import shutil
import statistics
import subprocess
import sys
import tempfile
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), "system"))
sys.path.insert(0, HERE)

from harness.client import Connection, keyed  # noqa: E402
from harness.postgres import Postgres  # noqa: E402
from harness.proxy import Oncegate  # noqa: E402
from nginx import Nginx  # noqa: E402
from proxies import configuration  # noqa: E402

BODY = b'{"amount":100,"currency":"eur"}'
IDLE_SECONDS = 4  # A multiple of the periods of the proxy's frequent background tasks.
STORES = ("sqlite", "postgres")


class CountedProxy(Oncegate):
    """Runs `binary` under callgrind, which writes its profiles to `directory`."""

    def __init__(self, directory, config, binary):
        super().__init__(directory, config)
        self._binary = binary
        self._pipe_option = f"--vgdb-prefix={directory}/vgdb"
        self._profile = os.path.join(directory, "callgrind.out")
        self._dumps, self._last_dump = 0, time.monotonic()

    def _program(self):
        return ["valgrind", "--tool=callgrind", f"--callgrind-out-file={self._profile}", self._pipe_option,
                "--vgdb-poll=100", self._binary]

    def dump(self):
        """Returns the instructions of all threads and the seconds since the previous call, and the profile's path."""
        # The proxy forbids ptrace, so valgrind notices the command only when a thread runs, at the latest on a timer.
        subprocess.run(["vgdb", self._pipe_option, f"--pid={self.process.pid}", "--max-invoke-ms=0", "dump"],
                       check=True, capture_output=True, timeout=60)
        previous, self._last_dump = self._last_dump, time.monotonic()
        self._dumps += 1
        path = f"{self._profile}.{self._dumps}"
        with open(path, encoding="utf-8", errors="replace") as profile:
            instructions = int(re.search(r"^totals: (\d+)", profile.read(), re.MULTILINE).group(1))
        return instructions, self._last_dump - previous, path


def pass_through(connection, _key):
    return connection.request("GET", "/plain")


def post(connection, key):
    return connection.request("POST", "/pay", keyed(f'"{key}"'), BODY)


# Each case has a name, a function that sends one request, and whether the response must be a replay. The cases of a
# round use the same keys, so their order matters: the first replay reads the store and fills the response cache.
CASES = (("pass-through", pass_through, False), ("new key", post, False), ("first replay", post, True),
         ("cached replay", post, True))


def run_round(proxy, connection, keys):
    """Runs each case once for each key. Returns the result of CountedProxy.dump() for each case."""
    dumps = {}
    for name, send, replayed in CASES:
        for key in keys:
            response = send(connection, key)
            if response is None or response.status != 200 or response.replayed != replayed:
                raise SystemExit(f"{name}: unexpected response {response!r}\n{proxy.stderr_text()}")
        dumps[name] = proxy.dump()
    return dumps


def measure(proxy, options, label):
    """Returns the instructions per request of each round for each case, without the proxy's background work."""
    with Connection(proxy.port) as connection:
        # The first round opens connections, prepares statements and fills the allocator's caches.
        _, *rounds = [run_round(proxy, connection, [f"key-{index:02}-{n:06}" for n in range(options.requests)])
                      for index in range(options.rounds + 1)]
    time.sleep(IDLE_SECONDS)
    idle_instructions, idle_seconds, _ = proxy.dump()
    idle_rate = idle_instructions / idle_seconds
    if options.profiles:
        os.makedirs(options.profiles, exist_ok=True)
        for name, (_, _, path) in rounds[-1].items():
            shutil.copy(path, os.path.join(options.profiles, f"{label}-{name.replace(' ', '-')}.out"))
    return {name: [(instructions - idle_rate * seconds) / options.requests
                   for instructions, seconds, _ in (dumps[name] for dumps in rounds)] for name, _, _ in CASES}


def measure_store(store, options, directory, upstream):
    """Returns the result of measure() for each binary. Each binary gets an empty database."""
    results = []
    with contextlib.ExitStack() as cleanup:
        if store == "postgres":
            server = Postgres()
            cleanup.callback(server.remove)
            server.start()
        for number, binary in enumerate(options.binaries, 1):
            own = tempfile.mkdtemp(dir=directory)
            url = server.new_database() if store == "postgres" else f"sqlite:{own}/bench.db"
            # Valgrind is too slow for the default timeout on a busy machine.
            proxy = CountedProxy(own, configuration(upstream, {"url": url, "timeout": "10s"}), binary)
            try:
                results.append(measure(proxy.start(), options, f"{number}-{store}"))
            finally:
                proxy.stop()
    return results


def print_results(store, results):
    for name, _, _ in CASES:
        first = statistics.median(results[0][name])
        cells = []
        for result in results:
            median = statistics.median(result[name])
            spread = (max(result[name]) - min(result[name])) / 2 / median
            cells.append(f"{median:12,.0f} ±{spread:5.1%}" + (f" {median / first:6.3f}x" if cells else ""))
        print(f"{store:9}{name:14}", *cells, flush=True)


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+", type=os.path.abspath, metavar="BINARY",
                        help="a release build; the others are compared with the first")
    parser.add_argument("--requests", type=int, default=100, help="requests per case and round")
    parser.add_argument("--rounds", type=int, default=5, help="measured rounds")
    parser.add_argument("--only", choices=STORES, help="measure one store")
    parser.add_argument("--profiles", metavar="DIRECTORY", help="keep the last round's profiles for callgrind_annotate")
    options = parser.parse_args()
    if options.requests < 1 or options.rounds < 1:
        parser.error("--requests and --rounds must be at least 1")
    if missing := [program for program in ("valgrind", "vgdb", *options.binaries) if not shutil.which(program)]:
        parser.error(f"missing {' and '.join(missing)}")
    return options


def main():
    options = parse_options()
    print("Instructions per request:", ", ".join(options.binaries), flush=True)
    with tempfile.TemporaryDirectory(prefix="oncegate-bench-") as directory:
        upstream = Nginx(directory, "upstream")
        try:
            for store in [options.only] if options.only else STORES:
                print_results(store, measure_store(store, options, directory, upstream))
        finally:
            upstream.stop()


if __name__ == "__main__":
    main()
