"""Tests that Caddy and Traefik behind the proxy do not resend a request, and the gateway errors that block a key."""

import itertools

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import Connection
from tests.harness.http import response_bytes
from tests.harness.paths import ROOT
from tests.harness.ports import free_port
from tests.harness.programs import Caddy, Traefik
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

KEY_HEADERS = ("Idempotency-Key", "X-Idempotency-Key")
NO_ATTEMPT = ("Proxy-Status", "inner; error=connection_refused; attempts=0")
HEROKU_PAGE = ('<!DOCTYPE html><html><head><title>{}</title></head><body>'
               '<iframe src="https://www.herokucdn.com/error-pages/{}.html"></iframe></body></html>')


class GoGateway:
    """The application runs the steps in `self.steps` for the next POST, and otherwise responds with 201."""

    program = file = None

    def start(self, keeps_key=False, removed=()):
        self.port, self.steps = free_port(), []
        text = (ROOT / "deploy/gateways/behind" / self.file).read_text(encoding="ascii")
        if keeps_key:
            text = text.replace("Idempotency-Key", "Unused")
        self.start_application()
        gateway = self.program(self.directory, text.replace(":9000", ":{port}").replace(":3000", f":{self.port}"))
        self.addCleanup(gateway.stop)
        self.gateway = gateway
        config = self.config(gateway, {"key": {"from": {"any": [f"header:{name}" for name in KEY_HEADERS]}}})
        if removed:
            config["routes"][0]["headers"] = {"request": {"remove": list(removed)}}
        self.instance = self.proxy(config)
        self.wait_for_gateway(201)

    def start_application(self):
        def respond(request):
            step = self.steps.pop(0) if self.steps and request.method == "POST" else response_bytes(201)
            if step is CLOSE:
                raise ConnectionAbortedError  # The upstream closes the connection.
            return step

        self.app = self.upstream(respond, port=self.port)

    def wait_for_gateway(self, status):
        def has_status():
            with Connection(self.gateway.port) as connection:
                return connection.request("GET", "/").status == status

        wait_until(has_status, f"the gateway responds with {status}")

    def post(self, key, header=KEY_HEADERS[0]):
        return self.instance.request("POST", f"/pay/{key}", [(header, key)], b"")

    def executions(self, key):
        return sum(request.target == f"/pay/{key}" for request in self.app.requests)

    def crash_during(self, key, header=KEY_HEADERS[0]):
        """The gateway resends a request only if it has reused a connection, so another request comes first."""
        self.assertEqual(self.post(f"before-{key}").status, 201)
        self.steps.append(CLOSE)
        return self.post(key, header).status, self.executions(key)

    def assert_crash_blocks_key(self):
        for header in KEY_HEADERS:
            self.assertEqual(self.crash_during(header, header), (502, 1))
            self.assert_problem(self.post(header, header), "outcome-unknown")
        self.assertTrue(self.post(f"before-{KEY_HEADERS[0]}").replayed)

    def test_control_with_the_key_executes_twice(self):
        self.start(keeps_key=True)
        numbers = itertools.count()
        wait_until(lambda: self.crash_during(f"k{next(numbers)}") == (201, 2), "the gateway resends a request")

    def test_supplied_file_executes_once(self):
        self.start()
        self.assert_crash_blocks_key()
        self.steps.append(response_bytes(502, b"", [NO_ATTEMPT]))
        self.assertEqual([self.post("relayed").status for _ in range(2)], [502, 409])

    def test_route_that_removes_the_key_executes_once(self):
        self.start(keeps_key=True, removed=KEY_HEADERS)
        self.assert_crash_blocks_key()

    def test_stopped_application_blocks_no_key(self):
        self.start()
        self.app.stop()
        self.wait_for_gateway(self.status_without_server)
        # Traefik's 503 releases a key only if it is prompt, so a busy machine may need another key.
        keys = (f"k{number}" for number in range(10))
        key = next(key for key in keys if {self.post(key).status for _ in range(2)} == {self.status_without_server})
        self.start_application()
        self.wait_for_gateway(201)
        self.assertEqual((self.post(key).status, self.executions(key)), (201, 1))


@pytest.mark.full
@pytest.mark.needs("caddy")
class WithCaddy(GoGateway, SystemCase):
    program, file, status_without_server = Caddy, "Caddyfile", 502


@pytest.mark.full
@pytest.mark.needs("traefik")
class WithTraefik(GoGateway, SystemCase):
    program, file, status_without_server = Traefik, "traefik-routes.toml", 503


class HostedGateways(SystemCase):
    """These gateways cannot run locally, so the upstream sends their documented responses."""

    def test_heroku_error_page_blocks_the_key_and_its_maintenance_page_does_not(self):
        upstream, proxy = self.setup_pair()
        for key, title, page, status in (("crash", "Application Error", "application-error", 409),
                                         ("maintenance", "Offline for Maintenance", "maintenance-mode", 201)):
            upstream.respond_once(response_bytes(503, HEROKU_PAGE.format(title, page).encode()))
            self.assertEqual([proxy.post(key).status for _ in range(2)], [503, status])

    def test_cloudflare_errors_block_the_key_unless_the_file_frees_them(self):
        for policy, statuses in (({}, (409, 409, 409, 521)),
                                 ({"record": {"free_statuses": ["add 521", "add 524"]}}, (409, 409, 201, 201))):
            upstream, proxy = self.setup_pair(policy=policy)
            for first, retry in zip((520, 522, 524, 521), statuses):
                upstream.respond_once(response_bytes(first))
                self.assertEqual([proxy.post(f"k{first}").status for _ in range(2)], [first, retry])


class Presets(SystemCase):
    FAILURES = {"crash": (CLOSE,), "500": (response_bytes(500),), "502": (response_bytes(502),),
                "504": (response_bytes(504),), "slow-503": (lambda _: Gate().wait(0.3) or response_bytes(503),)}

    def executions(self, policy, failures):
        """Returns the names of the `failures` after which a retry executes again."""
        upstream, proxy = self.setup_pair(policy={"key": {"from": "header:Idempotency-Key"}, **policy})
        for key, steps in failures.items():
            upstream.respond_once(*steps)
            for _ in range(2):
                proxy.post(key)
        return [key for key in failures if upstream.hits(key) > 1]

    def test_only_a_refusal_releases_the_key(self):
        refusals = {"429": (response_bytes(429),), "503": (response_bytes(503, b"", [("Retry-After", "1")]),)}
        for preset in ("stripe-v1", "stripe-v2", "aws-client-token"):
            with self.subTest(preset):
                self.assertEqual(self.executions({"preset": preset}, self.FAILURES | refusals), list(refusals))

    def test_redirect_that_can_follow_a_commit_is_replayed(self):
        # Without a Location, a 307 or 308 is an ordinary free status.
        responses = {str(status): (response_bytes(status, b"", [("Location", "/pay/1")]),) for status in (301, 302, 303)}
        responses |= {str(status): (response_bytes(status),) for status in (307, 308, 400, 404)}
        for preset in ("stripe-v2", "aws-client-token"):
            with self.subTest(preset):
                self.assertEqual(self.executions({"preset": preset}, responses), ["307", "308", "400", "404"])

    def test_policy_that_tolerates_a_repetition_retries_every_failure(self):
        for policy in ({"preset": "aws-client-token", "unknown_outcome": "retry"},
                       {"preset": "stripe-v2", "completer": {"after": "30m"}}):
            with self.subTest(policy):
                self.assertEqual(self.executions(policy, self.FAILURES), list(self.FAILURES))
