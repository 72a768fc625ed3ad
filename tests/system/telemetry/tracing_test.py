"""Tests OTLP span export: parent spans, replay links, sampling and collector failures."""

import email.utils
import os
import threading
import time
import types
from unittest import mock

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import keyed
from tests.harness.collector import CLIENT, Collector
from tests.harness.http import request_bytes, response_bytes
from tests.harness.ports import free_port
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import let_time_pass, wait_until

BODY = b'{"amount":100}'
CALLER = "00f067aa0ba902b7"
FIRST, WAITER, REPLAY = ("1" * 32, "2" * 32, "3" * 32)


def traced(trace, flags="01"):
    return [("traceparent", f"00-{trace}-{CALLER}-{flags}")]


class TracingCase(SystemCase):
    def collector(self, **options):
        collector = Collector(**options)
        self.addCleanup(collector.stop)
        return collector

    def span_counter(self, result):
        return lambda: self.oncegate.metric("oncegate_spans_total", result=result)

    def setup_traced(self, collector, *steps, sample=1, **sections):
        tracing = {"otlp": f"http://127.0.0.1:{collector.port}", "sample": sample}
        upstream, self.oncegate = self.setup_pair(*steps, tracing=tracing, **sections)
        return upstream, self.oncegate


@on_both_stores
class Spans(TracingCase):
    def test_waiter_and_replay_link_to_original_span(self):
        """Each request continues its caller's trace, and all three receive the same response."""
        gate, collector = Gate(), self.collector()
        upstream, proxy = self.setup_traced(collector, gate, response_bytes(201, b"done"),
                                            policy={"in_flight": {"action": "wait", "wait": "20s"}})
        responses = {}
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay?card=4111-1111", keyed('"secret-key"', traced(FIRST)), BODY))
            upstream.wait_for(1)
            waiter = threading.Thread(target=lambda: responses.update(
                waiter=proxy.post('"secret-key"', BODY, "/pay?card=4111-1111", traced(WAITER))))
            waiter.start()
            wait_until(lambda: proxy.metric("oncegate_requests_in_flight", route="pay") == 2, "two requests in flight")
            gate.set()
            first = connection.receive()
            waiter.join()
        replay = proxy.post('"secret-key"', BODY, "/pay?card=4111-1111", traced(REPLAY))
        self.assert_replay_of(first, responses["waiter"])
        self.assert_replay_of(first, replay)

        by_trace = {span.trace: span for span in collector.requests(3)}
        original = by_trace[FIRST]
        self.assertEqual({trace: span.parent for trace, span in by_trace.items()},
                         dict.fromkeys((FIRST, WAITER, REPLAY), CALLER))
        self.assertEqual([by_trace[trace].outcome() for trace in (FIRST, WAITER, REPLAY)],
                         ["forwarded", "replayed", "replayed"])
        self.assertEqual([by_trace[trace].links for trace in (FIRST, WAITER, REPLAY)],
                         [[], [(FIRST, original.id)], [(FIRST, original.id)]])
        self.assert_child_spans(collector, original, upstream.wait_for(1).get("traceparent"))
        self.assertNotIn(CLIENT,
                         [span.kind for span in collector.children(by_trace[REPLAY]) if "url.full" in span.attributes])
        self.assertEqual([word for word in (b"secret-key", b"4111-1111", b"amount")
                          if word in b"".join(collector.bodies)], [])

    def assert_child_spans(self, collector, request, traceparent):
        claim, upstream, complete = collector.children(request)
        self.assertEqual([claim.name, upstream.name, complete.name], ["claim", "POST", "complete"])
        self.assertEqual(traceparent, f"00-{FIRST}-{upstream.id}-01")
        times = [request.start_ns, claim.start_ns, claim.end_ns, upstream.start_ns, upstream.end_ns, complete.start_ns,
                 complete.end_ns, request.end_ns]
        self.assertEqual(times, sorted(times))
        self.assertEqual({span.trace for span in (claim, upstream, complete)}, {FIRST})
        self.assertEqual(upstream.attributes["http.response.status_code"], "201")

    def test_span_link_survives_restart(self):
        """The original span context is stored in the record."""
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
        logged = {entry["trace_id"]: entry for entry in self.oncegate.access_log(count)}
        calls = {}
        for request in collector.requests(count):
            spans = [span for span in collector.children(request) if "db.operation.name" in span.attributes]
            total_ms = sum(span.end_ns - span.start_ns for span in spans) / 1e6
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
        self.assertEqual([span.name for span in collector.children(collector.requests(1)[0])][:2], ["claim", "lookup"])


class Sampling(TracingCase):
    def test_caller_sampling_flag_overrides_sample_rate(self):
        """With `tracing.sample: 0`, spans are exported only if the caller's traceparent header has the sampled flag.
        Other requests reach the upstream with an unsampled traceparent: the caller's own, or a generated one."""
        collector = self.collector()
        upstream, proxy = self.setup_traced(collector, sample=0)
        proxy.request("GET", "/plain", traced(FIRST, "00"))
        proxy.request("GET", "/plain")
        proxy.request("GET", "/plain", traced(REPLAY))
        traceparents = [upstream.wait_for(count).get("traceparent") for count in (1, 2, 3)]
        self.assertEqual(traceparents[0], traced(FIRST, "00")[0][1])
        self.assertRegex(traceparents[1], r"^00-[0-9a-f]{32}-[0-9a-f]{16}-00$")
        span = collector.requests(1)[0]
        self.assertEqual((span.trace, span.outcome()), (REPLAY, "passthrough"))
        self.assertEqual(traceparents[2], f"00-{REPLAY}-{collector.children(span)[0].id}-01")

    def test_no_traceparent_is_added_without_tracing(self):
        """A generated header would replace the sampling decision of the upstream."""
        upstream, proxy = self.setup_pair()
        proxy.request("GET", "/")
        proxy.post("k")
        self.assertEqual([request.get("traceparent") for request in upstream.requests], [None, None])

    def test_reload_enables_and_disables_tracing(self):
        collector, upstream = self.collector(), self.upstream()
        untraced = self.config(upstream)
        proxy = self.proxy(untraced)
        proxy.request("GET", "/untraced", traced(FIRST))
        proxy.reload({**untraced, "tracing": {"otlp": f"http://127.0.0.1:{collector.port}"}})
        proxy.request("GET", "/traced", traced(WAITER))
        proxy.reload(untraced)
        proxy.request("GET", "/untraced", traced(REPLAY))
        self.assertEqual(proxy.stop(), None)
        self.assertEqual([span.trace for span in collector.requests(1)], [WAITER])
        self.assertEqual(upstream.wait_for(3).get("traceparent"), traced(REPLAY)[0][1])


@pytest.mark.full
@pytest.mark.every_build
class CollectorFailures(TracingCase):
    def test_queued_spans_are_sent_after_collector_recovers(self):
        """Requests are unaffected. The failure and the recovery are each logged once."""
        port = free_port()
        _, proxy = self.setup_traced(types.SimpleNamespace(port=port))
        for number in range(50):
            self.assertEqual(proxy.post(f'"k{number}"').status, 201)
        proxy.assert_logged("tracing: ")
        collector = self.collector(port=port)
        collector.requests(50)
        proxy.assert_logged("span export recovered")
        proxy.assert_logged("tracing: ", count=2)
        self.assertEqual(self.span_counter("dropped")(), 0)

    def test_export_is_retried_after_503_and_dropped_after_400(self):
        collector = self.collector()
        _, proxy = self.setup_traced(collector)
        collector.queued_statuses.append(503)
        proxy.request("GET", "/plain")
        collector.requests(1)
        self.assertEqual(collector.bodies[0], collector.bodies[1])
        wait_until(lambda: self.span_counter("sent")() == 2, "both spans are counted as sent")
        collector.queued_statuses.append(400)
        proxy.request("GET", "/plain")
        wait_until(lambda: self.span_counter("dropped")() == 2, "both spans are counted as dropped")
        self.assertEqual(len(collector.requests(1)), 1)

    def test_retry_after_also_delays_later_batches(self):
        self.check_retry_after("600")

    def test_retry_after_can_be_a_date(self):
        self.check_retry_after(email.utils.formatdate(time.time() + 600, usegmt=True))

    def check_retry_after(self, value):
        collector = self.collector()
        _, proxy = self.setup_traced(collector)
        collector.headers = {"Retry-After": value}
        collector.queued_statuses.extend([429] * 10)
        proxy.request("GET", "/plain")
        wait_until(lambda: self.span_counter("dropped")() == 2, "the first batch is dropped")
        proxy.request("GET", "/plain")
        let_time_pass(1, "five export intervals")
        self.assertEqual(len(collector.bodies), 1)

        other = self.collector()
        proxy.reload({**proxy._config, "tracing": {"otlp": f"http://127.0.0.1:{other.port}"}})
        wait_until(lambda: proxy.request("GET", "/plain") and other.spans(), "another collector need not wait")

    def test_rejected_spans_count_as_dropped(self):
        collector = self.collector()
        _, proxy = self.setup_traced(collector)
        # Each request has two spans. The count is a string or a number, and a collector can be wrong about it.
        for rejected, sent, dropped in (('"2"', 0, 2), ("1", 1, 3), ('"0"', 3, 3), ('"99"', 3, 5)):
            collector.reply = f'{{"partialSuccess": {{"rejectedSpans": {rejected}}}}}'.encode()
            proxy.request("GET", "/plain")
            self.assert_metric(proxy, dropped, "oncegate_spans_total", result="dropped")
            self.assert_metric(proxy, sent, "oncegate_spans_total", result="sent")
        self.assertEqual(len(collector.bodies), 4)

    def test_shutdown_flushes_spans_with_timeout(self):
        """An unresponsive collector must not block shutdown."""
        collector = self.collector()
        _, proxy = self.setup_traced(collector)
        proxy.request("GET", "/plain")
        self.assertEqual(proxy.stop(), None)
        self.assertEqual(len(collector.requests(1)), 1)
        _, proxy = self.setup_traced(self.blackhole_listener())
        proxy.request("GET", "/plain")
        proxy.terminate()
        self.assertEqual(proxy.wait(10), 0)

    def test_collector_certificate_is_verified(self):
        certificate = CertificateAuthority(self.directory)
        collector = self.collector(certificate=certificate.issue("localhost", "DNS:localhost"))
        tracing = {"otlp": f"https://localhost:{collector.port}"}
        with mock.patch.dict(os.environ, SSL_CERT_FILE=certificate.certificate):
            _, proxy = self.setup_pair(tracing=tracing)
        proxy.request("GET", "/plain")
        collector.requests(1)
        _, proxy_without_ca = self.setup_pair(tracing=tracing)
        proxy_without_ca.request("GET", "/plain")
        proxy_without_ca.assert_log_matches("tracing: .*certificate")
        self.assertEqual(len(collector.requests(1)), 1)

    def test_reload_applies_the_trust_store_to_the_collector(self):
        authority = CertificateAuthority(self.directory)
        collector = self.collector(certificate=authority.issue("localhost", "DNS:localhost"))
        with mock.patch.dict(os.environ, SSL_CERT_FILE=authority.certificate):
            _, proxy = self.setup_pair(tracing={"otlp": f"https://localhost:{collector.port}"})
        proxy.request("GET", "/plain")
        collector.requests(1)
        os.replace(CertificateAuthority(self.directory, "other").certificate, authority.certificate)
        proxy.reload()
        proxy.request("GET", "/plain")
        proxy.assert_log_matches("tracing: .*certificate")
