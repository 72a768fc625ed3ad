"""Tests `oncegate proxy` in front of an Express service."""

import contextlib
import json
import os
import socket
import struct
import subprocess
import unittest

import pytest

from tests.harness.http import request_bytes
from tests.harness.paths import ROOT
from tests.harness.ports import free_port
from tests.harness.programs import NodeServer, node, run
from tests.harness.proxy import Oncegate, binary, run_command
from tests.harness.proxy_command import ProxyCommand, ProxyCommandCase, private_home
from tests.harness.waiting import DEFAULT_TIMEOUT

pytestmark = pytest.mark.early

SIDECAR = os.path.join(ROOT, "config", "sidecar.yaml")
TO = ("--to", "http://127.0.0.1:9")


def has_ipv6_loopback():
    try:
        socket.create_server(("::1", 0), family=socket.AF_INET6).close()
        return True
    except OSError:
        return False


class ProxyCase(ProxyCommandCase):
    def shop(self, host="127.0.0.1", port=0):
        server = NodeServer("express_shop.mjs", host, str(port))
        self.addCleanup(server.stop)
        return server


@pytest.mark.needs("node")
class Express(ProxyCase):
    def test_change_from_a_configuration_file_needs_an_acknowledgment(self):
        shop = self.shop()
        served = self.proxy(self.config(shop))
        first = served.post("k")
        served.stop()
        arguments = ("--to", f"http://127.0.0.1:{shop.port}", "--store", self.store_url())
        self._proxies.append(refused := ProxyCommand(self.directory, arguments, {}))
        (entry,) = refused.start("alive").requested_acknowledgment()
        refused.assert_logged(f"--set 'store.abandon_keys=[{entry}]'")
        self.assert_problem(refused.post("k"), "route-changed")
        self.assertEqual(refused.order("other").status, 201)
        refused.stop()
        accepted = self.start(*arguments, "--set", f"store.abandon_keys=[{entry}]")
        self.assertEqual(accepted.post("k").status, first.status)

    def test_retries_are_replayed_after_a_reload_and_a_crash(self):
        proxy = self.start("--to", f"http://127.0.0.1:{self.shop().port}")
        first = proxy.order("k1")
        self.assertEqual(first.status, 201)
        self.assert_replay_of(first, proxy.order('"k1"'))
        proxy.reload()
        self.assert_replay_of(first, proxy.order("k1"))
        proxy.kill()
        proxy.restart()
        self.assert_replay_of(first, proxy.order("k1"))
        self.assert_problem(proxy.order("k1", order_id="A-2"), "key-reused")
        self.assertEqual(len(proxy.request("GET", "/orders").json()), 1)

    def test_callers_with_the_same_key_do_not_share_a_response(self):
        proxy = self.start("--to", f"http://127.0.0.1:{self.shop().port}")
        tokens = [proxy.order("k1", [("Authorization", f"Bearer {name}")], name) for name in ("alice", "bob")]
        self.assertEqual([response.json()["id"] for response in tokens], [1, 2])
        self.assert_problem(proxy.order("k1", [("Authorization", "Bearer carol")], "alice"), "credentials-mismatch")
        alice = proxy.order("k2", [("Cookie", "connect.sid=alice")])
        self.assertEqual(alice.json()["cookie"], "connect.sid=alice")
        for fields in ([("Cookie", "connect.sid=bob")], [("X-Api-Key", "bob")], []):
            self.assert_problem(proxy.order("k2", fields), "credentials-mismatch")
        self.assert_replay_of(alice, proxy.order("k2", [("Cookie", "connect.sid=alice")]))

    def test_requests_without_a_key_pass_through(self):
        """Covers POST, WebSocket, and an upload above 64 MiB."""
        proxy = self.start("--to", f"http://127.0.0.1:{self.shop().port}")
        for number in (1, 2):
            response = proxy.request("POST", "/orders", [("Content-Type", "application/json")], b"{}")
            self.assertEqual(response.json(), {"id": number})
        output = json.loads(node("websocket_client.mjs", f"http://127.0.0.1:{proxy.port}/chat", 10))
        self.assertEqual((output["status"], output["echoes"][:2]), (101, output["sent"]))
        self.assertEqual(proxy.request("PUT", "/files/a", body=bytes(65 << 20)).json(), {"bytes": 65 << 20})

    @unittest.skipUnless(has_ipv6_loopback(), "the machine has no IPv6")
    def test_localhost_reaches_a_service_that_starts_later_on_either_loopback_address(self):
        port = free_port()
        proxy = self.start("--to", f"http://localhost:{port}")
        self.assert_problem(proxy.order("::1"), "upstream-unreachable")
        for host in ("::1", "127.0.0.1"):
            shop = self.shop(host, port)
            self.assertEqual([proxy.order(key).status for key in (host, f"{host}-2", f"{host}-3")], [201] * 3)
            shop.stop()

    def test_environment_configures_the_proxy_and_the_other_commands(self):
        with open(f"{self.directory}/token", "w", encoding="ascii") as file:
            file.write("0123456789abcdef\n")
        proxy = self.start(ONCEGATE_TO=f"http://127.0.0.1:{self.shop().port}", ONCEGATE_STORE="sqlite:shop.db",
                           ONCEGATE_TOKEN_FILE=f"{self.directory}/token",
                           ONCEGATE_LABEL="order=json:/order_id,shop=header:X-Shop")
        proxy.order("k1", [("X-Shop", "north")])
        self.assertTrue(os.path.exists(f"{self.directory}/shop.db"))
        self.assertEqual(proxy.admin("/v1/records").status, 401)
        denied = run_command("keys", "list", "--admin", f"127.0.0.1:{proxy.admin_port}")
        self.assertRegex(denied.stderr, "--token-file.*ONCEGATE_TOKEN_FILE")
        self.assertEqual(proxy.run("health").returncode, 0)
        [record] = json.loads(proxy.run("keys", "list", "--json").stdout)["records"]
        self.assertEqual(record["labels"], {"order": "A-1", "shop": "north"})


class Forwarding(ProxyCase):
    def test_idle_post_response_ends_when_the_client_disconnects(self):
        """Only a route with its own timeouts.body_idle does this, so the test need not wait for the default timeout."""
        with socket.create_server(("127.0.0.1", 0)) as listener:
            listener.settimeout(DEFAULT_TIMEOUT)
            proxy = self.start("--to", f"http://127.0.0.1:{listener.getsockname()[1]}")
            with socket.create_connection(("127.0.0.1", proxy.port), DEFAULT_TIMEOUT) as client:
                client.sendall(b"POST /events HTTP/1.1\r\nHost: a\r\nContent-Length: 0\r\n\r\n")
                service = self.enterContext(listener.accept()[0])
                service.settimeout(DEFAULT_TIMEOUT)
                service.recv(65536)
                service.sendall(b"HTTP/1.1 200 OK\r\nTransfer-Encoding: chunked\r\n\r\n1\r\na\r\n")
                self.assertIn(b" 200 ", client.recv(65536))
                client.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            with contextlib.suppress(ConnectionResetError):
                self.assertEqual(service.recv(1), b"")

    def test_forwarding_to_the_listener_is_reported(self):
        address = f"127.0.0.1:{free_port()}"
        self.start("--listen", address, "--to", f"http://{address}")
        self.assertIn(b"Forwarding loop", run("curl", "-s", "-d", "a", "-H", "Idempotency-Key: k", address))
        _, errors = self.fail_to_start("--listen", ":9", *TO, "--outgoing")
        self.assertIn("must not be the address of --listen", errors)

    def test_outgoing_requests_get_the_host_of_the_service_and_no_other_header(self):
        upstream = self.upstream()
        proxy = self.start("--to", f"http://localhost:{upstream.port}", "--outgoing")
        own = [("X-Forwarded-For", "192.0.2.1"), ("X-Forwarded-Proto", "other"), ("Forwarded", "for=a")]
        for number, (method, fields) in enumerate((("GET", []), ("GET", own), ("POST", [("Idempotency-Key", "k")]))):
            proxy.request(method, "/", fields)
            lines = upstream.wait_for(number + 1).raw.decode().split("\r\n")[1:]
            self.assertCountEqual([line for line in lines if line and not line.startswith(("Content-L", "Connection"))],
                                  [f"Host: localhost:{upstream.port}", *map(": ".join, fields)])

    def test_outgoing_call_executes_once_after_the_token_has_changed(self):
        upstream = self.upstream()
        arguments = ("--to", f"http://127.0.0.1:{upstream.port}", "--outgoing")
        proxy = self.start(*arguments)
        job = "8e03978e-40d5-43e8-bc93-6894a57f9324"
        responses = {key: proxy.order(key, [("Authorization", "Bearer a")], job) for key in ("job-1", job)}
        for key in responses:
            self.assert_problem(proxy.order(key, [("Authorization", "Bearer b")], job), "credentials-mismatch")
        proxy.stop()
        proxy = self.start(*arguments, "--set", "routes[0].idempotency.credentials.ignore=[header:Authorization]")
        for key, response in responses.items():
            self.assert_replay_of(response, proxy.order(key, [("Authorization", "Bearer b")], job))
        self.assertEqual(len(upstream.requests), 2)

    def test_outgoing_call_is_replayed_under_another_name_of_the_proxy(self):
        proxy = self.start("--to", f"http://127.0.0.1:{self.upstream().port}", "--outgoing")
        responses = []
        for host in ("a.example", "b.example"):
            with proxy.connect() as connection:
                connection.send(request_bytes("POST", "/", [("Idempotency-Key", "k")], b"a", host))
                responses.append(connection.receive("POST"))
        self.assert_replay_of(*responses)

    def test_h2c_selects_http2(self):
        self.upstream_protocol = "http2"
        upstream = self.upstream()
        proxy = self.start("--to", f"h2c://127.0.0.1:{upstream.port}")
        self.assert_replay_of(proxy.order("k"), proxy.order("k"))
        self.assertEqual(proxy.request("GET", "/").status, 201)

    @pytest.mark.needs("node")
    def test_log_suggests_h2c_for_a_service_that_has_only_http2(self):
        server = NodeServer("http2_server.mjs")
        self.addCleanup(server.stop)
        for name, fields in (("keyless", []), ("keyed", [("Idempotency-Key", "k")])):
            proxy = self.start("--to", f"http://127.0.0.1:{server.port}", "--name", name,
                               "--set", "upstreams.app.timeouts.connect=500ms")
            self.assertEqual(proxy.request("POST", "/", fields, b"{}").status, 502)
            proxy.assert_logged("h2c://")

    def test_log_suggests_h2c_for_a_grpc_call(self):
        port = self.upstream().port
        proxy = self.start("--to", f"http://127.0.0.1:{port}")
        run("curl", "-s", "--http2-prior-knowledge", "-H", "Content-Type: application/grpc", "-d", "",
            f"http://127.0.0.1:{proxy.port}/a.B/C")
        proxy.assert_logged(f"h2c://127.0.0.1:{port}")


VENDOR_HEADERS = ("X-Idempotency-Key", "chargebee-idempotency-key", "Cko-Idempotency-Key", "PayPal-Request-Id",
                  "Idempotence-Key", "x-trigger-request-idempotency-key", "x-amzn-client-token",
                  "Repeatability-Request-ID")


class KeyHeaders(ProxyCase):
    def setUp(self):
        super().setUp()
        self.service = self.upstream()
        self.instance = self.start("--to", f"http://127.0.0.1:{self.service.port}")

    def replayed(self, *fields):
        response = self.instance.request("POST", "/", fields, b"{}")
        self.assertEqual(response.status, 201, fields)
        return response.replayed

    def test_headers_of_sdks_are_keys(self):
        for name in VENDOR_HEADERS:
            self.assertEqual([self.replayed((name, name)) for _ in range(2)], [False, True], name)

    def test_key_of_the_application_precedes_the_key_of_an_sdk(self):
        for name in ("Idempotency-Key", "X-Idempotency-Key"):
            calls = [self.replayed(("x-trigger-request-idempotency-key", call), (name, name)) for call in "ab"]
            self.assertEqual(calls, [False, True])
        both = ("X-Idempotency-Key", "k"), ("Idempotency-Key", "k")
        self.assertEqual([self.replayed(*both), self.replayed(*both)], [False, True])

    def test_values_that_the_draft_forbids_are_keys_in_other_headers(self):
        for value in ("a,b", 'a"b', '"a', "a\\b", "a\tb", "\xe9", "\xe8"):
            self.assertEqual([self.replayed(("X-Idempotency-Key", value)) for _ in range(2)], [False, True], value)
        self.assertFalse(self.replayed(("PayPal-Request-Id", "c"), ("PayPal-Request-Id", "d")))
        self.assertTrue(self.replayed(("PayPal-Request-Id", "c, d")))
        self.assert_problem(self.instance.order("a,b"), "key-invalid")

    def assert_refused(self, fields, cause):
        response = self.instance.request("POST", "/", fields, b"{}")
        self.assert_problem(response, "key-invalid")
        self.assertIn(cause, response.json()["detail"])

    def test_placeholder_is_not_a_key(self):
        for name in ("Idempotency-Key", *VENDOR_HEADERS):
            for value in ("undefined", "null", "None", "[object Object]", "00000000-0000-0000-0000-000000000000"):
                self.assert_refused([(name, value)], "placeholder")
        self.assertEqual(self.service.hits(), 0)

    def test_retry_that_appends_the_header_again_does_not_execute(self):
        for name in VENDOR_HEADERS:
            self.assertFalse(self.replayed((name, name)))
            for copies in (2, 3):
                self.assert_refused([(name, name)] * copies, "more than once")
                self.assert_refused([(name, ", ".join([name] * copies))], "more than once")
        self.assertEqual(self.service.hits(), len(VENDOR_HEADERS))

    def test_empty_header_is_not_a_key(self):
        empty = ("X-Idempotency-Key", "")
        self.assertEqual([self.replayed(empty, ("Idempotence-Key", "k")) for _ in range(2)], [False, True])
        self.assertEqual([self.replayed(empty) for _ in range(2)], [False, False])
        self.instance.assert_logged("the header X-Idempotency-Key")

    def test_unknown_key_header_is_reported(self):
        self.assertFalse(self.replayed(("Acme-Idempotency-Token", "k")))
        self.instance.assert_logged("see key.from and the header Acme-Idempotency-Token")


class Startup(ProxyCase):
    def test_only_an_upstream_that_refuses_connections_causes_a_warning(self):
        with socket.create_server(("127.0.0.1", 0)) as listener:
            live, dead = (f"127.0.0.1:{port}" for port in (listener.getsockname()[1], free_port()))
            proxy = self.start("--to", f"http://{live}", "--set", f"upstreams.app.servers[1]=http://{dead}",
                               "--set", "upstreams.app.ejection.failures=1")
            proxy.assert_logged(f"upstream app: {dead} refuses connections")
            proxy.stop()
        proxy.assert_logged("upstream app", count=1)

    def test_unwritable_directory_names_the_user_id(self):
        os.mkdir(state := f"{self.directory}/state", 0o500)
        # Without this capability, root is also subject to file permissions.
        launcher = ["setpriv", "--bounding-set=-dac_override"] if os.geteuid() == 0 else []
        for environment in ({"XDG_STATE_HOME": state}, {"ONCEGATE_DB": f"{state}/oncegate.db"}):
            result = subprocess.run([*launcher, binary(), "proxy", *TO], text=True, capture_output=True, check=False,
                                    env=os.environ | private_home(self.directory) | environment,
                                    timeout=DEFAULT_TIMEOUT)
            self.assertEqual(result.returncode, 2, result.stderr)
            self.assertRegex(result.stderr, rf"oncegate: .*{state}.*Permission denied; .*user ID {os.geteuid()} ")

    def test_unreachable_admin_listener_names_the_option_and_its_variable(self):
        address = f"127.0.0.1:{free_port()}"
        for arguments in ((), ("--admin", address)):
            result = run_command("keys", "list", *arguments, env={"ONCEGATE_ADMIN": address})
            self.assertRegex(result.stderr, "--admin.*ONCEGATE_ADMIN")

    def test_admin_address_can_be_a_url(self):
        for url in ("http://127.0.0.1:{}", "http://localhost:{}/"):
            with socket.create_server(("127.0.0.1", 0)) as occupied:
                port = occupied.getsockname()[1]
                _, errors = self.fail_to_start(*TO, ONCEGATE_ADMIN=url.format(port))
            self.assertRegex(errors, rf"127\.0\.0\.1:{port}.*already in use")

    def test_empty_store_does_not_select_sqlite(self):
        for arguments, environment in (((), {"ONCEGATE_STORE": ""}), (("--store", ""), {})):
            code, errors = self.fail_to_start(*TO, *arguments, **environment)
            self.assertEqual(code, 1, errors)
            self.assertIn("--store (ONCEGATE_STORE) is empty", errors)
        self.start(*TO, "--store", "sqlite:a.db", ONCEGATE_STORE="")

    def test_empty_token_file_does_not_disable_authentication(self):
        for arguments, environment in (((), {"ONCEGATE_TOKEN_FILE": ""}), (("--token-file", ""), {})):
            code, errors = self.fail_to_start(*TO, *arguments, **environment)
            self.assertEqual(code, 1, errors)
            self.assertIn("--token-file (ONCEGATE_TOKEN_FILE) is empty", errors)

    def test_log_names_the_listener_the_routes_the_store_and_the_console(self):
        proxy = self.start(*TO, ONCEGATE_TO="http://127.0.0.1:10")
        for text in (f"listening on 127.0.0.1:{proxy.port}", "protecting POST, PUT, PATCH, DELETE /** on 127.0.0.1:9 ",
                     f"storing records in {self.directory}/.local/state/oncegate/localhost-9-",
                     f"console at http://127.0.0.1:{proxy.admin_port}/console"):
            proxy.assert_logged(text)

    def test_serve_logs_the_same_without_the_store_password(self):
        host = f"127.0.0.1:{free_port()}"
        for url, shown in ((f"postgresql://u:s3cret@{host}/db", f" at {host}/db"),
                           (f"postgresql://{host}/db?password=s3cret", f" at {host}/db"),
                           (f"postgresql://{host}/db?password=a@s3cret", "")):
            proxy = self.proxy(self.config(self.upstream(), store={"url": url}), until="alive")
            for text in ("protecting POST, PATCH /pay/**", "/console",
                         f'storing records in PostgreSQL{shown}, schema oncegate"'):
                proxy.assert_logged(text)
            self.assertNotIn("s3cret", proxy.stderr_text())

    def test_policy_equals_that_of_the_sidecar_configuration(self):
        class Sidecar(Oncegate):
            def _write_config(self):
                with open(SIDECAR, encoding="utf-8") as source, open(self.config_path, "w", encoding="utf-8") as file:
                    file.write(source.read().replace(":8080", f":{self.port}").replace(":9901", f":{self.admin_port}"))

        self._proxies.append(Sidecar(self.directory, None, environment={"ONCEGATE_DB": "sidecar.db"}))
        proxies = self._proxies[-1].start(), self.start(*TO)
        [expected], [actual] = (proxy.admin_request("GET", "/v1/policies").json()["routes"] for proxy in proxies)
        self.assertEqual(actual, expected)

    def test_policy_equals_the_lenient_preset(self):
        policy = {"preset": "lenient"}
        route = {"name": "api", "match": {"methods": ["POST", "PUT", "PATCH", "DELETE"], "path": "/**"},
                 "upstream": "app", "idempotency": policy}
        upstream = self.upstream()
        command = self.start("--to", f"http://127.0.0.1:{upstream.port}", "--store", self.store_url())
        first = command.post("k")
        [expected] = command.admin_request("GET", "/v1/policies").json()["routes"]
        command.stop()
        served = self.proxy({**self.config(upstream), "routes": [route]})
        [actual] = served.admin_request("GET", "/v1/policies").json()["routes"]
        self.assertEqual({**actual, "request_body_limit": 1 << 30}, expected)
        self.assert_replay_of(first, served.post("k"))

    def test_invalid_values_are_reported_with_the_option_and_its_variable(self):
        for arguments, expected in (
                ((), "--to (ONCEGATE_TO) is required"),
                (("--to", "localhost:3000"), "--to (ONCEGATE_TO): 'localhost:3000' must start with http://"),
                (("--to", "http://u:s3cret@a"), "--to (ONCEGATE_TO): 'http://***@a'"),
                ((*TO, "--listen", "8080"), "--listen (ONCEGATE_LISTEN): '8080'"),
                ((*TO, "--listen", ":9", "--admin", "127.0.0.1:9"), "--listen (ONCEGATE_LISTEN) and --admin"),
                ((*TO, "--store", "mysql://u:s3cret@a"), "--store (ONCEGATE_STORE): must be sqlite:PATH"),
                ((*TO, "--admin", "0.0.0.0:9"), "--token-file (ONCEGATE_TOKEN_FILE) is required"),
                ((*TO, "--token-file", "absent"), "--token-file (ONCEGATE_TOKEN_FILE): cannot read file 'absent'"),
                ((*TO, "--label", "json:/id"), "--label (ONCEGATE_LABEL): expected NAME=SOURCE"),
                ((*TO, "--label", "a=key", "--label", "a=key"), "--label (ONCEGATE_LABEL): the name 'a'"),
                ((*TO, "--label", "a=header:Authorization"), "--label (ONCEGATE_LABEL): the label 'a' cannot")):
            with self.subTest(arguments):
                code, errors = self.fail_to_start(*arguments)
                self.assertEqual(code, 1, errors)
                self.assertIn(expected, errors)
                self.assertNotRegex(errors, r"s3cret|line \d|:\d+:\d+: ")
        self.assertEqual(os.listdir(self.directory), [])

    def test_values_are_not_interpreted_as_yaml_or_variables(self):
        for value in ("${OTHER}", "${LISTEN}", 'http://a"], handoff: "reuse', "http://a\"]\n    handoff: reuse #"):
            code, errors = self.fail_to_start("--to", value, OTHER="http://127.0.0.1:9")
            self.assertEqual(code, 1, errors)
            self.assertRegex(errors, r"\Aoncegate: --to \(ONCEGATE_TO\): .*\n\Z")
        name = "a: {b} # ${HOME} \"c\".db"
        self.start(*TO, "--store", f"sqlite:{name}")
        self.assertIn(name, os.listdir(self.directory))

    def test_store_and_ports_in_use_are_reported_with_a_remedy(self):
        first = self.start(*TO)
        other_store = ("--store", "sqlite:other.db")
        for arguments, expected in (
                ((), rf"localhost-9-\w+\.db is in use by process {first.process.pid} .*\n.*--store or ONCEGATE_STORE"),
                (("--store", "sqlite:/proc/oncegate.db"), r"cannot create /proc/oncegate\.db.*\n.*--store"),
                ((*other_store, "--listen", f"127.0.0.1:{first.port}"), r"already in use\n.*--listen"),
                ((*other_store, "--admin", f"127.0.0.1:{first.admin_port}"), r"already in use\n.*--admin")):
            code, errors = self.fail_to_start(*TO, *arguments)
            self.assertEqual(code, 2, errors)
            self.assertRegex(errors, expected)
            self.assertNotIn("listening on", errors)
