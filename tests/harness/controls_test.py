"""Controls for the harness. Each test causes a fault that other tests rule out, and expects the harness to report it."""

import json
import os
import time
from unittest import mock

import pytest
from hyperframe.frame import HeadersFrame, SettingsFrame

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, HttpEndpoint
from tests.harness.http import protocol_errors, response_bytes
from tests.harness.load import Load, ResourceMonitor
from tests.harness.programs import NODE
from tests.harness.proxy import preload
from tests.harness.restarts import Application, pay
from tests.harness.time_limits import assert_time_limit
from tests.harness.waiting import wait_until

REPLAYED = ("Idempotent-Replayed", "true")
FIRST, REPLAY = response_bytes(201, b"a"), response_bytes(201, b"a", [REPLAYED])

SLOW_LOG = """
#include <sys/syscall.h>
#include <unistd.h>
ssize_t write(int descriptor, const void* data, size_t size) {
    if (descriptor == STDERR_FILENO) usleep(50000);
    return syscall(SYS_write, descriptor, data, size);
}
"""


def problem(status, name, retry_after=1):
    return response_bytes(status, json.dumps({"type": f"#{name}"}).encode(),
                          [("Content-Type", "application/problem+json"), ("Retry-After", retry_after)])


def client_of(server):
    client = HttpEndpoint()
    client.port = server.port
    return client


class ControlCase(SystemCase):
    def assert_reports(self, message, function, *arguments):
        self.assertRaisesRegex(AssertionError, message, function, *arguments)

    def scripted(self, *responses):
        """Returns the client of a server that sends `responses` in order, and then repeats the last one."""
        server = self.upstream(responses[-1])
        for response in responses:
            server.respond_once(response)
        return client_of(server)


class LoadControls(ControlCase):
    def load(self, *responses, executions=1):
        """Returns a Load that has received `responses` for one key, which the upstream has seen `executions` times."""
        upstream, proxy = self.upstream(), self.scripted(*responses)
        load = Load(upstream, [proxy], workers=1)
        for _ in range(executions):
            client_of(upstream).post("k")
        for _ in responses:
            load.request(proxy, "k")
        return load

    def test_each_inconsistency_is_reported(self):
        self.load(FIRST, REPLAY).verify(self)
        for message, load in {
            "executed twice": self.load(FIRST, REPLAY, executions=2),
            "was not replayed": self.load(FIRST, FIRST),
            "different responses": self.load(FIRST, response_bytes(201, b"b", [REPLAYED])),
            "was lost": self.load(FIRST, problem(409, "outcome-unknown")),
            "rejected requests reached": self.load(problem(503, "store-unavailable")),
            "upstream-failed": self.load(problem(502, "upstream-failed"), REPLAY),
            "Retry-After": self.load(problem(409, "in-flight", retry_after=0), REPLAY),
        }.items():
            with self.subTest(message):
                self.assert_reports(message, load.verify, self)

    def test_error_in_a_client_thread_is_reported(self):
        with Load(self.upstream(), [self.scripted(b"not HTTP\r\n\r\n")]) as load:
            wait_until(lambda: load.errors, "a request fails")
        self.assert_reports("ValueError", load.verify, self)

    def test_replay_or_unrecorded_response_is_not_a_recovery(self):
        load = self.load(REPLAY, response_bytes(201, b"a", [("Idempotency-Recorded", "false")]), FIRST)
        self.assertEqual(load.seconds_until_first(0), load.all_results()[-1].finished_at)

    @pytest.mark.timed
    def test_slow_recovery_is_reported(self):
        since = time.monotonic() - 5
        load = self.load(*[problem(503, "store-unavailable")] * 6, FIRST)
        with mock.patch.dict(os.environ, ONCEGATE_TEST_TIME_LIMITS="1"):
            self.assert_reports("the limit is 5 s", load.wait_for_recovery, since)
        with mock.patch.dict(os.environ, ONCEGATE_TEST_TIME_LIMITS=""):
            load.wait_for_recovery(since)
            self.assert_reports("recovered only after", load.wait_for_recovery, since, 0.1)

    def test_time_limit_without_the_marker_is_reported(self):
        self.assert_reports("needs the marker", assert_time_limit, 0, 1, "nothing")


class ReplayControls(ControlCase):
    def test_each_difference_in_a_replay_is_reported(self):
        first = self.scripted(FIRST).post("k")
        self.assert_replay_of(first, self.scripted(REPLAY).post("k"))
        for raw in (FIRST, response_bytes(200, b"a", [REPLAYED]), response_bytes(201, b"b", [REPLAYED]),
                    response_bytes(201, b"a", [REPLAYED, ("X-New", 1)]), response_bytes(201, b"a", [REPLAYED] * 2)):
            with self.subTest(raw):
                self.assert_reports("!=", self.assert_replay_of, first, self.scripted(raw).post("k"))

    def test_replay_after_the_deadline_is_reported(self):
        proxy = self.scripted(REPLAY, FIRST)
        self.assert_reports("after the deadline", self.assert_replays_end, lambda: proxy.post("k"), 0)


class UpstreamControls(ControlCase):
    def test_incomplete_or_malformed_head_counts_as_data(self):
        for data in (b"POST /", b"GET /a b HTTP/1.1\r\n\r\n"):
            upstream = self.upstream()
            with self.subTest(data), Connection(upstream.port) as connection:
                connection.send(data)
                wait_until(lambda: upstream.received_data, "the upstream notices the data")

    def test_http2_protocol_error_fails_the_test(self):
        self.upstream_protocol = "http2"
        invalid = HeadersFrame(1, b"\x80", flags=["END_HEADERS"])  # RFC 7541, section 6.1, forbids index 0.
        with Connection(self.upstream().port) as connection:
            connection.send(b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n" + SettingsFrame().serialize() + invalid.serialize())
            wait_until(lambda: protocol_errors, "the upstream rejects the frame")
        self.assert_reports("HTTP/2 protocol error", self.tearDown)

    @pytest.mark.full
    def test_ledger_counts_a_second_execution(self):
        command = ["node", os.path.join(NODE, "ledger_server.mjs"), "express", "{port}"]
        application = Application("Express", command, self.directory)
        self.addCleanup(application.kill)
        application.start()
        for _ in range(2):
            pay(client_of(application), "k", 0)
        self.assertEqual(application.executions(), {"k": 2})


class ProxyControls(ControlCase):
    def test_crash_fails_the_test(self):
        _, proxy = self.setup_pair()
        proxy.process.kill()
        proxy.process.wait()
        self.assert_reports("exited unexpectedly", self.tearDown)
        self._proxies.clear()

    def test_sanitizer_report_fails_the_test(self):
        _, proxy = self.setup_pair()
        with open(proxy.err_path, "a", encoding="ascii") as log:
            log.write("a.cpp:1:1: runtime error: signed integer overflow\n")
        self.assert_reports("runtime error", self.tearDown)
        self._proxies.clear()

    def test_log_assertions_wait_for_a_slow_log(self):
        slow_log = preload(self.directory, "slow_log", SLOW_LOG)
        config = self.config(self.upstream())
        proxy = self.proxy(config, environment=slow_log)
        self.assertIn("listening on", proxy.assert_logged("listening on"))
        for _ in range(2):
            proxy.reload(config)
        self.assertEqual(proxy.stderr_text().count("configuration reloaded"), 2)
        self.assert_reports("2 times instead of 1", proxy.assert_logged, "configuration reloaded", 1)

    def test_misspelled_metric_is_not_zero(self):
        _, proxy = self.setup_pair()
        self.assert_reports("unknown metric", proxy.metric, "oncegate_request_total")

    def test_monitor_notices_memory_and_descriptors(self):
        _, proxy = self.setup_pair()
        with ResourceMonitor(proxy) as monitor:
            connections = [self.enterContext(proxy.connect()) for _ in range(200)]
            for connection in connections:
                connection.send(b"GET / HTTP/1.1\r\nX-Padding: " + b"x" * 7000)
            wait_until(lambda: monitor.descriptors > monitor.descriptors_before + 100, "the descriptors increase")
            wait_until(lambda: monitor.memory_growth > 100 * 7000, "the memory increases")
        for connection in connections:
            connection.close()
