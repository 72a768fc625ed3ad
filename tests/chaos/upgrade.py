"""Upgrades proxies one at a time and rolls them back during a chaos run: two on PostgreSQL, or one on SQLite.

    python3 -B -m tests.chaos.upgrade OLD_PROGRAM build/release/src/oncegate [--store sqlite]

The run fails if its history violates a rule in rules.py, or if a phase did not test what required_counts() lists."""

import argparse
import collections
import contextlib
import itertools
import multiprocessing
import os
import random
import sys

from tests.chaos import history as histories
from tests.chaos import plan as plans
from tests.chaos import rules
from tests.chaos.clients import Clients, is_final
from tests.chaos.cluster import Cluster
from tests.chaos.run import DELIVERY_SECONDS, EXTENSION_SECONDS, inject_faults, record_end, record_parameters
from tests.harness.waiting import let_time_pass, wait_until

# For each store, the version of each proxy in each phase.
PHASES = {"postgres": (("old", "old"), ("new", "old"), ("new", "new"), ("old", "new"), ("old", "old")),
          "sqlite": (("old",), ("new",), ("old",))}
BACKLOG = 40  # The minimum number of undelivered events when a proxy is replaced.
PAUSE_SECONDS = 0.05  # The pause between two requests of each additional client.
GRACE_SECONDS = 5.0  # See run_plan().
MAX_EXTENSIONS = 18
# A phase needs a fault of each group. A reload or a clock offset interrupts no request, so it does not count.
FAULT_GROUPS = {"kills and pauses": ("kill", "stop"),
                "store faults": (*plans.POSTGRES_FAULTS, *plans.SQLITE_FAULTS, "store link held", "store link cut")}


class UpgradeClients(Clients):
    """Adds a client that repeats the requests of all phases, and one that sends events."""

    def __init__(self, plan, history, proxies):
        super().__init__(plan, history, proxies)
        self._threads += self._start(self._repeat_requests, [plan.clients])
        self._threads += self._start(self._send_events, [plan.clients + 1])

    def _repeat_requests(self, number):
        rng = self._plan.rng("client", number)
        with contextlib.closing(self._client(number)) as client:
            while not self._stopping.wait(PAUSE_SECONDS):
                # Unknown outcomes are so rare that a sample of all jobs could miss them.
                for jobs in filter(None, (list(self._seen), list(self._uncertain))):
                    self._send(client, rng.choice(jobs), rng)

    def _send_events(self, number):
        """Never resends an acknowledged event, because the second copy would hide the loss of the first."""
        rng = self._plan.rng("client", number)
        jobs = (plans.Job(route, "rejecting", "tenant-0", f"event-{count}", count)
                for count, route in enumerate(itertools.cycle(plans.EVENT_ROUTES)))
        job = next(jobs)
        with contextlib.closing(self._client(number)) as client:
            while not self._stopping.wait(PAUSE_SECONDS):
                if is_final(job, client.send(job, rng.randrange(len(self._proxies)))):
                    job = next(jobs)
        self._seen[job] = True  # finish() retries the last event, which is not acknowledged yet.


def count_by_phase(events):
    """Returns a Counter for each phase. A name such as "replays, old to new" counts the work that the first version
    began and the second continued. Work whose version is uncertain is omitted."""
    index = rules.HistoryIndex(events)
    phases = index.events["phase"]
    counts = [collections.Counter({"backlog at the start": phase["backlog"]}) for phase in phases]

    def phases_of(event):
        return [n for n, phase in enumerate(phases) if phase["from"] <= event["from"] and event["to"] < phase["to"]]

    def count(name, event):
        for number in phases_of(event):
            counts[number][name] += 1

    def count_crossing(name, event, first, second):
        if {first, second} == {"old", "new"}:
            count(f"{name}, {first} to {second}", event)

    def version(event):
        numbers = phases_of(event) if event["proxy"] is not None else ()
        return next((phases[number]["versions"][event["proxy"]] for number in numbers), None)

    sender = {execution["number"]: version(execution) for execution in index.events["execution"]}
    for fault, (group, kinds) in itertools.product(index.events["fault"], FAULT_GROUPS.items()):
        if fault["kind"] in kinds:
            count(group, fault)
    for (route, _, _), key in index.keys.items():
        done = [execution for execution in key.executions if execution["done"]]
        for request in key.requests:
            count("requests", request)
            if request.get("status") in (502, 504):
                count("upstream failures", request)
            if request.get("replayed") and request["execution"]:
                count_crossing("replays", request, sender.get(request["execution"]), version(request))
        if done:
            count(f"executed keys, {route}", done[0])
        unknown = [request for request in key.requests if request.get("problem") == "outcome-unknown"]
        if route == "hold" and unknown and len(done) == 1:
            if version(done[0]) == version(unknown[0]):
                count("unknown outcomes", unknown[0])
            for request in unknown:
                count_crossing("unknown outcomes", request, version(done[0]), version(request))
        for first, second in itertools.pairwise(done) if route == "receipts" else ():
            count_crossing("receipt retries", second, version(first), version(second))
        if done and len(key.requests) == 1 and rules.is_accepted(key.requests[0]):
            count_crossing("deliveries", done[0], version(key.requests[0]), version(done[0]))
    return counts


def required_counts(store, number):
    """Returns the names in count_by_phase() that must not be zero in the phase with this index."""
    names = ["requests", *FAULT_GROUPS, "upstream failures", "unknown outcomes",
             *(f"executed keys, {route}" for route in ("hold", "receipts", *plans.EVENT_ROUTES))]
    if number == 0:
        return names
    directions = [f"{first} to {second}" for first, second in itertools.permutations(("old", "new"))
                  if second in PHASES[store][number]]
    kinds = ["replays", "unknown outcomes", "deliveries"]
    # When the second of two proxies is replaced, the first may already have retried all of its operations.
    if store == "sqlite" or len(directions) == 2:
        kinds.append("receipt retries")
    return [*names, "backlog at the start", *(f"{kind}, {direction}" for kind in kinds for direction in directions)]


def untested_conditions(store, counts):
    """Returns (phase index, name) for each required count that is zero."""
    return [(number, name) for number, count in enumerate(counts) for name in required_counts(store, number)
            if not count[name]]


def replace_proxy(target, program, cluster, clients, history):
    """Builds a backlog of events, interrupts operations with receipts, and restarts a proxy with `program`. Returns a
    time at which the proxy was stopped, and the size of the backlog at that time."""
    cluster.upstream.refuses_events = True
    earlier, interruptions = set(clients.acknowledged), cluster.upstream.interruptions

    def backlog():
        return len(clients.acknowledged - earlier - cluster.upstream.done)

    wait_until(lambda: backlog() >= BACKLOG, "a backlog of events", DELIVERY_SECONDS, 0.1)
    cluster.upstream.interrupts_receipts = True
    wait_until(lambda: cluster.upstream.interruptions > interruptions, "an interrupted operation", DELIVERY_SECONDS)
    restart = plans.Fault(history.now(), "restart", target, 0.0)
    cluster.begin(restart)
    stopped = history.now(), backlog()
    cluster.upstream.interrupts_receipts = False
    cluster.proxies[target].program = program
    cluster.end(restart)
    cluster.proxies[target].wait_for_start("ready")
    history.record("fault", **{"from": restart.at}, to=history.now(), kind=restart.kind, target=target)
    # The restarted proxy also queues events, so that the versions deliver each other's events in both directions.
    size = backlog() + BACKLOG
    wait_until(lambda: backlog() >= size, "further events", DELIVERY_SECONDS, 0.1)
    cluster.upstream.refuses_events = False
    return stopped


def can_end(store, number, phase, path, size):
    """Returns whether the current phase has tested every condition, or a repeated execution has failed the run."""
    events = [*histories.read(path, size), {"event": "phase", **phase}]
    count = count_by_phase(events)[number]
    return (all(count[name] for name in required_counts(store, number))
            or any(rules.executed_once(rules.HistoryIndex(events))))


def run_phase(plan, number, phase, cluster, history):
    """Injects faults for plan.seconds, and then extends the phase until can_end() is true."""
    seeds = plan.rng("phase", number)
    # In this process, the analysis would stall the relays and the upstream, which would be an unrecorded fault.
    with multiprocessing.get_context("spawn").Pool(1) as pool:
        for seconds in (plan.seconds, *[EXTENSION_SECONDS] * MAX_EXTENSIONS):
            inject_faults(plan._replace(seed=seeds.getrandbits(32), seconds=seconds), cluster, history)
            if pool.apply(can_end, (plan.store, number, {**phase, "to": history.now()}, *history.written())):
                return


def dead_letters(proxy):
    """Returns (tenant, key) for each dead letter of the route with `hold`."""
    keys, cursor = set(), ""
    while cursor is not None:
        page = proxy.admin_request("GET", f"/v1/records?state=undelivered&limit=1000{cursor}").json()
        keys.update((record["labels"]["tenant"], record["labels"]["key"]) for record in page["records"]
                    if record["route"].startswith("inbox-hold"))
        cursor = page["next"] and f"&cursor={page['next']}"
    return keys


@contextlib.contextmanager
def print_logs_on_error(cluster):
    try:
        yield
    except Exception:
        print(cluster.logs())
        raise


def run_upgrade(plan, programs, path):
    """Runs all phases with the paths in programs["old"] and programs["new"]. Returns the proxies' logs."""
    with (contextlib.closing(histories.History(path)) as history,
          contextlib.closing(Cluster(plan, history, program=programs["old"])) as cluster,
          print_logs_on_error(cluster)):
        record_parameters(plan, history, GRACE_SECONDS)
        clients = UpgradeClients(plan, history, cluster.proxies)
        phases, start, backlog = PHASES[plan.store], 0, 0
        for number, versions in enumerate(phases):
            phase = {"from": start, "versions": versions, "backlog": backlog}
            run_phase(plan, number, phase, cluster, history)
            if number + 1 < len(phases):
                target = number % plan.instances
                start, backlog = replace_proxy(target, programs[phases[number + 1][target]], cluster, clients, history)
                history.record("phase", **phase, to=start)
        clients.stop()
        clients.finish(plans.LEASE_SECONDS + GRACE_SECONDS + 1)
        deadline = history.now() + DELIVERY_SECONDS
        while (clients.acknowledged - (dead := dead_letters(cluster.proxies[0])) - cluster.upstream.done
               and history.now() < deadline):
            let_time_pass(1, "messages are delivered")
        history.record("dead", keys=sorted(dead))
        history.record("phase", **phase, to=history.now())
        record_end(cluster, history)
        return cluster.logs()


def summary(events, counts):
    index = rules.HistoryIndex(events)
    rows = [("", *map("/".join, PHASES[index.run["store"]])),
            *((name, *(count[name] for count in counts)) for name in sorted(set().union(*counts)))]
    faults = collections.Counter(fault["kind"] for fault in index.events["fault"])
    accepted = [key for key in index.keys.values() if any(map(rules.is_accepted, key.requests))]
    executed = sum(any(execution["done"] for execution in key.executions) for key in accepted)
    return "\n".join([
        *(f"{name:30}" + "".join(f"{cell:>9}" for cell in cells) for name, *cells in rows),
        f"{len(index.events['request'])} requests with {len(index.keys)} keys, {faults.total()} faults",
        f"faults: {', '.join(f'{kind} {total}' for kind, total in sorted(faults.items()))}",
        f"events: {len(accepted)} acknowledged, {executed} executed, "
        f"{len(index.events['dead'][0]['keys'])} dead letters on the route with hold"])


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("old", type=os.path.abspath, help="the program of the previous release")
    parser.add_argument("new", type=os.path.abspath, help="the program to test")
    parser.add_argument("--store", choices=PHASES, default="postgres")
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--seconds", type=float, default=20, help="the minimum length of each phase")
    parser.add_argument("--history", help="save the history to this file (by default, only failed runs are saved)")
    options = parser.parse_args()

    os.environ["ONCEGATE_BIN"] = options.new  # The memory limit depends on how this program was built.
    path = options.history or histories.new_path(f"upgrade-{options.store}")
    print(f"seed {options.seed}", flush=True)
    plan = plans.Plan(options.seed, "upgrade", options.seconds, options.store, len(PHASES[options.store][0]))
    logs = run_upgrade(plan, {"old": options.old, "new": options.new}, path)
    events = histories.read(path)
    counts = count_by_phase(events)
    print(summary(events, counts))
    violations = rules.find_violations(events)
    untested = [f"phase {number + 1} had no {name}" for number, name in untested_conditions(plan.store, counts)]
    if violations or untested:
        print("\n".join([rules.report(violations), *untested, f"history: {path}", logs]))
        return 1
    print(f"all {len(rules.RULES)} rules hold")
    if not options.history:
        os.unlink(path)
    return 0


if __name__ == "__main__":
    sys.exit(main())
