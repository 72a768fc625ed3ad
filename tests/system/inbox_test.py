"""`delivery: async`: what was acknowledged is delivered, over kills and by several instances, one id at a time and in order."""

import collections
import json
import random
import threading
import time
import unittest

from harness.cases import OnPostgres, SystemCase, on_both_stores
from harness.http import Broken, response_bytes
from harness.upstream import CLOSE, Gate
from harness.waiting import wait_until

INBOX = {"delivery": "async", "unknown_outcome": "retry", "lease": "10s",
         "completer": {"after": "1s", "attempts": 100, "backoff": "100ms..1s"}}

SHORT_LEASE = {**INBOX, "lease": "1s"}  # Tests that stop a proxy wait for its leases to expire.
HOLD_SECONDS = 60  # a request that was taken from the store to be sent is nobody else's for so long, also when its taker is killed


class Receiver:
    """A step that counts deliveries and notices two of one id at once."""

    def __init__(self, refuse_first=False):
        self._lock = threading.Lock()
        self._at_work = collections.Counter()
        self._refuse_first = refuse_first
        self.taken = collections.Counter()
        self.tried = collections.Counter()
        self.collided = []
        self.order = collections.defaultdict(list)

    def __call__(self, request):
        with self._lock:
            self._at_work[request.key] += 1
            if self._at_work[request.key] > 1:
                self.collided.append(request.key)
            self.tried[request.key] += 1
            refused = self._refuse_first and self.tried[request.key] == 1
            message = json.loads(request.body)
            if not refused:
                self.taken[request.key] += 1
                if "id" in message:
                    self.order[message["id"]].append(message["created"])
            self._at_work[request.key] -= 1
        return response_bytes(503 if refused else 200, b"")


def results(proxies, result):
    return sum(proxy.metric("oncegate_deliveries_total", route="pay", result=result) for proxy in proxies)


@on_both_stores
class Inbox(SystemCase):
    def test_acknowledged_before_it_is_delivered(self):
        """[R57] The sender is done when the message is stored; duplicates get the same answer, other requests are refused."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(200, b""),
                                          policy={**INBOX, "accepted": {"status": 202, "body": '{"ok":true}'}})
        first = proxy.post('"k"', b'{"a":1}')
        self.assertEqual((first.status, first.get("Content-Type"), first.body), (202, "application/json", b'{"ok":true}'))
        upstream.wait_for(1)
        again = proxy.post('"k"', b'{"a":1}')
        self.assertEqual((again.status, again.body, again.replayed), (202, b'{"ok":true}', False))
        self.assert_problem(proxy.post('"k"', b'{"a":2}'), "key-reused")
        gate.set()
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")
        self.assert_metric(proxy, 2, "oncegate_requests_total", route="pay", outcome="accepted")
        self.assertEqual(upstream.hits(), 1)

    def test_a_message_that_waits_is_not_released_by_mistake(self):
        """[R57] It was acknowledged, and its sender does not come back: an operator must say that it may be lost."""
        upstream, proxy = self.setup_pair(policy={**INBOX, "completer": {"after": "1s", "attempts": 100, "backoff": "30m..30m"}})
        upstream.answer(response_bytes(503, b""))
        self.assertEqual(proxy.post('"k"', b"{}").status, 202)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="rescheduled")
        (record,) = wait_until(lambda: json.loads(proxy.keys("list", "--state", "in_flight", "--json").stdout)["records"], "its record")
        refused = proxy.keys("release", record["id"], "--reason", "never booked")
        self.assertEqual(refused.returncode, 1)
        self.assertIn("released, it would be lost", refused.stderr)
        self.assertEqual(proxy.keys("release", record["id"], "--state", "in_flight", "--reason", "not wanted").returncode, 0)
        self.assertEqual(proxy.keys("show", record["id"]).returncode, 1)

    def test_all_that_was_given_up_is_sent_again_at_once(self):
        """[R67] One command after the receiver is mended, and a line in the log for each message."""
        upstream, proxy = self.setup_pair(policy={**INBOX, "completer": {"after": "1s", "attempts": 1, "backoff": "1s..1s"}})
        upstream.answer(response_bytes(503, b""))
        for number in range(5):
            self.assertEqual(proxy.post(f'"{number}"', b"{}").status, 202)
        wait_until(lambda: proxy.metric("oncegate_deliveries_total", route="pay", result="undelivered") == 5, "they are given up")
        receiver = Receiver()
        upstream.answer(receiver)
        self.assertEqual(proxy.keys("redeliver", "--all", "--route", "other", "--reason", "r").stdout, "0 requests are due now\n")
        sent = proxy.keys("redeliver", "--all", "--route", "pay", "--reason", "the receiver is mended")
        self.assertEqual((sent.returncode, sent.stdout), (0, "5 requests are due now\n"), sent)
        wait_until(lambda: len(receiver.taken) == 5, "all are delivered")
        self.assertEqual(proxy.stderr_text().count('"action":"redeliver"'), 5)

    def test_what_may_have_been_executed_is_sent_again_by_name_only(self):
        """[R62][R67] `hold` repeats nothing: not by the command that sends all again, either, until somebody has asked the service."""
        upstream, proxy = self.setup_pair(policy={**INBOX, "unknown_outcome": "hold"})
        upstream.answer_next(CLOSE)
        self.assertEqual(proxy.post('"open"', b"{}").status, 202)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="undelivered")
        upstream.answer_next(response_bytes(400, b""))
        self.assertEqual(proxy.post('"refused"', b"{}").status, 202)
        self.assert_metric(proxy, 2, "oncegate_deliveries_total", route="pay", result="undelivered")
        sent = proxy.keys("redeliver", "--all", "--reason", "the receiver is mended")
        self.assertEqual(sent.stdout.splitlines()[0], "1 requests are due now", sent)
        self.assertIn("1 were left, for they may have been executed", sent.stdout)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")
        (record,) = json.loads(proxy.keys("list", "--state", "undelivered", "--json").stdout)["records"]
        refused = proxy.keys("redeliver", record["id"], "--reason", "r")
        self.assertEqual(refused.returncode, 1)
        self.assertIn("--allow-duplicate", refused.stderr)
        self.assertEqual((upstream.hits('"open"'), upstream.hits('"refused"')), (1, 2))
        insisted = proxy.keys("redeliver", record["id"], "--allow-duplicate", "--reason", "the service has never seen it")
        self.assertEqual(insisted.returncode, 0, insisted)
        self.assert_metric(proxy, 2, "oncegate_deliveries_total", route="pay", result="delivered")

    def test_a_route_that_is_missing_for_a_moment(self):
        """[R57] A reload with a misspelt name: what was tried often waits for the route to come back, and is counted."""
        busy = {"after": "1s", "attempts": 1000, "backoff": "1ms..20ms"}
        upstream, proxy = self.setup_pair(policy={**INBOX, "completer": busy})
        right = self.config(upstream, {**INBOX, "completer": busy})
        wrong = self.config(upstream, {**INBOX, "completer": busy})
        wrong["routes"][0]["name"] = "pya"
        upstream.answer(response_bytes(503, b""))
        self.assertEqual(proxy.post('"k"', b"{}").status, 202)
        for attempt in range(1, 13):  # Attempts are about a second apart, so each has its own deadline.
            upstream.wait_for(attempt)
        before = proxy.metric("oncegate_deliveries_total", route="pay", result="rescheduled")
        proxy.reload(wrong)

        def waiting():
            (record,) = json.loads(proxy.keys("list", "--route", "pay", "--json").stdout)["records"]
            return record if "no route 'pay'" in (record["delivery"]["reason"] or "") else None

        record = wait_until(waiting, "it was looked at without its route")
        self.assertEqual(record["state"], "in_flight")
        wait_until(lambda: results([proxy], "rescheduled") > before, "the postponement is counted")
        upstream.answer(response_bytes(200, b""))
        proxy.reload(right)
        self.assertEqual(proxy.keys("redeliver", record["id"], "--reason", "the route is back").returncode, 0)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")

    def test_an_upstream_that_asks_for_time_gets_it(self):
        """[R63] Retry-After is a lower bound for the pause."""
        times = []

        def busy_at_first(_):
            times.append(time.monotonic())
            return response_bytes(503, b"", [("Retry-After", "1")]) if len(times) == 1 else response_bytes(200, b"")

        _, proxy = self.setup_pair(busy_at_first, policy={**INBOX, "completer": {"after": "1s", "attempts": 5, "backoff": "1ms..5s"}})
        self.assertEqual(proxy.post('"k"', b"{}").status, 202)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")
        self.assertGreaterEqual(times[1] - times[0], 1)

    def test_kills_lose_nothing_that_was_acknowledged(self):
        """[R57][R72] Five kills amid bursts of messages: each one that got its 202 is delivered."""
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
            proxy.restart()
        self.assertGreaterEqual(len(acknowledged), 100)
        wait_until(lambda: all(receiver.taken[key] for key in acknowledged), "every message is delivered", HOLD_SECONDS + 30)
        self.assertEqual(receiver.collided, [])

    def is_accepted(self, connection):
        try:
            answer = connection.receive()
        except (Broken, OSError):
            return False
        return answer is not None and answer.status == 202

    def test_killed_under_hold(self):
        """[R57][R62] What was being sent is not sent again; what was not begun, or not taken, is delivered."""
        upstream, proxy = self.setup_pair(Gate(), policy={**SHORT_LEASE, "unknown_outcome": "hold",
                                                          "completer": {"after": "1s", "attempts": 100, "backoff": "3s..3s"}})
        self.assertEqual(proxy.post('"begun"', b"{}").status, 202)
        upstream.wait_for(1)
        proxy.kill()
        receiver = Receiver(refuse_first=True)
        upstream.answer(receiver)
        proxy.restart()
        self.assertEqual(proxy.post('"refused"', b"{}").status, 202)
        # Its second try comes when the first message would have been looked after long ago.
        wait_until(lambda: receiver.taken['"refused"'] == 1, "what was not taken is sent again")
        self.assertEqual(upstream.hits('"begun"'), 1)
        self.assertEqual(proxy.post('"begun"', b"{}").status, 202)

    def test_a_drain_leaves_what_waits_to_the_next_process(self):
        """What an upstream that is away did not take is delivered after a restart."""
        upstream, proxy = self.setup_pair(policy=SHORT_LEASE)
        upstream.stop()
        for number in range(20):
            self.assertEqual(proxy.post(f'"{number}"', b"{}").status, 202)
        self.assertIsNone(proxy.stop())
        receiver = Receiver()
        self.upstream(receiver, port=upstream.port)
        proxy.restart()
        wait_until(lambda: len(receiver.taken) == 20, "all are delivered")


class SeveralInstances(OnPostgres, SystemCase):
    def test_they_share_the_work_and_no_message_is_sent_by_two(self):
        """[R56] Each message is refused once and taken once, whoever sends it; one instance dies with its share."""
        receiver = Receiver(refuse_first=True)
        config = self.config(self.upstream(receiver), INBOX)
        proxies = [self.proxy(config) for _ in range(2)]
        keys = [f'"{number}"' for number in range(100)]
        for number, key in enumerate(keys):
            self.assertEqual(proxies[number % 2].post(key, b"{}").status, 202)
        wait_until(lambda: len(receiver.taken) == len(keys), "all are taken")
        self.assertEqual({key: count for key, count in receiver.tried.items() if count != 2}, {})
        self.assertEqual(receiver.collided, [])
        wait_until(lambda: results(proxies, "delivered") == len(keys), "all are counted")

    def test_another_instance_delivers_what_a_dead_one_had(self):
        """[R66] Killed while its upstream works on the messages: they are delivered by the other."""
        gate = Gate()
        upstream = self.upstream(gate, response_bytes(200, b""))
        config = self.config(upstream, SHORT_LEASE)
        dead, alive = self.proxy(config), self.proxy(config)
        for number in range(5):
            self.assertEqual(dead.post(f'"{number}"', b"{}").status, 202)
        upstream.wait_for(5)
        dead.kill()
        receiver = Receiver()
        upstream.answer(receiver)
        wait_until(lambda: len(receiver.taken) == 5, "all are delivered")
        wait_until(lambda: results([alive], "delivered") == 5, "the other one has counted them")

    def test_no_older_message_comes_after_a_newer_one(self):
        """Shuffled messages about ten things, through two instances: each thing's come in order, and the newest is there."""
        receiver = Receiver()
        config = self.config(self.upstream(receiver),
                             {**INBOX, "order": {"entity": "json:/id", "sequence": "json:/created"}})
        proxies = [self.proxy(config) for _ in range(2)]
        messages = [(entity, created) for entity in range(10) for created in range(20)]
        random.Random(6).shuffle(messages)
        for number, (entity, created) in enumerate(messages):
            body = json.dumps({"id": entity, "created": created}).encode()
            self.assertEqual(proxies[number % 2].post(f'"{entity}-{created}"', body).status, 202)
        wait_until(lambda: results(proxies, "delivered") + results(proxies, "superseded") == len(messages), "all came to an end")
        self.assertEqual({entity: order for entity, order in receiver.order.items() if order != sorted(order)}, {})
        self.assertEqual({order[-1] for order in receiver.order.values()}, {19})
        self.assertEqual(len(receiver.order), 10)


def post_bytes(key, body):
    return (b"POST /pay HTTP/1.1\r\nHost: a\r\nContent-Type: application/json\r\nIdempotency-Key: %s\r\n"
            b"Content-Length: %d\r\n\r\n%s" % (key.encode(), len(body), body))


if __name__ == "__main__":
    unittest.main(verbosity=2)
