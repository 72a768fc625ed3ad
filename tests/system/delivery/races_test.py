"""Tests races for one event between two instances. Each test delays transactions to force one order of the writes.

If ONCEGATE_TEST_PREVIOUS_BIN is set, each race also runs with that program as the first and as the second instance."""

import datetime
import functools
import os

import pytest

from tests.harness.http import response_bytes
from tests.harness.open_transaction import open_transaction
from tests.harness.race_case import RaceCase
from tests.harness.records_case import AUDIT_FIELDS
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until
from tests.system.delivery.backlog_test import DELAY_NEXT_SCHEDULE, IS_DELAYED

pytestmark = [pytest.mark.ci, pytest.mark.early]

PREVIOUS = os.environ.get("ONCEGATE_TEST_PREVIOUS_BIN")

KEY, EVENT = "event", b'{"id":1,"version":1}'
# This lease is not renewed during a test.
LEASE_SECONDS, TTL_SECONDS, OPERATOR_LEASE_SECONDS = 600, 3600, 30
HOLD = {"delivery": "async", "unknown_outcome": "hold", "lease": f"{LEASE_SECONDS}s", "ttl": f"{TTL_SECONDS}s"}
ORDER = {"order": {"entity": "json:/id", "sequence": "json:/version"}}
ACTIONS = {"release": {}, "resolve": {"status": 200}}

RUNNING = "(SELECT count(*) FROM records WHERE is_running(state, lease_until_ms, now_ms()))"
QUEUED = "(SELECT count(*) FROM record_status WHERE queued)"
SESSION = "EXISTS (SELECT FROM pg_stat_activity WHERE datname = current_database() AND %s)"
UNCOMMITTED_SCHEDULE = SESSION % "wait_event = 'ClientRead' AND backend_xid IS NOT NULL AND query ~ 'UPDATE requests'"
# The trigger runs after the statement has taken its snapshot, and before it locks a row.
DELAY_DELETIONS = """
    CREATE FUNCTION wait_for_test() RETURNS trigger LANGUAGE plpgsql SET lock_timeout = 0
    AS 'BEGIN PERFORM pg_advisory_xact_lock_shared(1); RETURN NULL; END';
    CREATE TRIGGER delay BEFORE DELETE ON records EXECUTE FUNCTION wait_for_test()"""


def seconds_to_expiry(record):
    """Returns the lifetime of a dead letter, which depends on the version that created it."""
    created, expires = (datetime.datetime.fromisoformat(record[name]) for name in ("created_at", "expires_at"))
    return (expires - created).total_seconds()


class WrongOutcome(AssertionError):
    """The race ran in the intended order, and its result is wrong."""


def race(test):
    """Skips a test of two versions if two instances of the previous release have the same wrong outcome."""
    @functools.wraps(test)
    def run(self):
        try:
            test(self)
        except WrongOutcome as mixed:
            if not any(self.programs):
                raise
            self.programs = (os.path.abspath(PREVIOUS),) * 2
            self.use_new_store()
            with self.assertRaises(WrongOutcome, msg=f"only the mixed pair fails: {mixed}") as previous:
                test(self)
            self.assertEqual(str(mixed), str(previous.exception))
            self.skipTest(f"the previous release has the same defect: {mixed}")

    return run


class DeliveryRaceCase(RaceCase):
    """Most tests delay an action of the instance `first`, and run the competing action on `second`."""

    programs = (None, None)

    def start(self, policy=None, **sections_of_second):
        """Starts both instances, each with its own `receiver`. They dequeue nothing until their `dequeue` resumes."""
        instances = []
        for program, sections in zip(self.programs, ({}, sections_of_second), strict=True):
            receiver = self.upstream()
            config = self.config(receiver, {**HOLD, **(policy or {})}, **sections)
            config["routes"][1] = {**self.config(receiver)["routes"][0], "name": "sync", "match": {"path": "/sync"}}
            proxy = self.instance(config, program)
            proxy.receiver, proxy.dequeue = receiver, proxy.link.pause("dequeue_requests")
            instances.append(proxy)
        self.first, self.second = instances
        self.earlier_attempts = 0

    def start_with_dead_letter(self, policy=None, **sections_of_second):
        """Starts both instances, and returns the record of an event that the receiver has rejected."""
        self.start(policy, **sections_of_second)
        self.first.receiver.respond_once(response_bytes(400))
        self.assertEqual(self.send(self.first), 202)
        self.assert_metric(self.first, 1, "oncegate_deliveries_total", route="pay", result="undelivered")
        self.earlier_attempts = 1
        return self.single_record(self.first, state="undelivered")

    def send(self, proxy):
        return proxy.post(KEY, EVENT).status

    def start_change(self, proxy, record, action, pause):
        """Starts an operator's action and waits until it reaches `pause`. Returns the future of its status."""
        status = self.background.submit(lambda: self.change(proxy, record, action, **ACTIONS.get(action, {})).status)
        pause.wait()
        return status

    def kill_first(self):
        self.first.kill()
        self.first.link.cut()  # The relay could otherwise forward a delayed write before it detects the disconnect.

    def wait_for_sql(self, condition):
        wait_until(lambda: self.sql(f"SELECT {condition}") == "t", condition, pause_seconds=0.1)

    def assert_outcome(self, actual, expected, subject):
        if actual != expected:
            raise WrongOutcome(f"{subject}: {actual} instead of {expected}")

    def assert_sent_once(self):
        """Lets the instances empty the queue, and asserts that they have sent the event once since the race began."""
        for proxy in (self.first, self.second):
            proxy.link.resume()
        self.wait_for_sql(f"{QUEUED} + {RUNNING} = 0")
        sent = self.first.receiver.hits(KEY) + self.second.receiver.hits(KEY) - self.earlier_attempts
        state = "is a dead letter" if self.records(self.second, state="undelivered") else "is no longer stored"
        self.assert_outcome(sent, 1, f"deliveries of the event, which {state}")


class Races(DeliveryRaceCase):
    # --- Deletion of a dead letter

    @pytest.mark.default
    @race
    def test_resend_during_a_release_is_not_lost(self):
        record = self.start_with_dead_letter()
        deletion = self.first.link.pause("release")
        release = self.start_change(self.first, record, "release", deletion)
        status = self.send(self.second)
        deletion.resume()
        self.assertEqual(release.result(), 200)
        if status != 202:  # The sender retries only an event that was not acknowledged.
            self.assertEqual((status, self.send(self.second)), (409, 202))
        self.assert_sent_once()

    @race
    def test_redelivery_that_commits_as_the_ttl_ends_is_not_lost(self):
        """Above 80% of `store.max_size`, an expired record is deleted without a grace period."""
        record = self.start_with_dead_letter(store={"max_size": "1KiB"})
        self.first.link.pause("become_leader")
        self.set_store_clock(seconds_to_expiry(record) - 120)
        commit = self.first.link.pause("lock_record", before_commit=True)
        redelivery = self.start_change(self.first, record, "redeliver", commit)
        self.wait_for_sql(UNCOMMITTED_SCHEDULE)
        expiry = self.second.link.pause("make_tombstones")
        self.set_store_clock(seconds_to_expiry(record) + 1)
        expiry.wait()
        commit.resume()
        self.assertEqual(redelivery.result(), 200)
        expiry.finish()
        self.assert_sent_once()

    @race
    def test_redelivery_that_commits_during_the_release_of_its_tombstone_is_not_lost(self):
        record = self.start_with_dead_letter({"tombstone": "1h"})
        self.set_store_clock(seconds_to_expiry(record) - 120)
        commit = self.first.link.pause("lock_record", before_commit=True)
        redelivery = self.start_change(self.first, record, "redeliver", commit)
        self.wait_for_sql(UNCOMMITTED_SCHEDULE)
        self.set_store_clock(seconds_to_expiry(record) + 1)
        deletion = self.second.link.pause("delete_record")
        release = self.background.submit(self.change, self.second, record, "release", state="tombstone")
        deletion.wait()
        commit.resume()
        self.assertEqual(redelivery.result(), 200)
        deletion.resume()
        status = release.result().status
        self.assert_sent_once()
        self.assertEqual(status, 409)

    @race
    def test_redelivery_during_an_erasure_is_not_lost(self):
        record = self.start_with_dead_letter()
        self.sql(DELAY_DELETIONS)
        with open_transaction(self.store_url(), "SELECT true FROM pg_advisory_xact_lock(1)"):
            erasure = self.background.submit(self.first.admin_request, "POST", "/v1/records/erase",
                                             {"route": "pay", **AUDIT_FIELDS})
            self.wait_for_sql(SESSION % "wait_event = 'advisory'")
            self.assertEqual(self.change(self.second, record, "redeliver").status, 200)
        counts = erasure.result().json()
        self.assert_sent_once()
        self.assertEqual((counts["erased"], counts["in_flight"]), (0, 1))

    @race
    def test_late_release_does_not_delete_a_redelivered_event(self):
        record = self.start_with_dead_letter()
        deletion = self.first.link.pause("release")
        release = self.start_change(self.first, record, "release", deletion)
        self.set_store_clock(OPERATOR_LEASE_SECONDS + 1)
        self.assertEqual(self.change(self.second, record, "redeliver").status, 200)
        deletion.resume()
        status = release.result()
        self.assert_sent_once()
        self.assertEqual(status, 409)

    @race
    def test_crash_during_the_slower_of_two_releases_does_not_block_the_key(self):
        record = self.start_with_dead_letter()
        takeover, deletion = self.first.link.pause("take_over"), self.first.link.pause("release")
        slower = self.start_change(self.first, record, "release", takeover)
        self.assertEqual(self.change(self.second, record, "release").status, 200)
        takeover.resume()
        deletion.wait(unless=slower.done)
        self.kill_first()
        self.assert_outcome(self.send(self.second), 202, "status of the resend")
        self.assert_sent_once()
        self.assertEqual(slower.result(), 404)

    # --- An operator's takeover after the event was queued

    def check_redelivery_before_takeover(self, action):
        record = self.start_with_dead_letter()
        takeover = self.first.link.pause("take_over")
        change = self.start_change(self.first, record, action, takeover)
        self.assertEqual(self.change(self.second, record, "redeliver").status, 200)
        takeover.resume()
        self.assert_outcome(change.result(), 409, f"status of the {action}")
        self.assert_sent_once()

    @race
    def test_release_is_rejected_after_a_redelivery(self):
        self.check_redelivery_before_takeover("release")

    @pytest.mark.full
    @race
    def test_resolution_is_rejected_after_a_redelivery(self):
        self.check_redelivery_before_takeover("resolve")

    def check_resend_around_takeover(self, action, statement):
        """Both instances read the dead letter, and the operator's takeover precedes that of the resend."""
        record = self.start_with_dead_letter()
        takeover, last_write = self.first.link.pause("take_over"), self.first.link.pause(statement)
        change = self.start_change(self.first, record, action, takeover)
        takeover_of_resend = self.second.link.pause("take_over")
        resend = self.background.submit(self.send, self.second)
        takeover_of_resend.wait()
        takeover.resume()
        last_write.wait(unless=change.done)
        takeover_of_resend.resume()
        status = resend.result()
        last_write.resume()
        self.assert_outcome(status, {200: 409, 409: 202}[change.result()], "status of the resend")
        if status == 202:
            self.assert_sent_once()

    @race
    def test_either_a_release_or_a_resend_succeeds(self):
        self.check_resend_around_takeover("release", "release")

    @pytest.mark.full
    @race
    def test_either_a_resolution_or_a_resend_succeeds(self):
        self.check_resend_around_takeover("resolve", "complete")

    # --- A redelivery that the database delays

    @race
    def test_delayed_redelivery_does_not_repeat_a_resend(self):
        """The redelivery has taken its snapshot, so only its lock on the record keeps a resend from overtaking it."""
        record = self.start_with_dead_letter()
        self.second.receiver.respond_with(CLOSE)
        self.sql(DELAY_NEXT_SCHEDULE)
        with open_transaction(self.store_url(), "SELECT true FROM pg_advisory_xact_lock(1)"):
            redelivery = self.background.submit(self.change, self.first, record, "redeliver")
            self.wait_for_sql(f"({IS_DELAYED})")
            takeover = self.second.link.pause("take_over")
            resend = self.background.submit(self.send, self.second)
            takeover.wait()
            takeover.finish()
            if self.sql("SELECT attempt FROM records") == "2":  # Otherwise, the takeover has timed out on the lock.
                self.assert_metric(self.second, 1, "oncegate_deliveries_total", route="pay", result="undelivered")
        statuses = (redelivery.result().status, resend.result())
        self.assert_sent_once()
        self.assertEqual(statuses, (200, 202))

    # --- Attempts whose lease has expired

    @race
    def test_late_end_of_an_attempt_does_not_undo_a_forced_redelivery(self):
        self.start()
        self.first.receiver.respond_once(CLOSE)
        end = self.first.link.pause("end_delivery")
        self.assertEqual(self.send(self.first), 202)
        end.wait()
        self.earlier_attempts = 1
        self.set_store_clock(LEASE_SECONDS + 1)
        record = self.single_record(self.second, state="undelivered")
        self.assertEqual(self.change(self.second, record, "redeliver", maybe_executed=True).status, 200)
        end.finish()
        self.assert_sent_once()

    @race
    def test_late_success_completes_a_redelivered_event(self):
        self.start(upstreams={"app": {"timeouts": {"response": "200ms"}}})
        gate = Gate()
        self.second.receiver.respond_once(gate, response_bytes(200))
        self.assertEqual(self.send(self.second), 202)
        self.assert_metric(self.second, 1, "oncegate_deliveries_total", route="pay", result="undelivered")
        record = self.single_record(self.first)
        completion = self.second.link.pause("complete")
        gate.set()
        completion.wait()
        self.assertEqual(self.change(self.first, record, "redeliver", maybe_executed=True).status, 200)
        completion.finish()
        self.assert_sent_once()

    def check_kill_after_outage(self, policy):
        """The event waits behind another delivery during the outage. The instance is killed as soon as it has either
        sent the event or decided to return it to the queue."""
        self.start({**policy, "lease": "2s", "completer": {"concurrency": 1}})
        first, gate = self.first, Gate()
        first.receiver.respond_once(gate, response_bytes(200))
        self.assertEqual(first.post("other", b"{}").status, 202)
        first.receiver.wait_for(1)
        self.assertEqual(self.send(first), 202)
        first.link.hold()
        self.wait_for_sql(f"{RUNNING} = 0")
        end = first.link.pause("end_delivery")
        first.link.release()
        self.wait_for_sql(f"{RUNNING} = 2")
        # The instance counts a lease from its request, so the delayed renewal could end between the mark and the send.
        delayed = self.sql("SELECT max(lease_until_ms) FROM records")
        self.wait_for_sql(f"min(lease_until_ms) > {delayed} FROM records")
        gate.set()
        end.wait(unless=lambda: first.receiver.hits(KEY))
        self.kill_first()
        self.assert_sent_once()

    @race
    def test_kill_after_an_outage_leaves_no_unsent_dead_letter(self):
        self.check_kill_after_outage({})

    @pytest.mark.full
    @race
    def test_kill_after_an_outage_leaves_no_unsent_dead_letter_with_order(self):
        self.check_kill_after_outage(ORDER)

    # --- A mark before sending that arrives or commits after the lease has expired

    def delay_mark(self, before_commit=False):
        """Returns the pause of the mark once the lease has expired. The first instance cannot renew the lease."""
        self.start({"lease": "1s"})
        self.first.receiver.respond_with(Gate())
        mark = self.first.link.pause("lock_record", before_commit)
        self.assertEqual(self.send(self.first), 202)
        mark.wait()
        self.renewal = self.first.link.pause("renew")
        self.wait_for_sql(f"{RUNNING} = 0")
        return mark

    def assert_sent_once_despite_crash(self):
        """Kills the first instance once it has sent or withheld the event. Only the mark then prevents a duplicate."""
        self.renewal.resume()
        wait_until(lambda: self.first.receiver.hits() or '"delivery":' in self.first.stdout_text(),
                   "the first instance sends the event or ends its attempt")
        self.kill_first()
        self.assert_sent_once()

    @pytest.mark.full
    @race
    def test_mark_after_a_redelivery(self):
        mark = self.delay_mark()
        self.assertEqual(self.change(self.second, self.single_record(self.second), "redeliver").status, 200)
        mark.finish()
        self.assert_sent_once_despite_crash()

    @pytest.mark.full
    @race
    def test_forced_redelivery_between_the_mark_and_the_send(self):
        mark = self.delay_mark(before_commit=True)
        end = self.first.link.pause("end_delivery")
        mark.finish()
        record = self.single_record(self.second)
        self.assertEqual(self.change(self.second, record, "redeliver", maybe_executed=True).status, 200)
        end.resume()
        self.assert_sent_once_despite_crash()

    def check_mark_during_redelivery(self, before_commit):
        mark = self.delay_mark(before_commit)
        write = self.second.link.pause("lock_record")
        redelivery = self.start_change(self.second, self.single_record(self.second), "redeliver", write)
        mark.finish()
        write.resume()
        self.assertIn(redelivery.result(), (200, 409))
        self.assert_sent_once_despite_crash()

    @pytest.mark.full
    @race
    def test_mark_that_arrives_during_a_redelivery(self):
        self.check_mark_during_redelivery(before_commit=False)

    @race
    def test_mark_that_commits_during_a_redelivery(self):
        self.check_mark_during_redelivery(before_commit=True)

    @pytest.mark.full
    @race
    def test_mark_between_a_dequeue_and_its_takeover(self):
        mark = self.delay_mark()
        takeover = self.second.link.pause("take_over")
        self.second.dequeue.resume()
        takeover.wait()
        mark.finish()
        takeover.finish()
        self.assert_sent_once_despite_crash()

    @pytest.mark.full
    @race
    def test_mark_after_the_takeover_of_a_dequeue(self):
        mark, gate = self.delay_mark(), Gate()
        self.second.receiver.respond_with(gate, response_bytes(200))
        self.second.dequeue.resume()
        self.second.receiver.wait_for(1)
        mark.finish()
        gate.set()
        self.assert_sent_once_despite_crash()

    # --- Gauges

    @race
    def test_running_delivery_does_not_hide_a_blocked_key(self):
        self.start()
        self.first.receiver.respond_once(Gate())
        self.assertEqual(self.send(self.first), 202)
        self.first.receiver.wait_for(1)
        self.second.receiver.respond_once(CLOSE)
        self.assert_problem(self.second.post("blocked", target="/sync"), "upstream-failed")
        self.assert_metric(self.second, 1, "oncegate_records", state="unknown")
        gauges = [self.second.metric(name) for name in ("oncegate_blocked_keys", "oncegate_dead_letters")]
        self.assert_outcome(gauges, [1, 0], "blocked keys and dead letters")


if PREVIOUS:
    class PreviousReleaseFirst(Races):
        programs = (os.path.abspath(PREVIOUS), None)

    class PreviousReleaseSecond(Races):
        programs = (None, os.path.abspath(PREVIOUS))
