"""Spans of requests at a collector: who is below whom, what a replay leads to, and a collector in trouble."""

import os
import re
import threading
import types
import unittest
from unittest import mock

from harness.cases import SystemCase, on_both_stores
from harness.certificates import Authority
from harness.client import keyed
from harness.collector import CLIENT, Collector
from harness.http import request_bytes, response_bytes
from harness.ports import free_port
from harness.upstream import CLOSE, Gate
from harness.waiting import wait_until

BODY = b'{"amount":100}'
CALLER = "00f067aa0ba902b7"
FIRST, WAITER, REPLAY = ("1" * 32, "2" * 32, "3" * 32)


def traced(trace, flags="01"):
    return [("traceparent", f"00-{trace}-{CALLER}-{flags}")]


class TracingCase(SystemCase):
    def collector(self, **options):
        made = Collector(**options)
        self.addCleanup(made.stop)
        return made

    def told(self, result):
        return lambda: self.running.metric("oncegate_spans_total", result=result)

    def setup_traced(self, collector, *steps, sample=1, **sections):
        to = {"otlp": f"http://127.0.0.1:{collector.port}", "sample": sample}
        upstream, self.running = self.setup_pair(*steps, tracing=to, **sections)
        return upstream, self.running


@on_both_stores
class Spans(TracingCase):
    def test_a_first_request_a_waiter_and_a_replay(self):
        """[R74] Each continues its caller's trace; the later two lead to the first, and get its very bytes."""
        gate, collector = Gate(), self.collector()
        upstream, proxy = self.setup_traced(collector, gate, response_bytes(201, b"done"),
                                            policy={"in_flight": {"action": "wait", "wait": "20s"}})
        answers = {}
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay?card=4111-1111", keyed('"secret-key"', traced(FIRST)), BODY))
            upstream.wait_for(1)
            waiter = threading.Thread(target=lambda: answers.update(
                waiter=proxy.post('"secret-key"', BODY, "/pay?card=4111-1111", traced(WAITER))))
            waiter.start()
            wait_until(lambda: proxy.metric("oncegate_requests_in_flight", route="pay") == 2, "both are there")
            gate.set()
            first = connection.receive()
            waiter.join()
        replay = proxy.post('"secret-key"', BODY, "/pay?card=4111-1111", traced(REPLAY))
        self.assert_replay_of(first, answers["waiter"])
        self.assert_replay_of(first, replay)

        by_trace = {span.trace: span for span in collector.requests(3)}
        original = by_trace[FIRST]
        self.assertEqual({trace: span.parent for trace, span in by_trace.items()}, dict.fromkeys((FIRST, WAITER, REPLAY), CALLER))
        self.assertEqual([by_trace[trace].outcome() for trace in (FIRST, WAITER, REPLAY)], ["forwarded", "replayed", "replayed"])
        self.assertEqual([by_trace[trace].links for trace in (FIRST, WAITER, REPLAY)],
                         [[], [(FIRST, original.id)], [(FIRST, original.id)]])
        self.assert_parts_in_order(collector, original, upstream.wait_for(1).get("traceparent"))
        self.assertNotIn(CLIENT, [span.kind for span in collector.below(by_trace[REPLAY]) if "url.full" in span.attributes])
        self.assertEqual([word for word in (b"secret-key", b"4111-1111", b"amount") if word in b"".join(collector.bodies)], [])

    def assert_parts_in_order(self, collector, request, told_upstream):
        claim, upstream, complete = collector.below(request)
        self.assertEqual([claim.name, upstream.name, complete.name], ["claim", "POST", "complete"])
        self.assertEqual(told_upstream, f"00-{FIRST}-{upstream.id}-01")
        times = [request.began, claim.began, claim.ended, upstream.began, upstream.ended, complete.began, complete.ended, request.ended]
        self.assertEqual(times, sorted(times))
        self.assertEqual({span.trace for span in (claim, upstream, complete)}, {FIRST})
        self.assertEqual(upstream.attributes["http.response.status_code"], "201")

    def test_the_link_lies_in_the_record(self):
        """Another process, which remembers nothing, finds it there."""
        collector = self.collector()
        _, proxy = self.setup_traced(collector)
        first = proxy.post('"k"', fields=traced(FIRST))
        proxy.stop()
        proxy.restart()
        self.assert_replay_of(first, proxy.post('"k"', fields=traced(REPLAY)))
        original, replay = collector.requests(2)
        self.assertEqual(replay.links, [(FIRST, original.id)])


class StoreTimings(TracingCase):
    def store_calls(self, collector, count):
        """Returns the store operations of each of `count` requests by trace ID, and checks them against `store_ms`."""
        logged = {entry["trace_id"]: entry for entry in self.running.access_log(count)}
        calls = {}
        for request in collector.requests(count):
            spans = [span for span in collector.below(request) if "db.operation.name" in span.attributes]
            total_ms = sum(span.ended - span.began for span in spans) / 1e6
            self.assertAlmostEqual(logged[request.trace]["store_ms"], total_ms, delta=0.01)
            calls[request.trace] = [span.name for span in spans]
        return calls

    def test_a_takeover_claim_is_timed(self):
        collector = self.collector()
        upstream, proxy = self.setup_traced(collector, CLOSE)
        self.assert_problem(proxy.post("k", fields=traced(FIRST)), "upstream-failed")
        tracing = {"otlp": f"http://127.0.0.1:{collector.port}", "sample": 1}
        proxy.reload(self.config(upstream, {"unknown_outcome": "fail"}, tracing=tracing))
        self.assertEqual(proxy.post("k", fields=traced(REPLAY)).status, 502)
        self.assertEqual(self.store_calls(collector, 2)[REPLAY], ["claim", "claim", "complete"])

    def test_chunk_writes_and_reads_are_timed(self):
        collector = self.collector()
        _, proxy = self.setup_traced(collector, response_bytes(201, bytes(400_000)))
        first = proxy.post("k", fields=traced(FIRST))
        self.assert_replay_of(first, proxy.post("k", fields=traced(REPLAY)))
        calls = self.store_calls(collector, 2)
        self.assertEqual(calls[FIRST], ["claim", "put_chunk", "put_chunk", "complete"])
        self.assertEqual(calls[REPLAY].count("get_chunk"), 2)

    def test_the_lookups_of_a_waiting_request_are_timed(self):
        collector = self.collector()
        upstream, proxy = self.setup_traced(collector, Gate(), policy={"in_flight": {"action": "wait", "wait": "1s"}})
        # After the restart, the key belongs to another process, so the duplicate must poll the store.
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed("k"), BODY))
            upstream.wait_for(1)
            proxy.kill()
        proxy.restart()
        self.assert_problem(proxy.post("k", BODY, "/pay", traced(WAITER)), "in-flight")
        self.assertEqual([span.name for span in collector.below(collector.requests(1)[0])][:2], ["claim", "lookup"])


class Sampling(TracingCase):
    def test_the_callers_decision_holds_and_else_the_share(self):
        """A trace that is left out goes up as it came, or says that nobody traces it."""
        collector = self.collector()
        upstream, proxy = self.setup_traced(collector, sample=0)
        proxy.ask("GET", "/plain", traced(FIRST, "00"))
        proxy.ask("GET", "/plain")
        proxy.ask("GET", "/plain", traced(REPLAY))
        told = [upstream.wait_for(count).get("traceparent") for count in (1, 2, 3)]
        self.assertEqual(told[0], traced(FIRST, "00")[0][1])
        self.assertRegex(told[1], r"^00-[0-9a-f]{32}-[0-9a-f]{16}-00$")
        only = collector.requests(1)[0]
        self.assertEqual((only.trace, only.outcome()), (REPLAY, "passthrough"))
        self.assertEqual(told[2], f"00-{REPLAY}-{collector.below(only)[0].id}-01")

    def test_reload(self):
        """Spans begin and end with the configuration that asks for them."""
        collector, upstream = self.collector(), self.upstream()
        without = self.config(upstream)
        proxy = self.proxy(without)
        proxy.ask("GET", "/untold", traced(FIRST))
        proxy.reload({**without, "tracing": {"otlp": f"http://127.0.0.1:{collector.port}"}})
        proxy.ask("GET", "/told", traced(WAITER))
        proxy.reload(without)
        proxy.ask("GET", "/untold", traced(REPLAY))
        self.assertEqual(proxy.stop(), None)
        self.assertEqual([span.trace for span in collector.requests(1)], [WAITER])
        self.assertEqual(upstream.wait_for(3).get("traceparent"), traced(REPLAY)[0][1])


class CollectorInTrouble(TracingCase):
    def test_away_and_back(self):
        """Requests do not notice; the operator is told once each way; what waited is sent."""
        port = free_port()
        _, proxy = self.setup_traced(types.SimpleNamespace(port=port))
        for number in range(50):
            self.assertEqual(proxy.post(f'"k{number}"').status, 201)
        wait_until(lambda: "tracing: " in proxy.stderr_text(), "the operator is told")
        collector = self.collector(port=port)
        collector.requests(50)
        wait_until(lambda: "takes spans again" in proxy.stderr_text(), "and told again")
        self.assertEqual(proxy.stderr_text().count("tracing: "), 2, proxy.stderr_text())
        self.assertEqual(self.told("dropped")(), 0)

    def test_its_answers(self):
        """503 is asked again, 400 is not: what it refuses is counted as dropped."""
        collector = self.collector()
        _, proxy = self.setup_traced(collector)
        collector.answer_next.append(503)
        proxy.ask("GET", "/plain")
        collector.requests(1)
        self.assertEqual(collector.bodies[0], collector.bodies[1])
        wait_until(lambda: self.told("sent")() == 2, "the request's and the upstream's are counted")
        collector.answer_next.append(400)
        proxy.ask("GET", "/plain")
        wait_until(lambda: self.told("dropped")() == 2, "what was refused is counted")
        self.assertEqual(len(collector.requests(1)), 1)

    def test_the_end_sends_what_is_there_and_waits_for_nobody(self):
        """SIGTERM right behind a request; and with a collector that never answers."""
        collector = self.collector()
        _, proxy = self.setup_traced(collector)
        proxy.ask("GET", "/plain")
        self.assertEqual(proxy.stop(), None)
        self.assertEqual(len(collector.requests(1)), 1)
        _, proxy = self.setup_traced(self.deaf_listener())
        proxy.ask("GET", "/plain")
        proxy.terminate()
        self.assertEqual(proxy.wait(10), 0)

    def test_https(self):
        """Verified like an upstream."""
        certificate = Authority(self.directory)
        collector = self.collector(certificate=certificate.issue("localhost", "DNS:localhost"))
        to = {"otlp": f"https://localhost:{collector.port}"}
        with mock.patch.dict(os.environ, SSL_CERT_FILE=certificate.certificate):
            _, proxy = self.setup_pair(tracing=to)
        proxy.ask("GET", "/plain")
        collector.requests(1)
        _, stranger = self.setup_pair(tracing=to)
        stranger.ask("GET", "/plain")
        wait_until(lambda: re.search("tracing: .*certificate", stranger.stderr_text()), "it is not believed, and the log says why")
        self.assertEqual(len(collector.requests(1)), 1)


if __name__ == "__main__":
    unittest.main()
