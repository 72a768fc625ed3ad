"""Tests which error responses release a key, with real applications and gateways behind the proxy."""

import os
import types

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.paths import ROOT
from tests.harness.ports import free_port
from tests.harness.programs import Haproxy, Nginx, NodeServer, Varnish
from tests.harness.upstream import CLOSE, RESET, Gate
from tests.harness.waiting import wait_until

GATEWAYS = os.path.join(ROOT, "deploy", "gateways", "behind")
NO_ATTEMPT = ("Proxy-Status", "inner; error=connection_refused; attempts=0")


def after_300_ms(response):
    """Returns a step that sends `response` too late to count as a prompt refusal."""
    return lambda _: Gate().wait(0.3) or response


def shipped(name, application_port):
    with open(os.path.join(GATEWAYS, name), encoding="ascii") as file:
        return file.read().replace(":9000", ":{port}").replace(":3000", f":{application_port}")


class EvidenceCase(SystemCase):
    def proxy_to(self, server, **sections):
        self.addCleanup(server.stop)
        return self.proxy(self.config(server, **sections))

    def assert_unknown(self, proxy, upstream, key, method="POST"):
        """Asserts that the request fails, and that its retry is not forwarded."""
        self.assertGreaterEqual(proxy.request(method, "/pay", keyed(key), b"{}").status, 408)
        self.assert_problem(proxy.request(method, "/pay", keyed(key), b"{}"), "outcome-unknown")
        self.assertEqual(upstream.hits(key), 1)


class Application(EvidenceCase):
    @pytest.mark.needs("node")
    def test_the_timeout_of_a_running_express_handler_is_an_unknown_outcome(self):
        proxy = self.proxy_to(NodeServer("express_timeout.mjs"))
        for status in (503, 408):
            statuses = [proxy.request("POST", f"/pay?status={status}", keyed(f"k{status}"), b"{}").summary()
                        for _ in range(2)]
            self.assertEqual(statuses, [(status, None), (409, "outcome-unknown")])
        self.assertEqual(proxy.request("GET", "/charges").json(), 2)
        proxy.assert_logged("add Retry-After to it")

    @pytest.mark.needs("node")
    def test_express_does_not_look_prompt_when_it_discards_a_large_body_after_its_timeout(self):
        """The body does not fit in the socket buffers, so its end is sent just before the response."""
        proxy = self.proxy_to(NodeServer("express_timeout.mjs"))
        statuses = [proxy.post("k", b"x" * (8 << 20)).summary() for _ in range(2)]
        self.assertEqual(statuses, [(503, None), (409, "outcome-unknown")])

    def test_a_slow_503_releases_the_key_with_retry_after_or_an_explicit_list(self):
        for fields, policy in (([("Retry-After", "1")], {}), ([], {"record": {"free_statuses": [503]}}),
                               ([], {"preset": "stripe-v1", "unknown_outcome": "retry"})):
            with self.subTest(fields=fields, policy=policy):
                upstream, proxy = self.setup_pair(policy=policy)
                upstream.respond_once(after_300_ms(response_bytes(503, b"", fields)))
                self.assertEqual([proxy.post("k").status for _ in range(2)], [503, 201])

    def test_a_prompt_503_releases_the_key(self):
        """A busy machine can delay a response, so the test needs only one that is prompt."""
        upstream, proxy = self.setup_pair(response_bytes(503))
        for size in (2, 2 << 20):
            keys = (f"k{size}-{number}" for number in range(10))
            self.assertTrue(any([proxy.post(key, b"x" * size).status for _ in range(2)] == [503, 503] for key in keys))

    def test_a_pause_of_the_proxy_counts_as_response_time(self):
        """The upstream responds at once, but the proxy reads the response after more than 250 ms."""
        upstream, proxy = self.setup_pair()

        def retry_after_paused_attempt(key, fields):
            gate, count = Gate(), upstream.hits() + 1
            upstream.respond_once(gate, response_bytes(503, b"", fields))
            with proxy.connect() as connection:
                connection.send(request_bytes("POST", "/pay", keyed(key), b"{}"))
                upstream.wait_for(count)
                with proxy.suspended():
                    gate.set()
                    wait_until(lambda: upstream.delivered(count), "the response arrives")
                    Gate().wait(0.3)
                self.assertEqual(connection.receive().summary(), (503, None))
            return proxy.post(key, b"{}")

        self.assert_problem(retry_after_paused_attempt("held", []), "outcome-unknown")
        self.assertEqual(retry_after_paused_attempt("released", [("Retry-After", "1")]).status, 201)

    def test_a_503_after_the_proxy_has_timed_out_leaves_the_outcome_unknown(self):
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(503), upstreams={"app": {"timeouts": {"response": "50ms"}}})
        self.assert_problem(proxy.post("k"), "upstream-timeout")
        gate.set()
        proxy.assert_logged("the key was not released")
        self.assert_problem(proxy.post("k"), "outcome-unknown")

    def test_an_operator_can_make_any_status_conditional(self):
        upstream, proxy = self.setup_pair(after_300_ms(response_bytes(429)),
                                          policy={"record": {"free_statuses": ["429?"]}})
        self.assert_unknown(proxy, upstream, "k")

    def test_a_restarting_upstream_does_not_shorten_not_done_after(self):
        """The request waits longer than `not_done_after` for the upstream, and is then interrupted."""
        port = free_port()
        policy = {"unknown_outcome": "ask", "ask": {"get": "/status/{key}", "not_done": 404, "not_done_after": "2s"}}
        proxy = self.proxy(self.config(types.SimpleNamespace(port=port), policy,
                                       upstreams={"app": {"timeouts": {"connect": "30s"}}}))
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed("k"), b""))
            Gate().wait(2.2)
            upstream = self.upstream(lambda request: b"" if request.method == "POST" else response_bytes(404), CLOSE,
                                     port=port)
            self.assert_problem(connection.receive(), "upstream-failed")
            self.assert_problem(connection.request("POST", "/pay", keyed("k"), b""), "outcome-unknown")
        self.assertEqual([request.method for request in upstream.requests], ["POST", "GET"])


class DefaultGateways(EvidenceCase):
    @pytest.mark.needs("varnishd")
    def test_the_503_of_varnish_after_a_crash_is_an_unknown_outcome(self):
        """The response is immediate and has Retry-After."""
        upstream = self.upstream(CLOSE)
        proxy = self.proxy_to(Varnish(self.directory, upstream.port))
        wait_until(lambda: proxy.request("GET", "/").status == 503 and upstream.hits(), "Varnish is ready")
        self.assert_unknown(proxy, upstream, "k")
        upstream.respond_with(response_bytes(503, b"", [("Retry-After", "1")]))
        self.assertEqual([proxy.post("refused").status for _ in range(2)], [503, 503])

    @pytest.mark.needs("haproxy")
    def test_the_503_of_haproxy_without_a_server_releases_the_key(self):
        """HAProxy responds after a second, without Retry-After."""
        port = free_port()
        gateway = Haproxy(self.directory, f"listen app\n bind 127.0.0.1:{{port}}\n retries 1\n server a 127.0.0.1:{port}")
        proxy = self.proxy_to(gateway)
        self.assertEqual(proxy.post("k").status, 503)
        self.upstream(port=port)
        self.assertEqual(proxy.post("k").status, 201)


class ShippedSnippets(EvidenceCase):
    def check(self, gateway, port, status):
        proxy = self.proxy_to(gateway)
        response = proxy.post("k")
        self.assertEqual(response.status, status)
        self.assertIn("attempts=0", response.get("Proxy-Status") or "")
        upstream = self.upstream(port=port)
        self.assertEqual(proxy.post("k").status, 201)
        self.assertIsNone(proxy.post("k").get("Proxy-Status"))
        self.assertEqual((upstream.requests[0].version, upstream.requests[0].all("Connection")), ("HTTP/1.1", []))

        failures = {"close": (CLOSE,), "reset": (RESET,), "nonsense": (b"nonsense\r\n\r\n", CLOSE),
                    "own-502": (response_bytes(502),), "relayed-field": (response_bytes(502, b"", [NO_ATTEMPT]),),
                    "slow-503": (after_300_ms(response_bytes(503)),)}
        for key, steps in failures.items():
            with self.subTest(key):
                self.assertEqual(proxy.post(f"before-{key}").status, 201)  # The gateway may reuse this connection.
                upstream.respond_once(*steps)
                self.assert_unknown(proxy, upstream, key)

    @pytest.mark.needs("nginx")
    def test_nginx(self):
        port = free_port()
        self.check(Nginx(self.directory, shipped("nginx.conf", port)), port, 502)

    @pytest.mark.needs("haproxy")
    def test_haproxy(self):
        port = free_port()
        self.check(Haproxy(self.directory, shipped("haproxy.cfg", port) + "    retries 0"), port, 503)

    @pytest.mark.needs("nginx")
    def test_nginx_sends_no_field_if_only_its_last_attempt_failed_to_connect(self):
        upstream = self.upstream(CLOSE)
        content = shipped("nginx.conf", f"{upstream.port}; server 127.0.0.1:{free_port()} backup")
        gateway = Nginx(self.directory, content.replace("proxy_next_upstream off", "proxy_next_upstream error non_idempotent"))
        self.assert_unknown(self.proxy_to(gateway), upstream, "k")
