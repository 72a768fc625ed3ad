"""Tests the messages about configurations that would otherwise fail silently, and the remedies that they name."""

import hmac
import pathlib
import re
import time

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.http import response_bytes
from tests.harness.ports import free_port
from tests.harness.postgres import NO_FSYNC, Postgres
from tests.harness.programs import Nginx
from tests.harness.proxy import run_command
from tests.harness.proxy_command import ProxyCommandCase
from tests.harness.upstream import CLOSE

ROUTE_SCOPE = ["route", "caller?"]
EVENTS = {"preset": "webhook", "scope": ["route"]}
BODY_ID = {"key": {"from": "json:/id"}}
SECRET = b"0123456789abcdef0123456789abcdef"
WRITES = {"methods": ["POST", "PUT", "PATCH", "DELETE"], "path": "/**"}
CANARY = {"methods": ["POST"], "path": "/hook", "headers": {"X-Canary": "on"}}


def route(name, policy, path=None, **settings):
    return {"name": name, "match": {"methods": ["POST"], "path": path or f"/{name}"}, "upstream": "app",
            "idempotency": policy, **settings}


def send(proxy, path, body=b'{"id":"17"}'):
    return proxy.request("POST", path, [("Content-Type", "application/json")], body)


class WarningCase(SystemCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream(response_bytes(201))
        self.signed_at = int(time.time())  # On a route without `signature`, a new signature is another credential.

    def send_signed(self, proxy, method="POST"):
        """Sends an event with Stripe's signature, and with every key and scope value that these tests use."""
        body = b'{"id":"17"}'
        signature = hmac.new(SECRET, b"%d.%s" % (self.signed_at, body), "sha256").hexdigest()
        fields = {"Content-Type": "application/json", "Stripe-Signature": f"t={self.signed_at},v1={signature}",
                  "Idempotency-Key": "k", "webhook-id": "w", "Authorization": "a", "Cookie": "session=1",
                  "X-Canary": "on"}
        return proxy.request(method, "/hook", fields.items(), body)

    def with_routes(self, *routes, **store):
        return {**self.config(self.app, store=store), "routes": routes}

    def signed_route(self, policy, **settings):
        secret = pathlib.Path(self.directory, "secret")
        secret.write_bytes(SECRET)
        return route("hook", policy, signature={"scheme": "stripe", "secret_file": str(secret)}, **settings)

    def start_with_warning(self, config, pattern):
        """Asserts that `check` and the startup each give the warning once, and returns the proxy."""
        result = self.run_with_config("check", config)
        self.assertEqual(result.returncode, 0, result)
        proxy = self.proxy(config)
        for output in (result.stderr, proxy.assert_log_matches(f"warn.*{pattern}")):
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
        warning = "without an event ID"
        self.assertIn(proxy.assert_logged(warning).count(warning), range(1, 15))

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
                    pattern = f"17.*random keys, such as UUIDs, need no change.*add {scope[0]}"
                    proxy = self.proxy(config) if status == 201 else self.start_with_warning(config, pattern)
                    self.assertEqual([send(proxy, path).status for path in ("/orders", "/refunds")], [201, status])

    def test_one_route_with_ids_beside_routes_with_key_headers_is_not_reported(self):
        self.assert_no_warning(self.with_routes(route("orders", BODY_ID), route("api", {}, "/**")))

    def test_two_spellings_of_one_endpoint_may_share_their_ids(self):
        self.assert_no_warning(self.with_routes(route("orders", BODY_ID), route("slash", BODY_ID, "/orders/")))

    def test_remedy_ends_the_warning(self):
        ask = {"unknown_outcome": "ask", "ask": {"get": "/pay/{key}"}}
        authorize = {"url": "http://127.0.0.1:1/", "forward": ["X-User"]}
        record = {"free_statuses": ["remove 502", "remove 504"], "unknown_statuses": [502, 504]}
        for pattern, config, remedy in (
                ("use preset: webhook", self.with_routes(self.signed_route({"preset": "default"})), EVENTS),
                ("set ask.post", self.config(self.app, ask), {"ask": ask["ask"] | {"post": "/pay"}}),
                ("502 or 504 releases", self.config(self.app, {"record": {"free_statuses": ["add 502"]}}),
                 {"record": record}),
                ("remove caller", self.with_routes(route("a", {"scope": ["caller", "auth:X-User"]}, authorize=authorize)),
                 {"scope": ["auth:X-User"]})):
            with self.subTest(pattern):
                self.assertIn(pattern, self.run_with_config("check", config).stderr)
                config["routes"][0]["idempotency"] |= remedy
                self.assert_no_warning(config)

    def test_schema_of_an_sqlite_store_is_reported(self):
        self.start_with_warning(self.config(self.app, store={"schema": "shop"}), "the store is SQLite.*migrate --from")

    def test_cleartext_http2_is_advised_only_for_an_upstream_that_accepts_it(self):
        self.start_with_warning(self.config(self.app, upstreams={"app": {"protocol": "auto"}}),
                                "use protocol: http1, or http2 if")

    def test_startup_logs_the_other_warnings_of_check(self):
        self.start_with_warning(self.config(self.app, {"store_down": "pass"}), "store_down: pass")


class SharedServers(WarningCase):
    def test_only_loopback_hosts_are_the_same_server_as_localhost(self):
        """The route for /pay.json bypasses the policy only if it reaches the server of /pay."""
        config = self.with_routes(route("pay", {"scope": ROUTE_SCOPE}),
                                  {"name": "other", "match": {"path": "/pay.json"}, "upstream": "other"})
        for host, is_loopback in {"127.0.0.2": True, "127.1": True, "[::1]": True,
                                  "127.example.com": False, "127.0.0.1.example.com": False}.items():
            config["upstreams"] = {"app": {"servers": ["http://localhost:1"]},
                                   "other": {"servers": [f"http://{host}:1"]}}
            result = self.run_with_config("check", config)
            self.assertEqual((result.returncode, "route 'other' skips" in result.stderr), (0, is_loopback), host)


class Remedies(WarningCase):
    """Each test follows a remedy on a running proxy that has a key."""

    def follow(self, pattern, before, after, abandons=False):
        """Replaces the routes `before` with `after`. Returns the proxy and whether a retry is still replayed."""
        self.use_new_store()
        if abandons:
            pattern += ".*requires store.abandon_keys, and their retries can execute again"
        proxy = self.start_with_warning(self.with_routes(*before), pattern)
        self.assertEqual(self.send_signed(proxy).status, 201)
        (proxy.reload_abandoning_keys if abandons else proxy.reload)(self.with_routes(*after))
        self.assert_no_warning(self.with_routes(*after))
        retry = self.send_signed(proxy)
        self.assertEqual(retry.status, 201)
        return proxy, retry.replayed

    @pytest.mark.full
    def test_remedy_that_abandons_keys_says_so(self):
        def hook(*scope, policy=None, **settings):
            return route("hook", (policy or {}) | {"scope": scope}, **settings)

        def canary(*scope, **settings):
            return route("canary", {"scope": scope}, match=CANARY, **settings)

        authorizer = self.upstream(response_bytes(200, fields=[("X-User", "alice")]))
        auth = {"authorize": {"url": f"http://127.0.0.1:{authorizer.port}/", "forward": ["X-User"]}}
        events = {"policy": EVENTS | BODY_ID | {"fingerprint": {"include": ["query", "body"]}}}
        hosts = {"match": {"host": "*.example.com", "path": "/hook"}}
        unprotected = {"name": "other", "match": {"path": "/Hook"}, "upstream": "app"}
        api, other = route("api", {"scope": ["route"]}, "/**"), route("other", EVENTS | BODY_ID)
        only_auth = {"name": "hook", "match": {"path": "/hook"}, "upstream": "app", **auth}
        by_header = ("caller", "header:X-Canary?")
        for pattern, before, after in (
                ("remove caller", [hook("caller", "auth:X-User", **auth)], [hook("auth:X-User", **auth)]),
                ("or caller", [hook("header:Authorization")], [hook("caller")]),
                ("or cookie:NAME", [hook("header:Cookie")], [hook("cookie:session")]),
                ("add host to", [hook("route", **events, **hosts)], [hook("route", "host", **events, **hosts)]),
                ("add host and path", [hook("route", **events, path="/**")],
                 [hook("route", "host", "path", **events, path="/**")]),
                ("each literal path", [self.signed_route(EVENTS, path="/**", id="all")], [self.signed_route(EVENTS)]),
                ("its own id", [other, hook("route", **events, id="other")], [other, hook("route", **events)]),
                ("add method and path", [hook("caller", policy=BODY_ID, path="/**")],
                 [hook("caller", "method", "path", policy=BODY_ID, path="/**")]),
                ("the same id, scope", [canary("route"), hook("route")], [canary("route", id="hook"), hook("route")]),
                ("add header:NAME", [canary("caller"), hook("caller")],
                 [canary(*by_header, id="hook"), hook(*by_header)]),
                ("match.exact: path", [hook("path"), unprotected],
                 [hook("path", match={"path": "/hook", "exact": "path"}), unprotected]),
                ("change their order.*such as the idempotency policy", [api, only_auth],
                 [only_auth | {"idempotency": {"scope": ["route"]}}, api])):
            with self.subTest(pattern):
                proxy, replayed = self.follow(pattern, before, after, abandons=True)
                # Two of the changes keep the record ID of this particular request.
                self.assertEqual(replayed, pattern in ("or caller", "match.exact: path"))
                self.assertTrue(self.send_signed(proxy).replayed)

    def test_trusting_a_unix_socket_abandons_keys(self):
        server = {"listeners": [{"bind": f"unix:{self.directory}/socket"}]}
        proxy = self.proxy(self.config(self.app, {"scope": ["client_ip"]}, server=server))
        proxy.assert_log_matches("add unix.*requires store.abandon_keys")
        proxy.post("k")
        server["trusted_proxies"] = ["unix"]
        proxy.reload_abandoning_keys(self.config(self.app, {"scope": ["client_ip"]}, server=server))
        proxy.assert_logged("add unix", count=1)

    def test_remedy_for_a_signed_route_keeps_the_keys_unless_it_says_otherwise(self):
        optional = EVENTS | {"key": {"from": "header:webhook-id", "required": False}}
        required = EVENTS | {"key": {"from": "header:webhook-id", "required": True}}
        for pattern, before, after, abandons in (
                (r"preset: webhook with scope: \S+caller\?", {"preset": "default"},
                 {"preset": "webhook", "scope": ["caller?"]}, False),
                ("use preset: webhook", EVENTS | {"preset": "lenient"}, EVENTS, True),
                ("key.required: true if the sender always sends", optional, required, False),
                ("a signed event ID", optional, EVENTS | BODY_ID, True),
                ("json:/id", EVENTS | {"key": {"from": "signed_content"}}, EVENTS | BODY_ID, True)):
            with self.subTest(pattern):
                _, replayed = self.follow(pattern, [self.signed_route(before)], [self.signed_route(after)], abandons)
                self.assertEqual(replayed, not abandons)

    def test_sender_that_uses_webhook_id_keeps_its_keys(self):
        _, replayed = self.follow("header:webhook-id if your sender sends it", [route("hook", EVENTS)],
                                  [route("hook", EVENTS | {"key": {"from": "header:webhook-id"}})])
        self.assertTrue(replayed)

    def test_signature_for_other_methods_keeps_the_keys_and_the_endpoint_verification(self):
        hook, api = self.signed_route(EVENTS), route("api", {"preset": "lenient"}, match={"path": "/**"})
        proxy = self.start_with_warning(self.with_routes(hook, api),
                                        "skips the signature check.*add a copy.*unsigned GET")
        event, payment = self.send_signed(proxy), proxy.post("k")
        self.assertEqual(proxy.request("PUT", "/hook", body=b"{}").status, 201)
        copy = {"name": "copy", "match": {"path": "/hook"}, "upstream": "app", "signature": hook["signature"]}
        verification = {"name": "verification", "match": {"methods": ["GET"], "path": "/hook"}, "upstream": "app"}
        self.assert_no_warning(config := self.with_routes(verification, hook, copy, api))
        proxy.reload(config)
        self.assertEqual(proxy.request("PUT", "/hook", body=b"{}").status, 401)
        self.assertEqual(proxy.request("GET", "/hook").status, 201)
        self.assert_replay_of(event, self.send_signed(proxy))
        self.assert_replay_of(payment, proxy.post("k"))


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

        self.start_with_warning(config_for(self.postgres), "no synchronous standby.* only if .*separate database")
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

    def test_put_is_not_reported_as_unprotected_if_a_new_signature_rejects_it(self):
        api = route("api", {"preset": "lenient"}, match=WRITES)
        hook = self.signed_route(EVENTS, match={"path": "/hook"})
        proxy = self.proxy(self.with_routes(api))
        proxy.post("k")
        unsigned = route("hook", EVENTS | BODY_ID, match={"path": "/hook"})
        self.assertIn("PUT /hook has no idempotency policy", self.refusal(unsigned, api))
        self.assertNotIn("has no idempotency policy", self.refusal(hook, api))
        proxy.reload_abandoning_keys(self.with_routes(hook, api))
        self.assertEqual(proxy.request("PUT", "/hook", [("Idempotency-Key", "k")], b"{}").status, 401)

    def test_put_that_was_already_signed_is_reported_if_it_loses_its_policy(self):
        signed = self.signed_route(EVENTS, match=WRITES) | {"name": "all"}
        self.send_signed(self.proxy(self.with_routes(signed)), "PUT")
        self.assertIn("PUT /hook has no idempotency policy",
                      self.refusal(self.signed_route(EVENTS, match={"path": "/hook"}), signed))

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
        responses = [proxy.post("k", caller.encode(), fields=[("Authorization", caller)]) for caller in "aab"]
        self.assertEqual([(each.status, each.replayed) for each in responses], [(201, False), (201, True), (201, False)])
