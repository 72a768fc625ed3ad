"""Injects random faults into proxies, their store, the network and the upstream while clients retry requests.

The run records a history, which rules.py then checks.

    ONCEGATE_BIN=build/release/src/oncegate python3 -B -m tests.chaos.run --seconds 600

The same --seed and options produce the same plan of faults, requests and upstream responses."""

import argparse
import collections
import concurrent.futures
import functools
import heapq
import itertools
import os
import random
import subprocess
import sys
import threading
import time

from tests.chaos import citus_faults
from tests.chaos import history as histories
from tests.chaos import plan as plans
from tests.chaos import rules
from tests.chaos.clients import Clients
from tests.chaos.cluster import Cluster
from tests.chaos.operators import Operator
from tests.chaos.other_sessions import OtherSessions
from tests.harness.cases import PROTOCOL_PAIRS, PROTOCOLS
from tests.harness.citus import CITUS_BINDIR
from tests.harness.external_postgres import EXTERNAL_URL
from tests.harness.proxy import is_sanitized_build
from tests.harness.waiting import let_time_pass

MEMORY_MAX = 200 << 20  # Sanitizer builds get a higher limit.
DESCRIPTORS_MAX, DESCRIPTORS_PER_CLIENT = 100, 2  # Allows for connections that clients have abandoned.
SAMPLE_SECONDS = 0.5
MAX_RUN_SECONDS = 120
EXTENSION_SECONDS = 5  # The length of each additional plan while a store fault is unfinished.
MAX_EXTENSION_SECONDS = 30
DELIVERY_SECONDS = 75  # A message dequeued by a killed proxy is hidden from the others for a minute.


def inject_faults(plan, cluster, history):
    """Injects the faults on schedule. Returns after the last fault has ended and plan.seconds have elapsed."""
    timer = threading.Event()
    due = [(fault.at, order, fault, None) for order, fault in enumerate(plan.faults())]
    heapq.heapify(due)
    run_start = history.now()
    while due or history.now() - run_start < plan.seconds:
        at = due[0][0] if due else plan.seconds
        while (remaining := run_start + at - history.now()) > 0:
            timer.wait(min(remaining, SAMPLE_SECONDS))
            sample(cluster, history)
        if not due:
            break
        _, order, fault, started = heapq.heappop(due)
        if started is None:
            started = history.now()
            cluster.begin(fault)
            heapq.heappush(due, (fault.at + fault.seconds, order, fault, started))
        else:
            cluster.end(fault)
            history.record("fault", **{"from": started}, to=history.now(), kind=fault.kind, target=fault.target)


def store_actions(plan, cluster, commands):
    """Returns (kind, function) for each of the shell commands and each fault of a Citus cluster."""
    run = functools.partial(subprocess.run, shell=True, check=True, stdin=subprocess.DEVNULL)
    return [*(("store command", functools.partial(run, command)) for command in commands),
            *((fault.kind, functools.partial(citus_faults.ACTIONS[fault.kind], cluster.citus, fault))
              for fault in plan.citus_faults())]


def run_store_faults(plan, actions, history):
    """Runs the store_actions() in order and records each as a fault. Equal pauses before, between and after the actions
    add up to plan.seconds. Raises the error of an action that fails."""
    pause_seconds = plan.seconds / (len(actions) + 1)
    for kind, action in actions:
        let_time_pass(pause_seconds, "the clients run before the action")
        started = history.now()
        action()
        history.record("fault", **{"from": started}, to=history.now(), kind=kind, target=0)
    if actions:
        let_time_pass(pause_seconds, "the clients run after the last action")


def wait_for_deliveries(clients, cluster):
    """Waits for acknowledged messages to be delivered. After a timeout, the rules report the missing messages."""
    deadline = time.monotonic() + DELIVERY_SECONDS
    while clients.acknowledged - cluster.upstream.done and time.monotonic() < deadline:
        let_time_pass(0.1, "messages are delivered")


def sample(cluster, history):
    for usage in cluster.samples():
        history.record("sample", at=history.now(), **usage)


def has_untested_conditions(cluster, history):
    history.record("removed", at=history.now(), records=cluster.removed_records())
    return bool(rules.untested_conditions(history.events()))


def record_parameters(plan, history, grace):
    history.record("run", **plan._asdict(), lease=plans.LEASE_SECONDS, grace=grace, ttl=plans.TTL_SECONDS,
                   expires=plans.MODES[plan.mode].shared, other_sessions=plan.has_other_sessions(),
                   memory_max=MEMORY_MAX * (5 if is_sanitized_build() else 1),
                   descriptors_max=DESCRIPTORS_MAX + DESCRIPTORS_PER_CLIENT * plan.clients)


def record_end(cluster, history):
    sample(cluster, history)
    for text in cluster.crashes():
        history.record("crash", text=text)
    history.record("end", at=history.now())


def run_plan(plan, path, environment=None, until=None, store_faults=()):
    """Runs the plan and writes its history to `path`. Returns the proxies' logs and the faults that were unavailable.

    If `until` is given, the run continues until `until(events)` is true, for at most MAX_RUN_SECONDS. The run also
    continues until the shell commands in `store_faults` and the faults of a Citus cluster have finished."""
    history = histories.History(path)
    # `grace` is how many seconds beyond its lease a key may stay in flight before rules.py reports a violation. It
    # covers the longest backoff between store retries plus the store timeout.
    grace = 5.0 if plan.faults() or store_faults or plan.citus_faults() or plan.has_other_sessions() else 1.0
    cluster = Cluster(plan, history, environment)
    # A server stops when the thread that started it ends, so this thread must last for the whole run.
    executor = concurrent.futures.ThreadPoolExecutor(1)
    try:
        record_parameters(plan, history, grace)
        clients = Clients(plan, history, cluster.proxies)
        operator = Operator(plan, history, cluster) if plans.MODES[plan.mode].operator else None
        seeds = itertools.count(plan.seed + 1)
        with OtherSessions(plan, history, cluster):
            commands = executor.submit(run_store_faults, plan, store_actions(plan, cluster, store_faults), history)
            inject_faults(plan, cluster, history)
            while not commands.done():
                inject_faults(plan._replace(seed=next(seeds), seconds=EXTENSION_SECONDS), cluster, history)
            commands.result()
        while until and not until(history.events()) and history.now() < MAX_RUN_SECONDS:
            inject_faults(plan._replace(seed=next(seeds)), cluster, history)
        # On a slow machine, or after an unlucky sequence of faults, the run needs longer to test every condition.
        deadline = history.now() + MAX_EXTENSION_SECONDS
        while has_untested_conditions(cluster, history) and history.now() < deadline:
            with OtherSessions(plan._replace(seed=next(seeds)), history, cluster):
                let_time_pass(EXTENSION_SECONDS, "the run is extended")
        clients.stop()
        if operator:
            operator.stop()
        clients.finish(plans.LEASE_SECONDS + grace + 1 + (plans.NOT_DONE_SECONDS
                                                          if "ask" in plans.MODES[plan.mode].routes else 0))
        wait_for_deliveries(clients, cluster)
        record_end(cluster, history)
        return cluster.logs(), cluster.skipped_faults
    finally:
        executor.shutdown()
        cluster.close()
        history.close()


def summary(events):
    count = collections.Counter(event["event"] for event in events)
    responses = collections.Counter(f"{event['status']} {event['problem'] or 'from upstream'}"
                                    if "lost" not in event else "lost"
                                    for event in events if event["event"] == "request")
    kinds = collections.Counter(event["kind"] for event in events if event["event"] == "fault")
    changes = collections.Counter(f"{event['action']} {event['status'] or 'lost'}"
                                  for event in events if event["event"] == "operator")
    keys = {rules.key_id(event) for event in events if event["event"] == "request"}
    locked = sum(len(event["keys"]) for event in events if event["event"] == "lock")
    removed = max(event["records"] for event in events if event["event"] == "removed")
    return (f"{count['request']} requests with {len(keys)} keys, {count['execution']} reached the upstream, "
            f"{count['fault']} faults\n"
            f"faults: {', '.join(f'{kind} {total}' for kind, total in sorted(kinds.items())) or 'none'}\n"
            f"other sessions: {count['lock']} transactions locked {locked} records, {count['snapshot']} snapshots\n"
            f"expiry: {rules.count_expiries(events)} keys executed again, {removed} records deleted\n"
            f"operator: {', '.join(f'{kind}: {total}' for kind, total in sorted(changes.items())) or 'none'}\n"
            f"responses: {', '.join(f'{response}: {total}' for response, total in responses.most_common())}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--mode", choices=plans.MODES, default="mixed", help="workload profile")
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--store", choices=["postgres", "sqlite", "pgbouncer", "failover", "citus"], default="postgres",
                        help="postgres uses the database in ONCEGATE_TEST_STORE_URL if that variable is set")
    parser.add_argument("--store-fault", action="append", default=[], metavar="COMMAND",
                        help="a shell command that disrupts the external database and returns after it has recovered; "
                             "may be repeated")
    parser.add_argument("--instances", type=int, default=3, help="number of proxies (always 1 with SQLite)")
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--protocols", choices=PROTOCOL_PAIRS, default=PROTOCOLS,
                        help="the protocol of the clients and that of the upstream")
    parser.add_argument("--history", help="save the history to this file (by default, only failed runs are saved)")
    parser.add_argument("--requests", type=int, default=1,
                        help="repeat the run with the following seeds until the clients have sent this many requests")
    options = parser.parse_args()

    store = "external" if EXTERNAL_URL and options.store == "postgres" else options.store
    if options.store_fault and store != "external":
        parser.error("--store-fault requires ONCEGATE_TEST_STORE_URL and --store postgres")
    if store == "citus" and not CITUS_BINDIR:
        parser.error("--store citus requires ONCEGATE_TEST_CITUS_BINDIR")
    instances = 1 if store == "sqlite" else options.instances
    plan = plans.Plan(options.seed, options.mode, options.seconds, store, instances, options.clients,
                      *options.protocols.split("-"))
    path = options.history or histories.new_path(f"{plan.mode}-{store}")
    sent, status = 0, 0
    while sent < options.requests:
        print(f"seed {plan.seed}", flush=True)
        logs, skipped = run_plan(plan, path, store_faults=options.store_fault)
        events = histories.read(path)
        violations = rules.find_violations(events)
        sent += sum(event["event"] == "request" for event in events)
        print(summary(events))
        for reason in skipped:
            print(f"SKIPPED: {reason}")
            status = 77  # run_script() reports this status as a skip.
        if violations:
            print(f"{rules.report(violations)}\nhistory: {path}\n{logs}")
            return 1
        if untested := rules.untested_conditions(events):
            print("\n".join([*untested, f"history: {path}", logs]))
            return 1
        changed = any(event["event"] == "operator" and event["status"] == 200 for event in events)
        if plans.MODES[plan.mode].operator and not changed:
            print(f"the operator changed no record; increase --seconds\nhistory: {path}\n{logs}")
            return 1
        print(f"all {len(rules.RULES)} rules hold for {sent} requests", flush=True)
        plan = plan._replace(seed=plan.seed + 1)
    if not options.history:
        os.unlink(path)
    return status


if __name__ == "__main__":
    sys.exit(main())
