"""Tests that resends, crashes and failed deliveries neither lose, repeat nor reorder acknowledged messages."""

import itertools
import json
import random
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.http import response_bytes
from tests.harness.relay import Relay
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.early

RETRY = {"delivery": "async", "unknown_outcome": "retry"}
HOLD = {"delivery": "async", "unknown_outcome": "hold"}
ORDER = {"order": {"entity": "json:/id", "sequence": "json:/version"}}
HELD_FOR_ONE_LEASE = "SELECT now_ms() - max(created_ms) > 1400 FROM records"


def versions(upstream):
    return [json.loads(request.body)["version"] for request in upstream.requests]


class DeliveryCase(SystemCase):
    def send(self, proxy, version, **options):
        body = b'{"id":1,"version":%d}' % version
        self.assertEqual(proxy.post(f"v{version}", body, **options).status, 202)

    def assert_deliveries(self, proxy, result, count=1):
        self.assert_metric(proxy, count, "oncegate_deliveries_total", route="pay", result=result)


@on_both_stores
@pytest.mark.ci_on_postgres
class Recovery(DeliveryCase):
    @pytest.mark.default
    def test_resent_dead_letter_is_delivered_with_its_new_headers(self):
        """The new copy is also used for later attempts, because the first signature may have expired."""
        for policy, failure in ((RETRY, CLOSE), (HOLD, response_bytes(503, b"", [("Retry-After", "0")]))):
            policy = {**policy, "completer": {"attempts": 1}, "credentials": {"ignore": ["header:X-Signature"]}}
            upstream, proxy = self.setup_pair(failure, policy=policy)
            for count, signature in enumerate(("old", "new"), 1):
                self.send(proxy, 1, fields=[("X-Signature", signature)])
                self.assert_deliveries(proxy, "undelivered", count)
            upstream.respond_with(response_bytes(200))
            proxy.keys_confirmed("redeliver", "--all", "--reason", "receiver restored")
            self.assert_deliveries(proxy, "delivered")
            self.assertEqual([request.get("X-Signature") for request in upstream.requests], ["old", "new", "new"])

    def test_key_from_a_synchronous_route_is_acknowledged_only_if_it_is_queued(self):
        """A record that predates `delivery: async` has no stored request."""
        gate = Gate()
        upstream, proxy = self.setup_pair()
        upstream.respond_once(gate, CLOSE)
        with ThreadPoolExecutor() as pool:
            first = pool.submit(proxy.post, "k", b"{}")
            upstream.wait_for(1)
            proxy.reload(self.config(upstream, HOLD))
            duplicate = proxy.post("k", b"{}")
            gate.set()
            self.assertEqual((first.result().status, duplicate.status), (502, 409))
        self.assert_problem(proxy.post("k", b"{}"), "outcome-unknown")
        proxy.reload(self.config(upstream, RETRY))
        self.assertEqual(proxy.post("k", b"{}").status, 202)
        self.assert_deliveries(proxy, "delivered")

    def test_error_does_not_deliver_an_acknowledged_message_after_a_change_to_sync(self):
        policy = {"unknown_outcome": "retry", "completer": {"attempts": 2, "backoff": "100ms..100ms"}}
        gate = Gate()
        upstream, proxy = self.setup_pair(response_bytes(400), policy={**policy, "delivery": "async"})
        upstream.respond_once(gate, response_bytes(503))
        upstream.respond_once(response_bytes(500))
        self.send(proxy, 1)
        upstream.wait_for(1)
        proxy.reload(self.config(upstream, policy))
        gate.set()
        self.assert_deliveries(proxy, "undelivered")
        self.assertEqual(upstream.hits(), 3)
        upstream.respond_with(response_bytes(200))
        proxy.keys_confirmed("redeliver", "--all", "--reason", "receiver restored")
        self.assert_deliveries(proxy, "delivered")

    def test_delivery_resumes_after_one_lease(self):
        """The proxy is killed during the first attempt, and again during a dequeued attempt."""
        upstream, proxy = self.setup_pair(Gate(), policy={**RETRY, **ORDER, "lease": "1s"})
        self.send(proxy, 1)
        upstream.wait_for(1)
        for attempt in (2, 3):
            proxy.kill()
            proxy.restart()
            wait_until(lambda: upstream.hits() >= attempt, "the message is sent again", 10)

    def test_older_message_is_dropped_only_if_a_newer_one_may_have_run(self):
        upstream, proxy = self.setup_pair(policy={**HOLD, **ORDER})
        upstream.respond_once(response_bytes(400))
        self.send(proxy, 2)
        self.assert_deliveries(proxy, "undelivered")
        self.send(proxy, 1)
        self.assert_deliveries(proxy, "delivered")
        upstream.respond_once(CLOSE)
        self.send(proxy, 4)
        self.assert_deliveries(proxy, "undelivered", 2)
        self.send(proxy, 3)
        self.assert_deliveries(proxy, "superseded")
        self.send(proxy, 2)
        proxy.assert_logged("remains a dead letter because a newer one has passed it")
        self.assertEqual(versions(upstream), [2, 1, 4])

    def test_retries_for_one_entity_do_not_block_each_other(self):
        """The retries are dequeued together, and the last of them still holds the entity lock."""
        policy = {**RETRY, **ORDER, "completer": {"backoff": "1ms..1ms"}}
        upstream, proxy = self.setup_pair(response_bytes(503, b"", [("Retry-After", "0")]), policy=policy, server={"threads": 1})
        for version in range(1, 5):
            self.send(proxy, version)
        upstream.wait_for(4)
        upstream.respond_with(response_bytes(200))
        wait_until(lambda: sum(proxy.metric("oncegate_deliveries_total", route="pay", result=result)
                               for result in ("delivered", "superseded")) == 4, "the queue is empty")
        self.assertEqual(versions(upstream)[-1], 4)


class EqualValuesCase(DeliveryCase):
    UNAVAILABLE = response_bytes(503, b"", [("Retry-After", "0")])
    POLICY = {**RETRY, **ORDER, "completer": {"attempts": 50, "backoff": "1ms..1ms"}}

    def send_events(self, proxies, names):
        for proxy, name in zip(itertools.cycle(proxies), names):
            self.assertEqual(proxy.post(name, json.dumps({"id": 1, "version": 7, "name": name}).encode()).status, 202)

    def assert_received(self, upstream, names):
        upstream.wait_for(len(names))
        wait_until(lambda: all(request.complete.is_set() for request in upstream.requests), "the bodies are complete")
        self.assertEqual([json.loads(request.body)["name"] for request in upstream.requests], names)


@on_both_stores
@pytest.mark.ci_on_postgres
class EqualValues(EqualValuesCase):
    @pytest.mark.default
    def test_later_event_waits_for_a_retry(self):
        """With `hold`, the first event is marked as a dead letter during its attempt."""
        upstreams = []
        for policy in (RETRY, HOLD):
            gate = Gate()
            upstream, proxy = self.setup_pair(policy={**self.POLICY, **policy})
            upstream.respond_once(gate, self.UNAVAILABLE)
            self.send_events([proxy], ["open"])
            upstream.wait_for(1)
            self.send_events([proxy], ["paid"])
            gate.set()
            upstreams.append(upstream)
        for upstream in upstreams:  # The proxies poll their queues at the same time, which shortens the test.
            self.assert_received(upstream, ["open", "open", "paid"])

    def test_newer_event_does_not_overtake_an_event_that_waits_for_a_successful_delivery(self):
        gate = Gate()
        upstream, proxy = self.setup_pair(policy=self.POLICY, server={"threads": 1})
        upstream.respond_once(gate, response_bytes(200))
        for number in range(12):
            self.assertEqual(proxy.post(f"e{number}", b'{"id":1,"version":%d}' % (number // 2)).status, 202)
        gate.set()
        self.assert_deliveries(proxy, "delivered", 12)

    def test_waiting_events_do_not_poll_the_store(self):
        """Each event needs one lookup per step and partition, however long the first delivery takes."""
        gate = Gate()
        upstream, proxy = self.setup_pair(policy=self.POLICY, server={"threads": 1})
        upstream.respond_once(gate, self.UNAVAILABLE)
        names = [f"event{number}" for number in range(30)]
        self.send_events([proxy], names)
        gate.set()
        self.assert_received(upstream, names[:1] + names)
        lookups = proxy.metric("oncegate_store_duration_seconds_count", operation="find_earlier_request")
        self.assertTrue(len(names) <= lookups / self.partitions() <= 8 * len(names), lookups)

    def test_dead_letter_neither_blocks_nor_follows_a_later_event(self):
        upstream, proxy = self.setup_pair(policy={**HOLD, **ORDER})
        upstream.respond_once(response_bytes(400))
        self.send_events([proxy], ["open", "paid"])
        self.assert_deliveries(proxy, "delivered")
        self.send_events([proxy], ["open", "refunded"])
        proxy.assert_logged("remains a dead letter because a newer one has passed it")
        self.assert_received(upstream, ["open", "paid", "refunded"])


@pytest.mark.ci
class EqualValuesOnTwoInstances(OnPostgres, EqualValuesCase):
    def test_order_survives_a_crash(self):
        upstream = self.upstream()
        upstream.respond_once(Gate())
        config = self.config(upstream, {**self.POLICY, "lease": "1s"})
        crashed, survivor = self.proxy(config), self.proxy(config)
        names = [f"event{number}" for number in range(10)]
        self.send_events([crashed, survivor], names)
        upstream.wait_for(1)
        crashed.kill()
        crashed.restart()
        self.assert_received(upstream, names[:1] + names)


@pytest.mark.ci
class TwoInstances(OnPostgres, DeliveryCase):
    def test_older_message_does_not_follow_a_delivery_interrupted_by_a_crash(self):
        upstream = self.upstream(Gate())
        config = self.config(upstream, {**HOLD, **ORDER, "lease": "1s"})
        crashed, survivor = self.proxy(config), self.proxy(config)
        self.send(crashed, 2)
        upstream.wait_for(1)
        self.send(survivor, 1)
        crashed.kill()
        self.assert_deliveries(survivor, "superseded")
        self.assertEqual(versions(upstream), [2])

    def test_concurrent_resends_cause_one_attempt(self):
        """Once that attempt may have been executed, further resends only cause a warning."""
        upstream = self.upstream(CLOSE)
        upstream.respond_once(response_bytes(400))
        proxies = [self.proxy(self.config(upstream, HOLD)) for _ in range(2)]
        self.send(proxies[0], 1)
        self.assert_deliveries(proxies[0], "undelivered")

        def resend_until_held():
            with ThreadPoolExecutor(20) as pool:
                list(pool.map(lambda proxy: self.send(proxy, 1), proxies * 10))
            return "remains a dead letter" in proxies[0].stderr_text()

        wait_until(resend_until_held, "the proxy warns about the dead letter")
        self.assertEqual(upstream.hits(), 2)


@pytest.mark.ci
class EntityLock(OnPostgres, DeliveryCase):
    def test_waiting_message_that_holds_the_lock_does_not_block_its_entity(self):
        """A superseded attempt can acquire the lock for a message that waits behind another one on this instance."""
        gate = Gate()
        upstream, proxy = self.setup_pair(policy={**RETRY, **ORDER, "lease": "1s"}, server={"threads": 1})
        upstream.respond_once(gate, response_bytes(200))
        for version in (1, 2, 3):
            self.send(proxy, version)
            upstream.wait_for(1)
        latest = self.sql("SELECT id FROM records ORDER BY created_ms DESC LIMIT 1")
        self.sql_in_partitions(f"UPDATE entity_locks SET holder = '{latest}'")
        gate.set()
        self.assert_deliveries(proxy, "delivered", 3)
        self.assertEqual(versions(upstream), [1, 2, 3])

    def test_waiting_messages_keep_their_order_while_another_instance_holds_the_lock(self):
        gate = Gate()
        upstream = self.upstream()
        config = self.config(upstream, {**RETRY, **ORDER, "lease": "1s"}, server={"threads": 1})
        holder, other = self.proxy(config), self.proxy(config)
        upstream.respond_once(gate, response_bytes(200))
        self.send(holder, 1)
        upstream.wait_for(1)
        self.send(other, 2)
        self.send(other, 3)
        wait_until(lambda: self.sql(HELD_FOR_ONE_LEASE) == "t", "the second message has waited for more than one lease")
        gate.set()
        wait_until(lambda: sum(proxy.metric("oncegate_deliveries_total", route="pay", result="delivered")
                               for proxy in (holder, other)) == 3, "the instances have delivered all messages")
        self.assertEqual(versions(upstream), [1, 2, 3])


@pytest.mark.ci
class QueuedRows(OnPostgres, DeliveryCase):
    """Changes the row of a message that waits for its second attempt, and makes it due."""

    def setUp(self):
        super().setUp()
        policy = {**RETRY, "completer": {"backoff": "30m..30m"}}
        self.receiver, self.oncegate = self.setup_pair(response_bytes(503, b"", [("Retry-After", "0")]), policy=policy)
        self.send(self.oncegate, 1)
        self.assert_deliveries(self.oncegate, "rescheduled")

    def test_corrupt_request_becomes_a_dead_letter(self):
        self.sql_in_partitions("UPDATE requests SET head = 'corrupt', due_ms = 1")
        self.assert_deliveries(self.oncegate, "undelivered")
        self.assertIn("t|unreadable", self.sql("SELECT dead_letter, cause FROM requests"))
        self.assertEqual(len(self.receiver.requests), 1)

    def test_postponed_request_keeps_the_cause_of_its_last_failure(self):
        self.sql_in_partitions("UPDATE records SET state = 'in_flight', lease_until_ms = now_ms() + 3600000",
                               "UPDATE requests SET due_ms = 1, tries = 0, missing_route_count = 1")
        # Dequeuing leaves the count unchanged, and rescheduling resets it.
        wait_until(lambda: "postponed" in self.sql("SELECT 'postponed' FROM requests WHERE missing_route_count = 0"),
                   "the request is postponed")
        self.assertIn("status|503", self.sql("SELECT cause, cause_status FROM requests"))


@pytest.mark.ci
class QueueWithoutRoute(OnPostgres, DeliveryCase):
    POLICY = {**RETRY, "completer": {"backoff": "30m..30m"}}

    def queue_message(self):
        self.receiver, proxy = self.setup_pair(policy=self.POLICY)
        self.receiver.respond_once(response_bytes(503, b"", [("Retry-After", "0")]))
        self.send(proxy, 1)
        self.assert_deliveries(proxy, "rescheduled")
        proxy.stop()
        # The update replaces the first nine minutes without a route.
        self.sql_in_partitions("UPDATE requests SET due_ms = 1, missing_route_count = 9")

    def test_message_becomes_a_dead_letter_after_a_restart(self):
        for change, policy in (("sync", {}), ("off", {**self.POLICY, "mode": "off"}), ("removed", {})):
            with self.subTest(change):
                self.queue_message()
                config = self.config(self.receiver, policy)
                if change == "removed":
                    del config["routes"][0]
                proxy = self.proxy(config)
                self.assert_deliveries(proxy, "undelivered")
                proxy.assert_logged("is now a dead letter")
                [record] = proxy.admin_request("GET", "/v1/records?state=undelivered").json()["records"]
                redelivery = "POST", f"/v1/records/{record['id']}/redeliver", {"reason": "test"}
                self.assertEqual(proxy.admin_request(*redelivery).status, 409)
                proxy.reload(self.config(self.receiver, self.POLICY))
                self.assertEqual(proxy.admin_request(*redelivery).status, 200)
                self.assert_deliveries(proxy, "delivered")

    def test_message_stays_queued_while_the_rename_of_its_route_is_refused(self):
        self.queue_message()
        config = self.config(self.receiver, self.POLICY)
        config["routes"][0]["name"] = "renamed"
        proxy = self.proxy(config, until="alive")
        self.assert_deliveries(proxy, "rescheduled")
        self.assertEqual(self.sql("SELECT dead_letter, missing_route_count FROM requests"), "f|0")
        self.assert_metric(proxy, 1, "oncegate_queued_requests")
        proxy.stop()
        self.sql_in_partitions("UPDATE requests SET due_ms = 1")
        self.assert_deliveries(self.proxy(self.config(self.receiver, self.POLICY)), "delivered")


@pytest.mark.ci
class SlowDatabaseLink(OnPostgres, DeliveryCase):
    def test_large_message_is_delivered_from_the_queue(self):
        """The first attempt fails, so the second must read the message from the database."""
        link = Relay(self.postgres.port, bytes_per_second=0.8 * (1 << 20))
        self.addCleanup(link.stop)
        store = {"url": self.store_url().replace(f":{self.postgres.port}/", f":{link.port}/"), "timeout": "2s"}
        upstream = self.upstream()
        upstream.respond_once(response_bytes(503, b"", [("Retry-After", "0")]))
        proxy = self.proxy(self.config(upstream, {**RETRY, "completer": {"backoff": "100ms..100ms"}}, store=store))
        body = random.Random(1).randbytes(1 << 20)
        wait_until(lambda: proxy.post("k", body).status == 202, "the message is acknowledged")
        self.assert_deliveries(proxy, "delivered")
        self.assertEqual([request.body == body for request in upstream.requests], [True, True])


class NumericIds(SystemCase):
    def test_numeric_ids_are_deduplicated_exactly(self):
        """The two large IDs are equal as floating-point numbers."""
        upstream, proxy = self.setup_pair(policy={"preset": "webhook", "key": {"from": "json:/update_id"}})
        for number in (7001, 2**64, 2**64 + 1) * 2:
            self.assertLess(proxy.post(None, b'{"update_id":%d}' % number).status, 300)
        self.assertEqual(upstream.hits(), 3)
        self.assert_problem(proxy.post(None, b'{"update_id":[7001]}'), "key-invalid")
