"""Tests that clients share connections, requests, memory and upstream connections, and that the client that holds most
is refused and shed first. tests/bench/hostile.py measures memory and latency under such loads."""

import select

import pytest

from tests.harness.cases import SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import Connection, keyed
from tests.harness.frames import (INITIAL_WINDOW_SIZE, MAX_INT31, FrameClient, data, encode, headers, keyed_post,
                                  request_fields, window_update)
from tests.harness.http import request_bytes, response_bytes
from tests.harness.ports import free_port
from tests.harness.programs import Haproxy
from tests.harness.tokens import HmacSigner, bearer
from tests.harness.upstream import Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

LARGE, SMALL = "127.0.0.2", "127.0.0.3"  # The addresses of the client that holds most, and of another client.
LIMIT = 8
BODY = b'{"amount":100}'
ZERO_WINDOW = (INITIAL_WINDOW_SIZE, 0)
CRUMB, CRUMBS = "a=" + "b" * 3900, 16  # The parts of a cookie of almost 64 KiB.
DOWNLOAD = bytes(400_000)  # Large enough to be streamed.


def large_head(stream, fields, end=True):
    """Returns a request head with a large cookie."""
    return headers(stream, encode([*fields, *[("cookie", CRUMB)] * CRUMBS]), end)


class OverloadCase(SystemCase):
    def start(self, policy=None, route=(), app=(), **server):
        """Starts a proxy whose timeouts cannot end a stalled client during the test."""
        self.app, self.gate, self.held = self.upstream(), Gate(), []
        timeouts = {"head": "10m", "body_idle": "10m", "keep_alive": "10m"}
        server["limits"] = {"min_body_rate": 0, **server.get("limits", {})}
        config = self.config(self.app, policy, server={"timeouts": timeouts, **server},
                             upstreams={"app": {"timeouts": {"connect": "15s", "response": "10m"}, **dict(app)}})
        config["routes"][0].update(route)
        self.oncegate = self.proxy(config)
        self.port = self.oncegate.port

    def tearDown(self):
        self.doCleanups()  # An open client connection would delay the drain.
        super().tearDown()

    def connect(self, source, port=None):
        return self.enterContext(Connection(port or self.port, source=source))

    def connect_http2(self, source):
        """Returns a client that cannot receive response bodies until it sends WINDOW_UPDATE."""
        return self.enterContext(FrameClient(self.port, ZERO_WINDOW, source=source))

    def post(self, connection, key, fields=()):
        return connection.request("POST", "/pay", keyed(key, fields), BODY)

    def hold(self, connection, key, fields=()):
        """Sends a keyed request that stays at the upstream until release() is called."""
        self.app.respond_once(self.gate, response_bytes(201))
        count = self.app.hits() + 1
        connection.send(request_bytes("POST", "/pay", keyed(key, fields), BODY))
        self.app.wait_for(count)
        self.held.append(connection)

    def release(self):
        """Asserts that all held requests complete."""
        self.gate.set()
        self.assertEqual([connection.receive().status for connection in self.held], [201] * len(self.held))

    def stall(self, source, key):
        """Returns a connection on which the proxy waits for the body of a keyed request."""
        connection = self.connect(source)
        fields = [("Expect", "100-continue"), ("Content-Length", len(BODY))]
        connection.send(request_bytes("POST", "/pay", keyed(key, fields)))
        self.assertEqual(connection.receive_head().status, 100)
        return connection

    def first_readable(self, connections):
        """Waits until the proxy writes to one of the connections or closes it, and returns that connection."""
        readable = select.select([connection.sock for connection in connections], [], [], DEFAULT_TIMEOUT)[0]
        self.assertTrue(readable, "nothing was shed")
        return next(connection for connection in connections if connection.sock in readable)

    def assert_executed(self, response):
        self.assertEqual((response.summary(), response.replayed), ((201, None), False))


class ClientIdentity(OverloadCase):
    def assert_separate_clients(self, large, small):
        """Asserts that one client can use all of `in_flight`, and that only this client is then refused.

        `large(number)` and `small()` return a new connection and the header fields for a request."""
        for number in range(LIMIT):
            connection, fields = large(number)
            self.hold(connection, f"held-{number}", fields)
        connection, fields = large(LIMIT)
        self.assert_problem(self.post(connection, "refused", fields), "overloaded")
        connection, fields = small()
        self.assert_executed(self.post(connection, "small", fields))
        self.release()
        self.assertEqual(self.app.hits("refused"), 0)
        connection, fields = large(LIMIT)
        self.assert_executed(self.post(connection, "refused", fields))

    def test_addresses(self):
        self.start(limits={"in_flight": LIMIT})
        self.assert_separate_clients(lambda _: (self.connect(LARGE), []), lambda: (self.connect(SMALL), []))

    def test_addresses_from_a_trusted_proxy(self):
        """The proxy appends the client's address to any value that the client has sent."""
        self.start(limits={"in_flight": LIMIT}, trusted_proxies=[LARGE])
        self.assert_separate_clients(lambda n: (self.connect(LARGE), [("X-Forwarded-For", f"10.0.0.{n}, 192.0.2.1")]),
                                     lambda: (self.connect(LARGE), [("X-Forwarded-For", "192.0.2.2")]))

    def test_an_ipv6_network_is_one_client(self):
        self.start(limits={"in_flight": LIMIT}, trusted_proxies=[LARGE])
        self.assert_separate_clients(lambda n: (self.connect(LARGE), [("X-Forwarded-For", f"2001:db8:0:1:{n}::1")]),
                                     lambda: (self.connect(LARGE), [("X-Forwarded-For", "2001:db8:0:2::1")]))

    def test_addresses_from_the_proxy_protocol(self):
        port = free_port()
        self.start(limits={"in_flight": LIMIT}, listeners=[{"bind": f"127.0.0.1:{port}", "proxy_protocol": True}])

        def relayed(address):
            connection = self.connect(LARGE, port)
            connection.send(f"PROXY TCP4 {address} 192.0.2.100 50000 80\r\n".encode())
            return connection, []

        self.assert_separate_clients(lambda _: relayed("192.0.2.1"), lambda: relayed("192.0.2.2"))

    def test_verified_identities_at_one_address(self):
        signer = HmacSigner(self.directory)
        self.start({"scope": ["route", "jwt:sub"]}, {"jwt": {"keys": [signer.jwks]}}, limits={"in_flight": LIMIT})
        self.assert_separate_clients(lambda n: (self.connect(LARGE), bearer(signer.token(sub="alice", jti=str(n)))),
                                     lambda: (self.connect(LARGE), bearer(signer.token(sub="bob"))))

    def test_unverified_headers_do_not_change_the_client(self):
        """The large client can neither appear as many clients nor have its requests counted for the small one."""
        self.start({"scope": ["route", "caller"]}, limits={"in_flight": LIMIT})

        def claims(number):
            address = SMALL if number < LIMIT else "192.0.2.1"
            return [("X-Forwarded-For", address), ("Forwarded", f"for={address}"), *bearer(f"token-of-{address}")]

        self.assert_separate_clients(lambda n: (self.connect(LARGE), claims(n)),
                                     lambda: (self.connect(SMALL), claims(0)))


class Requests(OverloadCase):
    def test_stalled_request_of_the_largest_client_is_shed(self):
        self.start(limits={"in_flight": LIMIT})
        oldest = self.stall(SMALL, "small")
        stalled = {self.stall(LARGE, f"k{number}"): f"k{number}" for number in range(LIMIT - 1)}
        self.hold(self.connect(SMALL), "excess")
        shed = self.first_readable(stalled)
        self.assert_problem(shed.receive(), "overloaded")
        oldest.send(BODY)
        self.assert_executed(oldest.receive())
        self.release()
        wait_until(lambda: self.oncegate.metric("oncegate_budget_used", resource="in_flight") < LIMIT, "a slot is free")
        self.assert_executed(self.post(self.connect(LARGE), stalled[shed]))

    def test_request_with_a_claim_is_not_shed(self):
        """The claimed requests also wait for their client, and are older than the request that is shed."""
        self.start(limits={"in_flight": LIMIT}, threads=1)
        client, streams = self.connect_http2(LARGE), range(1, 2 * (LIMIT - 1), 2)
        response = response_bytes(201, DOWNLOAD)
        for stream in streams:
            self.app.respond_once(response[:-1], self.gate, response[-1:])
            client.send(keyed_post(stream, f"k{stream}"))
            client.wait(lambda: client.stream(stream).heads)
        stalled = self.stall(LARGE, "stalled")
        self.hold(self.connect(SMALL), "excess")
        self.assert_problem(stalled.receive(), "overloaded")
        self.release()
        client.send(window_update(0, MAX_INT31 // 2), *(window_update(stream, MAX_INT31) for stream in streams))
        for stream in streams:
            self.assertTrue(client.finish(stream).response().body == DOWNLOAD)
            replay = self.retry_while_in_flight(lambda: self.oncegate.post(f"k{stream}"))
            self.assertEqual((replay.replayed, replay.body == DOWNLOAD, self.app.hits(f"k{stream}")), (True, True, 1))


class Connections(OverloadCase):
    def fill(self):
        """Returns idle connections of one client that use the whole limit."""
        connections = [self.connect(LARGE) for _ in range(LIMIT)]
        for connection in connections:
            self.assertEqual(connection.request("GET", "/").status, 201)
        return connections

    def test_idle_connection_of_the_largest_client_makes_room(self):
        self.start(limits={"connections": LIMIT})
        idle = self.fill()
        self.assert_problem(self.post(self.connect(LARGE), "refused"), "overloaded")
        small = self.connect(SMALL)
        self.assert_executed(self.post(small, "small"))
        self.assertTrue(self.first_readable(idle).closed_by_peer())
        self.assert_executed(self.post(small, "refused"))

    def test_one_excess_connection_ends_only_one_upload(self):
        self.start(limits={"connections": LIMIT}, threads=1)
        clients = [self.enterContext(FrameClient(self.port, source=LARGE)) for _ in range(LIMIT)]
        for client in clients:
            client.send(headers(1, request_fields("POST", "/upload"), False))
            self.assertTrue(client.ping())
        self.assert_executed(self.post(self.connect(SMALL), "small"))
        wait_until(lambda: self.oncegate.metric("oncegate_connections", side="client") == LIMIT, "a connection closes")
        self.assert_metric(self.oncegate, 1, "oncegate_budget_shed_total", resource="connections")

    def test_unsent_response_that_cannot_be_replayed_is_not_shed(self):
        self.start({"record": {"body_limit": "64KiB"}}, limits={"connections": LIMIT}, threads=1)
        self.app.respond_once(response_bytes(201, DOWNLOAD))
        client = self.enterContext(FrameClient(self.port, (INITIAL_WINDOW_SIZE, MAX_INT31), source=LARGE))
        client.send(window_update(0, len(DOWNLOAD)), keyed_post(1, "large"))
        self.assert_metric(self.oncegate, 1, "oncegate_requests_total", outcome="forwarded")
        for _ in range(LIMIT - 1):
            self.assertEqual(self.connect(LARGE).request("GET", "/").status, 201)
        self.assert_executed(self.post(self.connect(SMALL), "small"))
        self.assert_metric(self.oncegate, 1, "oncegate_budget_shed_total", resource="connections")
        self.assertTrue(client.ping())
        self.assertEqual(len(client.finish(1).body), len(DOWNLOAD))

    def test_refused_connections_do_not_delay_another_client(self):
        """The refusal of a TLS connection waits for the handshake, which these connections never start."""
        port, (certificate, key) = free_port(), CertificateAuthority(self.directory).issue("localhost")
        listener = {"bind": f"127.0.0.1:{port}", "tls": {"certificate": certificate, "private_key": key}}
        self.start(limits={"connections": LIMIT}, threads=1, listeners=[listener])
        self.fill()
        silent = [self.connect(LARGE, port) for _ in range(300)]
        self.assertTrue(silent[200].closed_by_peer())
        self.assert_executed(self.post(self.connect(SMALL), "small"))


@pytest.mark.needs("haproxy")
class BehindHaproxy(OverloadCase):
    """All connections come from the load balancer's address, so its total never exceeds the limit."""

    def assert_stalled_upload_is_shed(self, **server):
        self.start(limits={"connections": LIMIT}, threads=1, **server)
        balancer = Haproxy(self.directory, f"""listen front
            bind 127.0.0.1:{{port}}
            option forwardfor
            server oncegate 127.0.0.1:{self.port}""")
        self.addCleanup(balancer.stop)
        self.port = balancer.port
        stalled = [self.stall(LARGE, f"stalled-{number}") for number in range(LIMIT)]
        # An upload can be shed only after it has stalled for 25 ms.
        small = self.connect(SMALL)
        wait_until(lambda: self.post(small, "small").status == 201, "another client is served", pause_seconds=0.05)
        self.assertIs(self.first_readable(stalled), stalled[0])
        self.assert_metric(self.oncegate, 1, "oncegate_budget_shed_total", resource="connections")
        self.assertEqual(self.app.hits(), 1)
        self.assert_executed(self.post(small, "stalled-0"))

    def test_stalled_upload_is_shed(self):
        self.assert_stalled_upload_is_shed()

    def test_stalled_upload_is_shed_with_trusted_proxies(self):
        self.assert_stalled_upload_is_shed(trusted_proxies=["127.0.0.1"])


class UpstreamConnections(OverloadCase):
    def test_stalled_download_is_shed_for_another_client(self):
        self.start(app={"pool": {"max_connections": LIMIT}}, threads=1)
        client, streams = self.connect_http2(LARGE), range(1, 2 * LIMIT, 2)
        for stream in streams:
            self.app.respond_once(response_bytes(200, DOWNLOAD)[:-1], self.gate)
            client.send(headers(stream, request_fields("GET", "/download")))
            client.wait(lambda: client.stream(stream).heads)
        self.assert_executed(self.post(self.connect(SMALL), "small"))
        self.assertTrue(client.ping())
        self.assertEqual(sum(client.stream(stream).reset is not None for stream in streams), 1)

    def test_half_closed_tunnel_is_shed(self):
        self.app, self.gate = self.upstream(), Gate()
        config = self.config(self.app, server={"threads": 1}, upstreams={"app": {"pool": {"max_connections": 3}}})
        config["routes"][1]["upgrade"] = True
        self.port = self.proxy(config).port
        upgrade = [("Connection", "Upgrade"), ("Upgrade", "websocket")]
        for _ in range(2):
            self.app.respond_once(b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n", self.gate)
            tunnel = self.connect(LARGE)
            tunnel.send(request_bytes("GET", "/socket", upgrade))
            self.assertEqual(tunnel.receive_head().status, 101)
            tunnel.shutdown_send()
        # Tunnels alone cannot fill the pool.
        self.app.respond_once(self.gate)
        self.connect(LARGE).send(request_bytes("GET", "/slow"))
        self.app.wait_for(3)
        self.assert_executed(self.post(self.connect(SMALL), "small"))


class Memory(OverloadCase):
    def test_large_heads_with_a_zero_window_are_shed(self):
        self.start(limits={"memory": "64MiB"}, threads=1)
        small = self.stall(SMALL, "stalled")
        clients, streams = [self.connect_http2(LARGE) for _ in range(4)], range(1, 256, 2)
        fields = request_fields("POST", "/pay", ("idempotency-key", "large"))
        for client in clients:
            client.send(*(large_head(stream, fields, end=False) for stream in streams))
        self.assert_executed(self.post(self.connect(SMALL), "during"))
        first = clients[0]
        first.wait(lambda: any(stream.reset is not None for stream in first.streams.values()))
        small.send(BODY)
        self.assert_executed(small.receive())
        self.assert_executed(self.post(self.connect(SMALL), "large"))

    def test_large_heads_within_the_budget_are_forwarded(self):
        """The proxy decodes such a head in several turns, and must continue although no more input arrives."""
        self.start(limits={"memory": "64MiB"})
        client = self.enterContext(FrameClient(self.port))
        client.send(large_head(1, request_fields()))
        self.assertEqual(client.finish(1).response().status, 201)
        client.send(large_head(3, request_fields("POST", "/pay", ("idempotency-key", "k")), end=False),
                    data(3, BODY), large_head(5, request_fields()))
        self.assertEqual([client.finish(stream).response().status for stream in (3, 5)], [201, 201])
        self.assertEqual([request.get("Cookie") == "; ".join([CRUMB] * CRUMBS) for request in self.app.requests],
                         [True] * 3)
        self.assertEqual([request.body for request in self.app.requests if request.key], [BODY])
