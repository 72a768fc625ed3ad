"""Tests routes that share their records because they have the default scope."""

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.http import response_bytes
from tests.harness.load import unique_response
from tests.harness.proxy_command import ProxyCommand, ProxyCommandCase
from tests.harness.upstream import CLOSE
from tests.harness.waiting import wait_until

COMMITTED = response_bytes(201, b"{}", [("Idempotency-Receipt", "committed")])
CALLER = [("Authorization", "Bearer a")]
ROUTE_SCOPE = ["route", "caller?"]
COMPLETER = {"after": "1s", "attempts": 1000, "backoff": "50ms..100ms"}


def route(name, path="/**", **policy):
    return {"name": name, "match": {"path": path}, "upstream": "app", "idempotency": {"ttl": "1h", **policy}}


def pay(proxy, key, path="/payments"):
    return proxy.post(key, b"{}", path, CALLER)


class DefaultScopeCase(SystemCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream(unique_response())

    def routes(self, *routes):
        return {**self.config(self.app), "routes": list(routes)}

    def operation_ids(self):
        return [request.get("Idempotency-Operation") for request in self.app.requests]


class SharedKeys(DefaultScopeCase):
    def test_reuse_on_another_route_is_rejected(self):
        proxy = self.proxy(self.routes(route("payments", "/payments"), route("api", preset="lenient")))
        self.assertEqual([pay(proxy, "k", path).status for path in ("/payments", "/orders")], [201, 422])
        self.assertEqual(proxy.post("k", b"{}", "/orders", [("Authorization", "Bearer b")]).status, 201)

    def test_redirect_to_another_route_is_executed_once(self):
        proxy = self.proxy(self.routes(route("payments", "/payments"), route("api", preset="lenient")))
        self.app.respond_once(response_bytes(307, b"", [("Location", "/payments")]))
        responses = {path: pay(proxy, "k", path) for path in ("/old", "/payments")}
        self.assertEqual([response.status for response in responses.values()], [307, 201])
        for path, first in responses.items():
            self.assert_replay_of(first, pay(proxy, "k", path))
        self.assertEqual(self.app.hits(), 2)

    def test_lenient_and_strict_routes_derive_the_same_operation_ids(self):
        self.app.respond_with(COMMITTED)
        for each in (route("api", preset="receipts"), route("payments", "/payments", receipts=True, completer=COMPLETER)):
            self.use_new_store()
            proxy = self.proxy(self.routes(each))
            for key in ("order-1", "8e03978e-40d5-43e8-bc93-6894a57f9324"):
                proxy.post(key, b"{}", "/payments", [*CALLER, ("X-Idempotency-Key", key), ("X-Shop", "a")])
        ids = self.operation_ids()
        self.assertEqual((ids[:2], len(set(ids))), (ids[2:], 2))

    def test_operator_finds_and_erases_the_records_of_a_renamed_route(self):
        proxy = self.proxy(self.routes(route("api")))
        pay(proxy, "k")
        proxy.reload(self.routes(route("writes")))
        selection = ("--route", "writes", "--scope", "caller=Bearer a")
        self.assertIn("/payments", proxy.keys("show", *selection, "--key", "k").stdout)
        self.assertIn("/payments", proxy.keys("list", "--route", "api").stdout)
        self.assertEqual(proxy.keys("erase", *selection, "--reason", "test").returncode, 0)
        self.assertEqual(proxy.admin_request("GET", "/v1/records").json()["records"], [])

    def test_second_service_on_one_store_is_reported(self):
        orders = self.proxy(self.routes(route("orders")))
        pay(orders, "k")
        orders.stop()
        billing = self.proxy(self.routes(route("billing")))
        billing.assert_logged("needs its own store.schema")


@on_both_stores
@pytest.mark.ci_on_postgres
class MovedRequests(DefaultScopeCase):
    @pytest.mark.default
    def test_unknown_outcome_is_retried_only_if_its_record_and_its_new_route_have_receipts(self):
        for before, after in ((False, True), (True, False), (True, True)):
            self.use_new_store()
            self.app = self.upstream(COMMITTED)
            api = route("api", receipts=before)
            proxy = self.proxy(self.routes(api))
            self.app.respond_once(CLOSE)
            self.assertEqual(pay(proxy, "k").status, 502)
            proxy.reload(self.routes(route("payments", "/payments", receipts=after), api))
            self.assertEqual((pay(proxy, "k").status, self.app.hits()), (201, 2) if before and after else (409, 1))
            self.assertEqual(len(set(self.operation_ids())), 1)

    def test_stored_request_is_delivered_after_its_route_is_split(self):
        api = route("api", receipts=True, completer=COMPLETER)
        proxy = self.proxy(self.routes(api))
        self.app.respond_with(CLOSE)
        self.assertEqual(pay(proxy, "k").status, 502)
        proxy.reload(self.routes({**api, "name": "writes"}), expect="failure")
        proxy.assert_logged("set id: api")
        proxy.reload(self.routes(route("payments", "/payments"), api))
        self.app.respond_with(COMMITTED)
        wait_until(lambda: proxy.admin_request("GET", "/v1/records?state=completed").json()["records"],
                   "the request is delivered")
        self.assertEqual(pay(proxy, "k").get("Idempotent-Replayed"), "true")
        self.assertEqual(len(set(self.operation_ids())), 1)

    def test_scope_change_after_renames_is_refused_for_the_current_name(self):
        proxy = self.proxy(self.routes(route("first")))
        response = pay(proxy, "k")
        for name in ("second", "third"):
            proxy.reload(self.routes(route(name)))
        proxy.reload(self.routes(route("third", scope=["route"])), expect="failure")
        self.assertEqual([entry.split("@")[0] for entry in proxy.requested_acknowledgment()], ["third"])
        self.assert_replay_of(response, pay(proxy, "k"))


class CheckedChanges(DefaultScopeCase):
    def start(self, *routes):
        proxy = self.proxy(self.routes(*routes))
        self.first = pay(proxy, "k")
        return proxy

    def check(self, *routes, status=0):
        result = self.run_with_config("check", self.routes(*routes))
        self.assertEqual(result.returncode, status, result)
        return result.stderr

    def test_routes_that_only_a_host_or_header_selects_need_a_scope(self):
        for first, second, setting in (({"host": "billing"}, {"path": "/**"}, "host"),
                                       ({"headers": {"X-Mode": "test"}}, {"headers": {"X-Mode": "live"}}, "headers")):
            errors = self.check(route("a") | {"match": first}, route("b") | {"match": second}, status=1)
            self.assertIn(f"differ in match.{setting}", errors)

    def test_unprotected_method_is_reported_beside_other_changes(self):
        self.start(api := route("api", preset="lenient") | {"match": {"methods": ["POST", "PUT"]}})
        for name in ("api", "renamed"):
            self.assertIn("PUT /payments has no idempotency policy",
                          self.check(route("payments", "/payments"), api | {"name": name}))

    def test_warning_names_only_the_removed_key_sources(self):
        self.start(api := route("api", preset="lenient"))
        warning = self.check(route("payments", "/payments"), api)
        self.assertRegex(warning, "no longer has header:x-idempotency-key .* receives 400")
        self.assertNotIn("header:idempotency-key", warning)

    def test_id_with_a_stored_request_cannot_move_to_another_scope(self):
        policy = {"receipts": True, "completer": COMPLETER}
        self.app.respond_with(CLOSE)
        self.start(route("api", "/payments", **policy)).stop()
        renamed = route("v1", "/payments", **policy)
        self.check(renamed, route("api", "/v2", **policy))
        self.assertIn("set id: api", self.check(renamed, route("api", "/v2", scope=ROUTE_SCOPE, **policy), status=1))

    def test_lost_access_rule_is_reported_once_for_a_route_with_other_requests(self):
        authorize = {"url": f"http://127.0.0.1:{self.app.port}/check"}
        proxy = self.start(route("orders") | {"match": {"host": "orders"}, "authorize": authorize})
        billing = route("billing") | {"match": {"host": "billing"}}
        warning = "route 'orders' has removed or changed authorize"
        self.assertIn(warning, self.check(billing))
        self.assertNotIn(warning, self.check(billing | {"authorize": authorize}))
        proxy.reload(self.routes(billing))
        self.assertNotIn(warning, self.check(billing))

    def test_reused_name_does_not_hide_the_records_of_a_renamed_route(self):
        renamed, reused = route("v1", "/payments"), route("api", "/v2", scope=ROUTE_SCOPE)
        for first_step in ([renamed], [renamed, reused]):
            self.use_new_store()
            proxy = self.start(route("api", "/payments"))
            for step in (first_step, [renamed, reused]):
                proxy.reload(self.routes(*step))
            self.assertIn("route 'v1' has unexpired keys",
                          self.check(route("v1", "/payments", scope=ROUTE_SCOPE), reused, status=1))

    def test_route_with_a_completer_can_be_removed_once_its_requests_are_finished(self):
        self.app.respond_with(COMMITTED)
        proxy = self.start(route("payments", "/payments", receipts=True, completer=COMPLETER), route("api"))
        self.check(route("api", scope=ROUTE_SCOPE), status=1)
        proxy.reload(self.routes(route("api")))
        self.assert_replay_of(self.first, pay(proxy, "k"))

    def test_asynchronous_route_keeps_its_id_after_delivery(self):
        proxy = self.start(events := route("events", delivery="async", scope=["path"]))
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="events", result="delivered")
        self.assertIn("set id: events", self.check(events | {"name": "new"}, status=1))

    def test_refusal_advises_a_rollback_and_shows_no_scope_to_copy(self):
        self.start(route("api"))
        self.assertIn("scope (based on route and caller, not caller); restore the previous settings",
                      self.check(route("api", scope=ROUTE_SCOPE), status=1))


class FormerScope(ProxyCommandCase):
    def test_refusal_names_the_option_that_keeps_the_keys(self):
        app = self.upstream(unique_response())
        arguments = ("--to", f"http://127.0.0.1:{app.port}", "--receipts", "/payments")
        setting = 'routes[0].idempotency.scope=[route, "caller?"]'
        before = self.start(*arguments, "--set", setting)
        first = pay(before, "k")
        before.stop()
        self._proxies.append(refused := ProxyCommand(self.directory, arguments, {}))
        refused.start("alive").requested_acknowledgment()
        self.assertIn(f"--set '{setting}'", refused.stderr_text().replace('\\"', '"'))
        self.assert_problem(pay(refused, "k"), "route-changed")
        refused.stop()
        self.assert_replay_of(first, pay(self.start(*arguments, ONCEGATE_SET=setting), "k"))
        self.assertEqual(app.hits(), 1)
