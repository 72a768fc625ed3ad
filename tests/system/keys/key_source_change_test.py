"""Tests changes of `key.from` on a route that has keys."""

from tests.harness.cases import SystemCase

HEADER, BODY = "header:Idempotency-Key", "json:/order"


class KeySourceChange(SystemCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream()
        self.gate = self.proxy(self.reading(HEADER))
        self.first = self.pay()

    def reading(self, *sources):
        return self.config(self.app, {"key": {"from": {"any": sources}, "syntax": "any", "required": False}})

    def pay(self):
        return self.gate.post("k", b'{"order":"1042"}')

    def test_a_replaced_or_prepended_source_needs_abandon_keys(self):
        for sources in [BODY], [BODY, HEADER]:
            result = self.run_with_config("check", self.reading(*sources))
            self.assertEqual(result.returncode, 1, result)
            self.assertRegex(result.stderr, "different key.from .*after the previous ones.*abandon_keys")
            self.gate.reload(self.reading(*sources), expect="failure")
            self.assert_replay_of(self.first, self.pay())
        self.gate.reload_abandoning_keys(self.reading(BODY))
        self.assertFalse(self.pay().replayed)

    def test_an_appended_source_and_its_rollback_are_accepted(self):
        for sources in [HEADER, BODY], [HEADER]:
            self.gate.reload(self.reading(*sources))
            self.assert_replay_of(self.first, self.pay())
        self.gate.assert_logged(f"no longer has {BODY} in key.from")

    def test_a_start_with_a_refused_change_does_not_forward_a_retry_that_now_lacks_a_key(self):
        self.gate.stop()
        gate = self.proxy(self.reading("header:X-Other-Key"), until="alive")
        gate.assert_logged("abandon_keys")
        self.assert_problem(gate.post("k", b'{"order":"1042"}'), "route-changed")
        self.assertEqual(self.app.hits(), 1)
        self.assertEqual(gate.request("POST", "/pay", [], b"{}").status, 201)
        # Only the second request was forwarded.
        self.assert_metric(gate, 1, "oncegate_keyless_requests_total", route="pay")
        self.assertEqual(gate.metric("oncegate_unprotected_requests_total", route="pay"), 0)
        self.assertNotIn("unprotected request", gate.stderr_text())
