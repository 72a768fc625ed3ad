"""Tests that a configuration change does not silently separate retries from their records."""

import concurrent.futures
import contextlib
import json
import re
import sqlite3
import sys
import time
import unittest

from harness.cases import OnPostgres, SystemCase, merge_config, on_both_stores
from harness.client import keyed
from harness.http import request_bytes, response_bytes
from harness.waiting import wait_until

NEW_SCOPE = {"idempotency": {"scope": ["route", "method"]}}
NEW_SOURCE = {"idempotency": {"key": {"from": "header:X-Key", "required": False}}}
ORDERS = {"name": "orders", "match": {"path": "/orders"}}
ASYNC = {"delivery": "async", "unknown_outcome": "retry",
         "completer": {"after": "1s", "attempts": 1000, "backoff": "1ms..20ms"}}
# These tests wait for leases or expiry, or repeat on PostgreSQL what also runs on SQLite.
slow = unittest.skipUnless("--long" in sys.argv, "runs with --long")


def with_routes(config, *changes, abandon=()):
    """Replaces the keyed route of `config` with one modified copy for each of `changes`."""
    pay, rest = config["routes"]
    return {**config, "store": {**config["store"], "abandon_keys": abandon},
            "routes": [*(merge_config(pay, change) for change in changes), rest]}


def readiness(proxy):
    return " ".join(proxy.admin("/readyz").json()["reasons"])


def wait_until_ready(proxy, seconds=30):
    wait_until(lambda: proxy.admin("/readyz").status == 200, f"{proxy.name} is ready", seconds)


class IdentityCase(SystemCase):
    def start(self, policy=None):
        self.app, proxy = self.setup_pair(policy=policy)
        return proxy, self.config(self.app, policy)

    def start_refused(self, config, *fragments):
        """Starts a proxy, and asserts that /readyz and the log report a refusal that contains `fragments`."""
        proxy = self.proxy(config, until="alive")
        self.assert_refused(proxy, *fragments)
        return proxy

    def assert_refused(self, proxy, *fragments):
        wait_until(lambda: "store.abandon_keys" in readiness(proxy), f"{proxy.name} reports the refusal")
        for fragment in fragments:
            self.assertIn(fragment, readiness(proxy))
            self.assertIn(fragment, proxy.stderr_text())

    def assert_not_forwarded(self, proxy, key="k", **request):
        before = len(self.app.requests)
        self.assert_problem(proxy.post(key, **request), "store-unavailable")
        self.assertEqual(len(self.app.requests), before)


@on_both_stores
class Reload(IdentityCase):
    def test_reload_that_orphans_keys_is_refused(self):
        proxy, config = self.start()
        first = proxy.post("k")
        for changes in ([{"name": "new"}], [{"id": "new"}], [{"idempotency": None}],
                        [{"name": "part", "match": {"path": "/pay/{id}/refunds"}}, {}],
                        [{"name": "part", "match": {"host": "*.example.com"}}, {}],
                        [{"match": {"methods": ["PATCH"]}}], [{"match": {"path": "/pay"}}],
                        [{"match": {"host": "a.example"}}], [NEW_SCOPE], [NEW_SOURCE],
                        [{"idempotency": {"key": {"ignore_uuid_case": True}}}]):
            refusals = proxy.stderr_text().count("route 'pay' has unexpired keys")
            proxy.reload(with_routes(config, *changes), expect="failure")
            self.assertEqual(proxy.stderr_text().count("route 'pay' has unexpired keys"), refusals + 1, changes)
            self.assert_replay_of(first, proxy.post("k"))
            self.assertEqual(readiness(proxy), "")

    def test_compatible_changes_keep_the_keys(self):
        proxy, config = self.start()
        first = proxy.post("k")
        sources = {"syntax": "any", "from": {"any": ["header:idempotency-key", "query:key"]}}
        for changes in ([{"name": "part", "id": "pay", "match": {"path": "/pay"}}, {}],
                        [{"name": "unused", "match": {"path": "/other"}}, {}], [{"match": {"path": "/**"}}],
                        [{"name": "new", "id": "pay", "match": {"path": "/**"}, "idempotency": {"key": sources}}]):
            proxy.reload(with_routes(config, *changes))
            self.assert_replay_of(first, proxy.post("k"))
        self.assertEqual(len(json.loads(proxy.keys("list", "--route", "new", "--json").stdout)["records"]), 1)
        self.assertEqual(proxy.admin_request("POST", "/v1/records/lookup", {"route": "new", "key": "k"}).status, 200)

    def test_status_url_survives_a_rename(self):
        proxy, config = self.start({"status_endpoint": True})
        proxy.post("k")
        proxy.reload(with_routes(config, {"name": "new", "id": "pay"}))
        for route in ("new", "pay"):
            response = proxy.request("GET", f"/.well-known/idempotency/status?route={route}", keyed("k"))
            self.assertEqual(response.json(), {"status": "finished"})

    def test_intermediate_configuration_does_not_hide_a_change(self):
        proxy, config = self.start()
        first = proxy.post("k")
        for step in ([{"idempotency": {"mode": "off"}}], [{"idempotency": {"mode": "shadow"}}], []):
            proxy.reload(with_routes(config, *step))
            proxy.reload(with_routes(config, NEW_SCOPE), expect="failure")
            proxy.reload(config)
            self.assert_replay_of(first, proxy.post("k"))

    def test_acknowledgment_covers_only_its_change(self):
        proxy, config = self.start()
        proxy.post("k")
        proxy.reload(with_routes(config, NEW_SCOPE, abandon=["pay@0"]), expect="failure")
        entries = proxy.requested_acknowledgment()
        proxy.reload(with_routes(config, NEW_SOURCE, abandon=entries), expect="failure")
        proxy.reload(with_routes(config, NEW_SCOPE, abandon=entries))
        proxy.reload()
        proxy.reload(with_routes(config, {**NEW_SCOPE, "name": "new"}, abandon=entries), expect="failure")
        # After a rollback, the same change needs a new acknowledgment.
        proxy.reload(config)
        proxy.reload(with_routes(config, NEW_SCOPE, abandon=entries), expect="failure")

    def test_upload_in_progress_writes_no_record_under_replaced_settings(self):
        proxy, config = self.start()
        request = request_bytes("POST", "/pay", keyed("k"), b"{}")
        with proxy.connect() as connection:
            connection.send(request[:-1])
            wait_until(lambda: proxy.metric("oncegate_requests_in_flight", route="pay"), "the request has started")
            proxy.reload(with_routes(config, NEW_SCOPE))
            connection.send(request[-1:])
            self.assert_problem(connection.receive(), "store-unavailable")
        self.assert_replay_of(proxy.post("k"), proxy.post("k"))
        self.assertEqual(len(self.app.requests), 1)

    def test_queued_delivery_survives_a_rename(self):
        proxy, config = self.start(ASYNC)
        self.app.respond_with(response_bytes(503, b"", [("Retry-After", "0")]))
        self.assertEqual(proxy.post("k").status, 202)
        self.app.wait_for(1)
        proxy.reload(with_routes(config, {"name": "part", "id": "pay"}, {}), expect="failure")
        self.assertIn("needs a unique id", proxy.stderr_text())
        proxy.reload(with_routes(config, {"name": "new", "id": "pay"}))
        wait_until(lambda: proxy.metric("oncegate_deliveries_total", route="new", result="rescheduled"), "an attempt")
        self.app.respond_with(response_bytes(200))
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="new", result="delivered")


@on_both_stores
class Restart(IdentityCase):
    def query(self, sql):
        if isinstance(self, OnPostgres):
            return self.sql(sql)
        with contextlib.closing(sqlite3.connect(self.store_url().removeprefix("sqlite:"))) as database, database:
            return "\n".join(str(row[0]) for row in database.execute(sql))

    def test_restart_that_orphans_keys_is_refused(self):
        proxy, config = self.start({"store_down": "pass"})
        first = proxy.post("k")
        proxy.stop()
        for change, setting in ((NEW_SCOPE, "scope"), ({"name": "new"}, "set id: pay"), (NEW_SOURCE, "key.from"),
                                ({"match": {"path": "/pay/new"}}, "match")):
            refused = self.start_refused(with_routes(config, ORDERS, change), "route 'pay'", setting)
            self.assert_not_forwarded(refused)
            self.assertEqual(refused.post(setting.replace(" ", ""), target="/orders").status, first.status)
            self.assertEqual(refused.request("GET", "/pay").status, first.status)
            refused.stop()
        self.assert_replay_of(first, self.proxy(config).post("k"))

    def test_record_is_found_after_a_crash(self):
        proxy, config = self.start({"status_endpoint": True})
        proxy.post("k")
        proxy.kill()
        refused = self.start_refused(with_routes(config, {"name": "new"}), "set id: pay")
        self.assert_not_forwarded(refused)
        status = refused.request("GET", "/.well-known/idempotency/status?route=new", keyed("k"))
        self.assert_problem(status, "store-unavailable")

    def test_intermediate_configuration_does_not_hide_a_change(self):
        proxy, config = self.start()
        first = proxy.post("k")
        proxy.stop()
        for step in ([{"idempotency": {"mode": "off"}}], [ORDERS]):
            self.proxy(with_routes(config, *step)).stop()
        refused = self.start_refused(with_routes(config, NEW_SCOPE), "scope")
        refused.reload(config)
        wait_until_ready(refused)
        self.assert_replay_of(first, refused.post("k"))

    def searches(self, proxy):
        """Counts the listings, except the one with which a proxy on SQLite finds records without an owner."""
        listings = proxy.metric("oncegate_store_duration_seconds_count", operation="list_records")
        return listings if isinstance(self, OnPostgres) else listings - 1

    def test_route_without_records_can_change(self):
        self.app = self.upstream()
        config = self.config(self.app)
        proxy = self.proxy(with_routes(config, ORDERS, {}))
        first = proxy.post("k", target="/orders")
        proxy.stop()
        proxy = self.proxy(with_routes(config, ORDERS, NEW_SCOPE))
        self.assert_replay_of(first, proxy.post("k", target="/orders"))
        self.assertEqual(self.searches(proxy), 0)

    def test_search_skips_the_records_after_the_last_use(self):
        proxy, config = self.start()
        proxy.post("k")
        proxy.stop()
        later = "WITH RECURSIVE s(n) AS (SELECT 1 UNION ALL SELECT n + 1 FROM s WHERE n < 20000) "
        if isinstance(self, OnPostgres):
            self.insert_records(later + "SELECT 4e12 AS created_ms, 0 AS lease_until_ms, 5e12 AS expires_ms, "
                                "0 AS ttl_ms, 'completed'::record_state AS state, 'other' AS route, "
                                "sha256(int4send(n)) AS full_id FROM s")
        else:
            self.query(later + "INSERT INTO records (id, owner, fingerprint, route, state, created_ms, "
                       "lease_until_ms, expires_ms, ttl_ms, tombstone_ms) SELECT randomblob(32), x'', x'', 'other', "
                       "'completed', 4e12, 0, 5e12, 0, 0 FROM s")
        proxy = self.proxy(config)
        proxy.reload(with_routes(config, NEW_SCOPE), expect="failure")
        self.assertIn("has unexpired keys", proxy.stderr_text())
        self.assertEqual(self.searches(proxy), 1)

    def test_acknowledgment_is_stored(self):
        proxy, config = self.start()
        proxy.post("k")
        proxy.stop()
        refused = self.start_refused(with_routes(config, NEW_SCOPE))
        entries = refused.requested_acknowledgment()
        refused.stop()
        proxy = self.proxy(with_routes(config, NEW_SCOPE, abandon=entries))
        first = proxy.post("new")
        proxy.stop()
        proxy = self.proxy(with_routes(config, NEW_SCOPE))
        self.assert_replay_of(first, proxy.post("new"))
        proxy.stop()
        self.start_refused(with_routes(config, {"name": "new"}, abandon=entries)).stop()
        self.start_refused(config, "scope")

    @slow
    def test_entry_does_not_apply_again_after_the_records_expire(self):
        proxy, config = self.start({"ttl": "2s", "lease": "2s"})
        proxy.post("k")
        proxy.reload_abandoning_keys(with_routes(config, NEW_SCOPE))
        entries = proxy.requested_acknowledgment()

        def renewals():
            return proxy.metric("oncegate_store_duration_seconds_count", operation="list_routes")

        before = renewals()
        wait_until(lambda: renewals() >= before + 3, "the cleanup has run after the record expired")
        proxy.reload(with_routes(config, {"idempotency": {"ttl": "1h"}}, abandon=entries))
        proxy.post("new")
        proxy.reload(with_routes(config, NEW_SCOPE, abandon=entries), expect="failure")

    @slow
    def test_refused_instance_becomes_ready_when_the_records_expire(self):
        proxy, config = self.start({"ttl": "2s", "lease": "2s"})
        before_claim = time.monotonic()
        proxy.post("k")
        proxy.stop()
        proxy = self.proxy(with_routes(config, NEW_SCOPE))
        self.assertGreater(time.monotonic() - before_claim, 1.99)
        self.assertFalse(proxy.post("k").replayed)
        wait_until(lambda: self.query("SELECT count(*) FROM route_settings") == "1", "the old settings are deleted")
        proxy.stop()
        self.assertEqual(self.query("SELECT count(*) FROM instances"), "0")

    def test_refused_instance_leaves_the_queue_alone(self):
        proxy, config = self.start(ASYNC)
        self.app.respond_with(response_bytes(503, b"", [("Retry-After", "0")]))
        self.assertEqual(proxy.post("k").status, 202)
        self.app.wait_for(1)
        proxy.stop()
        refused = self.start_refused(with_routes(config, {"name": "new"}), "set id: pay")
        self.assertEqual(refused.metric("oncegate_store_duration_seconds_count", operation="dequeue_due"), 0)
        self.app.respond_with(response_bytes(200))
        refused.reload(with_routes(config, {"name": "new", "id": "pay"}))
        self.assert_metric(refused, 1, "oncegate_deliveries_total", route="new", result="delivered")


for name in ("ReloadOnPostgres", "RestartOnPostgres"):
    slow(globals()[name])


class SharedStore(OnPostgres, IdentityCase):
    def test_rolling_update_and_rollback(self):
        old, config = self.start()
        # The route has no records yet, but the old instance can still write some.
        new = self.start_refused(with_routes(config, NEW_SCOPE), "another instance", "scope")
        self.assert_not_forwarded(new)
        first = old.post("k")
        acknowledged = with_routes(config, NEW_SCOPE, abandon=new.requested_acknowledgment())
        new.stop()
        new = self.proxy(acknowledged)
        new.post("new")
        old.reload()
        self.assertEqual(readiness(old), "")
        self.assert_replay_of(first, old.post("k"))
        self.proxy(acknowledged).stop()

        old.stop()
        old = self.start_refused(config, "scope")
        self.assert_not_forwarded(old, "new")
        old.reload(with_routes(config, {}, abandon=old.requested_acknowledgment()))
        wait_until_ready(old)
        self.assert_replay_of(first, old.post("k"))
        self.assertEqual(readiness(new), "")
        new.stop()
        self.start_refused(acknowledged, "scope")

    @slow
    def test_aborted_rollout_withdraws_the_stored_acknowledgment(self):
        old, config = self.start()
        refused = self.start_refused(with_routes(config, NEW_SCOPE))
        acknowledged = with_routes(config, NEW_SCOPE, abandon=refused.requested_acknowledgment())
        refused.stop()
        self.proxy(acknowledged).stop()
        wait_until(lambda: "withdrawn" in self.sql("SELECT acknowledged FROM route_settings"), "the withdrawal")
        old.post("k")
        old.stop()
        self.start_refused(with_routes(config, NEW_SCOPE), "has unexpired keys").stop()
        self.proxy(acknowledged)

    @slow
    def test_claim_that_is_granted_after_a_reload_is_released(self):
        self.require_single_server("this test observes the locks of one server")
        self.app = self.upstream()
        config = merge_config(self.config(self.app), {"store": {"timeout": "20s"}})
        proxy = self.proxy(config)

        def has_lock(condition):
            return self.sql(f"SELECT 1 FROM pg_locks WHERE relation = 'records'::regclass AND {condition}")

        with concurrent.futures.ThreadPoolExecutor() as pool:
            pool.submit(self.sql, "BEGIN; LOCK TABLE records IN SHARE MODE; SELECT pg_sleep(15)")
            wait_until(lambda: has_lock("mode = 'ShareLock'"), "the table is locked")
            first = pool.submit(proxy.post, "k")
            wait_until(lambda: proxy.metric("oncegate_requests_in_flight", route="pay") and has_lock("NOT granted"),
                       "the claim waits")
            proxy.reload(with_routes(config, NEW_SCOPE))
            self.sql("SELECT pg_cancel_backend(pid) FROM pg_locks "
                     "WHERE relation = 'records'::regclass AND mode = 'ShareLock'")
            self.assert_problem(first.result(), "store-unavailable")
        self.assertEqual(self.sql("SELECT count(*) FROM records"), "0")
        self.assertFalse(proxy.post("k").replayed)
        self.assertEqual(len(self.app.requests), 1)

    def test_refused_instance_does_not_block_the_live_configuration(self):
        self.app = self.upstream()
        config = self.config(self.app)
        live = with_routes(config, ORDERS, {})
        self.proxy(live)
        self.start_refused(with_routes(config, {**ORDERS, "match": {"path": "/orders/**"}}, NEW_SCOPE))
        self.proxy(live)

    def test_only_one_of_several_simultaneous_configurations_starts(self):
        self.app = self.upstream()
        self.migrate()
        config = self.config(self.app)
        proxies = [self.proxy(with_routes(config, change), until="spawned") for change in ({}, NEW_SCOPE, NEW_SOURCE)]
        for proxy in proxies:
            proxy.wait_for_start("alive")
        winner = wait_until(lambda: next((p for p in proxies if not readiness(p)), None), "one instance is ready")
        proxies.remove(winner)
        for proxy in proxies:
            self.assert_refused(proxy, "another instance")
            self.assert_not_forwarded(proxy)
        proxies.pop().stop()
        winner.stop()
        wait_until_ready(proxies[0])

    def test_reload_considers_other_instances(self):
        proxy, config = self.start()
        other = self.proxy(config)
        proxy.reload(with_routes(config, NEW_SCOPE), expect="failure")
        other.stop()
        proxy.reload()

    @slow
    def test_unrelated_services_share_a_store(self):
        pay, config = self.start()
        first = pay.post("k")
        orders = self.proxy(with_routes(config, ORDERS))
        order = orders.post("k", target="/orders")
        for proxy in (pay, orders):
            proxy.stop()
            proxy.restart()
        self.assert_replay_of(first, pay.post("k"))
        self.assert_replay_of(order, orders.post("k", target="/orders"))

    @slow
    def test_crashed_instance_without_records_is_forgotten(self):
        proxy, config = self.start()
        proxy.kill()
        wait_until_ready(self.start_refused(with_routes(config, NEW_SCOPE), "another instance"), 60)
        self.assertEqual(self.sql("SELECT count(*) FROM instances"), "1")

    @slow
    def test_record_of_a_crashed_instance_outlasts_its_lease(self):
        proxy, config = self.start()
        proxy.post("k")
        proxy.kill()
        refused = self.start_refused(with_routes(config, NEW_SCOPE))
        wait_until(lambda: "has unexpired keys" in readiness(refused), "the lease has expired", 60)
        self.assert_not_forwarded(refused)

    @slow
    def test_paused_instance_reports_a_change_that_it_missed(self):
        old, config = self.start()
        with old.suspended():
            wait_until_ready(self.start_refused(with_routes(config, NEW_SCOPE)), 60)
        wait_until(lambda: "another instance serves route 'pay'" in old.stderr_text(), "the conflict is logged")
        self.assertEqual(readiness(old), "")


class StoreOutage(OnPostgres, IdentityCase):
    @contextlib.contextmanager
    def outage(self):
        database = re.search(r"/(\w+)(\?|$)", self.store_url())[1]
        self.postgres.sql("postgres", f"ALTER DATABASE {database} ALLOW_CONNECTIONS false")
        self.postgres.sql("postgres",
                          f"SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = '{database}'")
        yield
        self.postgres.sql("postgres", f"ALTER DATABASE {database} ALLOW_CONNECTIONS true")

    def test_no_keyed_request_is_served_before_the_comparison(self):
        proxy, config = self.start({"store_down": "pass", "key": {"required": False}})
        first = proxy.post("k")
        proxy.stop()
        with self.outage():
            same = self.proxy(config, until="alive")
            changed = self.proxy(with_routes(config, NEW_SOURCE), until="alive")
            for proxy in (same, changed):
                self.assert_not_forwarded(proxy)
                self.assert_not_forwarded(proxy, target="/formerly-protected")
                self.assertEqual(proxy.request("POST", "/pay", body=b"{}").status, first.status)
        self.assert_refused(changed, "key.from")
        self.assert_not_forwarded(changed)
        wait_until_ready(same)
        self.assert_replay_of(first, same.post("k"))

    def test_only_changes_that_need_no_comparison_are_reloaded(self):
        proxy, config = self.start()
        first = proxy.post("k")
        with self.outage():
            for change in ({"name": "new"}, NEW_SCOPE, {"idempotency": None}, {"match": {"path": "/**"}}):
                proxy.reload(with_routes(config, change), expect="failure")
            proxy.reload(with_routes(config, {"name": "new", "id": "pay"}))
            proxy.reload(with_routes(config, {"idempotency": {"mode": "off"}}))
            self.assertEqual(proxy.post("other").status, first.status)
            proxy.reload(with_routes(config, NEW_SCOPE), expect="failure")

        def is_refused_because_of_records():
            proxy.reload(expect="failure")
            return "has unexpired keys" in proxy.stderr_text()

        wait_until(is_refused_because_of_records, "the store is available again")
        proxy.reload(config)
        wait_until(lambda: proxy.post("k").status != 503, "the worker has reconnected")
        self.assert_replay_of(first, proxy.post("k"))

    @slow
    def test_reload_before_the_first_comparison_opens_no_route(self):
        self.app = self.upstream()
        config = self.config(self.app, {"store_down": "pass"})
        with self.outage():
            proxy = self.proxy(config, until="alive")
            proxy.reload(with_routes(config, {"name": "new"}), expect="failure")
            proxy.reload(with_routes(config, {"name": "new", "id": "pay"}))
            self.assert_not_forwarded(proxy)
        wait_until_ready(proxy)
        self.assert_replay_of(proxy.post("k"), proxy.post("k"))


if __name__ == "__main__":
    unittest.main(argv=[argument for argument in sys.argv if argument != "--long"], verbosity=2)
