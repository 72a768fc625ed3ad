"""Tests gRPC through the proxy, with grpcio as the client and the server. Messages are raw bytes."""

import json
import os
import queue
import random
import threading

import grpc
from grpc import StatusCode

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.grpc_case import PAY, GrpcCase, outcome, paying
from tests.harness.http import response_bytes
from tests.harness.responses import chunked
from tests.harness.upstream import RESET, Gate, RecordingUpstream
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

LARGE = random.Random(1).randbytes(600_000)  # Exceeds 256 KiB, so it is streamed and stored in chunks.
RETRY_UNAVAILABLE = json.dumps({"methodConfig": [{"name": [{}], "retryPolicy": {
    "maxAttempts": 5, "initialBackoff": "0.05s", "maxBackoff": "0.05s", "backoffMultiplier": 1,
    "retryableStatusCodes": ["UNAVAILABLE"]}}]})


@on_both_stores
class Replays(GrpcCase):
    def test_retry_receives_the_recorded_metadata_message_and_trailers(self):
        """Covers a buffered and a streamed response, read from an encrypted store."""
        key_file = os.path.join(self.directory, "keys")
        with open(key_file, "w", encoding="ascii") as file:
            file.write(f"k1:{'A' * 43}=\n")
        self.start(None, store={"cache": {"size": 0}, "encryption_key_file": key_file})
        for key, message in (("small", b"paid"), ("large", LARGE)):
            self.service.handler = paying(message)
            first = self.call(key)
            self.assert_paid(first, message)
            self.assert_replayed(first, self.call(key, timeout=DEFAULT_TIMEOUT + 100))
        self.assertEqual([call["idempotency-key"] for call in self.service.calls], ["small", "large"])


class KeyedCalls(GrpcCase):
    def test_status_decides_whether_the_call_is_recorded_released_or_unknown(self):
        """Covers a status in a Trailers-Only response and in trailers that follow the headers."""
        def fail(requests, context):
            name, form = next(requests).decode().split()
            if form == "trailers":
                context.send_initial_metadata([("x-header", "h")])
            context.abort(StatusCode[name], "caf\u00e9 100%")

        self.start(fail)
        for code in set(StatusCode) - {StatusCode.OK}:
            for form in ("trailers", "trailers-only"):
                with self.subTest(code=code, form=form):
                    key, before = f"{code.name}-{form}", len(self.service.calls)
                    first, retry = (self.call(key, f"{code.name} {form}".encode()) for _ in range(2))
                    self.assertEqual((first.code, first.details), (code, "caf\u00e9 100%"))
                    released = code in (StatusCode.UNAUTHENTICATED, StatusCode.PERMISSION_DENIED)
                    self.assertEqual(len(self.service.calls) - before, 2 if released else 1)
                    if code in (StatusCode.UNAVAILABLE, StatusCode.DEADLINE_EXCEEDED, StatusCode.CANCELLED):
                        self.assert_error(retry, StatusCode.FAILED_PRECONDITION, "outcome-unknown")
                    elif not released:
                        self.assert_replayed(first, retry)
        # UNKNOWN, RESOURCE_EXHAUSTED, UNIMPLEMENTED, INTERNAL and DATA_LOSS count, each in both forms.
        self.assert_metric(self.oncegate, 10, "oncegate_recorded_errors_total", route="pay")

    def test_key_is_not_released_after_evidence_of_execution(self):
        def deny(requests, context):
            if next(requests) == b"message":
                yield b"paid"
            else:
                context.send_initial_metadata([("x-header", "h")])
                context.set_trailing_metadata([("idempotency-outcome", "unknown")])
            context.abort(StatusCode.PERMISSION_DENIED, "denied")

        self.start(deny, policy={"record": {"upstream_decides": True}})
        for key in ("message", "directive") * 2:
            self.call(key, key.encode())
        self.assertEqual(len(self.service.calls), 2)
        self.assertEqual([line["grpc_status"] for line in self.oncegate.access_log(4)], [7, 7, 7, 9])

    def test_call_that_stalls_after_its_headers_ends_with_a_status(self):
        gate = Gate()
        self.start(paying(after_headers=gate), server={"timeouts": {"body_idle": "1s"}})
        self.addCleanup(gate.set)
        self.assert_error(self.call("k"), StatusCode.DEADLINE_EXCEEDED, "upstream-timeout")

    def test_retry_policy_repeats_a_duplicate_until_the_response_is_recorded(self):
        gate = Gate()
        self.start(paying(before=gate))
        first = self.begin("k")
        wait_until(lambda: self.service.calls, "the call arrives")
        duplicate = self.begin("k", channel=self.connect(("grpc.service_config", RETRY_UNAVAILABLE)))
        wait_until(lambda: self.oncegate.metric("oncegate_requests_total", route="pay", outcome="in_flight"),
                   "the duplicate is rejected")
        gate.set()
        self.assert_paid(outcome(first))
        self.assert_replayed(outcome(first), outcome(duplicate))
        self.assertEqual(len(self.service.calls), 1)

    def test_retry_policy_stops_at_a_blocked_key_until_the_operator_resolves_it(self):
        self.start(lambda _, context: context.abort(StatusCode.UNAVAILABLE, "lost"))
        retrying = self.connect(("grpc.service_config", RETRY_UNAVAILABLE))
        self.assert_error(self.call("k", channel=retrying), StatusCode.FAILED_PRECONDITION, "outcome-unknown")
        # The first call and exactly one retry have this outcome.
        self.assert_metric(self.oncegate, 2, "oncegate_requests_total", route="pay", outcome="outcome_unknown")
        record = self.wait_for_record("unknown")
        self.assertEqual(record["cause"], "grpc_status")
        self.assertIn("UNAVAILABLE", record["reason"])

        body = os.path.join(self.directory, "reply")
        with open(body, "wb") as file:
            file.write(b"\0\0\0\0\4paid")
        resolve = ("resolve", record["id"], "--status", "200", "--body-file", body, "--reason", "r",
                   "--header", "content-type: application/grpc")
        self.assertIn("must have the trailer grpc-status", self.oncegate.keys(*resolve).stderr)
        resolved = self.oncegate.keys(*resolve, "--trailer", "grpc-status: 0")
        self.assertEqual(resolved.returncode, 0, resolved.stderr)
        shown = self.oncegate.admin_request("GET", f"/v1/records/{record['id']}").json()
        self.assertEqual(shown["trailers"], [["grpc-status", "0"]])
        self.assertEqual(self.call("k").message, b"paid")
        self.assertEqual(len(self.service.calls), 1)

    def test_expired_deadline_does_not_cancel_the_upstream_call(self):
        gate, deadlines = Gate(), []

        def handler(requests, context):
            deadlines.append(context.time_remaining())
            return paying(before=gate)(requests, context)

        self.start(handler)
        grpc.channel_ready_future(self.channel).result(DEFAULT_TIMEOUT)
        self.assertEqual(self.call("k", timeout=1).code, StatusCode.DEADLINE_EXCEEDED)
        gate.set()
        # The admin API can show the record before the worker has the store's confirmation, and until then a retry is
        # rejected as in flight. The access log line is written after that confirmation.
        self.oncegate.access_log(1)
        self.wait_for_record("completed")
        self.assert_paid(self.call("k"))
        self.assertEqual([seconds is None or seconds > 3600 for seconds in deadlines], [True])

    def test_late_response_is_recorded_with_its_trailers(self):
        gate = Gate()
        self.start(paying(before=gate), upstream={"timeouts": {"response": "200ms"}})
        self.assert_error(self.call("k"), StatusCode.DEADLINE_EXCEEDED, "upstream-timeout")
        gate.set()
        self.wait_for_record("completed")
        self.assert_paid(self.call("k"))

    def test_slow_response_is_streamed_and_recorded(self):
        gate = Gate()
        self.start(paying(after_headers=gate), policy={"replay": {"exclude_headers": ["x-b"]}})
        # Only the streaming interface of grpcio returns the headers before the call has ended.
        first = self.channel.unary_stream(PAY)(b"100", DEFAULT_TIMEOUT, [("idempotency-key", "k")])
        self.assertIn(("x-header", "h"), first.initial_metadata())
        gate.set()
        self.assertEqual(list(first), [b"paid"])
        self.assertIn(("x-b", "2"), first.trailing_metadata())
        self.assertEqual(self.call("k").trailers, [("x-a-bin", b"\0\xff")])

    def test_compressed_call_is_replayed(self):
        self.start(paying())
        first, retry = (self.call("k", b"a" * 1000, compression=grpc.Compression.Gzip) for _ in range(2))
        self.assert_paid(first)
        self.assert_replayed(first, retry)

    def test_proxy_errors_are_grpc_statuses(self):
        limits = {"request_head": "32KiB", "request_body": "1KiB"}
        self.start(paying(), server={"limits": limits})
        self.assert_paid(self.call("k"))
        self.assert_error(self.call("k", b"200"), StatusCode.INVALID_ARGUMENT, "key-reused")
        self.assert_error(self.call(None), StatusCode.INVALID_ARGUMENT, "key-missing")
        self.assert_error(self.call("big", bytes(2000)), StatusCode.RESOURCE_EXHAUSTED, "body-too-large")
        self.assert_error(self.call(None, method="/other.Service/Get"), StatusCode.UNIMPLEMENTED, "no-route")
        self.assert_error(self.call("k" * 40_000), StatusCode.RESOURCE_EXHAUSTED, "head-too-large")
        self.service.stop()
        wait_until(lambda: self.call(None, method="/test.Service/Get").details.startswith("upstream-unreachable"),
                   "the upstream is reported as unreachable")
        self.assert_error(self.call(None, method="/test.Service/Get"), StatusCode.UNAVAILABLE, "upstream-unreachable")


class OverHttp1(SystemCase):
    """The gRPC rules depend on the content type, not on the preset or the HTTP version."""

    HEAD = b"HTTP/1.1 200 OK\r\nContent-Type: application/grpc\r\n"

    @staticmethod
    def call(proxy, key):
        return proxy.request("POST", "/pay", [("Idempotency-Key", key), ("Content-Type", "application/grpc")], b"1")

    def test_trailers_are_replayed_with_chunked_framing(self):
        upstream, proxy = self.setup_pair(policy={"record": {"exclude_headers": ["X-Once"]}})
        for key, body in (("small", b"ok"), ("large", LARGE)):
            upstream.respond_with(chunked(self.HEAD, body, trailers=b"Grpc-Status: 0\r\nX-Once: 1\r\n"))
            first, retry = self.call(proxy, key), self.call(proxy, key)
            self.assert_replay_of(first, retry)
            self.assertEqual((first.body, first.trailers), (body, [b"Grpc-Status: 0", b"X-Once: 1"]))
            self.assertEqual(retry.trailers, [b"Grpc-Status: 0"])

    def test_content_type_of_the_request_does_not_change_an_ordinary_response(self):
        upstream, proxy = self.setup_pair(policy={"unknown_outcome": "retry"})
        self.assert_replay_of(self.call(proxy, "k"), self.call(proxy, "k"))
        self.assertEqual(upstream.hits("k"), 1)
        upstream.respond_with(RESET)
        self.assert_problem(proxy.request("GET", "/", [("Content-Type", "application/grpc")]), "upstream-failed")

    def test_missing_trailers_are_an_unknown_outcome(self):
        """A status in the headers counts only if the response has no body."""
        upstream, proxy = self.setup_pair()
        for key, fields in (("none", []), ("header", [("grpc-status", "0")])):
            upstream.respond_with(response_bytes(200, b"ok", [("Content-Type", "application/grpc"), *fields]))
            self.assertEqual(self.call(proxy, key).body, b"ok")
            retry = self.call(proxy, key)
            self.assertEqual((retry.status, retry.get("grpc-status"), retry.body), (200, "9", b""))
            self.assertEqual(upstream.hits(key), 1)


class PassThrough(GrpcCase):
    METHOD = "/test.Service/Stream"

    def open_call(self):
        """Starts a bidirectional call. Returns it and a queue for its requests, in which None ends the request."""
        requests = queue.SimpleQueue()
        self.addCleanup(requests.put, None)
        return self.channel.stream_stream(self.METHOD)(iter(requests.get, None), DEFAULT_TIMEOUT), requests

    def test_unary_and_one_way_streaming_calls(self):
        self.start(paying())
        self.assert_paid(self.call(None, method=self.METHOD))
        self.service.handler = lambda requests, _: iter([b"".join(requests)])
        self.assertEqual(self.channel.stream_unary(self.METHOD)(iter([b"a", LARGE]), DEFAULT_TIMEOUT), b"a" + LARGE)
        self.service.handler = lambda requests, _: iter([next(requests), LARGE, b""])
        self.assertEqual(list(self.channel.unary_stream(self.METHOD)(b"a", DEFAULT_TIMEOUT)), [b"a", LARGE, b""])
        self.service.handler = lambda _, context: iter([b"%d" % context.time_remaining()])
        self.assertIn(int(self.call(None, method=self.METHOD, timeout=500).message), range(400, 510))

    def test_server_can_speak_first_in_a_bidirectional_call(self):
        def greet(requests, _context):
            yield b"hello"
            yield from requests

        self.start(greet)
        call, requests = self.open_call()
        self.assertEqual(next(call), b"hello")
        for message in (b"one", b"two"):
            requests.put(message)
            self.assertEqual(next(call), message)
        requests.put(None)
        self.assertEqual((list(call), call.code()), ([], StatusCode.OK))

    def test_server_can_end_a_call_whose_request_is_open(self):
        self.start(lambda _, context: context.abort(StatusCode.NOT_FOUND, "gone"))
        call, _ = self.open_call()
        self.assertEqual((call.code(), call.details()), (StatusCode.NOT_FOUND, "gone"))

    def test_cancellation_reaches_a_silent_upstream(self):
        """The proxy's timeouts and the client's deadline exceed the test's wait, so they cannot end the call."""
        self.start(None, upstream={"timeouts": {"response": "1h"}}, server={"timeouts": {"body_idle": "1h"}})
        for request_ended in (False, True):
            for responded in (False, True):
                with self.subTest(request_ended=request_ended, responded=responded):
                    self.check_cancellation(request_ended, responded)
        self.assertNotIn("upstream app", self.oncegate.stderr_text())

    def check_cancellation(self, request_ended, responded):
        started, ended = threading.Event(), threading.Event()

        def wait(requests, context):
            context.add_callback(ended.set)
            if request_ended:
                list(requests)
            started.set()
            if responded:
                yield b"first"
            ended.wait(2 * DEFAULT_TIMEOUT)

        self.service.handler = wait
        requests = queue.SimpleQueue()
        self.addCleanup(requests.put, None)
        call = self.channel.stream_stream(self.METHOD)(iter(requests.get, None), 3600)
        self.addCleanup(call.cancel)
        if request_ended:
            requests.put(None)
        self.assertTrue(started.wait(DEFAULT_TIMEOUT))
        if responded:
            self.assertEqual(next(call), b"first")
        call.cancel()
        self.assertTrue(ended.wait(DEFAULT_TIMEOUT))

    def test_call_times_out_only_if_both_sides_are_silent(self):
        """Three concurrent calls: one is silent, and in the others only one side sends, below `min_body_rate`."""
        stop = threading.Event()

        def ticks():
            while not stop.wait(0.05):
                yield b""

        def handler(requests, context):
            context.send_initial_metadata([])
            if next(requests) == b"server sends":
                yield from ticks()
            else:
                list(requests)
            yield b"end"

        self.addCleanup(stop.set)
        self.start(handler, server={"timeouts": {"body_idle": "1s"}})
        uploading = self.channel.stream_stream(self.METHOD)(ticks(), DEFAULT_TIMEOUT)
        downloading, requests = self.open_call()
        requests.put(b"server sends")
        next(downloading)
        silent, _ = self.open_call()
        self.assertEqual(silent.code(), StatusCode.UNAVAILABLE)
        self.assertIn("idle or too slow", silent.details())
        stop.set()
        self.assertEqual((list(uploading), list(downloading)[-1]), ([b"end"], b"end"))

    def test_idle_stream_ends_with_a_status_after_which_clients_reconnect(self):
        def watch(_requests, _context):
            yield b"created"
            stop.wait()

        stop = threading.Event()
        self.start(watch, server={"timeouts": {"body_idle": "1s"}})
        self.addCleanup(stop.set)
        for call in (self.open_call()[0], self.channel.unary_stream(self.METHOD)(b"", DEFAULT_TIMEOUT)):
            self.assertEqual((next(call), call.code()), (b"created", StatusCode.UNAVAILABLE))

    def test_minimum_rate_applies_until_the_server_responds(self):
        stop = threading.Event()

        def ticks():
            while not stop.wait(0.1):
                yield b""

        self.start(lambda requests, _: iter([b"%d" % len(list(requests))]), server={"timeouts": {"body_idle": "1s"}})
        self.addCleanup(stop.set)
        call = self.channel.stream_stream(self.METHOD)(ticks(), DEFAULT_TIMEOUT)
        self.assertIn("idle or too slow", call.details())

    def test_lost_upstream_ends_a_stream_with_unavailable(self):
        """The upstream is scripted, because a gRPC server sends a status of its own when it stops."""
        gate = Gate()
        first_message = OverHttp1.HEAD + b"Transfer-Encoding: chunked\r\n\r\n8\r\n\0\0\0\0\3one\r\n"
        upstream = RecordingUpstream(first_message, gate, RESET, protocol="http2")
        self.addCleanup(upstream.stop)
        self.start(None, upstream={"servers": [f"http://127.0.0.1:{upstream.port}"]})
        call = self.channel.unary_stream(self.METHOD)(b"", DEFAULT_TIMEOUT)
        self.assertEqual(next(call), b"one")
        gate.set()
        self.assertEqual((call.code(), call.details().partition(":")[0]), (StatusCode.UNAVAILABLE, "upstream-failed"))
