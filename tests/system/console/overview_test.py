"""Tests that the metrics and the console's overview do not show a failure or a missing figure as healthy."""

import json

import pytest

from tests.harness.blocked import blocked_store
from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.page_case import PageCase
from tests.harness.paths import ROOT
from tests.harness.programs import Haproxy, Nginx
from tests.harness.relay import Relay
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

ERROR = response_bytes(500, b"read-only")
COUNTER = "oncegate_recorded_errors_total"


class RecordedErrors(SystemCase):
    def assert_counted_once(self, proxy):
        wait_until(lambda: proxy.post("k").replayed, "the error is replayed")
        self.assert_metric(proxy, 1, COUNTER, route="pay")

    def test_only_a_recorded_5xx_counts(self):
        upstream, proxy = self.setup_pair(ERROR)
        self.assertIn(f'{COUNTER}{{route="pay"}} 0', proxy.admin_request("GET", "/metrics").body.decode())
        for status in (201, 402, 502, 503):
            upstream.respond_once(response_bytes(status, b"", [("Retry-After", "1")]))
            self.assertEqual(proxy.post(f"k{status}").status, status)
        self.assert_counted_once(proxy)

    def test_a_streamed_error(self):
        self.assert_counted_once(self.setup_pair(response_bytes(500, bytes(300_000)))[1])

    def test_an_unknown_outcome_that_is_recorded_as_a_failure(self):
        self.assert_counted_once(self.setup_pair(CLOSE, policy={"unknown_outcome": "fail"})[1])

    def test_a_late_error(self):
        gate = Gate()
        _, proxy = self.setup_pair(gate, ERROR, upstreams={"app": {"timeouts": {"response": "300ms"}}})
        self.assertEqual(proxy.post("k").status, 504)
        gate.set()
        self.assert_counted_once(proxy)

    def test_an_error_that_is_recorded_after_a_store_outage(self):
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, ERROR, store={"timeout": "500ms"})
        client = self.enterContext(proxy.connect())
        client.send(request_bytes("POST", "/pay", keyed("k"), b"1"))
        upstream.wait_for(1)
        with blocked_store(self):
            gate.set()
            self.assertEqual(client.receive().get("Idempotency-Recorded"), "false")
            self.assertEqual(proxy.metric(COUNTER, route="pay"), 0)
        self.assert_metric(proxy, 1, COUNTER, route="pay")

    def test_a_background_delivery(self):
        final = response_bytes(500, b"", [("Idempotency-Outcome", "record")])
        _, proxy = self.setup_pair(final, policy={"delivery": "async", "record": {"upstream_decides": True}})
        self.assertEqual(proxy.post("k").status, 202)
        self.assert_metric(proxy, 1, COUNTER, route="pay")


@pytest.mark.full
@pytest.mark.needs("chromium", "node")
class Page(PageCase):
    def test_5xx_responses_are_failures(self):
        upstream, proxy = self.setup_pair(ERROR)
        upstream.respond_once(response_bytes(201, b"paid"))
        upstream.respond_once(response_bytes(502, b""))
        upstream.respond_once(response_bytes(503, b"", [("Retry-After", "1")]))
        self.assertEqual([proxy.post(key).status for key in "aabcddd"], [201, 201, 502, 503, 500, 500, 500])
        self.assertEqual(proxy.request("GET", "/elsewhere").status, 500)
        self.open_console(proxy)
        self.assert_shows("#outcomes .legend", "Forwarded 1 Replayed 1 Conflict 0 Rejected 0 Failed 6 Pass-through 0")
        self.assert_shows("#instance-tiles", "Duplicates prevented 1 1 since startup")
        self.assert_shows("#routes", "pay enforce 7 1 5")
        self.assert_shows("#recent .pill.bad", "replayed")
        self.assert_shows("#recorded-errors", "1 recorded and 2 replayed on route pay")

        proxy.stop()
        proxy.restart()
        self.open_console(proxy)
        self.assert_shows("#store-note a", "5xx")
        self.browser.evaluate("document.querySelector('#store-note a').click()")
        self.assert_shows("#results", "500")
        self.assertEqual(self.text("#results td.request"), "POST /pay")

    def test_an_upstream_is_up_only_with_health_checks_and_without_failures(self):
        upstream, proxy = self.setup_pair()
        self.open_console(proxy)
        self.assert_shows("#health", "Upstream app not checked")
        proxy.reload(self.config(upstream, upstreams={"app": {"health": {"path": "/health"}}}))
        self.assert_shows("#health", "Upstream app 1 of 1 up")
        proxy.reload(self.config(upstream))
        upstream.stop()
        self.assertEqual({proxy.post("k").status for _ in range(10)}, {502})
        self.assert_shows("#health", "Upstream app recent failures")
        self.assertEqual(proxy.metric("oncegate_upstream_server_up", upstream="app"), 1)

    def test_a_current_outage_comes_first_until_the_upstream_recovers(self):
        upstream, proxy = self.setup_pair(ERROR)
        self.assertEqual(proxy.post("error").status, 500)
        upstream.stop()
        self.assertEqual({proxy.post("k").status for _ in range(10)}, {502})
        self.open_console(proxy)
        self.assert_shows("#state", "Upstream failing")
        self.assertRegex(self.text(".banner"), r"^The upstream app is failing\. .* received 502, 503 or 504\.")
        self.assertEqual(proxy.admin("/readyz").status, 200)
        self.upstream(response_bytes(201), port=upstream.port)
        wait_until(lambda: proxy.post("k").status == 201 and self.text("#state") == "Ready", "the outage has ended")
        self.assertEqual(self.text("#outage"), "")

    def start_gateway(self, name, service):
        """Starts nginx or HAProxy with the supplied file in front of `service`."""
        text = (ROOT / "deploy/gateways/behind" / name).read_text()
        text = text.replace(":9000", ":{port}").replace(":3000", f":{service.port}")
        # By default, HAProxy tries to connect for three seconds.
        gateway = Nginx(self.directory, text) if name == "nginx.conf" else Haproxy(self.directory, text + "    retries 0")
        self.addCleanup(gateway.stop)
        return gateway

    @pytest.mark.needs("nginx", "haproxy")
    def test_an_outage_behind_a_gateway_counts_but_an_error_of_the_service_does_not(self):
        failures = "oncegate_upstream_failures_total"
        for name, status in (("nginx.conf", 502), ("haproxy.cfg", 503)):
            with self.subTest(name):
                self.use_new_store()
                service = self.upstream(lambda request: response_bytes(int(request.target[-3:])))
                proxy = self.proxy(self.config(self.start_gateway(name, service)))
                for target in ("/pay/502", "/pay/503", "/other/502", "/other/503"):
                    self.assertEqual(proxy.post(target, target=target).status, int(target[-3:]))
                self.open_console(proxy)
                self.assert_shows("#instance-tiles", "Requests 4")
                self.assertEqual((self.text("#state"), self.text("#outage")), ("Ready", ""))
                self.assertNotRegex(proxy.admin("/metrics").body.decode(), failures + r"\S+ [1-9]")

                service.stop()
                self.assertEqual({proxy.post("k", target=target).status for target in ["/pay", "/other"] * 5}, {status})
                self.assert_metric(proxy, 10, failures, kind="no_server")
                self.assert_shows("#state", "Upstream failing")
                self.assertRegex(self.text("#outage"), r"^The upstream app is failing\. .* reached no server\.")
                self.assertEqual((proxy.admin("/readyz").status, proxy.metric("oncegate_upstream_server_up")), (200, 1))
                self.upstream(response_bytes(201), port=service.port)
                wait_until(lambda: proxy.post("k").status == 201 and self.text("#state") == "Ready", "the outage ends")

    @pytest.mark.needs("nginx")
    def test_an_outage_of_the_authorization_service_behind_a_gateway(self):
        service = self.upstream()
        service.stop()
        config = self.config(self.upstream())
        config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{self.start_gateway('nginx.conf', service).port}/"}
        proxy = self.proxy(config)
        self.assertEqual({proxy.post("k").status for _ in range(10)}, {502})
        self.assertRegex(proxy.admin("/metrics").body.decode(), r'failures_total{kind="no_server",.*} 10\n')
        self.open_console(proxy)
        self.assert_shows("#state", "Upstream failing")

    def test_banners_about_errors_appear_only_for_a_period_that_has_them(self):
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, ERROR, store={"timeout": "500ms"})
        client = self.enterContext(proxy.connect())
        client.send(request_bytes("POST", "/pay", keyed("k"), b"1"))
        upstream.wait_for(1)
        earlier_period = proxy.admin_request("GET", "/v1/overview").json()["window"]
        with blocked_store(self):
            gate.set()
            self.assertEqual(client.receive().get("Idempotency-Recorded"), "false")
        self.open_console(proxy)
        self.assert_shows("#recorded-errors", "1 recorded")
        self.assert_shows("#unrecorded", "1 response could not be recorded")
        self.assertNotIn("store_down", self.text("#unrecorded"))

        overview = {**proxy.admin_request("GET", "/v1/overview").json(), "window": earlier_period}
        self.assertEqual(self.browser.evaluate(f"""
            import(new URL('overview.js', document.querySelector('script[type=module]').src)).then((page) => {{
              page.show_overview({json.dumps(overview)}, '5m');
              return ['#recorded-errors', '#unrecorded'].map((id) => document.querySelector(id).innerText);
            }})"""), ["", ""])

    def test_the_attempt_number_of_a_resolved_record_is_explained(self):
        _, proxy = self.setup_pair(CLOSE)
        self.assertEqual(proxy.post("k").status, 502)
        record, = proxy.admin_request("GET", "/v1/records").json()["records"]
        self.assertEqual(proxy.keys("resolve", record["id"], "--status", "201", "--reason", "found").returncode, 0)
        explanation = "2 (includes the resolution by an operator, which did not send the request again)"
        self.assertIn(explanation, proxy.keys("show", record["id"]).stdout)
        self.open_console(proxy)
        self.browser.evaluate(f"location.hash = '#/records/{record['id']}'")
        self.assert_shows("#details", "Attempt " + explanation)


class FailedCalls(OnPostgres, SystemCase):
    def test_a_failed_read_does_not_say_that_it_was_applied(self):
        _, proxy = self.setup_pair(store={"timeout": "500ms"})
        self.assertEqual(proxy.admin_request("GET", "/v1/records").status, 200)
        with blocked_store(self):
            response = proxy.admin_request("GET", "/v1/records")
        self.assertEqual(response.status, 503)
        self.assertNotIn("applied", response.json()["detail"])


@pytest.mark.full
@pytest.mark.needs("chromium", "node")
class StoreFigures(OnPostgres, PageCase):
    def start(self, delay=0):
        self.require_own_server()
        self.migrate()
        self.link = Relay(self.postgres.port, delay=delay)
        self.addCleanup(self.link.stop)
        url = self.store_url().replace(f":{self.postgres.port}", f":{self.link.port}")
        return self.proxy(self.config(self.upstream(), store={"url": url}))

    def test_the_latency_chart_separates_a_slow_store_from_the_upstream(self):
        proxy = self.start(delay=0.075)
        for key in "abc":
            self.assertEqual(proxy.post(key).status, 201)
        window = proxy.admin_request("GET", "/v1/overview").json()["window"]
        self.assertGreater(window["keyed_store_ms"]["p50"], 100)
        self.assertLess(window["keyed_upstream_ms"]["p50"], window["keyed_store_ms"]["p50"])
        self.open_console(proxy)
        self.assert_shows("#latency .legend", "Store p95")
        self.assertRegex(self.text("#latency .legend"), r"Store p95 (\d{3} ms|[\d.]+ s) Upstream p95 [\d.]+ m?s")

    def test_an_outage_does_not_show_that_no_key_needs_attention(self):
        self.open_console(self.start())
        self.assert_shows("#attention", "No key")
        self.link.cut()
        self.assert_shows("#attention", "cannot be listed")
        self.assert_shows("#badge", "?")
        self.link.restore()
        self.assert_shows("#attention", "No key")
        self.assertEqual(self.text("#badge"), "")
