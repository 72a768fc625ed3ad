"""Counts the instructions and system calls per request of one or more binaries. See tests/bench/README.md."""

import argparse
import contextlib
import json
import os
import platform
import re
import shutil
import statistics
import subprocess
import tempfile
import time

from tests.bench.nginx import Nginx
from tests.bench.proxies import configuration
from tests.bench.workloads import USERS, WORKLOADS, make_workload
from tests.harness.client import Connection
from tests.harness.postgres import NO_FSYNC, Postgres
from tests.harness.proxy import Oncegate
from tests.harness.waiting import let_time_pass, wait_until

HERE = os.path.dirname(os.path.abspath(__file__))
IDLE_SECONDS = 4  # A multiple of the periods of the proxy's frequent background tasks.
# This task runs every 5 seconds, so subtracting the idle rate cannot remove it from a short round. With 500 routes, one
# run adds about 6% to a round.
UNCOUNTED_TASK = "oncegate::admin::TrafficHistory::add_sample()"
STORES = ("sqlite", "postgres")
REFERENCE = os.path.join(HERE, "counts.json")
TOLERANCE = 0.05
CLIENTS = 64  # For counting system calls. Several calls are shared by the requests of one event loop iteration.
BURSTS = 30
# The number of these calls depends on timing. They wait, wake a thread or release memory.
TIMED_CALLS = "epoll_wait,epoll_pwait,futex,timerfd_settime,restart_syscall,sched_yield,madvise"


class CountedProxy(Oncegate):
    """Runs `binary` under callgrind, which writes its profiles to `directory`."""

    def __init__(self, directory, config, binary):
        super().__init__(directory, config, out_path=os.devnull)
        self._binary = binary
        self._pipe_option = f"--vgdb-prefix={directory}/vgdb"
        self._profile = os.path.join(directory, "callgrind.out")
        self._dumps, self._last_dump = 0, time.monotonic()

    def _program(self):
        return ["valgrind", "--tool=callgrind", f"--callgrind-out-file={self._profile}", self._pipe_option,
                "--vgdb-poll=100", "--instr-atstart=no", f"--toggle-collect={UNCOUNTED_TASK}", "--collect-atstart=yes",
                self._binary]

    def wait_for_start(self, until):
        """Starts counting only when the proxy is ready, because callgrind is slow to load hundreds of routes."""
        wait_until(lambda: not self.running() or self._health_check_passes(until), "the proxy starts", 300, 0.1)
        super().wait_for_start(until)
        self._command("instrumentation", "on")
        return self

    def _command(self, *words):
        # The proxy forbids ptrace, so valgrind notices the command only when a thread runs, at the latest on a timer.
        subprocess.run(["vgdb", self._pipe_option, f"--pid={self.process.pid}", "--max-invoke-ms=0", *words],
                       check=True, capture_output=True, timeout=60)

    def dump(self):
        """Returns the instructions of all threads and the seconds since the previous call, and the profile's path."""
        self._command("dump")
        previous, self._last_dump = self._last_dump, time.monotonic()
        self._dumps += 1
        path = f"{self._profile}.{self._dumps}"
        with open(path, encoding="utf-8", errors="replace") as profile:
            instructions = int(re.search(r"^totals: (\d+)", profile.read(), re.MULTILINE).group(1))
        return instructions, self._last_dump - previous, path


class TracedProxy(Oncegate):
    """Runs `binary` under strace."""

    TRACED = f"!{TIMED_CALLS}"

    def __init__(self, directory, config, binary):
        super().__init__(directory, config, out_path=os.devnull)
        self._binary = binary
        self._trace, self._offset = os.path.join(directory, "strace.out"), 0

    def _program(self):
        return ["strace", "--daemonize", "--follow-forks", f"--output={self._trace}", "--raw=all",
                f"--trace={self.TRACED}", self._binary]

    def calls(self):
        """Returns the number of system calls that the worker has started since the previous call."""
        with open(self._trace, "rb") as trace:
            trace.seek(self._offset)
            text = trace.read()
        self._offset += len(text)
        calls = re.findall(rb"^(\d+) +(\w+)\(", text, re.MULTILINE)
        worker = statistics.mode(thread for thread, name in calls if name.startswith(b"recv"))
        return sum(thread == worker for thread, _ in calls)


class FullyTracedProxy(TracedProxy):
    TRACED = "all"


def pass_through(workload, number):
    return workload.get(number)


def pass_through_post(workload, number):
    return workload.post(number, amount=number)


def post(workload, number):
    return workload.keyed(number, workload.key("key-00", number))


# Each case has a name, a function that returns one request, and whether the response must be a replay. The cases of a
# round use the same keys, so their order matters: the first replay reads the store and fills the response cache.
NEW_KEY = ("new key", post, False)
CASES = (("pass-through", pass_through, False), ("pass-through POST", pass_through_post, False), NEW_KEY,
         ("first replay", post, True), ("cached replay", post, True))


def expect_response(proxy, connection, name, replayed):
    response = connection.receive()
    if response is None or response.status != 200 or response.replayed != replayed:
        raise SystemExit(f"{name}: unexpected response {response!r}\n{proxy.stderr_text()}")


def run_round(proxy, connection, workload, cases, numbers):
    """Runs each case once for each number. Returns the result of CountedProxy.dump() for each case."""
    dumps = {}
    for name, request, replayed in cases:
        for number in numbers:
            connection.send(request(workload, number))
            expect_response(proxy, connection, name, replayed)
        dumps[name] = proxy.dump()
    return dumps


def count_instructions(proxy, workload, cases, options, label):
    """Returns the instructions per request of each round for each case, without the proxy's background work."""
    workload.get(0)  # Signs the tokens now, because the proxy closes a connection that sends nothing.
    with Connection(proxy.port) as connection:
        # The warm-up opens connections, prepares statements, fills the allocator's caches and sends each token once.
        run_round(proxy, connection, workload, cases, range(USERS))
        starts = range(USERS, USERS + options.rounds * options.requests, options.requests)
        rounds = [run_round(proxy, connection, workload, cases, range(start, start + options.requests))
                  for start in starts]
    time.sleep(IDLE_SECONDS)
    idle_instructions, idle_seconds, _ = proxy.dump()
    idle_rate = idle_instructions / idle_seconds
    if options.profiles:
        os.makedirs(options.profiles, exist_ok=True)
        for name, (_, _, path) in rounds[-1].items():
            shutil.copy(path, os.path.join(options.profiles, f"{label}-{name.replace(' ', '-')}.out"))
    return {name: [(instructions - idle_rate * seconds) / options.requests
                   for instructions, seconds, _ in (dumps[name] for dumps in rounds)] for name, _, _ in cases}


def count_system_calls(proxy, workload, cases, _options, _label):
    """Returns the system calls per request in the best bursts of each case. A burst has one request per client."""
    counts = {name: [] for name, _, _ in cases}
    with contextlib.ExitStack() as cleanup:
        connections = [cleanup.enter_context(Connection(proxy.port)) for _ in range(CLIENTS)]
        for name, request, replayed in cases:
            for burst in range(BURSTS):
                with proxy.suspended():  # The proxy finds all requests at once, however fast it is.
                    for number, connection in enumerate(connections):
                        connection.send(request(workload, burst * CLIENTS + number))
                for connection in connections:
                    expect_response(proxy, connection, name, replayed)
                counts[name].append(proxy.calls() / CLIENTS)
    # New connections, background work and split batches only add calls, so the lowest counts are the most repeatable.
    return {name: sorted(values)[:5] for name, values in counts.items()}


def count_lone_calls(proxy, workload, cases, options, _label):
    """Returns all system calls of the worker for each request, with one request at a time."""
    workload.get(0)
    counts = {name: [] for name, _, _ in cases}
    with Connection(proxy.port) as connection:
        for name, request, replayed in cases:
            for number in range(options.requests):
                connection.send(request(workload, number))
                expect_response(proxy, connection, name, replayed)
                let_time_pass(0.01, "the proxy becomes idle")
                counts[name].append(proxy.calls())
    # The middle half omits the first request and those during background work.
    return {name: sorted(values)[len(values) // 4:len(values) - len(values) // 4] for name, values in counts.items()}


# The kind of proxy, the function that counts and the handoff of each unit. The default handoff polls the upstream's
# socket, so its counts under load would depend on timing.
COUNTERS = {"instructions": (CountedProxy, count_instructions, "reuse"),
            "system calls": (TracedProxy, count_system_calls, "reuse"),
            "lone system calls": (FullyTracedProxy, count_lone_calls, "auto")}


def measurements(options):
    """Returns the unit, the store, the name of the workload and the cases of each selected measurement."""
    if options.new_key is not None:
        return [("instructions", options.only or "postgres", name, [NEW_KEY]) for name in options.new_key or WORKLOADS]
    # The calls of a burst are counted on SQLite, which has its own thread. On PostgreSQL, the worker's calls would include
    # those of the batches, whose size depends on timing.
    rows = [*(("instructions", store, "sdk", CASES) for store in STORES),
            *(("instructions", "postgres", name, [NEW_KEY]) for name in WORKLOADS if name != "sdk"),
            ("system calls", "sqlite", "sdk", CASES), ("lone system calls", "postgres", "sdk", [NEW_KEY])]
    return [row for row in rows if options.only in (None, row[1])]


def measure(measurement, options, directory, upstream):
    """Returns the counts of each binary. Each binary gets an empty database."""
    unit, store, name, cases = measurement
    (kind, count, handoff), workload = COUNTERS[unit], make_workload(name, directory)
    results = []
    with contextlib.ExitStack() as cleanup:
        if store == "postgres":
            server = Postgres(NO_FSYNC)
            cleanup.callback(server.remove)
            server.start()
        for number, binary in enumerate(options.binaries, 1):
            own = tempfile.mkdtemp(dir=directory)
            url = server.new_database() if store == "postgres" else f"sqlite:{own}/bench.db"
            # Valgrind is too slow for the default timeout and cache lifetime on a busy machine.
            settings = {"url": url, "timeout": "10s", "cache": {"max_age": "30s"}}
            proxy = kind(own, configuration(upstream, settings, handoff=handoff, workload=workload), binary)
            try:
                results.append(count(proxy.start(), workload, cases, options, f"{number}-{store}-{name}"))
            finally:
                proxy.stop()
    return results


def rounded(count):
    return round(count) if count >= 100 else round(count, 2)


def print_row(title, samples):
    """Prints the median and spread of each binary's samples, and its ratio to the first binary."""
    cells = []
    for values in samples:
        median = statistics.median(values)
        spread = (max(values) - min(values)) / 2 / median
        ratio = f" {median / statistics.median(samples[0]):6.3f}x" if cells else ""
        cells.append(f"{rounded(median):12,} ±{spread:5.1%}{ratio}")
    print(f"{title:48}", *cells, flush=True)


def measure_all(options):
    """Prints all results, and returns the medians of the first binary by title."""
    counts = {}
    with tempfile.TemporaryDirectory(prefix="oncegate-bench-") as directory, contextlib.ExitStack() as cleanup:
        upstream = Nginx(directory, "upstream")
        cleanup.callback(upstream.stop)
        for measurement in measurements(options):
            unit, store, workload, cases = measurement
            results = measure(measurement, options, directory, upstream)
            for name, _, _ in cases:
                title = f"{unit}, {store}, {workload}, {name}"
                print_row(title, [result[name] for result in results])
                counts[title] = rounded(statistics.median(results[0][name]))
    return counts


def toolchain(binary):
    """Returns the distribution, the compiler of `binary` and the processor architecture."""
    with open(binary, "rb") as file:
        content = file.read()
    # A program from Clang also names GCC, which compiled its startup files.
    clang, gcc = re.search(rb"clang version (\d+)", content), re.search(rb"GCC: \([^)]*\) (\d+)", content)
    compiler = f"Clang {int(clang[1])}" if clang else f"GCC {int(gcc[1])}" if gcc else "unknown compiler"
    system = platform.freedesktop_os_release()
    return f"{system['ID']} {system.get('VERSION_ID', 'unstable')}, {compiler}, {platform.machine()}"


def regressions(counts, reference):
    """Returns a message for each count that exceeds its reference by more than the tolerance."""
    return [f"{title}: {count:,} is {count / reference[title] - 1:.1%} above the reference of {reference[title]:,}"
            for title, count in counts.items() if count > reference[title] * (1 + TOLERANCE)]


def parse_options():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binaries", nargs="+", type=os.path.abspath, metavar="BINARY",
                        help="a release build; the others are compared with the first")
    parser.add_argument("--requests", type=int, default=100, help="requests per case and round, for instructions")
    parser.add_argument("--rounds", type=int, default=5, help="measured rounds, for instructions")
    parser.add_argument("--only", choices=STORES, help="measure one store")
    parser.add_argument("--new-key", nargs="*", choices=WORKLOADS,
                        help="count only the instructions of a new key, for these workloads or for all")
    parser.add_argument("--profiles", metavar="DIRECTORY", help="keep the last round's profiles for callgrind_annotate")
    action = parser.add_mutually_exclusive_group()
    action.add_argument("--check", action="store_true", help="fail if the first binary exceeds counts.json by over 5%%")
    action.add_argument("--update", action="store_true", help="write the first binary's counts to counts.json")
    options = parser.parse_args()
    if options.requests < 1 or options.rounds < 1:
        parser.error("--requests and --rounds must be at least 1")
    programs = ("valgrind", "vgdb", "strace", *options.binaries)
    if missing := [program for program in programs if not shutil.which(program)]:
        parser.error(f"missing {' and '.join(missing)}")
    return options


def main():
    options = parse_options()
    with open(REFERENCE, encoding="ascii") as file:
        reference = json.load(file)
    if (options.check or options.update) and (actual := toolchain(options.binaries[0])) != reference["toolchain"]:
        reason = f"the counts in counts.json apply to {reference['toolchain']}, but this is {actual}"
        if options.update:
            raise SystemExit(f"Not updated: {reason}.")
        print(f"SKIPPED: {reason}")
        raise SystemExit(77)  # run_script() reports this status as a skip.
    print("Counts per request:", ", ".join(options.binaries), flush=True)
    counts = measure_all(options)
    if options.update:
        reference["counts"].update(counts)
        with open(REFERENCE, "w", encoding="ascii") as file:
            print(json.dumps(reference, indent=2), file=file)
    if options.check and (messages := regressions(counts, reference["counts"])):
        raise SystemExit("\n".join([*messages, "If the increase is intended, run this script with --update."]))


if __name__ == "__main__":
    main()
