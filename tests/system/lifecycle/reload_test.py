"""Tests for reloading the configuration and TLS certificates."""

import os
import socket
import ssl
import threading
import unittest

import pytest

from tests.harness.cases import SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.ports import free_port
from tests.harness.proxy import is_sanitized_build
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

BODY = b'{"amount":100}'


def served_certificate(port):
    """Performs a TLS handshake and returns the server certificate in DER format."""
    context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
    with context.wrap_socket(socket.create_connection(("127.0.0.1", port), timeout=20)) as connection:
        return connection.getpeercert(binary_form=True)


def read_der(path):
    with open(path, encoding="ascii") as file:
        return ssl.PEM_cert_to_DER_cert(file.read())


class Reload(SystemCase):
    def test_request_started_before_reload_does_not_update_health_gauge(self):
        """A request starts before a reload and fails after it. The failure must not mark the upstream server as down in
        the metrics, or bring back the metric of a server that the reload removed."""
        for change, keep_server in (("timeout changed", True), ("server removed", False)):
            with self.subTest(change):
                gate = Gate()
                servers = {f"127.0.0.1:{server.port}": server
                           for server in (self.upstream(gate, CLOSE), self.upstream(gate, CLOSE))}
                self.use_new_store()
                config = self.config(next(iter(servers.values())))
                app = config["upstreams"]["app"]
                app.update(servers=[f"http://{name}" for name in servers], ejection={"failures": 1})
                proxy = self.proxy(config)
                with proxy.connect() as connection:
                    connection.send(request_bytes("GET", "/slow"))
                    selected = wait_until(lambda: [name for name, server in servers.items() if server.hits()],
                                          "a server receives the request")[0]
                    if keep_server:
                        app["timeouts"] = {"response": "29s"}
                    else:
                        app["servers"].remove(f"http://{selected}")
                    proxy.reload(config)
                    gate.set()
                    self.assertEqual(connection.receive().status, 502)
                healthy = [name for name in servers if proxy.metric("oncegate_upstream_server_up", server=name) == 1]
                self.assertEqual(healthy, [name for name in servers if keep_server or name != selected])
                self.assertEqual(f'server="{selected}"' in proxy.admin("/metrics").body.decode(), keep_server)

    def test_new_policy_applies_to_existing_connections(self):
        upstream = self.upstream()
        config = self.config(upstream, policy={"key": {"syntax": "any", "max_length": 10}})
        proxy = self.proxy(config)
        with proxy.connect() as connection:
            self.assert_problem(connection.request("POST", "/pay", keyed("a-key-of-some-length"), BODY), "key-invalid")
            config["routes"][0]["idempotency"]["key"]["max_length"] = 100
            proxy.reload(config)
            upstream.respond_once(response_bytes(201, b"done"))
            self.assertEqual(connection.request("POST", "/pay", keyed("a-key-of-some-length"), BODY).status, 201)

    def test_invalid_file_keeps_running_configuration(self):
        """Each error is logged with its file, line and column."""
        upstream = self.upstream()
        config = self.config(upstream)
        proxy = self.proxy(config)
        broken = {**config, "routes": [{**config["routes"][0], "upstream": "missing"}], "log": {"level": "loud"}}
        proxy.reload(broken, expect="failure")
        proxy.assert_log_matches(r"proxy1\.yaml:\d+:\d+: ")
        proxy.assert_logged("unknown upstream")
        upstream.respond_once(response_bytes(201, b"done"))
        self.assertEqual(proxy.post('"k"').status, 201)
        self.assertEqual(proxy.request("GET", "/elsewhere").status, 201)

    def test_read_error_keeps_running_configuration(self):
        config = self.config(self.upstream())
        proxy = self.proxy(config)
        unreadable = "/proc/self/mem"  # Root can open this file, but a read at address 0 fails with EIO.
        proxy.reload({**config, "admin": {"token_file": unreadable}}, expect="failure")
        proxy.assert_logged(f"cannot read file '{unreadable}'")
        self.assertEqual(proxy.post('"k"').status, 201)

    @unittest.skipIf(is_sanitized_build(), "a sanitizer cannot run with a limited address space")
    def test_allocation_failure_keeps_running_configuration(self):
        config = self.config(self.upstream())
        proxy = self.proxy(config)
        proxy.limit_address_space(64 * 2**20)  # An unoptimized build needs many seconds to fill a larger limit.
        proxy.reload({**config, "admin": {"token_file": "/dev/zero"}}, expect="failure")
        proxy.assert_logged("bad_alloc")
        proxy.reload(config)
        self.assertEqual(proxy.post('"k"').status, 201)

    def test_setting_that_requires_restart_fails_reload(self):
        config = self.config(self.upstream())
        proxy = self.proxy(config)
        proxy.reload({**config, "server": {**config["server"], "threads": 7}}, expect="failure")
        proxy.assert_logged("changes to server.threads require a restart")

    def test_in_flight_request_keeps_old_configuration(self):
        gate = Gate()
        before, after = self.upstream(gate, response_bytes(201, b"from the first")), self.upstream()
        config = self.config(before)
        proxy = self.proxy(config)
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            before.wait_for(1)
            proxy.reload({**config, "upstreams": {"app": {"servers": [f"http://127.0.0.1:{after.port}"]}}})
            after.respond_once(response_bytes(201, b"from the second"))
            self.assertEqual(proxy.post('"other"').body, b"from the second")
            gate.set()
            response = connection.receive()
        self.assertEqual((response.status, response.body), (201, b"from the first"))
        self.assert_replay_of(response, proxy.post('"k"', BODY))
        self.assertEqual((before.hits(), after.hits()), (1, 1))

    @pytest.mark.ci
    def test_reloads_under_load_drop_no_requests_or_connections(self):
        upstream = self.upstream()
        config = self.config(upstream)
        other = {**config,
                 "routes": [*config["routes"][:1], {"name": "fresh", "match": {"path": "/fresh"}, "upstream": "app"},
                            *config["routes"][1:]]}
        proxy = self.proxy(config)
        stop, errors, served = threading.Event(), [], [0] * 4

        def load(number):
            try:
                with proxy.connect() as connection:
                    while not stop.is_set():
                        status = connection.request("GET", "/plain").status
                        served[number] += 1
                        if status != 201:
                            errors.append(status)
            except Exception as error:  # The main thread reports the failure.
                errors.append(repr(error))

        clients = [threading.Thread(target=load, args=(number,)) for number in range(4)]
        for client in clients:
            client.start()
        self.addCleanup(stop.set)
        for iteration in range(20):
            proxy.reload(other if iteration % 2 == 0 else config)
            wait_until(lambda: errors or min(served) > iteration + 1, "every client makes progress")
        stop.set()
        for client in clients:
            client.join()
        self.assertEqual(errors, [])
        self.assertGreater(min(served), 20)


class Certificates(SystemCase):
    def setUp(self):
        self.authority = CertificateAuthority(self.directory)
        self.files = self.authority.issue("first.example", "DNS:first.example")
        self.port = free_port()
        tls = {"certificate": self.files[0], "private_key": self.files[1]}
        self.tls_config = self.config(self.upstream(),
                                      server={"threads": 2,
                                              "listeners": [{"bind": f"127.0.0.1:{self.port}", "tls": tls}]})
        self.oncegate = self.proxy(self.tls_config)

    def replace(self):
        new = self.authority.issue("second.example", "DNS:second.example")
        for source, target in zip(new, self.files):
            os.replace(source, target)

    def test_replaced_certificate_is_loaded_automatically(self):
        """The certificate and key are replaced separately, as renewal tools do. Open connections keep working."""
        context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
        context.check_hostname = False
        context.load_verify_locations(self.authority.certificate)
        raw = socket.create_connection(("127.0.0.1", self.port), timeout=20)
        with context.wrap_socket(raw) as connection:
            self.replace()
            wait_until(lambda: served_certificate(self.port) == read_der(self.files[0]),
                       "the new certificate is served")
            connection.sendall(request_bytes("GET", "/plain", [("Connection", "close")]))
            response = b""
            while chunk := connection.recv(65536):
                response += chunk
        self.assertTrue(response.startswith(b"HTTP/1.1 201 "), response[:200])

    def test_sighup_reloads_certificate_and_rejects_invalid_key(self):
        before = served_certificate(self.port)
        with open(self.files[1], "w", encoding="ascii") as key:
            key.write("no key\n")
        self.oncegate.reload(expect="failure")
        self.oncegate.assert_logged(self.files[1])
        self.assertEqual(served_certificate(self.port), before)
        self.replace()
        self.oncegate.reload()
        self.assertEqual(served_certificate(self.port), read_der(self.files[0]))
