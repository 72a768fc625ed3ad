"""Tests each rule against minimal valid and invalid histories, and tests that plans are deterministic."""

import itertools
import unittest

from tests.chaos import rules
from tests.chaos.plan import MODES, Plan, affected_component

RUN = {"event": "run", "lease": 1.0, "grace": 2.0, "memory_max": 1000, "descriptors_max": 10, "ttl": 2.0,
       "seconds": 60, "expires": True, "other_sessions": True}
END = {"event": "end", "at": 99.0}


def execution(number, at=1.0, **fields):
    return {"event": "execution", "from": at, "to": at + 0.1, "number": number, "route": "hold", "tenant": "a",
            "key": "k", "attempt": 1, "done": True, "body_digest": "body", "sent": at, **fields}


def request(at=1.0, **fields):
    """Returns a client request event. By default, its response comes from execution 1."""
    return {"event": "request", "from": at, "to": at + 0.2, "client": 0, "proxy": 0, "route": "hold", "tenant": "a",
            "key": "k", "status": 201, "problem": None, "execution": 1, "response_digest": "head and body", "body_digest": "body",
            "replayed": False, "recorded": True, **fields}


def rejected(at, problem, status=409, **fields):
    return request(at, status=status, problem=problem, execution=None, **fields)


def lost(at):
    return {"event": "request", "from": at, "to": at + 0.2, "proxy": 0, "route": "hold", "tenant": "a", "key": "k",
            "lost": "TimeoutError"}


def fault(begin, end):
    return {"event": "fault", "from": begin, "to": end, "kind": "kill", "target": 0}


def lock(begin, end, key="k"):
    return {"event": "lock", "from": begin, "to": end, "keys": [["a", key]]}


def snapshot(begin, end):
    return {"event": "snapshot", "from": begin, "to": end}


def expiring(*events):
    return [{**event, "route": "expiring"} for event in events]


class Rules(unittest.TestCase):
    def assert_violates(self, rule, *events):
        violations = rules.find_violations([RUN, *events])
        self.assertEqual({violation.rule for violation in violations}, {rule} if rule else set(), violations)

    def test_normal_history_has_no_violations(self):
        self.assert_violates(None, execution(1), request(), rejected(1.05, "in-flight"), request(2.0, replayed=True),
                             END)

    def test_executed_once(self):
        self.assert_violates("executed-once", execution(1), execution(2, 3.0, attempt=2), lost(1.0))
        self.assert_violates("executed-once", execution(1), execution(2, 3.0, attempt=2, done=False), lost(1.0))
        # The upstream did not execute the first request.
        self.assert_violates(None, execution(1, done=False), execution(2, 3.0), request(3.0, execution=2))
        self.assert_violates(None, execution(1), execution(2, tenant="b"), lost(1.0))

    def test_key_is_executed_again_only_if_its_record_can_have_expired(self):
        self.assert_violates("kept-until-expiry", *expiring(execution(1), execution(2, 2.9)))
        self.assert_violates("kept-until-expiry", *expiring(execution(1), execution(2, 2.9, done=False)))
        self.assert_violates(None, *expiring(execution(1), execution(2, 3.0)), END)
        self.assert_violates(None, *expiring(execution(1, done=False), execution(2, 1.5)))
        # The second record has its own TTL, and no fault excuses a violation.
        self.assert_violates("kept-until-expiry", *expiring(execution(1), execution(2, 3.0), execution(3, 4.9)),
                             fault(0.0, 9.0), lock(0.0, 9.0))
        self.assert_violates("executed-once", execution(1), execution(2, 50.0))  # Other routes do not expire.

    def test_request_may_be_delayed_until_its_record_has_expired(self):
        self.assert_violates(None, *expiring(execution(1, 2.9, sent=1.0), execution(2, 3.0)))
        self.assert_violates(None, *expiring(execution(1, 3.0), execution(2, 3.1, sent=1.0)))
        self.assert_violates("kept-until-expiry", *expiring(execution(1, 3.0), execution(2, 3.1, sent=1.1)))

    def test_expired_response_is_not_replayed(self):
        self.assert_violates(None, *expiring(execution(1), request(), request(3.2, replayed=True)))
        self.assert_violates("expired-not-replayed", *expiring(execution(1), request(), request(3.3, replayed=True)))

    def test_late_replay_needs_a_concurrent_read_that_began_before_the_expiry(self):
        late = expiring(execution(1), request(), request(3.3, replayed=True))
        reader = request(2.9, to=3.4, replayed=True, route="expiring")
        self.assert_violates(None, *late, reader)
        for change in ({"proxy": 1}, {"to": 3.29}, {"from": 3.21}, {"replayed": False}, {"key": "b", "execution": 2},
                       {"status": 503, "problem": "store-unavailable", "execution": None, "replayed": False}):
            with self.subTest(change):
                self.assert_violates("expired-not-replayed", *late, {**reader, **change},
                                     *expiring(execution(2, key="b")))
        self.assert_violates("expired-not-replayed", *late, {**fault(0.0, 9.0), "kind": "stop"}, lock(0.0, 9.0))
        # A permitted late replay does not permit another one.
        self.assert_violates("expired-not-replayed", *late, reader, *expiring(request(3.45, replayed=True)))

    def test_shared_read_outlasts_its_client_by_the_store_timeout_and_any_pause(self):
        abandoned = expiring(execution(1), request(), lost(2.8))
        self.assert_violates(None, *abandoned, *expiring(request(3.9, replayed=True)))
        late, pause = request(4.5, replayed=True, route="expiring"), {**fault(2.9, 4.6), "kind": "stop"}
        self.assert_violates("expired-not-replayed", *abandoned, late)
        self.assert_violates(None, *abandoned, late, pause)
        for change in ({"target": 1}, {"kind": "reload"}, {"from": 4.1, "to": 9.0}, {"from": 1.5, "to": 3.1}):
            with self.subTest(change):
                self.assert_violates("expired-not-replayed", *abandoned, late, {**pause, **change})

    def test_shared_read_may_overlap_the_next_execution_only_after_the_expiry(self):
        shared = [execution(1), request(), request(2.8, to=3.5, replayed=True), request(3.3, replayed=True)]
        second = request(3.0, proxy=1, execution=2, response_digest="second")
        self.assert_violates(None, *expiring(*shared, execution(2, 3.0), second))
        self.assert_violates("kept-until-expiry", *expiring(*shared, execution(2, 2.9)))

    def test_each_record_of_an_expiring_key_has_one_response(self):
        first = [execution(1), request()]
        second = [execution(2, 3.0), request(3.0, execution=2, response_digest="second")]
        self.assert_violates(None, *expiring(*first, *second, rejected(3.05, "in-flight")))
        self.assert_violates("same-response", *expiring(*first, request(2.0, replayed=True, response_digest="other")))
        self.assert_violates("same-response", *expiring(*first, rejected(2.0, "outcome-unknown")))
        self.assert_violates("same-response", *expiring(*first, *second, request(3.1, replayed=True)))

    def test_locks_isolated(self):
        unavailable = rejected(2.0, "store-unavailable", 503)
        self.assert_violates("locks-isolated", unavailable, lock(1.0, 3.0, "other"))
        self.assert_violates(None, unavailable, lock(1.0, 3.0))
        self.assert_violates(None, unavailable, lock(1.0, 3.0, "other"), fault(1.0, 3.0))

    def test_snapshots_and_locks_on_other_keys_excuse_nothing(self):
        stuck = [execution(1), rejected(5.0, "in-flight")]
        self.assert_violates(None, *stuck, lock(2.0, 4.0))
        self.assert_violates("released-in-time", *stuck, lock(2.0, 4.0, "other"), snapshot(2.0, 4.0))

    def test_run_must_test_expiry_locks_and_snapshots(self):
        first, second = expiring(execution(1), execution(2, 3.0))
        removed = {"event": "removed", "at": 60.0, "records": 1}
        events = [RUN, first, second, removed, lock(1.0, 2.0), snapshot(1.0, 2.0)]
        self.assertEqual(rules.untested_conditions(events), [])
        for index, replacement, message in (
                (2, {**second, "done": False}, "no key was executed again after its record had expired"),
                (3, {**removed, "records": 0}, "no expired record was deleted"),
                (4, {**lock(1.0, 2.0), "keys": []}, "no record was locked"), (5, END, "no snapshot was held")):
            self.assertEqual(rules.untested_conditions([*events[:index], replacement, *events[index + 1:]]), [message])

    def test_attempts_counted(self):
        retry = {"route": "retry"}
        self.assert_violates("attempts-counted", execution(1, **retry), execution(2, 3.0, **retry))
        self.assert_violates(None, execution(1, **retry), execution(2, 3.0, attempt=2, **retry))
        self.assert_violates(None, execution(1, done=False, **retry), execution(2, 3.0, **retry))

    def test_attempts_in_order(self):
        second, first = execution(1, 3.0, route="retry", attempt=2), execution(2, 4.0, route="retry")
        self.assert_violates("attempts-in-order", second, first)
        self.assert_violates(None, second, first, {**fault(1.0, 3.9), "kind": "upstream link held"})

    def test_unsent_not_blocked(self):
        failed = rejected(1.0, "upstream-failed", 502)
        self.assert_violates("unsent-not-blocked", failed, {**fault(0.5, 1.5), "kind": "upstream restarts"})
        self.assert_violates(None, failed, {**fault(0.5, 1.5), "kind": "upstream link cut"})
        self.assert_violates(None, failed, execution(1))

    def test_same_response(self):
        self.assert_violates("same-response", execution(1), request(), request(2.0, response_digest="other head, same body"))
        self.assert_violates("same-response", execution(1), request(), rejected(2.0, "outcome-unknown"))
        self.assert_violates("same-response", execution(1), request(), rejected(2.0, "in-flight"))
        self.assert_violates(None, execution(1), request(), rejected(2.0, "in-flight"), fault(0.5, 1.5))
        self.assert_violates(None, execution(1), request(), rejected(2.0, "store-unavailable", 503))

    def test_only_the_proxy_with_the_original_request_may_report_a_recorded_key_as_in_flight(self):
        replayed = [execution(1), request(1.1, proxy=1, replayed=True)]
        original = request(to=1.5)
        self.assert_violates(None, *replayed, original, rejected(1.4, "in-flight"))
        self.assert_violates("same-response", *replayed, original, rejected(1.6, "in-flight"))
        self.assert_violates("same-response", *replayed, original, rejected(1.4, "in-flight", proxy=1))
        self.assert_violates("same-response", *replayed, original, rejected(1.4, "outcome-unknown"))
        self.assert_violates("same-response", *replayed, {**original, "replayed": True}, rejected(1.4, "in-flight"))
        self.assert_violates("same-response", *replayed, {**original, "proxy": 1}, lost(1.0), rejected(1.4, "in-flight"))

    def test_original_request_may_finish_after_its_client_has_disconnected(self):
        replayed = [execution(1), request(1.1, proxy=1, replayed=True)]
        self.assert_violates(None, *replayed, lost(1.0), rejected(1.4, "in-flight"))
        self.assert_violates("same-response", *replayed, lost(1.0), request(1.1, replayed=True),
                             rejected(1.4, "in-flight"))
        self.assert_violates("same-response", execution(1, done=False), lost(1.0), execution(2, 1.5),
                             request(1.6, proxy=1, execution=2, replayed=True), rejected(2.0, "in-flight"))
        self.assert_violates("same-response", *replayed, lost(1.0), rejected(1.4, "in-flight", proxy=1))
        self.assert_violates("same-response", *replayed, lost(1.0), rejected(3.2, "in-flight"))
        self.assert_violates("same-response", *replayed, lost(1.2), rejected(1.4, "in-flight"))

    def test_retry_may_differ_from_unrecorded_response(self):
        events = [execution(1, route="retry"), execution(2, 3.0, route="retry", attempt=2),
                  request(3.0, route="retry", execution=2, response_digest="second")]
        self.assert_violates(None, *events, request(route="retry", recorded=False))
        self.assert_violates("same-response", *events, request(route="retry"))

    def test_operator_may_replace_only_an_unrecorded_response(self):
        supplied = request(3.0, replayed=True, resolved=True, response_digest="from the operator")
        self.assert_violates(None, execution(1), request(recorded=False), supplied)
        self.assert_violates("same-response", execution(1), request(), supplied)
        self.assert_violates("same-response", execution(1), request(recorded=False), {**supplied, "resolved": False})

    def test_recorded_failure_must_be_replayed_unchanged(self):
        """Applies to `unknown_outcome: fail`."""
        failed = rejected(1.0, "upstream-failed", 502, route="fail", response_digest="error")
        self.assert_violates(None, execution(1, route="fail"), failed,
                             {**failed, "from": 3.0, "to": 3.1, "replayed": True}, END)
        self.assert_violates("same-response", execution(1, route="fail"), failed,
                             {**failed, "from": 3.0, "to": 3.1, "response_digest": "different error"})

    def test_correct_response(self):
        self.assert_violates("correct-response", execution(1, tenant="b"), request())
        self.assert_violates("correct-response", execution(1, key="other"), request())
        self.assert_violates("correct-response", request())
        self.assert_violates("correct-response", execution(1), request(body_digest="cut"))

    def test_released_in_time(self):
        self.assert_violates("released-in-time", execution(1), rejected(5.0, "in-flight"))
        self.assert_violates(None, execution(1), rejected(4.0, "in-flight"))  # Within the lease and grace period.
        self.assert_violates(None, execution(1), rejected(5.0, "in-flight"), fault(2.0, 4.0))
        self.assert_violates(None, execution(1, to=9.0), rejected(5.0, "in-flight"))  # The upstream is still busy.

    def test_eventually_resolved(self):
        self.assert_violates("eventually-resolved", lost(1.0), END)
        self.assert_violates("eventually-resolved", execution(1), lost(1.0),
                             rejected(2.0, "outcome-unknown", route="retry"), END)
        self.assert_violates(None, execution(1), rejected(2.0, "outcome-unknown"), END)
        self.assert_violates(None, lost(1.0))  # An interrupted run has no end event.

    def test_eventually_delivered(self):
        accepted = request(status=202, execution=None, route="inbox")
        self.assert_violates("eventually-delivered", accepted, END)
        self.assert_violates("eventually-delivered", accepted, execution(1, route="inbox", done=False), END)
        self.assert_violates(None, accepted, execution(1, 5.0, route="inbox"), END)
        self.assert_violates("documented-errors", {**accepted, "route": "hold"})

    def test_documented_errors(self):
        self.assert_violates("documented-errors", rejected(1.0, "key-reused", 422))
        self.assert_violates("documented-errors", rejected(1.0, None, 500))
        self.assert_violates(None, rejected(1.0, "upstream-timeout", 504))

    def test_bounded(self):
        good = {"event": "sample", "at": 1.0, "proxy": 0, "memory": 1000, "descriptors": 10}
        self.assert_violates(None, good)
        self.assert_violates("bounded", {**good, "memory": 1001})
        self.assert_violates("bounded", {**good, "descriptors": 11})

    def test_same_operation(self):
        first = execution(1, route="receipts", operation="a")
        second = {**first, "number": 2, "attempt": 2}
        self.assert_violates(None, first, second)
        self.assert_violates("same-operation", first, {**second, "operation": "b"})
        self.assert_violates("same-operation", first, {**second, "tenant": "b"})
        self.assert_violates("same-operation", {**first, "operation": None})

    def test_event_with_hold_is_executed_once_or_is_a_dead_letter(self):
        accepted, dead = rejected(1.0, None, 202, route="inbox-hold"), {"event": "dead", "keys": [["a", "k"]]}
        self.assert_violates(None, accepted, dead, END)
        self.assert_violates("eventually-delivered", accepted, END)
        self.assert_violates("eventually-delivered", {**accepted, "route": "inbox"}, dead, END)
        self.assert_violates("executed-once", *(execution(n, route="inbox-hold", attempt=n) for n in (1, 2)))

    def test_never_crashed(self):
        self.assert_violates("never-crashed", {"event": "crash", "text": "proxy1 exited unexpectedly with code -11"})


class Plans(unittest.TestCase):
    def test_same_seed_produces_same_plan(self):
        plan, same, other = Plan(7), Plan(7), Plan(8)
        self.assertEqual(plan.faults(), same.faults())
        self.assertNotEqual(plan.faults(), other.faults())
        self.assertEqual(list(itertools.islice(plan.jobs(3), 50)), list(itertools.islice(same.jobs(3), 50)))
        self.assertEqual(*(list(itertools.islice(each.expiring_jobs(), 50)) for each in (plan, same)))
        self.assertEqual(plan.upstream_behavior("a", "k", 1), same.upstream_behavior("a", "k", 1))

    def test_clients_share_keys(self):
        """Clients 0 and 1 send the same request. Client 2 uses the same key under a different tenant."""
        first, second, third, unrelated = (next(Plan(7).jobs(client)) for client in (0, 1, 2, 4))
        self.assertEqual(first, second)
        self.assertEqual(first._replace(tenant="tenant-1"), third)
        self.assertNotEqual(first.key, unrelated.key)

    def test_external_database_gets_only_link_faults(self):
        kinds = {fault.kind for fault in Plan(7, "mixed", 100.0, "external").faults()}
        self.assertLessEqual({"store link held", "store link cut"}, kinds)
        self.assertNotIn("database", map(affected_component, kinds))

    def test_faults_on_one_component_do_not_overlap(self):
        for mode, store in itertools.product(MODES, ("postgres", "sqlite", "failover")):
            busy = {}
            for fault in Plan(7, mode, 100.0, store).faults():
                component = affected_component(fault.kind), fault.target
                self.assertLessEqual(busy.get(component, 0.0), fault.at + 0.001, (mode, store, fault))
                busy[component] = fault.at + fault.seconds
