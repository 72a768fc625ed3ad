"""Tests the default protocol of a TLS upstream, the log messages about it, and real servers whose HTTP/2 repeats
requests or blocks keys. The tests that set `protocol: auto` and expect such a failure are controls."""

import concurrent.futures
import os
import pathlib
import re
import signal

import grpc
import pytest

from tests.harness.grpc_case import KEYED, PAY, GrpcCase, Service, paying
from tests.harness.paths import ROOT
from tests.harness.programs import NODE, Nginx, run
from tests.harness.restarts import Application
from tests.harness.tls_case import TlsCase
from tests.harness.waiting import wait_until

CREATED, BLOCKED = (201, None), (409, "outcome-unknown")
REMOTE = "https://192.0.2.1"  # No test sends a request to this documentation address (RFC 5737).


class ProtocolCase(TlsCase):
    threads = 1  # All requests use the same pool.

    def tls_config(self, server, **settings):
        """Returns a configuration with a new store, whose upstream has the additional `settings`."""
        self.use_new_store()
        return self.config(server, upstreams={"app": {
            "servers": [f"https://127.0.0.1:{server.port}"], "tls": {"ca": self.authority.certificate},
            "timeouts": {"connect": "60s"}, **settings}})

    def application(self, name, *command):
        server = Application(name, command, self.directory)
        self.addCleanup(server.kill)
        server.start()
        return server

    def nginx(self, directives=""):
        server = Nginx(self.directory, f"""server {{
            listen 127.0.0.1:{{port}} ssl http2; ssl_certificate {self.certificate}; ssl_certificate_key {self.key};
            {directives} return 201 "$server_protocol"; }}""")
        self.addCleanup(server.stop)
        return server


def log_lines(proxy, text):
    return [line for line in proxy.stderr_text().splitlines() if text in line]


class NodeShutdown(ProtocolCase):
    """session.goaway() chooses the last stream ID at once, but Node.js sends the frame later. It executes a request
    that it reads in between, although the frame says that it did not (RFC 9113, section 6.8)."""

    def executions_during_restarts(self, method, restarts=3, **settings):
        """Yields, for each restart, the executions of a payment that arrives just before the server calls `method`.

        One restart may not be enough on a busy machine, because the proxy sends a PING first after 250 ms."""
        server = self.application("Node.js", "node", os.path.join(NODE, "http2_paused_shutdown.mjs"), "{port}",
                                  self.certificate, self.key, method)
        proxy = self.proxy(self.tls_config(server, **settings))

        def has_unread_data():
            sockets = run("ss", "-Htn", "state", "established", f"sport = :{server.port}").splitlines()
            return any(int(line.split()[0]) for line in sockets)

        for number in range(restarts):
            self.assertEqual(proxy.post(f"before-{number}").summary(), CREATED)
            server.process.terminate()
            os.waitid(os.P_PID, server.process.pid, os.WSTOPPED)
            with concurrent.futures.ThreadPoolExecutor() as executor:
                payment = executor.submit(proxy.post, f"during-{number}")
                wait_until(has_unread_data, "the payment arrives")
                server.stop(signal.SIGCONT)
                server.start()
                self.assertEqual(payment.result().summary(), CREATED)
            yield server.executions()[f"during-{number}"]

    @pytest.mark.needs("node")
    def test_goaway_repeats_no_payment_by_default(self):
        self.assertEqual(set(self.executions_during_restarts("goaway")), {1})

    @pytest.mark.needs("node")
    def test_goaway_repeats_a_payment_with_auto(self):
        self.assertIn(2, self.executions_during_restarts("goaway", restarts=20, protocol="auto"))

    @pytest.mark.needs("node")
    def test_close_repeats_no_payment_with_auto(self):
        self.assertEqual(set(self.executions_during_restarts("close", protocol="auto")), {1})

    def test_restart_tests_run_the_recipe_of_the_manual(self):
        page = (ROOT / "deploy/docs/how-to/deploy-upstream.md").read_text()
        recipe, = re.findall(r"```js\n(.*?)```", page.split("## With HTTP/2")[1], re.DOTALL)
        self.assertIn("session.close()", recipe)
        self.assertIn(recipe, pathlib.Path(NODE, "http2_ledger_server.mjs").read_text())


@pytest.mark.needs("nginx")
class NginxFields(ProtocolCase):
    def assert_trailing_space_is_trimmed(self, version, **settings):
        server = self.nginx("""add_header Content-Security-Policy "default-src 'self'; ";""")
        proxy = self.proxy(self.tls_config(server, **settings))
        first = proxy.post("k")
        self.assertEqual((first.status, first.body), (201, version))
        self.assertIn(b"content-security-policy: default-src 'self';", [line.lower() for line in first.lines])
        self.assert_replay_of(first, proxy.post("k"))

    def test_trailing_space_blocks_no_key_by_default(self):
        self.assert_trailing_space_is_trimmed(b"HTTP/1.1")

    def test_trailing_space_blocks_no_key_with_auto(self):
        self.assert_trailing_space_is_trimmed(b"HTTP/2.0", protocol="auto")


@pytest.mark.full
@pytest.mark.needs("hypercorn")
class Hypercorn(ProtocolCase):
    def start(self, **settings):
        self.server = self.application("Hypercorn", "env", "PYTHONDONTWRITEBYTECODE=1", "hypercorn", "-b",
                                       "{host}:{port}", "--certfile", self.certificate, "--keyfile", self.key,
                                       "ledger:asgi_refusing_uploads")
        return self.proxy(self.tls_config(self.server, **settings))

    def is_blocked(self, proxy, key):
        """Sends a payment, retries it if it fails, and returns whether its outcome is unknown."""
        def attempt():
            summary = proxy.post(key).summary()
            return summary if summary in (CREATED, BLOCKED) else None

        result = wait_until(attempt, f"a final response for {key}")
        self.assertIn(self.server.executions()[key], (1,) if result == CREATED else (0, 1))
        return result == BLOCKED

    def keys_blocked_by_uploads(self, **settings):
        """Returns the number of blocked payments. The requests are too few to reach the limit of a connection."""
        proxy = self.start(**settings)

        def upload_and_pay(number):
            # The body fits the initial flow-control window, so the proxy sends all of it and reuses the connection.
            upload = proxy.post(f"upload-{number}", bytes(65_535), "/pay/upload")
            return upload.status, self.is_blocked(proxy, f"key-{number}")

        with concurrent.futures.ThreadPoolExecutor(3) as executor:
            statuses, blocked = zip(*executor.map(upload_and_pay, range(400)))
        self.assertIn(401, statuses)
        return sum(blocked)

    def test_request_limit_blocks_no_key_by_default(self):
        proxy = self.start()
        self.assertEqual([number for number in range(1, 1101) if self.is_blocked(proxy, f"key-{number}")], [])

    def test_request_limit_blocks_a_key_with_auto(self):
        """Hypercorn executes the request that exceeds `keep_alive_max_requests`, but does not respond to it."""
        proxy = self.start(protocol="auto")
        self.assertTrue(any(self.is_blocked(proxy, f"key-{number}") for number in range(5000)))

    def test_refused_uploads_block_no_other_key_by_default(self):
        self.assertEqual(self.keys_blocked_by_uploads(), 0)

    def test_refused_uploads_block_other_keys_with_auto(self):
        """Hypercorn closes the connection if it reads a DATA frame after it has responded."""
        self.assertTrue(any(self.keys_blocked_by_uploads(protocol="auto") for _ in range(5)))


class Grpc(ProtocolCase, GrpcCase):
    def start_with_tls(self, policy=None, server=None, **settings):
        """Starts a proxy in front of `server`, which defaults to grpcio. Only the method PAY has `policy`."""
        if not server:
            identity = [pathlib.Path(path).read_bytes() for path in (self.key, self.certificate)]
            server = Service(paying(), credentials=grpc.ssl_server_credentials([identity]))
            self.addCleanup(server.stop)
        config = self.tls_config(server, **settings)
        config["routes"][0].update(match={"path": PAY}, idempotency=policy)
        if not policy:
            del config["routes"][0]
        self.oncegate = self.proxy(config)
        self.channel = self.connect()

    def warnings(self):
        return [line for line in log_lines(self.oncegate, "protocol: auto") if "warn" in line]

    def test_preset_selects_http2_for_all_routes_of_the_upstream(self):
        for mode in "enforce", "off":
            with self.subTest(mode):
                self.start_with_tls({**KEYED, "mode": mode})
                self.assert_paid(self.call("k"))
                self.assert_paid(self.call(None, method="/test.Service/Get"))
                self.assertEqual(log_lines(self.oncegate, "protocol: auto"), [])

    @pytest.mark.needs("nginx")
    def test_preset_does_not_change_another_upstream(self):
        config = self.tls_config(self.nginx())
        config["upstreams"]["calls"] = config["upstreams"]["app"]
        config["routes"][0].update(match={"path": PAY}, idempotency=KEYED, upstream="calls")
        self.assertEqual(self.proxy(config).request("GET", "/").body, b"HTTP/1.1")

    def test_preset_does_not_override_the_protocol_or_a_handoff(self):
        for settings in {"protocol": "http1"}, {"handoff": "reuse"}:
            config = self.tls_config(self.upstream(), **settings)
            config["routes"][0].update(match={"path": PAY}, idempotency=KEYED)
            self.assertIn("preset: grpc requires HTTP/2", self.run_with_config("check", config).stderr)

    def test_auto_forwards_calls_without_the_preset(self):
        self.start_with_tls(protocol="auto")
        self.assert_paid(self.call(None))
        self.assertEqual(self.warnings(), [])

    @pytest.mark.needs("nginx")
    def test_calls_to_an_http1_upstream_log_a_rate_limited_warning(self):
        def warnings_after_calls():
            for call in [self.begin(None) for _ in range(40)]:
                self.assertNotEqual(call.code(), grpc.StatusCode.OK)
            return self.warnings()

        for name, server in ("grpcio", None), ("nginx", self.nginx()):
            with self.subTest(name):
                self.start_with_tls(server=server, timeouts={"connect": "1s"})
                self.assertEqual(self.warnings(), [])
                # The calls are repeated, because all their handshakes can time out on a busy machine.
                self.assertLess(len(wait_until(warnings_after_calls, "a warning")), 20)


class StartupMessages(ProtocolCase):
    threads = 2  # A message must not appear once for each thread.

    def start(self, upstreams):
        """`upstreams` maps each name to its settings, followed by the policy (or None) of each of its routes."""
        config = self.config(self.upstream())
        config["upstreams"] = {name: {"servers": [REMOTE], **settings} for name, (settings, *_) in upstreams.items()}
        config["routes"] = [
            {"name": f"{name}-{number}", "match": {"methods": ["POST"], "path": f"/{name}/m{number}"}, "upstream": name,
             **({} if policy is None else {"idempotency": {"scope": ["route"], **policy}})}
            for name, (_, *policies) in upstreams.items() for number, policy in enumerate(policies)]
        proxy = self.proxy(config)
        self.assertIsNone(proxy.stop())  # The log is complete only after the exit.
        return proxy

    def test_each_upstream_that_needs_a_handshake_for_each_key_is_named_once(self):
        loopback, receipts = {"servers": ["https://127.0.0.1:1"]}, {"receipts": True}
        named = {"default": ({}, {}, {}), "http1": ({"protocol": "http1"}, {}), "some-receipts": ({}, receipts, {}),
                 "fresh-loopback": ({**loopback, "handoff": "fresh"}, {}),
                 "fresh-receipts": ({"handoff": "fresh"}, receipts)}
        others = {"receipts": ({}, receipts, None), "no-policy": ({}, None), "reuse": ({"handoff": "reuse"}, {}),
                  "auto": ({"protocol": "auto"}, {}), "http2": ({"protocol": "http2"}, {}), "grpc": ({}, KEYED),
                  "loopback": (loopback, {}), "localhost": ({"servers": ["https://localhost:1"]}, {}),
                  "cleartext": ({"servers": ["http://192.0.2.1"]}, {}), "off": ({}, {"mode": "off"})}
        lines = log_lines(self.start(named | others), "needs a TLS handshake for each new key")
        self.assertCountEqual([re.search(r"upstream '(.+?)' needs", line)[1] for line in lines], list(named))
        for line in lines:
            for text in "info", "protocol: auto", "receipts: true", "handoff: reuse":
                self.assertIn(text, line)

    def test_one_line_names_the_tls_upstreams_that_omit_the_protocol(self):
        proxy = self.start({"orders": ({}, {}), "images": ({}, None), "chosen": ({"protocol": "http1"}, {})})
        lines = log_lines(proxy, "gRPC")
        self.assertEqual(len(lines), 1, lines)
        for text in "info", "orders", "images", "HTTP/2", "protocol: auto":
            self.assertIn(text, lines[0])
        self.assertNotIn("chosen", lines[0])

    def test_no_line_about_grpc_if_the_protocol_is_set_or_tls_is_not_used(self):
        proxy = self.start({"a": ({"protocol": "http1"}, {}), "b": ({"protocol": "auto"}, {}),
                            "c": ({"servers": ["http://192.0.2.1"]}, {}), "d": ({"servers": ["h2c://192.0.2.1"]}, {})})
        self.assertEqual(log_lines(proxy, "gRPC"), [])
