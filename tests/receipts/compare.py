"""Kills the Django example and the proxy under load, and compares three policies.

deploy/examples/receipts/crash-test.sh runs this script. It fails unless receipts give one payment per operation.
"""

import contextlib
import sys

from tests.receipts.workload import RECEIPTS, Clients, Deployment, Result, count_payments, run_with_faults

OPERATIONS, FAULTS = 1000, 10
POLICIES = {
    "No receipts, unknown outcomes held": {"preset": "lenient", "lease": "10s"},
    "No receipts, unknown outcomes retried": {"preset": "lenient", "lease": "10s", "unknown_outcome": "retry"},
    "Receipts": RECEIPTS,
}


def is_stuck(response):
    """Returns whether every retry receives the same error until an operator acts."""
    return response.problem() == "outcome-unknown" or (response.status >= 400 and response.replayed)


def measure(policy):
    """Returns the Result and the number of stuck keys."""
    with contextlib.ExitStack() as resources:
        deployment = Deployment(resources, "DjangoSqlite", policy)
        clients = Clients(resources, deployment, gives_up=is_stuck)
        keys = run_with_faults(deployment, clients.submit, OPERATIONS, deployment.crashes(), FAULTS)
        clients.wait()
        stuck = sum(is_stuck(response) for _, response in clients.finished)
        return count_payments(deployment, keys, clients.finished), stuck


def main():
    print(f"Each run kills the service or the proxy {FAULTS} times while clients send and retry payments.\n")
    print(f"{'':38}{'Operations':>12}{'Duplicates':>12}{'Stuck keys':>12}", flush=True)
    for name, policy in POLICIES.items():
        result, stuck = measure(policy)
        print(f"{name:38}{result.operations:12}{result.duplicates:12}{stuck:12}", flush=True)
        if policy is RECEIPTS and (stuck or result != Result(OPERATIONS)):
            sys.exit(f"error: the run with receipts failed: {result}")


if __name__ == "__main__":
    main()
