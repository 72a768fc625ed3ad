"""Tests `delivery: async`. Acknowledged messages must be delivered despite crashes, in order if configured, and never
by two instances at the same time."""

import collections
import json
import random
import threading
import time

import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.http import ProtocolError, response_bytes
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, let_time_pass, wait_until

pytestmark = [pytest.mark.postgres18, pytest.mark.early]

ASYNC_POLICY = {
    "delivery": "async", "unknown_outcome": "retry", "lease": "10s",
    "completer": {"after": "1s", "attempts": 100, "backoff": "100ms..1s"}}

SHORT_LEASE = {**ASYNC_POLICY, "lease": "1s"}  # Tests that stop a proxy wait for its leases to expire.


class Receiver:
    """An upstream step that counts deliveries and detects concurrent deliveries of the same key.

    A delivery is in progress while `work()` runs."""

    def __init__(self, reject_first=False, work=lambda: let_time_pass(0.05, "another delivery can arrive")):
        self._work = work
        self._lock = threading.Lock()
        self._active = collections.Counter()
        self._reject_first = reject_first
        self.accepted = collections.Counter()
        self.attempts = collections.Counter()
        self.collisions = []
        self.order = collections.defaultdict(list)

    def __call__(self, request):
        with self._lock:
            self._active[request.key] += 1
            if self._active[request.key] > 1:
                self.collisions.append(request.key)
            self.attempts[request.key] += 1
            rejected = self._reject_first and self.attempts[request.key] == 1
        self._work()
        with self._lock:
            message = json.loads(request.body)
            if not rejected:
                self.accepted[request.key] += 1
                if "id" in message:
                    self.order[message["id"]].append(message["created"])
            self._active[request.key] -= 1
        return response_bytes(503 if rejected else 200, b"")

    def is_idle(self):
        with self._lock:
            return self._active.total() == 0


def delivery_count(proxies, result):
    return sum(proxy.metric("oncegate_deliveries_total", route="pay", result=result) for proxy in proxies)


@on_both_stores
@pytest.mark.ci_on_postgres
class AsyncDelivery(SystemCase):
    @pytest.mark.default
    def test_message_is_acknowledged_before_delivery(self):
        """The sender gets 202 once the message is stored. A duplicate also gets 202, and a different body gets 422."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(200, b""),
                                          policy={**ASYNC_POLICY, "accepted": {"status": 202, "body": '{"ok":true}'}})
        first = proxy.post('"k"', b'{"a":1}')
        self.assertEqual((first.status, first.get("Content-Type"), first.body),
                         (202, "application/json", b'{"ok":true}'))
        upstream.wait_for(1)
        retry = proxy.post('"k"', b'{"a":1}')
        self.assertEqual((retry.status, retry.body, retry.replayed), (202, b'{"ok":true}', False))
        self.assert_problem(proxy.post('"k"', b'{"a":2}'), "key-reused")
        gate.set()
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")
        self.assert_metric(proxy, 2, "oncegate_requests_total", route="pay", outcome="accepted")
        self.assertEqual(upstream.hits(), 1)

    def test_releasing_queued_message_requires_explicit_state(self):
        """The sender will not retry an acknowledged message, so the operator must confirm its deletion."""
        upstream, proxy = self.setup_pair(
            policy={**ASYNC_POLICY, "completer": {"after": "1s", "attempts": 100, "backoff": "30m..30m"}})
        upstream.respond_with(response_bytes(503, b"", [("Retry-After", "0")]))
        self.assertEqual(proxy.post('"k"', b"{}").status, 202)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="rescheduled")
        (record,) = wait_until(
            lambda: json.loads(proxy.keys("list", "--state", "in_flight", "--json").stdout)["records"],
            "the record is listed")
        rejected = proxy.keys("release", record["id"], "--reason", "not processed")
        self.assertEqual(rejected.returncode, 1)
        self.assertIn("would discard a stored request", rejected.stderr)
        self.assertEqual(proxy.keys("release", "--all", "--dry-run").stdout, "No records match.\n")
        self.assertEqual(
            proxy.keys("release", record["id"], "--state", "in_flight", "--reason", "not wanted").returncode, 0)
        self.assertEqual(proxy.keys("show", record["id"]).returncode, 1)

    def test_redeliver_all_resends_dead_letters(self):
        """One command requeues all dead letters of a route and writes an audit entry for each."""
        upstream, proxy = self.setup_pair(
            policy={**ASYNC_POLICY, "completer": {"after": "1s", "attempts": 1, "backoff": "1s..1s"}})
        upstream.respond_with(response_bytes(503, b"", [("Retry-After", "0")]))
        for number in range(5):
            self.assertEqual(proxy.post(f'"{number}"', b"{}").status, 202)
        wait_until(lambda: proxy.metric("oncegate_deliveries_total", route="pay", result="undelivered") == 5,
                   "all messages are dead letters")
        receiver = Receiver()
        upstream.respond_with(receiver)
        for other in (("--until", "1h"), ("--reason-contains", "404"), ("--label", "a=b")):
            self.assertEqual(proxy.keys("redeliver", *other, "--dry-run").stdout, "No records match.\n")
        result = proxy.keys_confirmed("redeliver", "--route", "pay", "--reason-contains", "503", "--reason", "fixed")
        self.assertEqual((result.returncode, result.stdout),
                         (0, "5 of 5 records queued for redelivery, 0 skipped, 0 failed\n"), result)
        wait_until(lambda: len(receiver.accepted) == 5, "all messages are delivered")
        proxy.assert_logged('"action":"redeliver"', count=5)

    def test_redelivering_unknown_outcome_requires_allow_duplicate(self):
        """With `unknown_outcome: hold`, `redeliver --all` skips messages that may have been executed."""
        upstream, proxy = self.setup_pair(policy={**ASYNC_POLICY, "unknown_outcome": "hold"})
        upstream.respond_once(CLOSE)
        self.assertEqual(proxy.post('"unknown"', b"{}").status, 202)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="undelivered")
        upstream.respond_once(response_bytes(400, b""))
        self.assertEqual(proxy.post('"rejected"', b"{}").status, 202)
        self.assert_metric(proxy, 2, "oncegate_deliveries_total", route="pay", result="undelivered")
        result = proxy.keys_confirmed("redeliver", "--all", "--reason", "upstream fixed")
        self.assertEqual((result.returncode, result.stdout),
                         (1, "1 of 2 records queued for redelivery, 1 skipped, 0 failed\n"), result)
        self.assertIn("skipped: The request may have been executed", result.stderr)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")
        (record,) = json.loads(proxy.keys("list", "--state", "undelivered", "--json").stdout)["records"]
        rejected = proxy.keys("redeliver", record["id"], "--reason", "r")
        self.assertEqual(rejected.returncode, 1)
        self.assertIn("--allow-duplicate", rejected.stderr)
        self.assertEqual((upstream.hits('"unknown"'), upstream.hits('"rejected"')), (1, 2))
        forced = proxy.keys_confirmed("redeliver", "--all", "--allow-duplicate", "--reason", "verified as not executed")
        self.assertEqual(forced.returncode, 0, forced)
        self.assert_metric(proxy, 2, "oncegate_deliveries_total", route="pay", result="delivered")

    @pytest.mark.ci
    def test_message_survives_temporarily_missing_route(self):
        """If a reload misspells the route name, the message is rescheduled, even after many failed attempts."""
        completer = {"after": "1s", "attempts": 1000, "backoff": "1ms..20ms"}
        upstream, proxy = self.setup_pair(policy={**ASYNC_POLICY, "completer": completer})
        correct_config = self.config(upstream, {**ASYNC_POLICY, "completer": completer})
        misspelled_config = self.config(upstream, {**ASYNC_POLICY, "completer": completer})
        misspelled_config["routes"][0]["name"] = "pya"
        upstream.respond_with(response_bytes(503, b"", [("Retry-After", "0")]))
        self.assertEqual(proxy.post('"k"', b"{}").status, 202)
        # Wait for each attempt separately. They are about a second apart, so one wait for all 12 could time out.
        for attempt in range(1, 13):
            upstream.wait_for(attempt)
        before = proxy.metric("oncegate_deliveries_total", route="pay", result="rescheduled")
        proxy.reload_abandoning_keys(misspelled_config)

        def record_without_route():
            (record,) = json.loads(proxy.keys("list", "--route", "pay", "--json").stdout)["records"]
            return record if "the route was removed" in (record["delivery"]["reason"] or "") else None

        record = wait_until(record_without_route, "the missing route is detected")
        self.assertEqual(record["state"], "in_flight")
        wait_until(lambda: delivery_count([proxy], "rescheduled") > before, "the rescheduled counter increases")
        upstream.respond_with(response_bytes(200, b""))
        proxy.reload(correct_config)
        self.assertEqual(proxy.keys("redeliver", record["id"], "--reason", "route restored").returncode, 0)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")

    def test_delivery_respects_retry_after(self):
        """Retry-After sets the minimum delay before the next attempt."""
        times = []

        def fail_once(_):
            times.append(time.monotonic())
            return response_bytes(503, b"", [("Retry-After", "1")]) if len(times) == 1 else response_bytes(200, b"")

        _, proxy = self.setup_pair(
            fail_once, policy={**ASYNC_POLICY, "completer": {"after": "1s", "attempts": 5, "backoff": "1ms..5s"}})
        self.assertEqual(proxy.post('"k"', b"{}").status, 202)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")
        self.assertGreaterEqual(times[1] - times[0], 1)

    def test_acknowledged_messages_survive_crashes(self):
        """The proxy is killed during five bursts. Every message that received 202 is delivered."""
        receiver = Receiver()
        upstream, proxy = self.setup_pair(receiver, policy=SHORT_LEASE)
        acknowledged = []
        for burst in range(5):
            connections = []
            for number in range(30):
                key = f'"{burst}-{number}"'
                connections.append((key, proxy.connect()))
                connections[-1][1].send(post_bytes(key, b'{"n":%d}' % number))
            for key, connection in connections[:20]:
                if self.is_accepted(connection):
                    acknowledged.append(key)
            proxy.kill()
            for key, connection in connections[20:]:
                if self.is_accepted(connection):
                    acknowledged.append(key)
            for _, connection in connections:
                connection.close()
            wait_until(receiver.is_idle, "the deliveries of the killed process end")
            proxy.restart()
        self.assertGreaterEqual(len(acknowledged), 100)
        wait_until(lambda: all(receiver.accepted[key] for key in acknowledged), "every message is delivered")
        self.assertEqual(receiver.collisions, [])

    def is_accepted(self, connection):
        try:
            response = connection.receive()
        except (ProtocolError, OSError):
            return False
        return response is not None and response.status == 202

    def test_hold_does_not_resend_delivery_interrupted_by_crash(self):
        """The interrupted message is sent only once, whereas a message rejected with 503 is retried."""
        upstream, proxy = self.setup_pair(
            Gate(), policy={
                **SHORT_LEASE, "unknown_outcome": "hold",
                "completer": {"after": "1s", "attempts": 100, "backoff": "3s..3s"}})
        self.assertEqual(proxy.post('"interrupted"', b"{}").status, 202)
        upstream.wait_for(1)
        proxy.kill()
        receiver = Receiver(reject_first=True)
        upstream.respond_with(receiver)
        proxy.restart()
        self.assertEqual(proxy.post('"rejected"', b"{}").status, 202)
        # This wait includes a 3-second backoff, which is long enough to detect a resend of the first message.
        wait_until(lambda: receiver.accepted['"rejected"'] == 1, "the rejected message is resent")
        self.assertEqual(upstream.hits('"interrupted"'), 1)
        self.assertEqual(proxy.post('"interrupted"', b"{}").status, 202)

    def test_queued_messages_survive_graceful_restart(self):
        """Messages accepted while the upstream is down are delivered by the next process."""
        upstream, proxy = self.setup_pair(policy=SHORT_LEASE)
        upstream.stop()
        for number in range(20):
            self.assertEqual(proxy.post(f'"{number}"', b"{}").status, 202)
        self.assertIsNone(proxy.stop())
        receiver = Receiver()
        self.upstream(receiver, port=upstream.port)
        proxy.restart()
        wait_until(lambda: len(receiver.accepted) == 20, "all messages are delivered")


class ReceiverControls(SystemCase):
    def test_instances_with_separate_stores_cause_a_collision(self):
        receiver = Receiver(work=threading.Barrier(2, timeout=DEFAULT_TIMEOUT).wait)
        for _, proxy in [self.setup_pair(receiver, policy=ASYNC_POLICY) for _ in range(2)]:
            self.assertEqual(proxy.post("k", b"{}").status, 202)
        wait_until(lambda: receiver.accepted["k"] == 2, "both instances deliver the message")
        self.assertEqual(receiver.collisions, ["k"])

    def test_route_without_ordering_delivers_an_older_message_last(self):
        receiver = Receiver()
        _, proxy = self.setup_pair(receiver, policy=ASYNC_POLICY)
        for key, created in (("new", 2), ("old", 1)):
            proxy.post(key, b'{"id":7,"created":%d}' % created)
            wait_until(lambda: receiver.accepted[key] and receiver.is_idle(), "the message is delivered")
        self.assertEqual(receiver.order, {7: [2, 1]})


class MultipleInstances(OnPostgres, SystemCase):
    def test_instances_do_not_duplicate_deliveries(self):
        """The upstream receives each message exactly twice: it rejects the first attempt and accepts the second."""
        receiver = Receiver(reject_first=True)
        config = self.config(self.upstream(receiver), ASYNC_POLICY)
        proxies = [self.proxy(config) for _ in range(2)]
        keys = [f'"{number}"' for number in range(100)]
        for number, key in enumerate(keys):
            self.assertEqual(proxies[number % 2].post(key, b"{}").status, 202)
        wait_until(lambda: len(receiver.accepted) == len(keys), "all messages are accepted")
        self.assertEqual({key: count for key, count in receiver.attempts.items() if count != 2}, {})
        self.assertEqual(receiver.collisions, [])
        wait_until(lambda: delivery_count(proxies, "delivered") == len(keys), "all deliveries are counted")

    def test_surviving_instance_takes_over_deliveries(self):
        """One instance is killed during its deliveries, and the other resends the messages."""
        gate = Gate()
        upstream = self.upstream(gate, response_bytes(200, b""))
        config = self.config(upstream, SHORT_LEASE)
        crashed, survivor = self.proxy(config), self.proxy(config)
        for number in range(5):
            self.assertEqual(crashed.post(f'"{number}"', b"{}").status, 202)
        upstream.wait_for(5)
        crashed.kill()
        receiver = Receiver()
        upstream.respond_with(receiver)
        wait_until(lambda: len(receiver.accepted) == 5, "all messages are delivered")
        wait_until(lambda: delivery_count([survivor], "delivered") == 5, "the surviving instance counts all deliveries")

    @pytest.mark.ci
    def test_messages_are_delivered_in_order_per_entity(self):
        """Two instances receive shuffled messages for ten entities. The newest message of each is delivered last."""
        receiver = Receiver()
        config = self.config(self.upstream(receiver),
                             {**ASYNC_POLICY, "order": {"entity": "json:/id", "sequence": "json:/created"}})
        proxies = [self.proxy(config) for _ in range(2)]
        messages = [(entity, created) for entity in range(10) for created in range(20)]
        random.Random(6).shuffle(messages)
        for number, (entity, created) in enumerate(messages):
            body = json.dumps({"id": entity, "created": created}).encode()
            self.assertEqual(proxies[number % 2].post(f'"{entity}-{created}"', body).status, 202)
        wait_until(
            lambda: delivery_count(proxies, "delivered") + delivery_count(proxies, "superseded") == len(messages),
            "all messages are delivered or superseded")
        self.assertEqual({entity: order for entity, order in receiver.order.items() if order != sorted(order)}, {})
        self.assertEqual({order[-1] for order in receiver.order.values()}, {19})
        self.assertEqual(len(receiver.order), 10)


def post_bytes(key, body):
    return (b"POST /pay HTTP/1.1\r\nHost: api.example.com\r\nContent-Type: application/json\r\nIdempotency-Key: %s\r\n"
            b"Content-Length: %d\r\n\r\n%s" % (key.encode(), len(body), body))
