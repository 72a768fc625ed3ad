"""Tests that a configuration change does not silently separate retries from their records."""

import json
import unittest

from harness.cases import SystemCase, merge_config, on_both_stores
from harness.client import keyed
from harness.http import response_bytes
from harness.waiting import wait_until


def with_routes(config, *changes, abandon=()):
    """Replaces the keyed route of `config` with one modified copy for each of `changes`."""
    pay, rest = config["routes"]
    return {**config, "store": {**config["store"], "abandon_keys": abandon},
            "routes": [*(merge_config(pay, change) for change in changes), rest]}


@on_both_stores
class RouteIdentity(SystemCase):
    def start(self, policy=None):
        self.app, proxy = self.setup_pair(policy=policy)
        return proxy, self.config(self.app, policy)

    def test_reload_that_orphans_keys_is_refused(self):
        proxy, config = self.start()
        first = proxy.post("k")
        for changes in ([], [{"name": "new"}], [{"id": "new"}], [{"idempotency": None}],
                        [{"name": "part", "match": {"path": "/pay/{id}/refunds"}}, {}],
                        [{"name": "part", "match": {"host": "*.example.com"}}, {}],
                        [{"match": {"methods": ["PATCH"]}}], [{"match": {"path": "/pay"}}],
                        [{"match": {"host": "a.example"}}], [{"idempotency": {"scope": ["route", "method"]}}],
                        [{"idempotency": {"key": {"from": "header:X-Key"}}}],
                        [{"idempotency": {"key": {"ignore_uuid_case": True}}}]):
            refusals = proxy.stderr_text().count("store.abandon_keys: [pay]")
            proxy.reload(with_routes(config, *changes), expect="failure")
            self.assertEqual(proxy.stderr_text().count("store.abandon_keys: [pay]"), refusals + 1, changes)
            self.assert_replay_of(first, proxy.post("k"))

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

    def test_acknowledgement_applies_to_one_reload(self):
        proxy, config = self.start()
        proxy.post("k")
        change = {"idempotency": {"scope": ["route", "method"]}}
        proxy.reload(with_routes(config, change, abandon=["other"]), expect="failure")
        proxy.reload(with_routes(config, change, abandon=["pay"]))
        proxy.reload()
        proxy.reload(with_routes(config, {"name": "new"}, abandon=["pay"]), expect="failure")

    def test_restart_warns_about_a_renamed_route(self):
        proxy, config = self.start()
        proxy.post("k")
        proxy.stop()
        renamed = self.proxy(with_routes(config, {"name": "new"}))
        wait_until(lambda: "set id: pay" in renamed.stderr_text(), "the warning is logged")

    def test_queued_delivery_survives_a_rename(self):
        proxy, config = self.start({"delivery": "async", "unknown_outcome": "retry",
                                    "completer": {"after": "1s", "attempts": 1000, "backoff": "1ms..20ms"}})
        self.app.respond_with(response_bytes(503))
        self.assertEqual(proxy.post("k").status, 202)
        self.app.wait_for(1)
        proxy.reload(with_routes(config, {"name": "part", "id": "pay"}, {}), expect="failure")
        self.assertIn("needs a unique id", proxy.stderr_text())
        proxy.reload(with_routes(config, {"name": "new", "id": "pay"}))
        wait_until(lambda: proxy.metric("oncegate_deliveries_total", route="new", result="rescheduled"), "an attempt")
        self.app.respond_with(response_bytes(200))
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="new", result="delivered")


class StoreOutage(SystemCase):
    def test_only_compatible_changes_are_reloaded(self):
        config = self.config(self.upstream(), store={"url": "postgresql://oncegate@127.0.0.1:1/oncegate"})
        proxy = self.proxy(config, until="alive")
        proxy.reload(with_routes(config, {"name": "new"}), expect="failure")
        proxy.reload(with_routes(config, {"name": "new", "id": "pay"}))


if __name__ == "__main__":
    unittest.main(verbosity=2)
