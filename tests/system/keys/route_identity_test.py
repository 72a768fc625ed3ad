"""Tests which configuration changes are refused because they separate retries from their records."""

import collections
import concurrent.futures
import contextlib
import re
import threading

import pytest

from tests.harness.cases import OnPostgres, SystemCase, merge_config, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import response_bytes
from tests.harness.load import PAUSE_SECONDS, unique_response
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.early

NEW_SCOPE = {"idempotency": {"scope": ["route", "method"]}}
WITH_PUT = {"match": {"methods": ["POST", "PATCH", "PUT"]}}
EXTRA_HEADER = {"idempotency": {"key": {"syntax": "any", "from": {"any": ["header:Idempotency-Key", "header:X-Key"]}}}}
ORDERS = {"name": "orders", "match": {"path": "/orders"}}
ALL = {"name": "all", "match": {"path": "/**"}}
ASYNC = {"delivery": "async", "unknown_outcome": "retry",
         "completer": {"after": "1s", "attempts": 1000, "backoff": "1ms..20ms"},
         "lease": "10s"}  # If an instance stops during a dequeue, the request is due again after one lease.
WARNING = "route 'pay' has changed"


def with_routes(config, *changes, abandon=()):
    """Replaces the keyed route of `config` with one modified copy for each of `changes`."""
    pay, rest = config["routes"]
    return {**config, "store": {**config["store"], "abandon_keys": abandon},
            "routes": [*(merge_config(pay, change) for change in changes), rest]}


def readiness(proxy):
    return " ".join(proxy.admin("/readyz").json()["reasons"])


def wait_until_ready(proxy):
    wait_until(lambda: proxy.admin("/readyz").status == 200, f"{proxy.name} is ready")


class IdentityCase(SystemCase):
    def start(self, policy=None):
        self.app, proxy = self.setup_pair(unique_response(), policy=policy)
        return proxy, self.config(self.app, policy)

    def start_refused(self, config, reason, ready=False):
        proxy = self.proxy(config, until="alive")
        self.assert_refused(proxy, reason, ready)
        return proxy

    def assert_refused(self, proxy, reason, ready=False):
        self.assert_metric(proxy, 1, "oncegate_route_conflicts")
        proxy.assert_logged("store.abandon_keys")
        wait_until(lambda: not readiness(proxy).startswith("store:"), f"{proxy.name} is connected")
        self.assertEqual(proxy.admin("/readyz").status, 200 if ready else 503)
        proxy.assert_logged(reason)

    def assert_refuses_only_keys(self, proxy, problem="route-changed"):
        """The route's key must be optional."""
        before = self.app.hits()
        self.assert_problem(proxy.post("k"), problem)
        self.assertEqual(self.app.hits(), before)
        for method, target in (("POST", "/pay"), ("GET", "/pay"), ("POST", "/other")):
            self.assertEqual(proxy.request(method, target, body=b"{}").status, 201, (method, target))


@on_both_stores
@pytest.mark.ci_on_postgres
class Changes(IdentityCase):
    @pytest.mark.default
    def test_change_of_id_scope_or_key_normalization_is_refused(self):
        proxy, config = self.start()
        first = proxy.post("k")
        for count, changes in enumerate(([{"name": "new"}], [{"id": "new"}], [NEW_SCOPE],
                                         [{"name": "part", "match": {"path": "/pay/{id}/refunds"}}, {}],
                                         [{"match": {"path": "/v2/pay"}}, {"name": "pay-v1"}],
                                         [{"idempotency": {"key": {"ignore_uuid_case": True}}}]), 1):
            proxy.reload(with_routes(config, *changes), expect="failure")
            proxy.assert_logged("route 'pay' has unexpired keys", count=count)
            self.assert_replay_of(first, proxy.post("k"))
            self.assertEqual(readiness(proxy), "")

    def test_trailing_slash_does_not_hide_a_change(self):
        self.app = self.upstream(unique_response())
        config = self.config(self.app)
        slash = {"match": {"path": "/pay/"}}
        original = with_routes(config, {"match": {"path": "/pay"}})
        proxy = self.proxy(original)
        first = proxy.post("k")
        for change, reason in (({"name": "new"}, "set id: pay"), (NEW_SCOPE, "scope")):
            changed = with_routes(config, slash | change)
            self.assertIn(reason, self.run_with_config("check", changed).stderr)
            proxy.reload(changed, expect="failure")
            proxy.kill()
            proxy = self.start_refused(changed, reason)
            for target in ("/pay", "/pay/"):
                self.assert_problem(proxy.post("k", target=target), "route-changed")
            proxy.reload(original)
            self.assert_replay_of(first, proxy.post("k"))
        proxy.reload(with_routes(config, slash | {"name": "new", "id": "pay"}))
        self.assert_replay_of(first, proxy.post("k"))
        self.assertNotIn(WARNING, proxy.stderr_text())

    def test_route_that_loses_its_trailing_slash_causes_one_warning(self):
        self.app = self.upstream(unique_response())
        pay, slash = {"match": {"path": "/pay"}}, {"name": "slash", "match": {"path": "/pay/"}}
        for routes, is_lost in (([pay, slash], True), ([pay, slash | {"id": "pay"}], False),
                                ([{"match": {"path": "/pay", "exact": "path"}}], True)):
            self.use_new_store()
            config = self.config(self.app)
            proxy = self.proxy(with_routes(config, pay))
            proxy.post("k", target="/pay/")
            changed = with_routes(config, *routes)
            self.assertEqual(WARNING in self.run_with_config("check", changed).stderr, is_lost, routes)
            proxy.reload(changed)
            self.assertEqual(proxy.post("k", target="/pay/").replayed, not is_lost, routes)
            self.assertNotIn(WARNING, self.run_with_config("check", changed).stderr)

    def test_unchanged_route_keeps_serving_beside_the_row_of_its_removed_variant(self):
        """Version 1.1.0 leaves these rows after it has accepted a rename from `/pay` to `/pay/`."""
        self.app = self.upstream(unique_response())
        config, slash = self.config(self.app), {"name": "slash", "match": {"path": "/pay/"}}
        proxy = self.proxy(with_routes(config, {"match": {"path": "/pay"}}, slash))
        proxy.post("old")
        first = proxy.post("k", target="/pay/")
        proxy.stop()
        self.assertIn(WARNING, self.run_with_config("check", with_routes(config, slash)).stderr)
        self.assert_replay_of(first, self.proxy(with_routes(config, slash)).post("k", target="/pay/"))

    def test_renamed_route_with_a_path_variant_never_executes_a_retry(self):
        self.app = self.upstream(unique_response())
        config = self.config(self.app)
        original = with_routes(config, {"match": {"path": "/{kind}/a/"}})
        proxy = self.proxy(original)
        proxy.post("k", target="/pay/a/")
        for path, expect in (("/{kind}/a", "failure"), ("/pay/a", "failure"), ("/%70ay/a", "failure"),
                             ("/pay/A/", "success"), ("/pay/a.json", "success"), ("/pay/a;v=1/", "success")):
            proxy.reload(with_routes(config, {"name": "new", "match": {"path": path}}), expect=expect)
            self.assertEqual(proxy.post("k", target="/pay/a/").status, 400 if expect == "success" else 201, path)
            self.assertEqual(self.app.hits(), 1, path)
            proxy.reload(original)

    def test_routes_that_differ_in_the_trailing_slash_can_be_reloaded(self):
        self.app = self.upstream(unique_response())
        config = self.config(self.app)
        routes = {"match": {"path": "/pay"}}, {"name": "slash", "match": {"path": "/pay/"}}, ORDERS
        proxy = self.proxy(with_routes(config, *routes, {**ALL, "match": {"path": "/orders/**"}}))
        responses = {target: proxy.post("k", target=target) for target in ("/pay", "/pay/", "/orders/")}
        self.assertEqual(proxy.post("k", target="/orders/7").status, 201)
        proxy.reload(with_routes(config, *routes))
        for target, first in responses.items():
            self.assert_replay_of(first, proxy.post("k", target=target))

    def test_narrowed_match_or_removed_key_source_only_warns(self):
        proxy, config = self.start({"key": {"from": {"any": ["header:Idempotency-Key", "header:X-Key"]}}})
        first = proxy.post("k")
        for change in ({"match": {"methods": ["PATCH"]}}, {"match": {"path": "/pay"}}, {"idempotency": None},
                       {"idempotency": {"key": {"from": "header:Idempotency-Key"}}}):
            before = proxy.stderr_text().count(WARNING)
            proxy.reload(with_routes(config, change))
            proxy.assert_logged(WARNING, count=before + 1)
            proxy.reload(config)
            self.assert_replay_of(first, proxy.post("k"))

    def test_removed_access_rule_is_reported_once_at_reload_and_at_startup(self):
        proxy, config = self.start({"credentials": {"include": ["header:X-Shop"]}})
        relaxed = self.config(self.app)
        warning = "route 'pay' has removed or changed credentials.include: header:x-shop"
        proxy.post("k")
        for _ in range(2):
            proxy.reload(relaxed)
        proxy.reload(config)
        proxy.assert_logged(warning, count=1)
        proxy.stop()
        self.proxy(relaxed).assert_logged(warning)

    def test_compatible_changes_keep_the_keys(self):
        proxy, config = self.start()
        first = proxy.post("k")
        for changes in ([{"name": "part", "id": "pay", "match": {"path": "/pay"}}, {}], [ORDERS, {}],
                        [{"name": "new", "id": "pay", "match": {"path": "/**"}, **EXTRA_HEADER}]):
            proxy.reload(with_routes(config, *changes))
            self.assert_replay_of(first, proxy.post("k"))
        self.assertNotIn(WARNING, proxy.stderr_text())
        self.assertEqual(proxy.admin_request("POST", "/v1/records/lookup", {"route": "new", "key": "k"}).status, 200)

    def test_intermediate_configuration_does_not_hide_a_change(self):
        proxy, config = self.start()
        proxy.post("k")
        for step in ([{"idempotency": {"mode": "off"}}], [{"idempotency": {"mode": "observe"}}], []):
            proxy.reload(with_routes(config, *step))
            proxy.reload(with_routes(config, NEW_SCOPE), expect="failure")

    def test_observed_route_cannot_start_to_enforce_the_keys_of_another_route(self):
        proxy, config = self.start()
        proxy.post("k")
        part = {"name": "part", "match": {"path": "/pay"}}
        proxy.reload(with_routes(config, {**part, "idempotency": {"mode": "observe"}}, {}))
        proxy.reload(with_routes(config, part, {}), expect="failure")

    def test_acknowledgment_covers_only_its_change(self):
        proxy, config = self.start()
        proxy.post("k")
        proxy.reload(with_routes(config, NEW_SCOPE, abandon=["pay@0"]), expect="failure")
        entries = proxy.requested_acknowledgment()
        proxy.reload(with_routes(config, {"name": "new"}, abandon=entries), expect="failure")
        proxy.reload(with_routes(config, NEW_SCOPE, abandon=entries))
        first = proxy.post("k")
        self.assertFalse(first.replayed)
        proxy.stop()
        self.assert_replay_of(first, self.proxy(with_routes(config, NEW_SCOPE)).post("k"))

    def test_refused_instance_serves_other_routes_and_requests_without_a_key(self):
        proxy, config = self.start({"store_down": "pass", "key": {"required": False}})
        first = proxy.post("k")
        for change, reason in ((NEW_SCOPE, "scope"), ({"name": "new"}, "set id: pay")):
            proxy.kill()
            proxy = self.start_refused(with_routes(config, ORDERS, change), reason)
            self.assert_refuses_only_keys(proxy)
            self.assertEqual(proxy.post("k", target="/orders").status, 201)
        proxy.reload(config)
        wait_until_ready(proxy)
        self.assert_replay_of(first, proxy.post("k"))

    def test_refused_instance_still_forwards_requests_without_a_key(self):
        proxy, config = self.start({"key": {"required": False}})
        proxy.post("k")
        proxy.stop()
        refused = self.start_refused(with_routes(config, NEW_SCOPE), "scope")
        self.assert_problem(refused.post("k"), "route-changed")
        self.assertEqual(refused.request("POST", "/pay", body=b"{}").status, 201)

    def test_removed_route_refuses_only_its_requests(self):
        proxy, config = self.start()
        original = with_routes(config, {"match": {"path": "/pay", "headers": {"X-Api": "2"}}}, ALL)
        removed, version = with_routes(config, ALL), [("X-Api", "2")]
        proxy.reload(original)
        first = proxy.post("k", fields=version)
        self.assert_replay_of(first, proxy.post("k", fields=version))
        self.assertEqual(proxy.post("slash", target="/pay/", fields=version).status, 201)
        proxy.reload(removed, expect="failure")
        for number in range(2):
            proxy.kill()
            proxy = self.start_refused(removed, "route 'pay' has unexpired keys", ready=True)
            proxy.reload(with_routes(config, {"name": "read", "match": {"methods": ["GET"]}, "idempotency": None}, ALL))
            for key, target in ("k", "/pay"), ("k", "/%70ay?a"), ("slash", "/pay/"):
                self.assert_problem(proxy.post(key, target=target, fields=version), "route-changed")
            for key, target, fields in ("a", "/orders", version), ("b", "/pay/1", version), ("c", "/pay", []):
                response = proxy.post(key, target=target, fields=fields)
                self.assertEqual((response.status, response.replayed), (201, number > 0))
        proxy.reload(original)
        wait_until(lambda: proxy.metric("oncegate_route_conflicts") == 0, "the refusal ends")
        self.assert_replay_of(first, proxy.post("k", fields=version))

    def test_renamed_route_does_not_count_as_removed_after_a_restart(self):
        proxy, config = self.start()
        proxy.post("k")
        for _ in range(2):
            proxy.stop()
            proxy = self.start_refused(with_routes(config, ALL), "set id: pay")
        self.assertIn("route change", readiness(proxy))
        proxy.reload(with_routes(config, ALL, abandon=proxy.requested_acknowledgment()))
        wait_until_ready(proxy)

    def test_records_of_other_routes_do_not_prevent_the_removal_of_a_route_that_stores_requests(self):
        proxy, config = self.start({"scope": ["caller?"]})
        proxy.reload(with_routes(config, {**ORDERS, "idempotency": ASYNC}, ALL))
        first = proxy.post("k")
        proxy.reload(with_routes(config, ALL))
        self.assert_replay_of(first, proxy.post("k"))

    def test_refusal_has_its_own_outcome_and_falls_back_to_the_template_for_an_unavailable_store(self):
        proxy, config = self.start({"errors": {"store-unavailable": {"body": '{"general": "{code}"}'}}})
        proxy.post("k")
        proxy.stop()
        proxy = self.start_refused(with_routes(config, NEW_SCOPE), "scope")
        self.assertEqual(proxy.post("k").json(), {"general": "route-changed"})
        config["routes"][0]["idempotency"]["errors"]["route-changed"] = {"body": '{"own": {status}}'}
        proxy.reload(with_routes(config, NEW_SCOPE))
        self.assertEqual(proxy.post("k").json(), {"own": 503})
        self.assert_metric(proxy, 2, "oncegate_requests_total", route="pay", outcome="route_changed")

    def test_added_route_refuses_only_its_requests_and_can_be_rolled_back(self):
        proxy, config = self.start()
        proxy.reload(with_routes(config, ALL))
        first = proxy.post("k")
        proxy.stop()
        proxy = self.start_refused(with_routes(config, {}, ALL), "set id: all")
        self.assert_problem(proxy.post("k"), "route-changed")
        self.assertEqual(proxy.post("other", target="/orders").status, 201)
        proxy.stop()
        self.assert_replay_of(first, self.proxy(with_routes(config, ALL)).post("k"))

    def test_keys_that_were_recorded_during_a_refusal_are_protected(self):
        proxy, config = self.start()
        proxy.post("k")
        proxy.stop()
        proxy = self.start_refused(with_routes(config, ALL), "set id: pay")
        self.assertEqual(proxy.post("k", target="/orders").status, 201)
        proxy.reload(with_routes(config, {}, {**ALL, **NEW_SCOPE}), expect="failure")
        proxy.assert_logged("route 'all' has unexpired keys")

    def test_only_records_with_the_same_scope_prevent_a_change(self):
        proxy, config = self.start()
        shared = {"idempotency": {"scope": ["method"]}}
        proxy.reload(with_routes(config, shared, ALL))
        proxy.post("k", target="/orders")
        proxy.reload(with_routes(config, ALL))
        proxy.stop()
        self.use_new_store()
        proxy, config = self.start(shared["idempotency"])
        proxy.post("k")
        proxy.reload(with_routes(config, {"name": "new", "match": {"path": "/**"}}))
        proxy.reload(with_routes(config, {**ORDERS, **NEW_SCOPE}, ALL), expect="failure")

    def test_refusal_does_not_pause_background_delivery(self):
        proxy, config = self.start()
        events = {**ORDERS, "idempotency": ASYNC}
        proxy.post("k")
        proxy.stop()
        refused = self.start_refused(with_routes(config, events, NEW_SCOPE), "scope")
        self.app.respond_once(response_bytes(503, b"", [("Retry-After", "0")]))
        self.assertEqual(refused.post("event", target="/orders").status, 202)
        self.assert_metric(refused, 1, "oncegate_deliveries_total", route="orders", result="delivered")

    def test_queued_request_of_a_renamed_route_is_kept_and_reported(self):
        proxy, config = self.start(ASYNC)
        self.app.respond_with(response_bytes(503, b"", [("Retry-After", "0")]))
        self.assertEqual(proxy.post("k").status, 202)
        self.app.wait_for(1)
        proxy.stop()
        refused = self.start_refused(with_routes(config, {"name": "new"}), "set id: pay")
        self.assert_metric(refused, 1, "oncegate_deliveries_total", route="pay", result="rescheduled")
        refused.assert_logged("cannot deliver a stored request")
        self.app.respond_with(response_bytes(200))
        refused.reload(with_routes(config, {"name": "new", "id": "pay"}))
        record = refused.admin_request("POST", "/v1/records/lookup", {"route": "new", "key": "k"}).json()
        redelivery = refused.admin_request("POST", f"/v1/records/{record['id']}/redeliver", {"reason": "restored"})
        self.assertEqual(redelivery.status, 200)
        self.assert_metric(refused, 1, "oncegate_deliveries_total", route="new", result="delivered")


@pytest.mark.ci
class SharedStore(OnPostgres, IdentityCase):
    def test_route_can_change_after_its_records_expire(self):
        proxy, config = self.start()
        proxy.post("k")
        refused = self.start_refused(with_routes(config, NEW_SCOPE), "has unexpired keys")
        self.sql_in_partitions("UPDATE records SET expires_ms = 0")
        wait_until(lambda: refused.metric("oncegate_route_conflicts") == 0, "the refusal ends")
        wait_until_ready(refused)
        self.assert_replay_of(refused.post("k"), refused.post("k"))

    def test_unready_instance_does_not_apply_its_other_changes(self):
        proxy, config = self.start()
        original = with_routes(config, ORDERS, {})
        proxy.reload(original)
        proxy.post("k")
        refused = self.proxy(with_routes(config, ORDERS | NEW_SCOPE, NEW_SCOPE), until="alive")
        refused.requested_acknowledgment()
        first = proxy.post("k", target="/orders")
        self.assert_problem(refused.post("k", target="/orders"), "route-changed")
        self.assert_replay_of(first, self.proxy(original).post("k", target="/orders"))

    def test_ready_instance_stays_ready_when_another_one_changes_the_routes(self):
        proxy, config = self.start()
        proxy.reload(with_routes(config, {}, ALL))
        proxy.post("k")
        old = self.start_refused(with_routes(config, ALL), "route 'pay'", ready=True)
        proxy.reload(with_routes(config, {}, ALL | NEW_SCOPE))
        proxy.post("k", target="/orders")
        old.assert_logged("route 'all' has unexpired keys")
        self.assertEqual(readiness(old), "")

    def test_refused_instance_and_other_service_do_not_block_a_restart(self):
        proxy, config = self.start()
        first = proxy.post("k")
        self.start_refused(with_routes(config, NEW_SCOPE), "scope")
        self.proxy(with_routes(config, ORDERS)).post("k", target="/orders")
        self.assert_replay_of(first, self.proxy(config).post("k"))

    @contextlib.contextmanager
    def outage(self):
        database = re.search(r"/(\w+)(\?|$)", self.store_url())[1]
        self.postgres.sql("postgres", f"ALTER DATABASE {database} ALLOW_CONNECTIONS false")
        self.postgres.sql("postgres",
                          f"SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = '{database}'")
        yield
        self.postgres.sql("postgres", f"ALTER DATABASE {database} ALLOW_CONNECTIONS true")

    def test_refusal_survives_a_reload_during_an_outage(self):
        proxy, config = self.start({"store_down": "pass", "key": {"required": False}})
        proxy.post("k")
        refused = self.start_refused(with_routes(config, ORDERS, NEW_SCOPE), "scope")
        with self.outage():
            refused.reload(with_routes(config, NEW_SCOPE))
            self.assert_refuses_only_keys(refused)

    def test_changes_wait_until_the_store_is_available(self):
        proxy, config = self.start({"store_down": "pass", "key": {"required": False}})
        first = proxy.post("k")
        with self.outage():
            for changes in ([NEW_SCOPE], [WITH_PUT], [ORDERS, {}]):
                proxy.reload(with_routes(config, *changes), expect="failure")
            proxy.reload(with_routes(config, {"name": "new", "id": "pay"}))
            proxy.reload(with_routes(config, {"idempotency": {"credentials": {"include": ["header:X-Shop"]}}}))
            proxy.reload(with_routes(config, {"idempotency": {"mode": "off"}}))
            same, changed = (self.proxy(with_routes(config, change), until="alive") for change in ({}, NEW_SCOPE))
            same.reload()
            for started in (same, changed):
                self.assert_refuses_only_keys(started, "store-unavailable")
        self.assert_refused(changed, "scope")
        wait_until_ready(same)
        self.assert_replay_of(first, same.post("k"))


@pytest.mark.ci
class Rollouts(OnPostgres, IdentityCase):
    """A client sends requests to each instance in `self.in_service`, from which an instance is removed to restart."""

    def setUp(self):
        super().setUp()
        first, self.original = self.start()
        self.in_service = [first, self.proxy(self.original)]
        self.lock, self.stopping, self.rounds = threading.Lock(), threading.Event(), 0

    def send_requests(self, extra_request):
        """Each round sends a new key and an earlier one to every instance, and then calls `extra_request`."""
        bodies = {}
        while not self.stopping.wait(PAUSE_SECONDS):
            with self.lock:
                for proxy in self.in_service:
                    for key in (f"key-{self.rounds}", f"key-{self.rounds // 2}"):
                        response = proxy.post(key)
                        self.assertEqual((response.status, response.body), (201, bodies.setdefault(key, response.body)))
                    self.assertEqual(extra_request(proxy, f"{proxy.name}-{self.rounds}").status, 201)
                self.rounds += 1

    @contextlib.contextmanager
    def traffic(self, extra_request):
        """Asserts that every request during the `with` block succeeds, and that no key is executed twice."""
        with concurrent.futures.ThreadPoolExecutor() as pool:
            self.client = pool.submit(self.send_requests, extra_request)
            try:
                self.wait_for_traffic()
                yield
            finally:
                self.stopping.set()
            self.client.result()
        executions = collections.Counter(request.key for request in self.app.requests if request.key)
        self.assertEqual(set(executions.values()), {1})

    def wait_for_traffic(self):
        target = self.rounds + 3
        wait_until(lambda: self.rounds >= target or self.client.done(), "the client has sent more requests")

    def add(self, config):
        proxy = self.proxy(config)
        with self.lock:
            self.in_service.append(proxy)
        self.wait_for_traffic()
        return proxy

    def replace(self, proxy, config):
        with self.lock:
            self.in_service.remove(proxy)
        self.assertIsNone(proxy.stop())
        return self.add(config)

    def test_put_is_added_and_rolled_back(self):
        def put(proxy, key):
            return proxy.request("PUT", "/pay", keyed(key), b"{}")

        with self.traffic(put):
            for change, protects_put in ((WITH_PUT, True), ({}, False)):
                for proxy in list(self.in_service):
                    self.replace(proxy, with_routes(self.original, change))
                for proxy in self.in_service:
                    lookup = {"route": "pay", "key": f"{proxy.name}-{self.rounds - 1}"}
                    found = proxy.admin_request("POST", "/v1/records/lookup", lookup).status == 200
                    self.assertEqual(found, protects_put)
            self.in_service[0].assert_logged(WARNING)
            for change in (WITH_PUT, {}):
                for proxy in self.in_service:
                    proxy.reload(with_routes(self.original, change))
                    self.wait_for_traffic()

    def test_unchanged_instances_restart_beside_a_canary_with_an_extra_key_header(self):
        unchanged = list(self.in_service)
        with self.traffic(lambda proxy, key: proxy.post(key)):
            canary = self.add(with_routes(self.original, EXTRA_HEADER))
            first = canary.request("POST", "/pay", [("X-Key", "extra")], b"{}")
            for proxy in unchanged:
                self.replace(proxy, self.original)
                canary = self.replace(canary, with_routes(self.original, EXTRA_HEADER))
            self.assert_replay_of(first, canary.request("POST", "/pay", [("X-Key", "extra")], b"{}"))
            self.replace(canary, self.original)
