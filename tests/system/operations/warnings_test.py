"""Tests the messages about configurations that would otherwise fail silently, and the remedies that they name."""

import pathlib
import re

import pytest

from harness.cases import OnPostgres, SystemCase
from harness.http import response_bytes
from harness.ports import free_port
from harness.postgres import NO_FSYNC, Postgres
from harness.programs import Nginx
from harness.proxy import run_command
from harness.proxy_command import ProxyCommandCase
from harness.upstream import CLOSE

ROUTE_SCOPE = ["route", "caller?"]
EVENTS = {"preset": "webhook", "scope": ["route"]}
BODY_ID = {"key": {"from": "json:/id"}}


def route(name, policy, path=None, **settings):
    return {"name": name, "match": {"methods": ["POST"], "path": path or f"/{name}"}, "upstream": "app",
            "idempotency": policy, **settings}


def send(proxy, path, body=b'{"id":"17"}'):
    return proxy.request("POST", path, [("Content-Type", "application/json")], body)


class WarningCase(SystemCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream(response_bytes(201))

    def with_routes(self, *routes, **store):
        return {**self.config(self.app, store=store), "routes": routes}

    def start_with_warning(self, config, pattern):
        """Asserts that `check` and the startup each give the warning once, and returns the proxy."""
        result = self.run_with_config("check", config)
        self.assertEqual(result.returncode, 0, result)
        proxy = self.proxy(config)
        for output in (result.stderr, proxy.stderr_text()):
            self.assertEqual(len(re.findall(f"warn.*{pattern}", output)), 1, output)
        return proxy

    def assert_no_warning(self, config):
        result = self.run_with_config("check", config)
        self.assertEqual((result.returncode, result.stderr), (0, ""))


class Policies(WarningCase):
    def test_unsigned_webhook_route_must_name_its_event_id(self):
        proxy = self.start_with_warning(self.with_routes(route("hook", EVENTS)), "route 'hook'.*set key.from")
        proxy.reload(config := self.with_routes(route("hook", EVENTS | BODY_ID)))
        self.assert_no_warning(config)
        self.assert_replay_of(send(proxy, "/hook"), send(proxy, "/hook"))

    def test_event_without_its_optional_id_is_forwarded_with_a_rate_limited_warning(self):
        config = self.with_routes(route("hook", {"policy": "events"}))
        config["policies"] = {"events": EVENTS | {"key": {"from": "header:webhook-id"}}}
        self.assert_no_warning(config)
        proxy = self.proxy(config)
        self.assertEqual({send(proxy, "/hook").status for _ in range(30)}, {201})
        self.assertEqual(self.app.hits(), 30)
        self.assertIn(proxy.stderr_text().count("without an event ID"), range(1, 15))

    def test_recorded_error_loses_an_event(self):
        policy = EVENTS | BODY_ID | {"record": {"free_statuses": [307, 308], "upstream_decides": True}}
        proxy = self.start_with_warning(self.with_routes(route("hook", policy)), "the event is lost")
        self.app.respond_once(response_bytes(429))
        self.assertEqual([send(proxy, "/hook").status for _ in range(2)], [429, 429])

    def test_ids_of_two_endpoints_need_separate_scopes(self):
        for paths, scope in ((("/orders", "/refunds"), ROUTE_SCOPE), (("/**",), ["method", "path", "caller?"])):
            for policy, status in ((BODY_ID, 422), (BODY_ID | {"scope": scope}, 201)):
                with self.subTest(paths=paths, policy=policy):
                    self.use_new_store()
                    config = self.with_routes(*(route(path, policy, path) for path in paths))
                    if status == 201:
                        self.assert_no_warning(config)
                    proxy = self.proxy(config) if status == 201 else self.start_with_warning(config, f"17.*add {scope[0]}")
                    self.assertEqual([send(proxy, path).status for path in ("/orders", "/refunds")], [201, status])

    def test_one_route_with_ids_beside_routes_with_key_headers_is_not_reported(self):
        self.assert_no_warning(self.with_routes(route("orders", BODY_ID), route("api", {}, "/**")))

    def test_two_spellings_of_one_endpoint_may_share_their_ids(self):
        self.assert_no_warning(self.with_routes(route("orders", BODY_ID), route("slash", BODY_ID, "/orders/")))

    def signed_route(self, policy):
        secret = pathlib.Path(self.directory, "secret")
        secret.write_text("0123456789abcdef0123456789abcdef")
        return route("hook", policy, signature={"scheme": "stripe", "secret_file": str(secret)})

    def test_signed_route_must_match_all_methods(self):
        config = self.config(self.app)
        hook = config["routes"][0] = self.signed_route(EVENTS)
        proxy = self.start_with_warning(config, "skips the signature check; remove match.methods")
        self.assertEqual(proxy.request("PUT", "/hook", body=b"{}").status, 201)
        del hook["match"]["methods"]
        self.assert_no_warning(config)
        proxy.reload(config)
        self.assertEqual(proxy.request("PUT", "/hook", body=b"{}").status, 401)

    def test_remedy_ends_the_warning(self):
        ask = {"unknown_outcome": "ask", "ask": {"get": "/pay/{key}"}}
        authorize = {"url": "http://127.0.0.1:1/", "forward": ["X-User"]}
        record = {"free_statuses": ["remove 502", "remove 504"], "unknown_statuses": [502, 504]}
        for pattern, config, remedy in (
                ("use preset: webhook", self.with_routes(self.signed_route({})), EVENTS),
                ("set ask.post", self.config(self.app, ask), {"ask": ask["ask"] | {"post": "/pay"}}),
                ("502 or 504 releases", self.config(self.app, {"preset": "aws-client-token"}), {"record": record}),
                ("remove caller", self.with_routes(route("a", {"scope": ["caller", "auth:X-User"]}, authorize=authorize)),
                 {"scope": ["auth:X-User"]})):
            with self.subTest(pattern):
                self.assertIn(pattern, self.run_with_config("check", config).stderr)
                config["routes"][0]["idempotency"] |= remedy
                self.assert_no_warning(config)

    def test_schema_of_an_sqlite_store_is_reported(self):
        self.start_with_warning(self.config(self.app, store={"schema": "shop"}), "the store is SQLite")

    def test_startup_logs_the_other_warnings_of_check(self):
        self.start_with_warning(self.config(self.app, {"store_down": "pass"}), "store_down: pass")


@pytest.mark.ci
class Store(OnPostgres, WarningCase):
    def test_schema_in_the_warning_keeps_the_records(self):
        self.require_own_server()
        proxy = self.start_with_warning(self.config(self.app, store={"schema": None}),
                                        "'schema: oncegate'.*only one service")
        first = proxy.post("k")
        proxy.reload(config := self.config(self.app, store={"schema": "oncegate"}))
        self.assert_no_warning(config)
        self.assert_replay_of(first, self.proxy(config).post("k"))

    def test_several_hosts_need_a_synchronous_standby(self):
        def config_for(server):
            url = f"postgresql://postgres@127.0.0.1:{free_port()},127.0.0.1:{server.port}/postgres"
            return self.config(self.app, store={"url": url})

        self.start_with_warning(config_for(self.postgres), "no synchronous standby")
        synchronous = Postgres([*NO_FSYNC, "synchronous_standby_names=standby"]).start()
        self.addCleanup(synchronous.remove)
        self.assert_no_warning(config_for(synchronous))


class AddedRoutes(WarningCase):
    def refusal(self, *routes):
        result = self.run_with_config("check", self.with_routes(*routes))
        self.assertEqual(result.returncode, 1, result)
        return result.stderr

    def test_webhook_route_abandons_only_the_keys_of_its_path(self):
        api, hook = route("api", {"preset": "lenient"}, "/**"), route("hook", EVENTS | BODY_ID)
        proxy = self.proxy(self.with_routes(api))
        first = proxy.post("k")
        message = self.refusal(hook, api)
        self.assertIn("api@c41be4302007", message)  # The code that version 1.0.0 prints.
        self.assertIn("only the keys that route 'api' recorded for /hook are affected", message)
        self.assertNotIn("only the keys", self.refusal(hook, route("api", {"scope": ROUTE_SCOPE}, "/**")))
        proxy.reload_abandoning_keys(self.with_routes(hook, api))
        proxy.reload(self.with_routes(hook, api))
        self.assert_replay_of(first, proxy.post("k"))

    def test_completer_on_one_path_keeps_the_keys_under_the_scope_of_the_chart(self):
        policy = {"preset": "lenient", "scope": ROUTE_SCOPE}
        completing = policy | {"unknown_outcome": "retry", "completer": {"after": "1ms"}}
        api, pay = route("api", policy, "/**"), route("pay", completing, id="api")
        proxy = self.proxy(self.with_routes(api))
        first = proxy.post("k")
        self.assertIn("set id: api to keep the keys", self.refusal(route("pay", completing), api))
        for other in (completing, completing | {"delivery": "async"}):
            self.assertIn("to keep this id and its keys", self.refusal(pay, route("refund", other, id="api"), api))
        proxy.reload(self.with_routes(pay, api))
        self.assert_replay_of(first, proxy.post("k"))
        for key, target in (("held", "/orders"), ("completed", "/pay")):
            self.app.respond_once(CLOSE)
            self.assert_problem(proxy.post(key, target=target), "upstream-failed")
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")
        self.assert_problem(proxy.post("held", target="/orders"), "outcome-unknown")
        self.assertEqual((self.app.hits("held"), self.app.hits("completed")), (1, 2))


@pytest.mark.needs("nginx")
class PlatformThatRoutesByHost(ProxyCommandCase):
    def test_option_that_the_508_names_reaches_the_service(self):
        """nginx serves the name localhost, and sends requests for other names back to the proxy."""
        platform = Nginx(self.directory, """
            server { listen 127.0.0.1:{port}; location / { proxy_pass http://127.0.0.1:$http_x_proxy_port; } }
            server { listen 127.0.0.1:{port}; server_name localhost; return 201 $request_id; }""")
        self.addCleanup(platform.stop)
        url = f"http://localhost:{platform.port}"
        proxy = self.start("--to", url)
        response = proxy.request("GET", "/", [("X-Proxy-Port", str(proxy.port))])
        self.assertEqual(response.status, 508)
        option, = re.findall(r"--[a-z-]+", response.json()["detail"])
        self.assertRegex(run_command("proxy", "--help").stdout, f"(?s){option}.*508")
        proxy.stop()
        proxy = self.start("--to", url, option)
        self.assertEqual(proxy.request("GET", "/").status, 201)
        responses = [proxy.post("k", fields=[("Authorization", caller)]) for caller in "aab"]
        self.assertEqual([(each.status, each.replayed) for each in responses], [(201, False), (201, True), (201, False)])
