"""Compares the keys that `protocol: auto` and the default settings block on real TLS servers on another host.

With `auto`, the proxy negotiates HTTP/2, and a persistent connection carries one request at a time. By default,
each keyed request has a new HTTP/1.1 connection (`handoff: fresh`)."""

import functools
import os
import shutil
import socket
import ssl

import pytest

from tests.harness.cases import SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import keyed
from tests.harness.http import request_bytes
from tests.harness.load import report
from tests.harness.namespace import NetworkNamespace
from tests.harness.programs import HAPROXY_DEFAULTS, NODE, build_go, find_program
from tests.harness.restarts import NGINX_COMMAND, Application, final_result, nginx_config, run_under_load
from tests.harness.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.needs("go", "haproxy", "nginx", "node")]

MIB = 1 << 20
AUTO, FRESH, SHARED = {"protocol": "auto"}, {}, {"protocol": "http2"}
CREATED, BLOCKED = (201, None), (409, "outcome-unknown")


class TlsUpstreamCase(SystemCase):
    threads = 1  # All requests use the same pool.

    def setUp(self):
        super().setUp()
        self.namespace = self.enterContext(NetworkNamespace())
        self.authority = CertificateAuthority(self.directory)
        self.certificate, self.key = self.authority.issue("server", f"IP:{self.namespace.address}")

    def application(self, name, command):
        application = Application(name, command, self.directory, self.namespace)
        self.addCleanup(application.kill)
        return application

    def go(self, tls=True):
        files = [self.certificate, self.key] if tls else []
        return self.application("Go", [build_go(self.directory, "ledger.go"), "{host}:{port}", *files])

    def node(self):
        script = os.path.join(NODE, "http2_ledger_server.mjs")
        return self.application("Node.js", ["node", script, "{port}", "{host}", self.certificate, self.key])

    def gateway(self, name, command):
        """Returns a gateway and the address of a running service for it. Both have the same ledger."""
        gateway, service = self.application(name, command), self.go(tls=False)
        service.start()
        gateway.ledger = service.ledger
        return gateway, f"{service.host}:{service.port}"

    def nginx(self, directives=""):
        server, service = self.gateway("nginx", NGINX_COMMAND)
        server.configure(nginx_config(self.directory, f"""server {{
            listen {server.host}:{server.port} ssl http2; {directives}
            ssl_certificate {self.certificate}; ssl_certificate_key {self.key};
            location / {{ proxy_pass http://{service}; }} }}"""))
        return server

    def haproxy(self):
        server, service = self.gateway("HAProxy", [find_program("haproxy"), "-W", "-db", "-f", "{config}"])
        shutil.copy(self.key, f"{self.certificate}.key")
        server.configure(f"""{HAPROXY_DEFAULTS}listen app
            bind {server.host}:{server.port} ssl crt {self.certificate} alpn h2,http/1.1
            server app {service}\n""")
        return server

    def assert_offers_http2(self, server):
        context = ssl.create_default_context(cafile=self.authority.certificate)
        context.set_alpn_protocols(["h2", "http/1.1"])
        with context.wrap_socket(socket.socket(), server_hostname=server.host) as connection:
            connection.connect((server.host, server.port))
            self.assertEqual(connection.selected_alpn_protocol(), "h2")

    def start(self, server, settings, /, **sections):
        """Starts `server`, and returns a new proxy whose upstream has the additional `settings`."""
        server.start()
        self.assert_offers_http2(server)
        self.use_new_store()
        app = {"servers": [f"https://{server.host}:{server.port}"], "tls": {"ca": self.authority.certificate}}
        return self.proxy(self.config(server, upstreams={"app": app | settings}, **sections))


class Restarts(TlsUpstreamCase):
    def blocked_keys(self, server, settings, actions, keys_per_action=20):
        """Returns the number of keys that `actions` block. Asserts that every other key is executed exactly once."""
        results = run_under_load(self.start(server, settings), actions, keys_per_action)
        server.kill()
        succeeded = {key for key, result in results.items() if result == CREATED}
        executions = server.executions()
        self.assertEqual(set(executions.values()), {1})
        self.assertEqual(succeeded - set(executions), set())
        blocked = len(results) - len(succeeded)
        report(self, server=server.name, settings=settings, keys=len(results), blocked=blocked)
        return blocked

    def compare(self, new_server, action):
        blocked = []
        for settings in AUTO, FRESH:
            server = new_server()
            # A supervisor would kill an old process that continues to receive requests.
            actions = [functools.partial(action, server)] * 40 + [server.wait_for_old_processes]
            blocked.append(self.blocked_keys(server, settings, actions))
        self.assertLessEqual(*blocked, "auto blocks more keys than fresh")

    def test_nginx_restarts(self):
        self.compare(self.nginx, Application.restart)

    def test_nginx_reloads(self):
        self.compare(self.nginx, Application.reload)

    def test_haproxy_restarts(self):
        self.compare(self.haproxy, Application.restart)

    def test_haproxy_reloads(self):
        self.compare(self.haproxy, Application.reload)

    def test_go_restarts(self):
        self.compare(self.go, Application.restart)

    def test_node_restarts(self):
        self.compare(self.node, Application.restart)

    def test_limit_on_requests_per_connection_blocks_no_key(self):
        """nginx ends a connection after 1,000 requests by default. The other servers have no default limit."""
        for new_server in self.nginx, lambda: self.nginx("keepalive_requests 10;"), self.haproxy, self.go, self.node:
            self.assertEqual(self.blocked_keys(new_server(), AUTO, [], 2100), 0)


class SharedConnections(TlsUpstreamCase):
    """One valid request can exhaust a limit of an HTTP/2 connection, so requests do not share one with `auto`."""

    def assert_only_sharing_harms_others(self, new_server, fields, body, has_key=True, fails_after="10m"):
        """Sends other requests while one with `fields` and `body` is in progress. Its client does not read the
        response.

        `fails_after` is the timeout for a request that makes no progress on a shared connection."""
        for settings in AUTO, SHARED:
            server, is_shared = new_server(), settings == SHARED
            timeout = fails_after if is_shared else "10m"
            proxy = self.start(server, settings | {"timeouts": {"response": timeout}},
                               server={"timeouts": {"body_idle": timeout}})
            with self.subTest(str(settings), has_key=has_key), proxy.connect() as connection:
                if has_key:
                    connection.send(request_bytes("POST", "/pay", keyed("first", fields), body))
                    failures = (final_result(proxy, f"other-{number}") == BLOCKED for number in range(50))
                else:
                    connection.send(request_bytes("POST", "/plain", fields, body))
                    failures = (proxy.request("POST", "/plain", (), b"{}").status != 201 for _ in range(50))
                wait_until(lambda: os.path.getsize(server.ledger), "the first request arrives")
                self.assertEqual(any(failures), is_shared)
            server.kill()

    def test_large_response_of_node(self):
        """Node.js resets new streams while a connection has more than 10 MB of unsent data (maxSessionMemory). The
        proxy reads the part beyond `record.body_limit` only as fast as the client does."""
        for has_key in True, False:
            self.assert_only_sharing_harms_others(self.node, [("X-Size", 128 * MIB)], b"{}", has_key)

    def test_body_that_go_has_not_read(self):
        """In Go, the flow-control windows of a stream and of its connection are both 1 MiB. Without a key, such a
        body is streamed, and never shares a connection."""
        self.assert_only_sharing_harms_others(self.go, [("X-Delay", 600_000)], bytes(MIB), fails_after="2s")
