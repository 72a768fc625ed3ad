"""Checks a recorded history against the rules that must hold under any fault.

Usage: python3 -B -m tests.chaos.rules HISTORY"""

import collections
import itertools
import sys
from typing import NamedTuple

from tests.chaos import history
from tests.chaos.plan import EVENT_ROUTES, STORE_TIMEOUT_SECONDS

# The (status, problem type) pairs that the proxy may generate during a run.
DOCUMENTED_ERRORS = {(409, "in-flight"), (409, "outcome-unknown"), (502, "upstream-unreachable"),
                     (502, "upstream-failed"), (504, "upstream-timeout"), (503, "store-unavailable"),
                     (503, "overloaded")}
RECORDED_FAILURES = ("upstream-failed", "upstream-timeout")  # Recorded with `unknown_outcome: fail`.
CLOCK_SECONDS = 0.005  # The store rounds times to milliseconds, and its clock is not that of the history.
REMOVAL_RUN_SECONDS = 30  # A shorter run can end before the first expired record is deleted.


class Violation(NamedTuple):
    rule: str
    text: str


class KeyHistory:
    """The client requests, upstream executions and operator changes for one route, tenant and key."""

    def __init__(self):
        self.requests, self.executions, self.changes = [], [], []

    def successes(self):
        """Returns the requests that got 200 or 201 from an execution or 202 from an inbox, by completion time."""
        done = {execution["number"] for execution in self.executions if execution["done"]}
        return [request for request in self.requests
                if is_accepted(request) or request.get("execution") in done and request["status"] in (200, 201)]


class HistoryIndex:
    """The events of a history, grouped by type and by key."""

    def __init__(self, events):
        self.events = collections.defaultdict(list)
        for event in events:
            self.events[event["event"]].append(event)
        self.run = self.events["run"][0]
        self.keys = collections.defaultdict(KeyHistory)
        for request in sorted(self.events["request"], key=lambda request: request["to"]):
            self.keys[key_id(request)].requests.append(request)
        for execution in sorted(self.events["execution"], key=lambda execution: execution["number"]):
            self.keys[key_id(execution)].executions.append(execution)
        for change in self.events["operator"]:
            self.keys[key_id(change)].changes.append(change)
        self._locks = collections.defaultdict(list)
        for lock in self.events["lock"]:
            for tenant, key in lock["keys"]:
                self._locks[tenant, key].append(lock)

    def near_fault(self, request, seconds, ignored_kind=None):
        """Returns whether a fault was active during the request or up to `seconds` before it.

        A row lock is a fault only for its own key. An old snapshot is not a fault."""
        faults = [fault for fault in self.events["fault"] if fault["kind"] != ignored_kind]
        return is_near(request, seconds, faults + self._locks[request["tenant"], request["key"]])

    def earliest_expiry(self, execution):
        """Returns the time before which the record of this execution on the route "expiring" cannot have expired."""
        return execution["sent"] + self.run["ttl"] - CLOCK_SECONDS

    def can_share_read(self, replay, before):
        """Returns whether `replay` can be the result of a store read that another retry began by the time `before`.

        That retry has the same key and proxy, and was still waiting for the same response when `replay` was sent."""
        return replay["replayed"] and any(
            other["proxy"] == replay["proxy"] and other["from"] <= before
            and (replay["from"] <= self._end_of_abandoned_read(other) if "lost" in other else
                 replay["from"] <= other["to"] and other["replayed"] and other["execution"] == replay["execution"])
            for other in self.keys[key_id(replay)].requests)

    def _end_of_abandoned_read(self, request):
        """A read outlasts its client by at most the store timeout, plus the time for which the proxy is paused."""
        end = request["to"] + STORE_TIMEOUT_SECONDS
        for fault in self.events["fault"]:
            if (fault["kind"], fault["target"]) == ("stop", request["proxy"]) and fault["from"] <= end:
                end += max(0, fault["to"] - max(fault["from"], request["to"]))
        return end

    def records(self):
        """Yields (name, KeyHistory) for each record. A key that expires has one for each time that it was executed,
        with the requests that got its response, got none, or certainly read the store while it was valid."""
        for name, key in self.keys.items():
            if name[0] != "expiring":
                yield name, key
                continue
            for execution in filter(lambda execution: execution["done"], key.executions):
                record = KeyHistory()
                record.executions.append(execution)
                record.requests = [
                    request for request in key.requests
                    if "lost" in request or request["execution"] == execution["number"]
                    or execution["from"] < request["from"] and request["to"] < self.earliest_expiry(execution)
                    and not self.can_share_read(request, execution["from"])]
                yield name, record


def is_near(request, seconds, events):
    return any(event["from"] <= request["to"] and event["to"] + seconds >= request["from"] for event in events)


def key_id(event):
    return event["route"], event["tenant"], event["key"]


def is_accepted(request):
    """Returns whether the request was acknowledged for asynchronous delivery."""
    return request["route"] in EVENT_ROUTES and request.get("status") == 202


def executed_once(index):
    """With `unknown_outcome: hold`, `fail` or `ask`, a key is never forwarded again after it was executed."""
    for name, key in index.keys.items():
        done = [execution for execution in key.executions if execution["done"]]
        if name[0] in ("hold", "inbox-hold", "fail", "ask") and done and key.executions[-1] is not done[0]:
            yield f"{name}: executed as upstream request {done[0]['number']}, resent as {key.executions[-1]['number']}"


def same_operation(index):
    """With receipts, all attempts with a key have one operation ID of their own, so the upstream commits it once."""
    owners = {}
    for name, key in index.keys.items():
        operations = {execution["operation"] for execution in key.executions if name[0] == "receipts"}
        if len(operations) > 1 or None in operations:
            yield f"{name}: forwarded with the operation IDs {operations}"
        for operation in operations - {None}:
            if owners.setdefault(operation, name) != name:
                yield f"{name}: has the operation ID of {owners[operation]}"


def kept_until_expiry(index):
    """An executed key is forwarded again only if its record can have expired. No fault is an exception.

    A record is created after the client sends the request and before the upstream receives it."""
    for name, key in index.keys.items():
        for first, second in itertools.combinations(key.executions, 2) if name[0] == "expiring" else ():
            # A stalled link can deliver a request after the one that replaced its expired record.
            can_have_expired = (index.earliest_expiry(first) <= second["from"]
                                or index.earliest_expiry(second) <= first["from"])
            if first["done"] and not can_have_expired:
                yield f"{name}: first sent at {first['sent']}, and forwarded again at {second['from']}"


def expired_not_replayed(index):
    """An expired response is replayed only to a retry that shares a store read that began before the expiry.

    The policy reference permits this exception under `ttl`. The TTL starts no later than the recording of the
    response."""
    for name, record in index.records():
        recorded = [request for request in record.successes() if request["recorded"]]
        for request in recorded if name[0] == "expiring" else ():
            expiry = recorded[0]["to"] + index.run["ttl"] + CLOCK_SECONDS
            if request["replayed"] and request["from"] > expiry and not index.can_share_read(request, expiry):
                yield f"{name}: recorded by {recorded[0]['to']}, and still replayed at {request['from']}"


def attempts_counted(index):
    """With `unknown_outcome: retry`, which inbox routes also use, each execution has a distinct attempt number."""
    for name, key in index.keys.items():
        done = set()
        for execution in key.executions:
            if name[0] in ("retry", "inbox", "receipts") and execution["attempt"] in done:
                yield f"{name}: attempt {execution['attempt']} was repeated in upstream request {execution['number']}"
            if execution["done"]:
                done.add(execution["attempt"])


def attempts_in_order(index):
    """A superseded attempt never reaches the upstream, unless a stalled network link delayed it."""
    held = [fault for fault in index.events["fault"] if fault["kind"] == "upstream link held"]
    for name, key in index.keys.items():
        latest = 0
        for execution in key.executions:
            late = any(fault["from"] <= execution["from"] <= fault["to"] + index.run["grace"] for fault in held)
            if execution["attempt"] < latest and not late:
                yield f"{name}: attempt {execution['attempt']} was sent at {execution['from']}, after attempt {latest}"
            latest = max(latest, execution["attempt"])


def overlaps_original(key, retry, grace):
    """Returns whether the proxy that received `retry` may still have been finishing the original request.

    If the client of the original request disconnected, the history does not show when the proxy finished. The request
    then counts as running until that proxy returns the response, or for `grace` seconds after the execution."""
    recorded = [request for request in key.successes() if request["recorded"]]
    if any(request["proxy"] == retry["proxy"] and request["to"] < retry["from"] for request in recorded):
        return False
    senders = [request for request in recorded if not request["replayed"]]
    if not senders:
        numbers = {request["execution"] for request in recorded}
        senders = [request for execution in key.executions for request in key.requests
                   if execution["number"] in numbers and retry["from"] <= execution["to"] + grace
                   and "lost" in request and request["from"] <= execution["from"] <= request["to"]]
    return any(request["proxy"] == retry["proxy"] for request in senders)


def same_response(index):
    """After a response is recorded, every retry gets the same bytes and the outcome never becomes unknown.

    A proxy reports a key as in flight until the store has acknowledged the result of its attempt. An in-flight
    rejection is therefore allowed near a fault, and from a proxy that is still finishing the original request."""
    for name, key in index.records():
        successes = key.successes()
        # An operator can supply a response for a key whose original response was delivered but not recorded.
        is_held = name[0] in ("hold", "expiring") and not any(request.get("resolved") for request in key.requests)
        final = [request for request in key.requests if request.get("replayed")
                 or request in successes and (request["recorded"] or is_held) and not is_accepted(request)
                 or name[0] == "fail" and request.get("problem") in RECORDED_FAILURES and request["recorded"]]
        if len({request["response_digest"] for request in final}) > 1:
            yield f"{name}: responses differ: {[(request['status'], request['execution']) for request in final]}"
        recorded = min((request["to"] for request in successes if request["recorded"]), default=None)
        for request in key.requests if recorded is not None else ():
            if (request["from"] <= recorded or "lost" in request or request in successes
                    or request["problem"] in ("store-unavailable", "overloaded")):
                continue
            if request["problem"] != "in-flight" or not (index.near_fault(request, index.run["grace"])
                                                         or overlaps_original(key, request, index.run["grace"])):
                yield f"{name}: recorded at {recorded}, got {request['status']} {request['problem']} at {request['to']}"


def correct_response(index):
    """A client only gets a response that the upstream produced for the same route, tenant and key."""
    executions = {execution["number"]: execution for execution in index.events["execution"]}
    for request in index.events["request"]:
        if request.get("execution") is None:
            continue
        execution = executions.get(request["execution"])
        if execution is None or key_id(execution) != key_id(request):
            yield f"{key_id(request)} got the response for {key_id(execution) if execution else 'an unknown request'}"
        elif execution["body_digest"] != request["body_digest"]:
            yield f"{key_id(request)} got a body that differs from the upstream's"


def released_in_time(index):
    """A key with no activity stays in flight for at most the lease plus the grace period, unless a fault occurs."""
    max_idle = index.run["lease"] + index.run["grace"]
    for name, key in index.keys.items():
        activity = [*key.executions, *key.changes,
                    *(request for request in key.requests if request.get("problem") != "in-flight")]
        for request in key.requests:
            if request.get("problem") != "in-flight" or index.near_fault(request, max_idle):
                continue
            if not any(event["from"] <= request["to"] and event["to"] + max_idle >= request["from"]
                       for event in activity):
                yield f"{name}: still in flight at {request['from']} after {max_idle} seconds without activity"
                break


def unsent_not_blocked(index):
    """A graceful restart of the upstream does not cause an unknown outcome for a request that the upstream never read."""
    for name, key in index.keys.items():
        for request in key.requests if name[0] == "hold" and not key.executions else ():
            if (request.get("problem") == "upstream-failed"
                    and not index.near_fault(request, index.run["grace"], "upstream restarts")):
                yield f"{name}: never reached the upstream, but its outcome became unknown at {request['to']}"


def locks_isolated(index):
    """Row locks do not make the store unavailable for other keys."""
    for request in index.events["request"]:
        if (request.get("problem") == "store-unavailable" and is_near(request, 0, index.events["lock"])
                and not index.near_fault(request, index.run["grace"])):
            yield f"{key_id(request)}: was not locked, but the store was unavailable at {request['to']}"


def eventually_resolved(index):
    """After recovery, every key has a response, a recorded failure (`fail`) or an unknown outcome (`hold`).

    Keys that expire have no final result."""
    for name, key in index.keys.items() if index.events["end"] else ():
        last = key.requests[-1] if key.requests else None
        if (last is None or name[0] == "expiring" or last in key.successes() or last.get("replayed")
                or (name[0], last.get("problem")) == ("hold", "outcome-unknown")):
            continue
        yield f"{name}: unresolved, last result was {last.get('lost') or (last['status'], last['problem'])}"


def eventually_delivered(index):
    """Every acknowledged message is executed by the upstream. With `hold`, it can become a dead letter instead."""
    held = {("inbox-hold", *key) for event in index.events["dead"] for key in event["keys"]}
    for name, key in index.keys.items() if index.events["end"] else ():
        if (name not in held and any(is_accepted(request) for request in key.requests)
                and not any(execution["done"] for execution in key.executions)):
            yield f"{name}: acknowledged at {key.successes()[0]['to']} but never delivered"


def documented_errors(index):
    """The proxy generates only the documented error responses."""
    for request in index.events["request"]:
        if ("lost" not in request and request["execution"] is None and not is_accepted(request)
                and (request["status"], request["problem"]) not in DOCUMENTED_ERRORS):
            yield f"{key_id(request)}: {request['status']} {request['problem']}"


def bounded(index):
    """Each proxy stays within the memory and file descriptor limits."""
    for sample in index.events["sample"]:
        for resource in ("memory", "descriptors"):
            if sample[resource] > index.run[f"{resource}_max"]:
                yield (f"proxy {sample['proxy']}: {resource} reached {sample[resource]} at {sample['at']}, "
                       f"above the limit of {index.run[f'{resource}_max']}")


def never_crashed(index):
    """No proxy exits unexpectedly, hangs during shutdown or reports a sanitizer error."""
    for crash in index.events["crash"]:
        yield crash["text"]


RULES = {rule.__name__.replace("_", "-"): rule for rule in (
    executed_once, kept_until_expiry, expired_not_replayed, attempts_counted, attempts_in_order, same_response,
    correct_response, released_in_time, unsent_not_blocked, locks_isolated, eventually_resolved, eventually_delivered,
    documented_errors, same_operation, bounded, never_crashed)}


def find_violations(events):
    """Returns every violation of every rule."""
    index = HistoryIndex(events)
    return [Violation(name, text) for name, rule in RULES.items() for text in rule(index)]


def count_expiries(events):
    """Returns how often a key on the route "expiring" was executed again."""
    executed = [key_id(event) for event in events
                if event["event"] == "execution" and event["route"] == "expiring" and event["done"]]
    return len(executed) - len(set(executed))


def untested_conditions(events):
    """Returns a message for each condition that the run should have tested, but that did not occur."""
    index, messages = HistoryIndex(events), []
    if index.run["expires"]:
        if not count_expiries(events):
            messages.append("no key was executed again after its record had expired")
        if index.run["seconds"] >= REMOVAL_RUN_SECONDS and not any(each["records"] for each in index.events["removed"]):
            messages.append("no expired record was deleted")
    if index.run["other_sessions"]:
        if not any(lock["keys"] for lock in index.events["lock"]):
            messages.append("no record was locked")
        if not index.events["snapshot"]:
            messages.append("no snapshot was held")
    return messages


def report(violations):
    """Formats the violation count and the first five violations of each violated rule."""
    by_rule = collections.defaultdict(list)
    for violation in violations:
        by_rule[violation.rule].append(violation.text)
    return "\n".join(f"{rule}: {len(texts)} violations\n    " + "\n    ".join(texts[:5])
                     for rule, texts in by_rule.items())


def main():
    if len(sys.argv) != 2:
        raise SystemExit(__doc__)
    violations = find_violations(history.read(sys.argv[1]))
    print(report(violations) or f"all {len(RULES)} rules hold")
    return 1 if violations else 0


if __name__ == "__main__":
    sys.exit(main())
