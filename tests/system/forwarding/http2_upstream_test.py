"""Tests that a failure on a shared HTTP/2 upstream connection neither repeats a request nor blocks other keys. The
upstreams are HAProxy, nginx, Node.js and grpcio."""

import concurrent.futures
import contextlib

import pytest

from grpc import StatusCode

from tests.harness.frames import (MAX_CONCURRENT_STREAMS, FrameClient, FrameUpstream, data, headers, keyed_post,
                                  request_fields, rst_stream, settings)
from tests.harness.grpc_case import GrpcCase, Service, outcome, paying
from tests.harness.http import response_bytes
from tests.harness.http2_case import Http2Case
from tests.harness.programs import Haproxy, Nginx, NodeServer
from tests.harness.relay import Relay
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, let_time_pass, wait_until

GRPC = ("content-type", "application/grpc")
GRPC_MESSAGE = b"\0\0\0\0\x011"
PING_WARNING = "no response to an HTTP/2 PING"


def stay_idle(seconds=0.3):
    """Lets a connection become silent. The default exceeds the 250 ms after which a keyed request needs a PING."""
    let_time_pass(seconds, "the connection is idle")


class UpstreamCase(Http2Case):
    def stopped_later(self, server):
        self.addCleanup(server.stop)
        return server

    def haproxy(self, backend, streams=100):
        return self.stopped_later(Haproxy(self.directory, f"""listen app
            bind 127.0.0.1:{{port}} proto h2
            http-reuse always
            server app 127.0.0.1:{backend.port}
            global
            tune.h2.max-concurrent-streams {streams}"""))

    def nginx(self, backend, streams=100):
        return self.stopped_later(Nginx(self.directory, f"""server {{
            listen 127.0.0.1:{{port}} http2; http2_max_concurrent_streams {streams};
            location / {{ proxy_pass http://127.0.0.1:{backend.port}; proxy_ignore_client_abort on; }} }}"""))


@pytest.mark.needs("nginx")
class Statuses(UpstreamCase):
    def test_status_above_599_is_forwarded_and_replayed(self):
        app = self.upstream(lambda request: response_bytes(int(request.key), b"denied"))
        proxy = self.proxy(self.config(self.nginx(app), upstreams={"app": {"protocol": "http2"}}))
        for status in 600, 999:
            first = proxy.post(str(status))
            self.assertEqual((first.status, first.body), (status, b"denied"))
            self.assert_replay_of(first, proxy.post(str(status)))
            self.assertEqual(proxy.post(str(status), target="/plain").status, status)


class ResponseFields(UpstreamCase):
    def start(self, fields, trailers):
        app = self.stopped_later(FrameUpstream())
        app.default = lambda connection, stream: connection.send(
            headers(stream, [(":status", "201"), *fields], end=False), data(stream, b"paid", end=False),
            headers(stream, trailers))
        return self.proxy_for(app)

    def test_whitespace_around_values_is_trimmed(self):
        """Whitespace is not part of a value (RFC 9110, section 5.5), and an HTTP/2 client could reject it."""
        sent = [("x-a", " a"), ("x-b", "b\t"), ("x-c", "\t c  d \t"), ("x-d", " ")]
        trimmed = [("x-a", "a"), ("x-b", "b"), ("x-c", "c  d"), ("x-d", "")]
        with FrameClient(self.start(sent, sent).port) as client:
            for stream, request in (1, headers(1, request_fields())), (3, keyed_post(3, "k")), (5, keyed_post(5, "k")):
                client.send(request)
                received = [[field for field in head if field[0] in dict(sent)] for head in client.finish(stream).heads]
                self.assertEqual(received[0], trimmed)
                if stream == 1:  # Only gRPC calls have recorded trailers.
                    self.assertEqual(received[1:], [trimmed])
            self.assertTrue(client.stream(5).response().replayed)

    @pytest.mark.ci
    def test_log_has_the_name_but_not_the_value_of_an_invalid_field(self):
        valid = [("x-valid", "1")]
        for field in (("x-token", "s3cret\0"), ("x-token", " s3cret\r\n"), ("X-Token", "s3cret"),
                      ("keep-alive", "s3cret"), ("content-length", "s3cret")):
            for fields, trailers in ([field], valid), (valid, [field]):
                with self.subTest(fields=fields, trailers=trailers):
                    proxy = self.start(fields, trailers)
                    self.send(proxy, "k")
                    proxy.assert_logged(field[0])
                    self.assert_problem(self.retry_while_in_flight(lambda: proxy.post("k")), "outcome-unknown")
                    self.assertNotIn("s3cret", proxy.stderr_text() + proxy.stdout_text())


@pytest.mark.needs("haproxy")
class RefusedAfterExecution(UpstreamCase):
    """HAProxy sends REFUSED_STREAM if its server closes a reused connection, even after it has read the request."""

    def start(self, policy=None):
        app = self.upstream(lambda request: response_bytes(200, b"ok"))
        config = self.config(self.haproxy(app), policy, server={"threads": 1}, upstreams={"app": {"protocol": "http2"}})
        return app, self.proxy(config)

    @staticmethod
    def close_after_first_request(app, send):
        """Calls `send(key)` twice. The application executes the second request and then closes the connection."""
        app.respond_once(response_bytes(200, b"ok"))
        app.respond_once(CLOSE)
        send("first")
        app.wait_for(1)
        return send("k")

    def test_keyed_request_is_an_unknown_outcome(self):
        app, proxy = self.start()
        self.assert_problem(self.close_after_first_request(app, proxy.post), "upstream-failed")
        self.assert_problem(proxy.post("k"), "outcome-unknown")
        self.assertEqual(app.hits("k"), 1)

    def test_pass_through_request_is_not_resent(self):
        app, proxy = self.start()
        response = self.close_after_first_request(app, lambda key: proxy.post(key, target="/plain"))
        self.assert_problem(response, "upstream-failed")
        self.assertEqual(app.hits("k"), 1)

    def test_request_in_observe_mode_is_not_resent(self):
        app, proxy = self.start({"mode": "observe"})
        self.assert_problem(self.close_after_first_request(app, proxy.post), "upstream-failed")
        self.assertEqual(app.hits("k"), 1)

    def test_stored_request_is_not_resent(self):
        app, proxy = self.start({"delivery": "async"})

        def deliver(key):
            self.assertEqual(proxy.post(key).status, 202)
            wait_until(lambda: proxy.metric("oncegate_deliveries_total", route="pay", result="delivered"), "a delivery")

        self.close_after_first_request(app, deliver)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="undelivered")
        self.assertEqual(app.hits("k"), 1)


class StreamLimits(UpstreamCase):
    @pytest.mark.needs("haproxy", "nginx", "node")
    def test_burst_against_a_limit_of_one_blocks_no_key(self):
        servers = {"HAProxy": self.haproxy(self.upstream(response_bytes(200, b"")), streams=1),
                   "nginx": self.nginx(self.upstream(response_bytes(200, b"")), streams=1),
                   "Node.js": self.node_server(maxStreams=1),
                   "grpcio": self.stopped_later(Service(paying(), ("grpc.max_concurrent_streams", 1)))}
        for name, server in servers.items():
            with self.subTest(name), concurrent.futures.ThreadPoolExecutor(12) as executor:
                proxy = self.proxy_for(server)
                responses = executor.map(
                    lambda key, proxy=proxy: proxy.request("POST", "/pay", [("Idempotency-Key", key), GRPC],
                                                           GRPC_MESSAGE),
                    [f"k{number}" for number in range(36)])
                self.assertEqual([(each.status, each.get("grpc-status")) for each in responses], [(200, None)] * 36)

    @pytest.mark.needs("nginx")
    def test_cancelled_stream_still_counts(self):
        """The second request takes the only permit from the late response, which nginx continues to wait for."""
        app = self.upstream()
        app.respond_once(Gate())
        proxy = self.proxy_for(self.nginx(app, streams=1), pool={"max_connections": 1}, timeouts={"response": "1s"})
        self.assert_problem(proxy.post("late"), "upstream-timeout")
        self.assertEqual(proxy.post("k").status, 201)

    def test_lowered_limit_is_respected(self):
        app = self.stopped_later(FrameUpstream())
        app.scripts.append(lambda connection, stream: connection.send(settings((MAX_CONCURRENT_STREAMS, 1))))
        proxy = self.proxy_for(app)
        self.send(proxy, "held")
        wait_until(lambda: app.connections and app.connections[0].settings_acks == 2, "the limit is acknowledged")
        self.assertEqual(proxy.post("k").status, 201)
        self.assertEqual([list(connection.streams) for connection in app.connections], [[1], [1]])


# name -> the arguments of offend() for a request over which at least one of the servers closes the connection
OFFENDING_REQUESTS = {
    "binary metadata that is not base64": {"fields": [("x-bin", "!!!!")]},
    "binary metadata with unused bits": {"fields": [("x-bin", "AB")]},
    "list of binary metadata": {"fields": [("x-bin", "AA,AA")]},
    "many medium fields": {"fields": [(f"x-{number}", "v" * 70) for number in range(80)]},
    "large field": {"fields": [("x-field", "v" * 15_000)]},
    "long name": {"fields": [("x" * 300, "v")]},
    "trailers": {"trailers": [("x-bin", "!!!!")]},
    "late trailers": {"trailers": [("x-bin", "!!!!")], "late": True},
    "late trailers without gRPC": {"trailers": [("x-bin", "!!!!")], "late": True, "content_type": "text/plain"},
}


class OffendingRequests(UpstreamCase):
    @staticmethod
    def head(path, key, content_type=GRPC[1], fields=()):
        return request_fields("POST", path, ("content-type", content_type), ("idempotency-key", key), *fields)

    def offend(self, proxy, path, key, trailers=None, late=False, **head):
        with FrameClient(proxy.port) as client:
            client.send(headers(1, self.head(path, key, **head), end=False), data(1, GRPC_MESSAGE, end=not trailers),
                        headers(1, trailers) if trailers and not late else b"")
            if late:
                client.ping()
                client.send(headers(1, trailers))
            client.finish(1)

    @contextlib.contextmanager
    def victims(self, proxy, gate, arrived):
        """Keeps a keyed and a pass-through request waiting for `gate`, and then asserts that both succeed."""
        with FrameClient(proxy.port) as client:
            for stream, path in ((1, "/pay"), (3, "/plain")):
                client.send(headers(stream, self.head(path, "victim"), end=False), data(stream, GRPC_MESSAGE))
            wait_until(lambda: arrived() == 2, "both requests arrive")
            yield
            gate.set()
            self.assertEqual([client.finish(stream).body[-4:] for stream in (1, 3)], [b"paid"] * 2)

    def grpc_server(self, gate, *options):
        def handler(requests, context):
            is_victim = ("idempotency-key", "victim") in context.invocation_metadata()
            return paying(before=gate if is_victim else None)(requests, context)

        service = self.stopped_later(Service(handler, *options))
        self.addCleanup(gate.set)
        return service, lambda: len(service.calls)

    def gateway(self, start, gate):
        app = self.upstream()
        for _ in range(2):
            app.respond_once(gate, response_bytes(200, b"paid"))
        return start(app), app.hits

    @pytest.mark.needs("haproxy", "nginx")
    def test_only_the_sender_fails(self):
        servers = {"grpcio": self.grpc_server, "nginx": lambda gate: self.gateway(self.nginx, gate),
                   "HAProxy": lambda gate: self.gateway(self.haproxy, gate)}
        for name, start in servers.items():
            gate = Gate()
            server, arrived = start(gate)
            proxy = self.proxy_for(server)
            with self.subTest(name), self.victims(proxy, gate, arrived):
                for number, request in enumerate(OFFENDING_REQUESTS.values()):
                    for path in ("/pay", "/plain"):
                        self.offend(proxy, path, f"k{number}", **request)

    def test_head_above_the_limit_of_the_server_fails_alone(self):
        gate = Gate()
        server, arrived = self.grpc_server(gate, ("grpc.max_metadata_size", 2000))
        proxy = self.proxy_for(server)
        with self.victims(proxy, gate, arrived):
            for path in ("/pay", "/plain"):
                self.offend(proxy, path, "k", fields=[("x-field", "v" * 3000)])

    def test_cancelled_calls_are_spread_over_connections(self):
        """Servers close a connection after many resets (CVE-2023-44487)."""
        app = self.stopped_later(FrameUpstream((MAX_CONCURRENT_STREAMS, 4)))
        app.default = lambda connection, stream: None
        with FrameClient(self.proxy_for(app).port) as client:
            for number, stream in enumerate(range(1, 25, 2), 1):
                client.send(headers(stream, self.head("/plain", "k"), end=False), data(stream, GRPC_MESSAGE))
                app.wait_for(number)
                client.send(rst_stream(stream))
                wait_until(lambda: app.requests[-1].reset is not None, "the call is cancelled")
        self.assertEqual([len(connection.streams) for connection in app.connections], [4, 4, 4])


class SilentConnections(GrpcCase):
    def start_behind_link(self, handler):
        self.upstream_service = Service(handler)
        self.addCleanup(self.upstream_service.stop)
        self.link = Relay(self.upstream_service.port)
        self.addCleanup(self.link.stop)
        self.start(None, upstream={"servers": [f"http://127.0.0.1:{self.link.port}"]}, server={"threads": 1})

    def test_calls_with_short_deadlines_recover_from_a_dead_connection(self):
        self.start_behind_link(paying())
        self.assert_paid(self.call(None, method="/test.Service/Get"))
        self.link.hold_existing()
        wait_until(lambda: self.call(None, method="/test.Service/Get", timeout=0.3).code == StatusCode.OK, "a success")
        self.oncegate.assert_logged(PING_WARNING)

    def test_keyed_call_avoids_a_silent_connection_whose_calls_continue(self):
        gate = Gate()
        self.start_behind_link(paying(before=gate))
        in_flight = self.begin("in-flight")
        wait_until(lambda: self.upstream_service.calls, "the call arrives")
        self.link.hold_existing()
        gate.set()
        stay_idle(0.5)
        self.assert_paid(self.call("k"))
        self.link.release()
        self.assert_paid(outcome(in_flight))

    @pytest.mark.needs("node")
    def test_request_waits_for_a_busy_server_beyond_the_connect_timeout(self):
        server = NodeServer("http2_server.mjs")
        self.addCleanup(server.stop)
        upstream = {"protocol": "http2", "timeouts": {"connect": "500ms"}}
        proxy = self.proxy(self.config(server, upstreams={"app": upstream}, server={"threads": 1}))
        wait_until(lambda: proxy.request("GET", "/length").status == 200, "a connection is open")
        self.assertEqual(proxy.request("GET", "/block?3500").status, 204)
        stay_idle(1.1)
        self.assertEqual(proxy.request("GET", "/length").status, 200)

    def test_idle_connection_is_reused(self):
        self.start_behind_link(paying())
        for number in range(4):
            stay_idle()
            self.assert_paid(self.call(f"k{number}"))
        self.assertEqual(self.link.connections, 1)

    def test_long_calls_survive_the_ping_limit_of_grpc(self):
        """By default, grpcio closes the connection at the fourth PING without a response in between."""
        gate, calls = Gate(), []
        self.start_behind_link(paying(before=gate))
        for number in range(6):
            stay_idle()
            calls.append(self.begin(f"k{number}", timeout=2 * DEFAULT_TIMEOUT))
            wait_until(lambda: len(self.upstream_service.calls) == len(calls), "the call arrives")
        gate.set()
        for call in calls:
            self.assert_paid(outcome(call))
