"""Runs the configurations in deploy/gateways/front with the real proxies, in front of two Oncegate instances.

Only addresses and the certificate's directory are replaced. With --full, the file also tests Caddy, Traefik, the
timeouts and a crash during a request without a key.
"""

import json
import pathlib
import socket
import ssl

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import Connection, HttpEndpoint, keyed
from tests.harness.http import SocketReader, request_bytes, response_bytes
from tests.harness.paths import ROOT
from tests.harness.programs import Caddy, Haproxy, Nginx, NodeServer, Traefik, node
from tests.harness.proxy_command import ProxyCommand
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

DEPLOY = ROOT / "deploy"
FILES = {Nginx: "nginx.conf", Haproxy: "haproxy.cfg", Caddy: "Caddyfile", Traefik: "traefik-routes.toml"}
CLIENT_ADDRESS = "127.0.0.7"
CREATED = response_bytes(201, b'{"id":"pay_1"}')


def configuration(program):
    return (DEPLOY / "gateways" / "front" / FILES[program]).read_text(encoding="ascii")


class TlsConnection(Connection):
    def __init__(self, port, seconds, authority):
        plain = socket.create_connection(("127.0.0.1", port), seconds, (CLIENT_ADDRESS, 0))
        self.sock = ssl.create_default_context(cafile=authority).wrap_socket(plain, server_hostname="localhost")
        self.input = SocketReader(self.sock)


class FrontProxy(HttpEndpoint):
    """Runs `program` in front of two instances for the duration of the test `case`."""

    def __init__(self, case, program, first, second):
        directory = pathlib.Path(case.directory, program.__name__)
        directory.mkdir()
        authority = CertificateAuthority(directory)
        self.authority = authority.certificate
        paths = authority.issue("api", "DNS:localhost")
        (directory / "api.pem").write_bytes(b"".join(pathlib.Path(path).read_bytes() for path in paths))
        text = configuration(program)
        for old, new in (("/etc/tls", str(directory)), ("listen 443", "listen 127.0.0.1:{port}"),
                         ("bind :443", "bind 127.0.0.1:{port}"), (":443", ":{port}"),
                         ("10.0.0.11:8080", f"127.0.0.1:{first.port}"), ("10.0.0.12:8080", f"127.0.0.1:{second.port}")):
            text = text.replace(old, new)
        server = program(directory, text)
        case.addCleanup(server.stop)
        self.port = server.port
        wait_until(self._is_ready, f"{program.__name__} forwards requests")

    def _is_ready(self):
        try:
            return self.request("GET", "/.well-known/idempotency").status == 200
        except OSError:
            return False

    def connect(self):
        return TlsConnection(self.port, self.timeout, self.authority)


def refuses_connections(instance):
    try:
        instance.connect().close()
        return False
    except ConnectionError:
        return True


class FrontProxyCases(OnPostgres):
    program = None

    def start(self, *extra_routes, **extra_upstreams):
        self.app = self.upstream(CREATED)
        config = self.config(self.app, {"key": {"required": False}}, upstreams=extra_upstreams,
                             server={"trusted_proxies": ["127.0.0.1"], "timeouts": {"drain": "30s"}})
        config["routes"][:0] = extra_routes
        self.instances = [self.proxy(config), self.proxy(config)]
        self.front = FrontProxy(self, self.program, *self.instances)

    def begin(self, fields, body=b"{}"):
        """Sends a request that the application holds. Returns the connection, its gate and the serving instance."""
        def in_flight(instance):
            return instance.running() and instance.metric("oncegate_requests_in_flight", route="pay") > 0

        wait_until(lambda: not any(map(in_flight, self.instances)), "earlier requests end")
        gate, count, client = Gate(), self.app.hits(), self.front.connect()
        self.addCleanup(client.close)
        self.app.respond_once(gate, CREATED)
        client.send(request_bytes("POST", "/pay", fields, body))
        self.app.wait_for(count + 1)
        return client, gate, next(filter(in_flight, self.instances))

    def post_with_failover(self, key):
        return self.front.post(key)

    def assert_serves_new_requests(self, prefix):
        """Four requests reach each instance twice in a round robin."""
        for key in (f"{prefix}-{number}" for number in range(4)):
            self.assertEqual((self.post_with_failover(key).status, self.app.hits(key)), (201, 1))
            self.assertEqual(self.app.requests[-1].body, b'{"amount":100}')

    @pytest.mark.needs("node")
    def test_forwarding(self):
        echo = NodeServer("websocket_server.mjs")
        self.addCleanup(echo.stop)
        self.start({"name": "echo", "match": {"path": "/echo"}, "upstream": "echo", "upgrade": True},
                   echo={"servers": [f"http://127.0.0.1:{echo.port}"]})
        with self.subTest("the application and the log get the true scheme, host and address"):
            self.front.post("forged", fields=[("X-Forwarded-For", "192.0.2.1"), ("X-Forwarded-Proto", "http"),
                                              ("X-Forwarded-Host", "evil.example"), ("Forwarded", "for=192.0.2.1")])
            request = self.app.wait_for(1)
            self.assertEqual([request.get(name) for name in ("Host", "X-Forwarded-Host", "X-Forwarded-Proto",
                                                             "X-Forwarded-For", "Forwarded")],
                             ["api.example.com", "api.example.com", "https", f"{CLIENT_ADDRESS}, 127.0.0.1", None])
            lines = wait_until(lambda: [line for instance in self.instances
                                        for line in instance.stdout_text().splitlines() if '"POST"' in line], "a log")
            self.assertEqual(json.loads(lines[0])["client"], CLIENT_ADDRESS)
        with self.subTest("an event arrives before the response ends"), self.front.connect() as client:
            gate = Gate()
            self.app.respond_once(b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nTransfer-Encoding: chunked"
                                  b"\r\n\r\n9\r\ndata: 1\n\n\r\n", gate, b"0\r\n\r\n")
            client.send(request_bytes("POST", "/pay", keyed("events"), b"{}"))
            self.assertEqual(client.receive_head().status, 200)
            self.assertIsNotNone(client.input.read_until(b"data: 1\n\n"))
            gate.set()
            self.assertIsNotNone(client.input.read_until(b"0\r\n\r\n"))
        with self.subTest("a large body"):
            self.assertEqual(self.front.post("large", b"x" * (2 << 20)).status, 201)
        with self.subTest("WebSocket"):
            output = json.loads(node("websocket_client.mjs", f"https://localhost:{self.front.port}/echo", 100000,
                                     env={"NODE_EXTRA_CA_CERTS": self.front.authority}))
            self.assertEqual((output["status"], output["echoes"][:2]), (101, output["sent"]))

    def test_retries(self):
        self.start()
        with self.subTest("both instances replay a response that the client has lost"):
            client, gate, _ = self.begin(keyed("lost"))
            client.reset()
            gate.set()
            for _ in range(4):
                self.assertTrue(self.retry_while_in_flight(lambda: self.front.post("lost", b"{}")).replayed)
            self.assertEqual(self.app.hits(), 1)
        with self.subTest("the proxy does not retry Oncegate's 502"):
            self.app.respond_once(CLOSE)
            self.assert_problem(self.front.request("POST", "/pay", body=b"{}"), "upstream-failed")
            self.assertEqual(self.app.hits(), 2)
        with self.subTest("a draining instance finishes its request, and the other gets the new ones"):
            client, gate, instance = self.begin(keyed("draining"))
            instance.terminate()
            wait_until(lambda: refuses_connections(instance), "the instance drains")
            self.assert_serves_new_requests("during-drain")
            gate.set()
            self.assertEqual((client.receive().status, instance.wait()), (201, 0))
            self.assertTrue(self.front.post("draining", b"{}").replayed)

    def kill_during_request(self, fields, body):
        self.start()
        self.assert_serves_new_requests("before")  # The request then uses an idle connection, as most requests do.
        client, _, instance = self.begin(fields, body)
        instance.kill()
        status = client.receive().status
        self.assertEqual(self.app.hits(), 5)
        self.assert_serves_new_requests("after")
        return status

    @pytest.mark.full
    def test_killed_instance_with_a_keyless_request(self):
        """Go's HTTP client, which Caddy and Traefik use, resends a request most readily if it has no body."""
        self.assertEqual(self.kill_during_request([], b""), 502)

    def test_killed_instance_with_a_keyed_request(self):
        self.assertEqual(self.kill_during_request(keyed("killed"), b"{}"), 502)
        self.assert_problem(self.front.post("killed", b"{}"), "in-flight")
        self.assertEqual(self.app.hits("killed"), 1)


@pytest.mark.needs("nginx")
class WithNginx(FrontProxyCases, SystemCase):
    program = Nginx


@pytest.mark.needs("haproxy")
class WithHaproxy(FrontProxyCases, SystemCase):
    program = Haproxy


@pytest.mark.full
@pytest.mark.needs("caddy")
class WithCaddy(FrontProxyCases, SystemCase):
    program = Caddy

    def post_with_failover(self, key):
        """Caddy 2.6 discards the body when it cannot connect, so the client must retry."""
        return wait_until(lambda: (response := self.front.post(key)).status != 502 and response, "Caddy fails over")


@pytest.mark.full
@pytest.mark.needs("traefik")
class WithTraefik(FrontProxyCases, SystemCase):
    program = Traefik


class Guide(SystemCase):
    @pytest.mark.full
    def test_oncegate_times_out_first(self):
        """`oncegate proxy` waits 60 seconds for a response."""
        app = self.upstream(Gate())
        arguments = ("--to", f"http://127.0.0.1:{app.port}", "--store", self.store_url())
        self._proxies.append(instance := ProxyCommand(self.directory, arguments, {}))
        instance.start()
        clients = {}
        for program, name in FILES.items():
            front = FrontProxy(self, program, instance, instance)
            front.timeout = 60 + DEFAULT_TIMEOUT
            clients[name] = self.enterContext(front.connect())
            clients[name].send(request_bytes("POST", "/pay", keyed(name), b"{}"))
        for name, client in clients.items():
            with self.subTest(name):
                self.assert_problem(client.receive(), "upstream-timeout")
                self.assertEqual(app.hits(name), 1)
