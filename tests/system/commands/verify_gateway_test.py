"""Runs `oncegate verify` on faulty deployments behind nginx, and again after their correction.

tests/receipts/verify_test.py covers the mistakes in a handler with receipts.
"""

import tempfile

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.programs import Nginx
from tests.harness.verify import RunsVerify

pytestmark = [pytest.mark.needs("nginx"), pytest.mark.full, pytest.mark.every_build]

REQUEST = "-H", "Authorization: Bearer alice-1", "--json", '{"amount":100}'
OTHER_CALLER = "--other-caller", "Authorization: Bearer bob-1"
REFRESHED = "--refreshed-credential", "Authorization: Bearer alice-2"
ORDER_KEY = "--key-template", "order-{random}"
NEW_TOKEN = 'proxy_set_header X-Badge $member; proxy_set_header Authorization "Bearer $request_id";'
# Oncegate does not recognize the name X-Badge, so it takes the gateway's token for the only credential.
SHARED_TOKEN = 'proxy_set_header X-Badge $member; proxy_set_header Authorization "Bearer gateway-0123456789";'
DROP_KEY = 'proxy_set_header Idempotency-Key "";'
# "Authenticate at a gateway" in deploy/docs/how-to/policies.md recommends these settings.
GATEWAY_POLICY = {"scope": ["header:X-Badge"], "credentials": {"ignore": ["header:Authorization"]}}


class GatewayCase(RunsVerify, SystemCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream()

    def settings(self, **policy):
        config = self.config(self.app)
        config["routes"][0]["idempotency"] = {"preset": "lenient", **policy}
        return config

    def gateway(self, first, second=None, directives="", weight=1):
        """Starts nginx. The second request goes to `second`, or the third if `first` has the weight 3."""
        nginx = Nginx(tempfile.mkdtemp(dir=self.directory), f"""
            map $http_authorization $member {{ ~alice 17; ~bob 18; }}
            upstream pool {{
                server 127.0.0.1:{first.port} weight={weight};
                server 127.0.0.1:{(second or first).port};
            }}
            server {{
                listen 127.0.0.1:{{port}};
                location / {{
                    proxy_pass http://pool;
                    proxy_http_version 1.1;
                    add_header X-Request-Id $request_id;
                    {directives}
                }}
            }}""")
        self.addCleanup(nginx.stop)
        return nginx

    def verify_through(self, gateway, *options, executions):
        """Runs the command, and asserts that the service receives `executions` requests."""
        before = self.app.hits()
        result = self.verify(gateway, *REQUEST, *options)
        self.assertEqual(self.app.hits() - before, executions, result)
        return result


class SeparateStores(OnPostgres, GatewayCase):
    def replica(self, store=None):
        return self.proxy({**self.settings(), "store": store or self.store_config()})

    def assert_share_records(self, *replicas):
        self.assert_passes(self.verify_through(self.gateway(*replicas), executions=1))
        self.assertEqual([entry["outcome"] for entry in replicas[1].access_log(5)], ["replayed"] * 5)

    def test_replicas_have_different_schemas(self):
        self.require_own_server()
        first, second = self.replica(), self.replica({**self.store_config(), "schema": "other"})
        self.assert_fails(self.verify_through(self.gateway(first, second, weight=3), *OTHER_CALLER, executions=2),
                          "Retry 2 of 10 was not a replay, so it probably executed again.",
                          "Retry 1 was replayed. Check that all instances use the same store and schema.")
        self.assert_share_records(first, self.replica())

    def test_each_replica_has_its_own_sqlite_file(self):
        replicas = [self.replica({"url": f"sqlite:{self.directory}/{name}.db", "timeout": "10s"}) for name in "ab"]
        self.assert_fails(self.verify_through(self.gateway(*replicas), *OTHER_CALLER, executions=2),
                          "Retry 1 of 10 was not a replay", "same store", "SQLite")
        self.assert_share_records(self.replica(), self.replica())


class FaultyGateway(GatewayCase):
    def test_drops_an_optional_key(self):
        proxy = self.proxy(self.settings())
        self.assert_fails(self.verify_through(self.gateway(proxy, directives=DROP_KEY), executions=2),
                          "Retry 1 of 10 was not a replay", "gateway forwards the key")
        self.assert_passes(self.verify_through(self.gateway(proxy), executions=1))

    def test_drops_a_required_key(self):
        proxy = self.proxy(self.settings(key={"required": True}))
        self.assert_fails(self.verify_through(self.gateway(proxy, directives=DROP_KEY), executions=0),
                          "The first request", "gateway forwards the key")
        self.assert_passes(self.verify_through(self.gateway(proxy), executions=1))

    def test_sends_some_requests_around_oncegate(self):
        proxy = self.proxy(self.settings())
        for retry, gateway in ((1, self.gateway(self.app, proxy)), (2, self.gateway(proxy, self.app, weight=3))):
            self.assert_fails(self.verify_through(gateway, executions=2),
                              f"Retry {retry} of 10 was not a replay", "directly to the service")
        self.assert_passes(self.verify_through(self.gateway(proxy), executions=1))

    def assert_corrected_by_gateway_policy(self, proxy, gateway):
        proxy.reload_abandoning_keys(self.settings(**GATEWAY_POLICY))
        for key, executions in (((), 3), (ORDER_KEY, 2)):
            self.assert_passes(self.verify_through(gateway, *key, *REFRESHED, *OTHER_CALLER, executions=executions),
                               "refreshed credential receives the replay", "other caller receives no replay")
            self.assertEqual([request.get("X-Badge") for request in self.app.requests[-2:]], ["17", "18"])

    def test_issues_a_new_token_for_each_request(self):
        proxy = self.proxy(self.settings())
        gateway = self.gateway(proxy, directives=NEW_TOKEN)
        for key in ((), ORDER_KEY):
            self.assert_fails(self.verify_through(gateway, *key, executions=1), "Retry 1 of 10 received 409",
                              "new token for each request", "credentials.ignore", "Callers")
        self.assert_corrected_by_gateway_policy(proxy, gateway)

    def test_derives_its_token_from_the_time_in_seconds(self):
        gateway = self.gateway(self.proxy(self.settings()), directives=NEW_TOKEN.replace("request_id", "time_iso8601"))
        self.assert_fails(self.verify_through(gateway, *ORDER_KEY, executions=1), "received 409", "token")

    def test_identifies_users_only_by_its_own_header(self):
        proxy = self.proxy(self.settings())
        gateway = self.gateway(proxy, directives=SHARED_TOKEN)
        self.assert_fails(self.verify_through(gateway, *OTHER_CALLER, executions=1),
                          "other caller received the replay", "header to the route's scope")
        self.assert_passes(self.verify_through(gateway, *ORDER_KEY, *OTHER_CALLER, executions=1), "Notice", "UUID")
        self.assert_corrected_by_gateway_policy(proxy, gateway)
