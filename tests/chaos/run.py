#!/usr/bin/env python3
"""Troubles drawn from a seed befall several proxies, their database, their network and their upstream, while clients retry. What everybody
saw is written down, and judged by rules.py.

    ONCEGATE_BIN=build/release/src/oncegate python3 -B tests/chaos/run.py --seconds 600

The same --seed, --mode, --store and sizes give the same plan of troubles, requests and answers."""

import argparse
import collections
import heapq
import itertools
import os
import random
import sys
import tempfile
import threading
import time

HERE = os.path.dirname(os.path.abspath(__file__))
sys.path.insert(0, os.path.join(os.path.dirname(HERE), "system"))
sys.path.insert(0, HERE)

import history as histories
import plan as plans
import rules
from clients import Clients
from harness.proxy import sanitized
from stage import Stage

MEMORY_MAX = 200 << 20  # and what a sanitizer needs
DESCRIPTORS_MAX, DESCRIPTORS_OF_CLIENT_MAX = 100, 2  # with those of clients that went away
SAMPLE_SECONDS = 0.5
MAX_RUN_SECONDS = 120
DELIVERY_SECONDS = 75  # a message whose taker was killed is nobody else's for a minute


def let_happen(plan, stage, history):
    """Plays the troubles at their times; returns when the last is over and the run's time has passed."""
    timer = threading.Event()
    due = [(trouble.at, order, trouble, None) for order, trouble in enumerate(plan.troubles())]
    heapq.heapify(due)
    begun = history.now()
    while due or history.now() - begun < plan.seconds:
        at = due[0][0] if due else plan.seconds
        while (left := begun + at - history.now()) > 0:
            timer.wait(min(left, SAMPLE_SECONDS))
            sample(stage, history)
        if not due:
            break
        _, order, trouble, started = heapq.heappop(due)
        if started is None:
            started = history.now()
            stage.begin(trouble)
            heapq.heappush(due, (trouble.at + trouble.seconds, order, trouble, started))
        else:
            stage.end(trouble)
            history.note("trouble", **{"from": started}, to=history.now(), kind=trouble.kind, target=trouble.target)


def wait_for_deliveries(clients, stage):
    """Those that never come are found by the rules."""
    until = time.monotonic() + DELIVERY_SECONDS
    while clients.acknowledged - stage.upstream.done and time.monotonic() < until:
        threading.Event().wait(0.1)


def sample(stage, history):
    for found in stage.samples():
        history.note("sample", at=history.now(), **found)


def play(plan, path, environment=None, until=None):
    """Runs the plan and writes its history to `path`. Returns the proxies' logs and the faults that were unavailable.

    If `until` is given, the run continues until `until(events)` is true, for at most MAX_RUN_SECONDS."""
    history = histories.History(path)
    grace = 5.0 if plan.troubles() else 1.0  # the longest pause between two tries of what waits for the store, and the store's own time
    stage = Stage(plan, history, environment)
    try:
        history.note("run", **plan._asdict(), lease=plans.LEASE_SECONDS, grace=grace, memory_max=MEMORY_MAX * (5 if sanitized() else 1),
                     descriptors_max=DESCRIPTORS_MAX + DESCRIPTORS_OF_CLIENT_MAX * plan.clients)
        clients = Clients(plan, history, stage.proxies)
        let_happen(plan, stage, history)
        seeds = itertools.count(plan.seed + 1)
        while until and not until(history.events()) and history.now() < MAX_RUN_SECONDS:
            let_happen(plan._replace(seed=next(seeds)), stage, history)
        clients.stop()
        clients.settle(plans.LEASE_SECONDS + grace + 1 + (plans.NOT_DONE_SECONDS if "ask" in plans.MODES[plan.mode].routes else 0))
        wait_for_deliveries(clients, stage)
        sample(stage, history)
        for text in stage.crashes():
            history.note("crash", text=text)
        history.note("end", at=history.now())
        return stage.said(), stage.left_out
    finally:
        stage.close()
        history.close()


def summary(events):
    count = collections.Counter(event["event"] for event in events)
    answers = collections.Counter(f"{event['status']} {event['problem'] or 'of the upstream'}" if "lost" not in event else "lost"
                                  for event in events if event["event"] == "ask")
    kinds = collections.Counter(event["kind"] for event in events if event["event"] == "trouble")
    keys = {rules.name_of(event) for event in events if event["event"] == "ask"}
    return (f"{count['ask']} requests with {len(keys)} keys, {count['execution']} reached the upstream, {count['trouble']} troubles\n"
            f"troubles: {', '.join(f'{kind} {times}' for kind, times in sorted(kinds.items())) or 'none'}\n"
            f"answers: {', '.join(f'{answer}: {times}' for answer, times in answers.most_common())}")


def main():
    parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
    parser.add_argument("--seed", type=int, default=random.randrange(1_000_000))
    parser.add_argument("--mode", choices=plans.MODES, default="mixed", help="what the plan stresses")
    parser.add_argument("--seconds", type=float, default=60)
    parser.add_argument("--store", choices=["postgres", "sqlite", "failover"], default="postgres")
    parser.add_argument("--instances", type=int, default=3, help="SQLite has one")
    parser.add_argument("--clients", type=int, default=8)
    parser.add_argument("--history", help="keeps the history in this file; one that breaks a rule is kept in any case")
    options = parser.parse_args()

    instances = 1 if options.store == "sqlite" else options.instances
    plan = plans.Plan(options.seed, options.mode, options.seconds, options.store, instances, options.clients)
    path = options.history or os.path.join(tempfile.gettempdir(), f"oncegate-chaos-{os.getpid()}.jsonl")
    print(f"seed {plan.seed}", flush=True)
    said, remarks = play(plan, path)
    events = histories.read(path)
    found = rules.breaches(events)
    print("\n".join([summary(events), *remarks]))
    print(rules.report(found) or f"all {len(rules.RULES)} rules hold")
    if found:
        print(f"history: {path}\n{said}")
    elif not options.history:
        os.unlink(path)
    return 1 if found else 0


if __name__ == "__main__":
    sys.exit(main())
