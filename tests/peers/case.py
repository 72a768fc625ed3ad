"""The test case type, the fixture that each case receives, and assertion helpers."""

import itertools
from typing import Callable, NamedTuple

from tests.harness.waiting import wait_until


class Case(NamedTuple):
    name: str
    run: Callable
    applies_to: Callable = lambda peer: True     # Returns whether the case applies to a peer.


class CaseFailure(Exception):
    """A case failed. The message becomes a footnote in the results table."""


class Fixture:
    _numbers = itertools.count(1)

    def __init__(self, peer, upstream):
        self.peer = peer
        self.upstream = upstream

    def key(self):
        return f"5f0d0b7e-{next(self._numbers):04x}-4c1e-9a51-7a2d8c1b90f3"

    def wait_for_request(self, key):
        """Waits until the upstream has received a complete request with this key, and returns the first one."""
        def find_request():
            return next((request
                         for request in self.upstream.requests if request.key == key and request.complete.is_set()),
                        None)

        try:
            return wait_until(find_request, "the upstream has the request", self.peer.timeout)
        except AssertionError:
            raise CaseFailure("the upstream did not get the request") from None

    def expect_executions(self, key, times=1):
        """Fails unless the upstream received exactly `times` POSTs with this key. Outcome probes are not counted."""
        hits = sum(1 for request in self.upstream.requests if request.key == key and request.method == "POST")
        if hits != times:
            raise CaseFailure(f"executed {hits} times")


def expect(condition, message):
    if not condition:
        raise CaseFailure(message)


def expect_no_errors(errors, limit=3):
    """Fails if `errors` is not empty. The message lists the first `limit` errors and counts the rest."""
    if errors:
        rest = len(errors) - limit
        raise CaseFailure("; ".join(errors[:limit]) + (f"; and {rest} more" if rest > 0 else ""))
