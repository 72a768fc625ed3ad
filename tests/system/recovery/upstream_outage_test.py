"""Tests how the proxy reports a gateway's 502 or 504, and when failed health checks make it refuse new keys.

tests/differential/outage_test.py counts the blocked keys behind a real nginx."""

import uuid

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

GATEWAY_FILE = "deploy/gateways/behind/nginx.conf"
BAD_GATEWAY = response_bytes(502)
CREATED = response_bytes(201, b"{}", [("Idempotency-Receipt", "committed")])
NO_RESPONSE = b""
FAILED_CHECKS = 3  # The manual gives this number of consecutive checks.


class GatewayErrors(SystemCase):
    def assert_outcome(self, proxy, status, outcome):
        """Checks the only request in the access log and in the console's request list."""
        listed = wait_until(lambda: proxy.admin_request("GET", "/v1/requests").json()["requests"], "a listed request")
        self.assertEqual([(entry["status"], entry["outcome"]) for entry in proxy.access_log(1) + listed],
                         [(status, outcome)] * 2)

    def test_first_blocked_key_is_reported(self):
        for status, body in ((502, b""), (504, b""), (502, bytes(300_000))):  # The large response is streamed.
            with self.subTest(status=status, size=len(body)):
                _, proxy = self.setup_pair(response_bytes(status, body))
                self.assertEqual(proxy.post("k").summary(), (status, None))
                self.assert_outcome(proxy, status, "outcome_unknown")
                warning, = (line for line in proxy.assert_logged(GATEWAY_FILE).splitlines() if GATEWAY_FILE in line)
                self.assertIn("warn", warning.lower())
                self.assertIn(proxy.access_log(1)[0]["key_hash"], warning)
                self.assert_problem(proxy.post("k"), "outcome-unknown")

    def test_error_that_blocks_no_key_is_not_reported(self):
        no_attempt = [("Proxy-Status", "nginx; error=destination_unavailable; attempts=0")]
        for status, fields, policy in ((502, no_attempt, {}), (500, [], {}), (502, [], {"unknown_outcome": "retry"}),
                                       (502, [], {"receipts": True})):
            with self.subTest(status=status, fields=fields, policy=policy):
                _, proxy = self.setup_pair(response_bytes(status, b"", fields), policy=policy)
                proxy.post("k")
                self.assert_outcome(proxy, status, "forwarded")
                self.assertNotIn(GATEWAY_FILE, proxy.stderr_text())


class HealthCase(SystemCase):
    def server(self, health):
        """Starts an upstream that sends its attribute `health` to a health check, and 201 to other requests."""
        server = self.upstream(lambda request: server.health if request.target == "/health" else CREATED)
        server.health = health
        return server

    def checked_config(self, *servers, interval="1s", **sections):
        """The interval is also the timeout. A check that times out on a busy machine would end the refusals."""
        self.use_new_store()
        upstream = {"servers": [f"http://127.0.0.1:{server.port}" for server in servers],
                    "health": {"path": "/health", "interval": interval}}
        return self.config(servers[0], upstreams={"app": upstream}, **sections)

    def wait_for_checks(self, *servers, count=FAILED_CHECKS):
        """Waits until the proxy has evaluated `count` more checks of each server, which the next check shows."""
        def checks(server):
            return sum(request.target == "/health" for request in server.requests)

        targets = [(server, checks(server) + count + 1) for server in servers]
        wait_until(lambda: all(checks(server) >= target for server, target in targets), "more health checks")

    def assert_refused(self, proxy, key):
        response = proxy.post(key)
        self.assert_problem(response, "upstream-unreachable", 503)
        self.assertRegex(response.get("Retry-After") or "", r"^[1-9][0-9]*$")


class FailedChecks(HealthCase):
    def test_new_key_is_refused_if_every_check_returns_a_gateway_error(self):
        """A single server that counted as reachable would prevent the refusal."""
        servers = [self.server(health) for health in (BAD_GATEWAY, response_bytes(504))]
        proxy = self.proxy(self.checked_config(*servers))
        self.wait_for_checks(*servers)
        self.assert_refused(proxy, "k")
        self.assertEqual(sum(server.hits("k") for server in servers), 0)
        proxy.assert_logged("refusing new keys")

    def test_key_stays_unused_without_a_refusal_if_nothing_listens(self):
        server = self.upstream()
        server.stop()
        proxy = self.proxy(self.checked_config(server, interval="20ms"))
        wait_until(lambda: proxy.metric("oncegate_upstream_server_up") == 0, "the server is unhealthy")
        self.assert_problem(proxy.post("k"), "upstream-unreachable", 502)
        self.assertEqual(proxy.admin_request("GET", "/v1/records").json()["records"], [])

    @pytest.mark.ci
    def test_any_other_status_on_one_server_refuses_nothing(self):
        """The last two responses fail the check because of their bodies, which are too large or incomplete."""
        responses = [*map(response_bytes, (200, 404, 500, 503)), response_bytes(404, bytes(100_000)),
                     response_bytes(200, b"ok")[:-1]]
        pairs = [(self.server(BAD_GATEWAY), self.server(response)) for response in responses]
        proxies = [self.proxy(self.checked_config(*pair)) for pair in pairs]
        self.wait_for_checks(*(server for pair in pairs for server in pair))
        self.assertEqual([proxy.post("k").status for proxy in proxies], [201] * len(responses))

    def test_slow_health_endpoint_refuses_nothing_on_an_idle_service(self):
        server = self.server(NO_RESPONSE)
        proxy = self.proxy(self.checked_config(server, interval="50ms"))
        self.wait_for_checks(server)
        self.assertEqual(proxy.post("k").status, 201)

    def test_refusals_end_with_one_timeout_but_not_with_responses_to_other_requests(self):
        """A gateway can serve files while its service is down."""
        server = self.server(BAD_GATEWAY)
        proxy = self.proxy(self.checked_config(server))
        for _ in range(FAILED_CHECKS + 1):
            self.assertEqual(proxy.request("GET", "/file").status, 201)
            self.wait_for_checks(server, count=0)
        self.assert_refused(proxy, "k")
        server.health = NO_RESPONSE
        self.wait_for_checks(server, count=1)
        self.assertEqual(proxy.post("k").status, 201)

    def test_nothing_is_refused_without_a_health_check(self):
        """The failures eject both servers."""
        servers = self.upstream(CLOSE), self.upstream(CLOSE)
        config = self.checked_config(*servers)
        del config["upstreams"]["app"]["health"]
        proxy = self.proxy(config)
        self.assertEqual({proxy.post(f"k{number}").summary() for number in range(20)}, {(502, "upstream-failed")})
        self.assertEqual(sum(server.hits() for server in servers), 20)

    def test_requests_that_cannot_block_a_key_are_forwarded(self):
        server = self.server(BAD_GATEWAY)
        config = self.checked_config(server)
        pay = config["routes"][0]
        policies = {"async": {"delivery": "async", "unknown_outcome": "retry"}, "retry": {"unknown_outcome": "retry"},
                    "receipts": {"receipts": True}, "optional": {"key": {"required": False}}}
        config["routes"][:0] = [{**pay, "name": name, "match": {"methods": ["POST"], "path": f"/{name}"},
                                 "idempotency": pay["idempotency"] | policy} for name, policy in policies.items()]
        proxy = self.proxy(config)
        self.wait_for_checks(server)
        self.assert_refused(proxy, "k")
        for name, status in (("async", 202), ("retry", 201), ("receipts", 201)):
            self.assertEqual(proxy.post(name, target=f"/{name}").status, status, name)
        wait_until(lambda: server.hits("async"), "the stored request is delivered")
        for target in ("/optional", "/unprotected"):
            self.assertEqual(proxy.request("POST", target, body=b"{}").status, 201, target)

    @pytest.mark.ci
    def test_refusals_continue_after_a_reload_and_end_with_the_outage(self):
        server = self.server(BAD_GATEWAY)
        config = self.checked_config(server)
        proxy = self.proxy(config)
        self.wait_for_checks(server)
        config["routes"][1]["name"] = "renamed"
        proxy.reload(config)
        self.assert_refused(proxy, "k")
        self.wait_for_checks(server, count=1)
        self.assert_refused(proxy, "k")
        server.health = response_bytes(404)
        wait_until(lambda: proxy.post("k").status == 201, "the refusals end")

    def test_reload_without_the_check_ends_the_refusals(self):
        server = self.server(BAD_GATEWAY)
        config = self.checked_config(server)
        proxy = self.proxy(config)
        self.wait_for_checks(server)
        self.assert_refused(proxy, "k")
        del config["upstreams"]["app"]["health"]
        proxy.reload(config)
        self.assertEqual(proxy.post("k").status, 201)


@on_both_stores
@pytest.mark.ci
class RecordsDuringAnOutage(HealthCase):
    def test_refused_key_is_unused_and_executes_after_recovery(self):
        server, key = self.server(BAD_GATEWAY), str(uuid.uuid4())
        proxy = self.proxy(self.checked_config(server))
        self.wait_for_checks(server)
        self.assert_refused(proxy, key)
        self.assertEqual(proxy.admin_request("GET", "/v1/records").json()["records"], [])
        server.health = response_bytes(200)
        # A record of the refused request would cause 422 for another body.
        first = wait_until(lambda: (response := proxy.post(key, b"{}")).status != 503 and response, "the refusals end")
        self.assertEqual((first.status, first.replayed, server.hits(key)), (201, False, 1))

    def test_retries_of_existing_records_are_not_refused(self):
        for cache in ({"max_age": "30s"}, {"size": "0"}):
            server, gate = self.server(BAD_GATEWAY), Gate()
            config = self.checked_config(server, store={"cache": cache})
            proxy = self.proxy(self.config(server, store={"cache": cache}))
            completed = proxy.post("completed")
            server.respond_once(BAD_GATEWAY)
            proxy.post("unknown")
            server.respond_once(gate, CREATED)
            with self.subTest(cache), proxy.connect() as running:
                running.send(request_bytes("POST", "/pay", keyed("running"), b"{}"))
                server.wait_for(3)
                proxy.reload(config)
                self.wait_for_checks(server)
                self.assert_refused(proxy, "new")
                self.assert_replay_of(completed, proxy.post("completed"))
                self.assert_problem(proxy.post("completed", b"{}"), "key-reused")
                self.assert_problem(proxy.post("unknown"), "outcome-unknown")
                self.assert_problem(proxy.post("running", b"{}"), "in-flight")
                gate.set()
                self.assert_replay_of(running.receive(), proxy.post("running", b"{}"))
