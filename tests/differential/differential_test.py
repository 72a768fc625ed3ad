"""Sends the same traffic through nginx and through each configuration of Oncegate, and compares the results."""

import contextlib
import math
import select
import socket
import socketserver
import subprocess
import tempfile
import threading
import uuid
from pathlib import Path

import pytest

from tests.differential import services
from tests.differential.proxies import NginxProxy, oncegates
from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes
from tests.harness.processes import spawn
from tests.harness.waiting import let_time_pass, wait_until

pytestmark = pytest.mark.needs("nginx")

PROTECTED = "/v1/payments"  # Every configuration has a policy for this path.

# With 444, nginx closes the connection without a response.
FAILURES = (444, 500, 502, 503, 504, 529, 600, 999)


def new_key():
    """Returns the headers of a keyed request from a new caller."""
    return keyed(f'"{uuid.uuid4()}"', [("Authorization", f"Bearer {uuid.uuid4()}")])


def node_service(name):
    return staticmethod(lambda directory: services.NodeService(name, directory))


@contextlib.contextmanager
def interrupting_relay(port, limit):
    """Yields the port of a relay to `port`. After `limit` bytes in total, the relay closes the active connection."""
    class Relay(socketserver.BaseRequestHandler):
        def handle(self):
            nonlocal limit
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", port)) as proxy:
                peers = {self.request: proxy, proxy: self.request}
                for peer in peers:
                    peer.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
                while data := (source := select.select(peers, [], [])[0][0]).recv(min(limit, 65536)):
                    peers[source].sendall(data)
                    if len(data) >= limit:
                        limit = math.inf
                        return
                    limit -= len(data)

    with socketserver.ThreadingTCPServer(("127.0.0.1", 0), Relay) as relay:
        relay.daemon_threads = True
        threading.Thread(target=relay.serve_forever, args=[0.01]).start()
        try:
            yield relay.server_address[1]
            assert limit == math.inf, "the client finished before the interruption"
        finally:
            relay.shutdown()


class Comparison:
    """Starts a service. A subclass sets `start_service`, which takes a directory and returns a Service."""

    def setUp(self):
        super().setUp()
        self.service = self.start_service(self.new_directory())
        self.addCleanup(self.service.stop)
        self.url = f"{self.service.scheme}://127.0.0.1:{self.service.port}"
        self.outage = Path(self.directory, "outage")

    def new_directory(self):
        return tempfile.mkdtemp(dir=self.directory)

    def nginx(self, upstream, **directives):
        proxy = NginxProxy(self.new_directory(), upstream, **directives)
        self.addCleanup(proxy.stop)
        return proxy

    def gateway(self):
        """Returns the URL of a gateway in front of the service. It also has endpoints that return the status in
        the query, or else 201. While the file `outage` exists, all requests except GET and HEAD receive 502."""
        failures = "".join(f"if ($args = {status}) {{ return {status}; }}" for status in FAILURES)
        return self.nginx(self.url, http=f"map $request_method $flag {{ GET /; HEAD /; default {self.outage}; }}",
                          server=f"""if (-f $flag) {{ return 502; }}
                                     location ~ ^({PROTECTED}|/separate|/shared)$ {{ {failures} return 201; }}""").url

    def compare(self, upstream, traffic):
        """Asserts that `traffic(proxy)` has the same result for all proxies."""
        expected = traffic(self.nginx(upstream))
        for proxy in oncegates(self.new_directory, upstream):
            with self.subTest(proxy.name):
                self._proxies.append(proxy.start())
                self.assertEqual(traffic(proxy), expected)
                self.assertEqual(proxy.admin("/readyz").status, 200)
            if proxy.running():
                proxy.kill()  # A graceful stop would wait for the keyed streams whose clients have left.

    def keyed_status(self, proxy, target=PROTECTED):
        with Connection(proxy.port, protocol=self.client_protocol) as client:
            return client.request("POST", target, new_key(), b"{}").status


class Scenarios(Comparison):
    """The tests that every service must pass."""

    interruptions = (50_000,)  # the byte counts at which the client loses its connection

    def test_healthy_upstream(self):
        self.compare(self.url, lambda proxy: self.service.use(proxy.port, large=True))

    def test_every_request_has_a_key(self):
        def traffic(proxy):
            # Most of the clients cannot send a new key in each request, so another nginx adds it.
            keys = "proxy_set_header Idempotency-Key $request_id; grpc_set_header Idempotency-Key $request_id;"
            return self.service.use(self.nginx(f"{self.service.scheme}://127.0.0.1:{proxy.port}", http=keys).port)

        self.compare(self.url, traffic)

    def test_partly_failing_upstream(self):
        def traffic(proxy):
            self.outage.touch()
            try:
                self.assertRaises(services.ClientError, self.service.use, proxy.port)
            finally:
                self.outage.unlink()
            statuses = [self.keyed_status(proxy, f"{PROTECTED}?{status}") for status in (*FAILURES, 201) * 5]
            return statuses, self.service.use(proxy.port)

        self.compare(self.gateway(), traffic)

    def test_departing_clients(self):
        def traffic(proxy):
            for limit in self.interruptions:
                with interrupting_relay(proxy.port, limit) as port, contextlib.suppress(services.ClientError):
                    self.service.use(port)
            return self.service.use(proxy.port)

        self.compare(self.url, traffic)

    def test_configuration_change_and_rollback(self):
        def traffic(proxy):
            results = []
            # A reload that would make records unreachable is refused, so the route with its own ID needs restarts.
            for route, restart in (("separate", True), ("shared", False)):
                proxy.set_extra_route(route, restart)
                results += [self.keyed_status(proxy, f"/{route}"), self.keyed_status(proxy)]
                results += [] if restart else [self.service.use(proxy.port)]
                proxy.set_extra_route(None, restart)
                results += [self.keyed_status(proxy)]
            return results, self.service.use(proxy.port)

        self.compare(self.gateway(), traffic)


class Files(Scenarios, SystemCase):
    start_service = services.Files

    def test_control_changed_download_is_a_difference(self):
        damaging = self.nginx(self.url, server="sub_filter_types *; sub_filter 012 210;")

        def traffic(proxy):
            return self.service.use((proxy if isinstance(proxy, NginxProxy) else damaging).port)[1][:4]

        self.assertRaisesRegex(AssertionError, "b'2103' != b'0123'", self.compare, self.url, traffic)


@pytest.mark.full
class Git(Scenarios, SystemCase):
    start_service = services.Git


@pytest.mark.full
class WebDav(Scenarios, SystemCase):
    start_service = services.WebDav


@pytest.mark.full
class Registry(Scenarios, SystemCase):
    start_service = services.Registry


@pytest.mark.full
class Etcd(Scenarios, SystemCase):
    start_service = services.Etcd
    client_protocol = "http2"
    interruptions = (200, 400)


@pytest.mark.full
class SocketIo(Scenarios, SystemCase):
    start_service = node_service("socket_io")


@pytest.mark.full
class Tus(Scenarios, SystemCase):
    start_service = node_service("tus")


@pytest.mark.full
class S3(Scenarios, SystemCase):
    start_service = node_service("s3")


@pytest.mark.full
class GraphQl(Scenarios, SystemCase):
    start_service = node_service("yoga")

    def test_300_clients_leave_keyed_subscriptions(self):
        def subscribe_and_leave(proxy):
            with proxy.connect() as client:
                client.send(request_bytes("POST", PROTECTED, [*new_key(), ("Accept", "text/event-stream")],
                                          b'{"query": "subscription { endless }"}'))
                self.assertEqual(client.receive_head().status, 200)

        def traffic(proxy):
            for _ in range(300):
                subscribe_and_leave(proxy)
            return self.service.use(proxy.port)

        self.compare(self.url, traffic)


@pytest.mark.full
class IdleWatch(Comparison, SystemCase):
    start_service = services.Etcd
    idle_seconds = 70  # longer than the default idle timeouts of nginx and Oncegate

    def watch(self, proxy):
        """Starts `etcdctl watch`, and returns the path of its output."""
        path = Path(self.new_directory(), "events")
        with path.open("w") as output:
            process = self.enterContext(spawn(["etcdctl", f"--endpoints=127.0.0.1:{proxy.port}", "watch", "--rev=1",
                                               "ready"], stdin=subprocess.DEVNULL, stdout=output))
        self.addCleanup(process.kill)
        wait_until(path.read_text, "the first event")
        return path

    def test_watch_receives_an_event_after_an_idle_period(self):
        outputs = {"nginx": self.watch(self.nginx(self.url))}
        for proxy in oncegates(self.new_directory, self.url):
            with self.subTest(proxy.name):
                self._proxies.append(proxy.start())
                outputs[proxy.name] = self.watch(proxy)
        let_time_pass(self.idle_seconds, "the watch is idle")
        services.run("etcdctl", f"--endpoints=127.0.0.1:{self.service.port}", "put", "ready", "again")
        for name, path in outputs.items():
            with self.subTest(name):
                wait_until(lambda: path.read_text() == "PUT\nready\nyes\nPUT\nready\nagain\n", "the second event")
        for proxy in self._proxies:
            proxy.kill()
