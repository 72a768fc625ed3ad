"""Tests that streams and tunnels do not keep other requests from the upstream's connection pool."""

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

STREAM = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n"
END = b"1\r\nb\r\n0\r\n\r\n"
UPGRADE = [("Connection", "Upgrade"), ("Upgrade", "websocket")]
SWITCHED = b"HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
CLOSES = [("Connection", "close")]
BODY = b'{"amount":100}'


class StreamCase(SystemCase):
    def start(self, pool, policy=None, connect="1m", limits=None):
        """Starts a proxy whose timeouts cannot end a stream during the test."""
        self.use_new_store()
        self.app = self.upstream()
        config = self.config(self.app, policy,
                             server={"threads": 1, "timeouts": {"body_idle": "1h"}, "limits": limits or {}},
                             upstreams={"app": {"pool": {"max_connections": pool}, "timeouts": {"connect": connect}}})
        config["routes"][1]["upgrade"] = True
        self.oncegate = self.proxy(config)

    def open(self, request, *steps):
        """Sends `request`, which the upstream answers with `steps`. Returns the connection of a new client."""
        count = self.app.hits() + 1
        self.app.respond_once(*steps)
        connection = self.enterContext(Connection(self.oncegate.port, source=f"127.0.1.{count}"))
        connection.send(request)
        self.app.wait_for(count)
        return connection

    def subscribe(self, key, fields=()):
        """Opens a keyed stream. Returns its connection, and the gate that ends it."""
        connection = self.open(request_bytes("POST", "/pay", keyed(key, fields), BODY), STREAM, gate := Gate(), END)
        connection.input.read_until(b"\r\na\r\n")
        return connection, gate

    def retry(self, key):
        return self.retry_while_in_flight(lambda: self.oncegate.post(key))


class KeyedStreams(StreamCase):
    def test_full_pool_ends_only_the_oldest_abandoned_stream(self):
        for fields in ([], CLOSES):
            with self.subTest(fields):
                self.start(pool=3)
                connected, connected_gate = self.subscribe("connected")
                self.subscribe("older", fields)[0].close()
                newer, newer_gate = self.subscribe("newer", fields)
                newer.close()
                self.assertEqual(self.oncegate.post("other").status, 201)
                self.assert_problem(self.retry("older"), "outcome-unknown")
                newer_gate.set()
                self.assertEqual(self.retry("newer").body, b"ab")
                connected_gate.set()
                self.assertEqual(connected.input.read_exactly(len(END)), END)
                self.assertEqual(self.app.hits(), 4)

    def test_abandoned_streams_do_not_use_up_the_share_of_their_caller(self):
        caller = [("Authorization", "Bearer a-token-of-one-caller")]
        self.start(pool=2, policy={"scope": ["route", "caller"]})
        self.subscribe("stream", caller)[0].close()
        wait_until(lambda: self.oncegate.post("other", fields=caller).status == 201, "the caller is admitted")

    def test_abandoned_streams_do_not_use_up_the_limits_of_the_server(self):
        for limit in ("in_flight", "connections"):
            with self.subTest(limit):
                self.start(pool=100, limits={limit: 8})
                for number in range(8):
                    self.subscribe(f"k{number}")[0].close()
                self.subscribe("above-the-limit")
                self.assert_problem(self.retry_while_overloaded("k0"), "outcome-unknown")

    def retry_while_overloaded(self, key):
        return wait_until(lambda: (response := self.retry(key)).status != 503 and response, "the retry is admitted")

    def test_response_with_a_length_is_not_ended_early(self):
        self.start(pool=1, connect="1s")
        response = response_bytes(201, b"x" * (1 << 20))
        with self.open(request_bytes("POST", "/pay", keyed("k"), BODY), response[:-1], gate := Gate(), b"x") as client:
            client.receive_head()
        self.assert_problem(self.oncegate.post("other"), "overloaded")
        gate.set()
        self.assertTrue(self.retry("k").replayed)

    def test_request_that_awaits_its_head_keeps_its_connection(self):
        self.start(pool=1, connect="1s")
        self.open(request_bytes("POST", "/pay", keyed("slow"), BODY), gate := Gate(), response_bytes(201)).close()
        refused = self.oncegate.post("other")
        self.assert_problem(refused, "overloaded")
        self.assertIn("pool", refused.json()["detail"])
        self.assert_metric(self.oncegate, 1, "oncegate_upstream_failures_total", upstream="app", kind="pool_full")
        self.oncegate.assert_logged("upstreams.app.pool.max_connections")
        self.assertTrue(self.oncegate.admin_request("GET", "/v1/overview").json()["upstreams"][0]["pool_full"])
        gate.set()
        self.assertTrue(self.retry("slow").replayed)
        self.assertEqual(self.oncegate.post("other").status, 201)


class ClosingClients(StreamCase):
    def test_silent_stream_without_a_key_is_closed(self):
        self.start(pool=2)
        for fields in ([], CLOSES):
            with self.open(request_bytes("GET", "/events", fields), STREAM, Gate()) as connection:
                connection.input.read_until(b"\r\na\r\n")
        wait_until(lambda: self.oncegate.metric("oncegate_requests_in_flight", route="rest") == 0, "both streams end")

    def test_half_closing_client_receives_its_response(self):
        self.start(pool=2)
        for request in (request_bytes("GET", "/events", CLOSES), request_bytes("POST", "/pay", keyed("k", CLOSES), BODY)):
            connection = self.open(request, head := Gate(), STREAM, end := Gate(), END)
            connection.shutdown_send()
            head.set()
            connection.input.read_until(b"\r\na\r\n")
            end.set()
            self.assertEqual(connection.input.read_to_end(), END)


class Tunnels(StreamCase):
    def test_tunnels_leave_a_quarter_of_each_limit(self):
        for pool, limits in ((4, {}), (100, {"connections": 4}), (100, {"in_flight": 4})):
            with self.subTest(pool=pool, limits=limits):
                self.start(pool, limits=limits)
                self.check_three_tunnels()

    def check_three_tunnels(self):
        tunnels = [self.open(request_bytes("GET", "/ws", UPGRADE), SWITCHED) for _ in range(3)]
        self.assertEqual([tunnel.receive_head().status for tunnel in tunnels], [101] * 3)
        self.assert_problem(self.oncegate.request("GET", "/ws", UPGRADE), "overloaded")
        wait_until(lambda: self.oncegate.post("k").status == 201, "an ordinary request is forwarded")
        tunnels[0].close()
        wait_until(lambda: self.oncegate.request("GET", "/ws", UPGRADE).status != 503, "a handshake is forwarded")

    def test_handshake_needs_authorization(self):
        app, service = self.upstream(SWITCHED), self.upstream(response_bytes(403))
        config = self.config(app)
        config["routes"][1] |= {"upgrade": True, "authorize": {"url": f"http://127.0.0.1:{service.port}/check"}}
        self.assertEqual((self.proxy(config).request("GET", "/ws", UPGRADE).status, app.hits()), (403, 0))


class Log(SystemCase):
    def test_log_names_the_setting_that_stopped_a_request(self):
        _, proxy = self.setup_pair(server={"limits": {"request_body": "8B"}})
        self.assert_problem(proxy.post("k"), "body-too-large")
        proxy.request("GET", "/ws", [("Connection", "Upgrade"), ("Upgrade", "other")])
        for setting in ("server.limits.request_body", "upgrade: true"):
            proxy.assert_logged(setting)
