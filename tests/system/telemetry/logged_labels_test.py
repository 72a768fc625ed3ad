"""Tests that the access log and the audit events have labels only with `log.keys: plain`."""

from tests.harness.http import response_bytes
from tests.harness.records_case import RecordsCase, audit_events
from tests.harness.upstream import CLOSE
from tests.harness.waiting import wait_until

POLICY = {"record": {"labels": {"order": "json:/order", "shop": "header:X-Shop"}}}
LABELS = {"order": 'private "1042"', "shop": "private-shop"}


class LoggedLabels(RecordsCase):
    def pay(self, proxy):
        return proxy.post("k", rb'{"order":"private \"1042\""}', fields=[("X-Shop", LABELS["shop"])])

    def settle_payment(self, **log):
        """Causes a failure, a refused retry, a resolution and two replays, of which the second is from the cache."""
        _, proxy = self.setup_pair(CLOSE, policy=POLICY, log=log)
        statuses = [self.pay(proxy).status for _ in range(2)]
        self.change(proxy, self.single_record(proxy), "resolve", status=201)
        statuses += [self.pay(proxy).status for _ in range(2)]
        self.assertEqual(statuses, [502, 409, 201, 201])
        return proxy

    def test_every_line_of_a_key_has_its_labels(self):
        proxy = self.settle_payment(keys="plain")
        self.assertEqual([line["labels"] for line in [*proxy.access_log(4), *audit_events(proxy, 1)]], [LABELS] * 5)

    def test_the_text_format_quotes_labels(self):
        proxy = self.settle_payment(keys="plain", format="text")
        expected = r' label.order="private \"1042\"" label.shop="private-shop" '
        wait_until(lambda: proxy.stdout_text().count(expected) == 4, "the access log has the labels")

    def test_a_search_finds_a_label_that_is_not_ascii(self):
        order = "Müller-注文1"
        for log_format, expected in ("json", f'"order":"{order}"'), ("text", f'label.order="{order}"'):
            _, proxy = self.setup_pair(policy=POLICY, log={"keys": "plain", "format": log_format})
            proxy.post("k", f'{{"order":"{order}"}}'.encode())
            self.assertIn(expected, wait_until(proxy.stdout_text, "the access log has a line"))

    def test_the_default_logs_have_no_labels(self):
        proxy = self.settle_payment()
        self.assertFalse(any("labels" in line for line in [*proxy.access_log(4), *audit_events(proxy, 1)]))
        self.assertNotIn("private", proxy.stdout_text() + proxy.stderr_text())

    def test_background_deliveries_follow_the_setting(self):
        policy = {**POLICY, "delivery": "async", "completer": {"backoff": "1ms..1ms"}}
        for keys, expected in ("plain", LABELS), ("hash", None):
            upstream, proxy = self.setup_pair(policy=policy, log={"keys": keys})
            upstream.respond_once(response_bytes(503, b"", [("Retry-After", "0")]))
            self.pay(proxy)
            self.assertEqual({line.get("delivery"): line.get("labels") for line in proxy.access_log(3)},
                             dict.fromkeys([None, "rescheduled", "delivered"], expected))
