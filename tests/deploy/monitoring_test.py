"""Tests the alerting rules and the dashboard queries with promtool and a Prometheus server that scrapes Oncegate."""

import json
import os
import re
import tempfile
import unittest
import urllib.parse

import pytest
import yaml

from tests.deploy.documents import load_document, repo_path, read_text
from tests.deploy.snippets import read_blocks
from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.ports import free_port
from tests.harness.processes import spawn
from tests.harness.programs import run
from tests.harness.upstream import CLOSE
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.ci

SELECTOR = re.compile(r"\b(oncegate_\w+)(\{[^}]*\})?")
MATCHER = re.compile(r'(\w+)\s*(=~|!=|!~|=)\s*"([^"]*)"')
VARIABLES = {"$instance": ".*", "$route": ".*", "$__rate_interval": "1m"}
LABELS = 'instance="a",route="pay",upstream="app"'

# The input series of each alert as (healthy values, unhealthy values), in promtool notation with one sample per minute.
ALERT_SERIES = {
    "OncegateDown": {'up{job="oncegate",instance="a"}': ("1x30", "0x30")},
    "OncegateStoreDown": {f'oncegate_store_errors_total{{kind="unreachable",{LABELS}}}': ("5x30", "5x30"),
                          f"oncegate_store_up{{{LABELS}}}": ("1x30", "0x30")},
    "OncegateRecordsLost": {f"oncegate_lost_records_total{{{LABELS}}}": ("0x30", "0x27 40x2")},
    "OncegateStoreReplaced": {f"oncegate_store_created_timestamp_seconds{{{LABELS}}}": ("100x30", "100x25 200x5")},
    "OncegateStoreDiskLow": {f"oncegate_store_free_bytes{{{LABELS}}}": ("200x30", "50x30"),
                             f"oncegate_store_disk_bytes{{{LABELS}}}": ("1000x30", "1000x30")},
    "OncegateRecordsUnreadable": {f'oncegate_store_errors_total{{kind="unreadable",{LABELS}}}': ("5x30", "0x25 1x5")},
    "OncegateOutcomesUnknown": {"oncegate_blocked_keys": ("0x30", "1x30"), "oncegate_dead_letters": ("1x30", "0x30"),
                                'oncegate_records{state="unknown"}': ("9x30", "9x30")},
    "OncegateRetriesRefused": {f"oncegate_refused_retries_total{{{LABELS}}}": ("0x30", "0x10 1x20"),
                               'oncegate_records{state="unknown"}': ("9x30", "9x30")},
    "OncegateTokenConflicts": {f"oncegate_token_conflicts_total{{{LABELS}}}": ("0x30", "0x27 1x2")},
    "OncegateReceiptsMissing": {f"oncegate_missing_receipts_total{{{LABELS}}}": ("0x30", "0x27 1x2"),
                                f"oncegate_redirects_without_receipt_total{{{LABELS}}}": ("0+1x30", "0x30")},
    "OncegateRecordedErrors": {f"oncegate_recorded_errors_total{{{LABELS}}}": ("0x30", "0x27 1x2")},
    "OncegateResponsesNotRecorded": {f"oncegate_unrecorded_total{{{LABELS}}}": ("5x30", "0x25 1x5")},
    "OncegateKeysStuck": {f'oncegate_requests_total{{outcome="in_flight",{LABELS}}}': ("0+1x30", "0+50x30"),
                          f'oncegate_requests_total{{outcome="forwarded",{LABELS}}}': ("0+100x30", "0+100x30")},
    "OncegateLateCompletion": {f"oncegate_stale_completions_total{{{LABELS}}}": ("5x30", "0x20 1x10")},
    "OncegateMessagesUndelivered": {f'oncegate_deliveries_total{{result="undelivered",{LABELS}}}': ("5x30", "0x20 1x10")},
    "OncegateDeadLetters": {"oncegate_dead_letters": ("0x30", "1x30"), "oncegate_blocked_keys": ("1x30", "0x30")},
    "OncegateQueueNotDraining": {"oncegate_queued_requests": ("5x30", "5x30"),
                                 f'oncegate_deliveries_total{{result="delivered",{LABELS}}}': ("0+9x30", "5x30")},
    "OncegateEventsRejected": {f"oncegate_event_mismatches_total{{{LABELS}}}": ("5x30", "0x20 1x10")},
    "OncegateKeysUsedAfterExpiry": {f"oncegate_expired_key_retries_total{{{LABELS}}}": ("5x30", "0x20 1x10")},
    "OncegateRequestsUnprotected": {f"oncegate_unprotected_requests_total{{{LABELS}}}": ("5x30", "0x20 1x10")},
    "OncegateUpstreamServerDown": {f'oncegate_upstream_server_up{{server="s",{LABELS}}}': ("1x30", "0x30")},
    "OncegateUpstreamFailing": {f'oncegate_upstream_failures_total{{kind="connect",{LABELS}}}': ("0+1x30", "0+10x30"),
                                f"oncegate_upstream_duration_seconds_count{{{LABELS}}}": ("0+100x30", "0+100x30")},
    "OncegateStoreSlow": {f'oncegate_store_duration_seconds_bucket{{operation="claim",le="0.1",{LABELS}}}': ("0+100x30", "0+50x30"),
                          f'oncegate_store_duration_seconds_bucket{{operation="claim",le="1",{LABELS}}}': ("0+100x30", "0+100x30"),
                          f'oncegate_store_duration_seconds_bucket{{operation="claim",le="+Inf",{LABELS}}}': ("0+100x30", "0+100x30")},
    "OncegateOverloaded": {f'oncegate_budget_refused_total{{resource="memory",{LABELS}}}': ("0x25 9x5", "0+10x30"),
                           f'oncegate_budget_shed_total{{resource="memory",{LABELS}}}': ("5x30", "5x30")},
    "OncegateJwksFetchFailing": {f'oncegate_jwks_fetches_total{{result="failure",{LABELS}}}': ("0x25 1x5", "0+10x30")},
    "OncegateRouteConflict": {f'oncegate_route_conflicts{{{LABELS}}}': ("0x30", "1x30")},
    "OncegateReloadFailed": {f'oncegate_config_reloads_total{{result="failure",{LABELS}}}': ("5x30", "0x25 1x5")},
}
# The store is reachable, but some operations time out.
PARTIAL_OUTAGE = {f"oncegate_store_up{{{LABELS}}}": ("1x30", "1x30"),
                  f'oncegate_store_errors_total{{kind="timeout",{LABELS}}}': ("5x30", "0+60x30")}
UNCOUNTED = {f'oncegate_requests_total{{outcome="outcome_unknown",{LABELS}}}': ("0+1x30", "0+1x30"),
             "oncegate_blocked_keys": ("0x30", "0 stale")}
# The operation of a refused retry has finished, or is still unknown.
REFUSED_RETRY = {f"oncegate_refused_retries_total{{{LABELS}}}": ("0x10 1x20", "0x10 1x20"),
                 'oncegate_records{state="unknown"}': ("1x15 0x15", "1x30")}
# All instances restart with other labels after an outage. In the second case, the store's time is also earlier.
RESTARTED = [{'oncegate_store_created_timestamp_seconds{instance="a"}': ("100x3 stale", "100x3 stale"),
              'oncegate_store_created_timestamp_seconds{instance="b"}': ("_x25 100x5", f"_x25 {created}x5")}
             for created in (200, 50)]
NEW_INSTALLATION = {'oncegate_store_created_timestamp_seconds{instance="a"}': ("_x25 200x5", "100x25 200x5")}
# No route exports a delivery counter.
ORPHANED_QUEUE = {"oncegate_queued_requests": ("0x25 1x5", "1x30")}
# One route delivers its messages, and another only postpones them.
STALLED_ROUTE = {"oncegate_queued_requests": ("5x30", "5x30"),
                 f'oncegate_deliveries_total{{result="delivered",{LABELS}}}': ("0+9x30", "0+9x30"),
                 'oncegate_deliveries_total{result="rescheduled",route="old"}': ("5x30", "0+5x30")}
# The event occurred over an hour ago or just now. The second series does not start at 0.
LATER_EVENTS = [(name, {f"oncegate_{counter}_total{{{LABELS}}}": values})
                for name, counter in (("OncegateReceiptsMissing", "missing_receipts"),
                                      ("OncegateRecordsLost", "lost_records"))
                for values in (("0x9 1x80", "0x89 1"), ("1x90", "_x90 1"))]
# With the default ttl, retries extend a recorded error every 144 minutes. The quiet series end over three hours ago.
EXTENDED_ERRORS = [{f"oncegate_recorded_errors_total{{{LABELS}}}": values}
                   for values in (("0x9 1x190", "0x9 1x45 2x144"), ("1x200", "_x55 1x145"))]
# The gateway's errors are also responses. Of 1,000 responses a minute, 49 or 51 report that no server was reached.
GATEWAY_OUTAGE = {f'oncegate_upstream_failures_total{{kind="no_server",{LABELS}}}': ("0+49x30", "0+51x30"),
                  f'oncegate_upstream_failures_total{{kind="connect",{LABELS}}}': ("0x30", "0x30"),
                  f"oncegate_upstream_duration_seconds_count{{{LABELS}}}": ("0+1000x30", "0+1000x30")}


def alerts():
    return [rule for group in load_document("deploy/monitoring/alerts.yaml")["groups"] for rule in group["rules"]]


def kubernetes_job():
    [text] = (text for _, text in read_blocks("deploy/docs/how-to/kubernetes.md") if "scrape_configs" in text)
    return yaml.safe_load(text)["scrape_configs"][0]


def dashboard_queries():
    dashboard = json.loads(read_text("deploy/monitoring/grafana/oncegate.json"))
    return {f"{panel['title']}: {target['expr']}": target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", ())}


class Rules(unittest.TestCase):
    @pytest.mark.needs("promtool")
    def test_promtool_accepts_the_rules_and_configuration(self):
        run("promtool", "check", "rules", repo_path("deploy/monitoring/alerts.yaml"))
        run("promtool", "check", "config", "--syntax-only", repo_path("deploy/monitoring/prometheus.yaml"))

    def test_kubernetes_job_names_its_namespaces(self):
        """Otherwise Prometheus sends the admin token to a pod with the same label in any namespace."""
        for discovery in kubernetes_job()["kubernetes_sd_configs"]:
            self.assertTrue(discovery["namespaces"]["names"])

    @pytest.mark.full
    @pytest.mark.needs("promtool")
    def test_each_alert_fires_only_for_unhealthy_series(self):
        self.assertEqual(list(ALERT_SERIES), [rule["alert"] for rule in alerts()])
        others = [("OncegateStoreDown", PARTIAL_OUTAGE), ("OncegateQueueNotDraining", ORPHANED_QUEUE), ("OncegateQueueNotDraining", STALLED_ROUTE),
                  ("OncegateOutcomesUnknown", UNCOUNTED),
                  ("OncegateRetriesRefused", REFUSED_RETRY), ("OncegateUpstreamFailing", GATEWAY_OUTAGE),
                  *(("OncegateStoreReplaced", series) for series in (*RESTARTED, NEW_INSTALLATION))]
        tests = [self.case(name, series, firing) for name, series in [*ALERT_SERIES.items(), *others] for firing in (0, 1)]
        tests += [self.case(name, series, firing, "90m") for name, series in LATER_EVENTS for firing in (0, 1)]
        tests += [self.case("OncegateRecordedErrors", series, firing, "200m")
                  for series in EXTENDED_ERRORS for firing in (0, 1)]
        self.run_rule_tests(tests)

    @pytest.mark.needs("promtool")
    def test_replaced_sidecar_is_not_reported_as_down(self):
        """The proxy exits after its preStop delay of 5 s, and the pod can last until its grace period of 90 s ends."""
        interval = kubernetes_job().get("scrape_interval", "60s")
        seconds = int(interval.removesuffix("s"))
        never_fired = {"expr": 'count_over_time(ALERTS{alertstate="firing"}[20m])', "eval_time": "20m", "exp_samples": []}
        # The rules are evaluated once a minute, so the rollout starts at each point of that period.
        self.run_rule_tests([
            {"interval": interval, "promql_expr_test": [never_fired], "input_series": [
                {"series": 'up{job="oncegate"}', "values": f"1x{start // seconds} 0x{85 // seconds + 1} stale"}]}
            for start in range(300, 360, seconds)])

    @staticmethod
    def run_rule_tests(tests):
        with tempfile.TemporaryDirectory() as directory:
            path = os.path.join(directory, "tests.yaml")
            # On a busy machine, one run with all cases exceeds the timeout of a command.
            for start in range(0, len(tests), 8):
                with open(path, "w", encoding="utf-8") as file:
                    json.dump({"rule_files": [repo_path("deploy/monitoring/alerts.yaml")], "evaluation_interval": "1m",
                               "tests": tests[start:start + 8]}, file)
                run("promtool", "test", "rules", path)

    @staticmethod
    def case(name, series, firing, time="28m"):
        expectation = {"expr": f'count(ALERTS{{alertname="{name}",alertstate="firing"}})', "eval_time": time,
                   "exp_samples": [{"labels": "{}", "value": 1}] if firing else []}
        return {"interval": "1m", "name": f"{name} {firing}", "promql_expr_test": [expectation],
                "input_series": [{"series": selector, "values": values[firing]} for selector, values in series.items()]}

    def test_each_runbook_link_points_to_a_heading(self):
        for rule in alerts():
            path, _, anchor = rule["annotations"]["runbook"].partition("#")
            titles = re.findall(r"^#+ (.+)$", read_text(path), re.M)
            self.assertIn(anchor, [re.sub(r"[^\w -]", "", title).lower().replace(" ", "-") for title in titles], rule["alert"])

    def test_no_panel_shows_a_missing_metric_as_healthy(self):
        """The store's gauges are absent during an outage, and a range query would show their last value."""
        panels = json.loads(read_text("deploy/monitoring/grafana/oncegate.json"))["panels"]
        for panel in (panel for panel in panels if panel["type"] == "stat"):
            defaults = panel["fieldConfig"]["defaults"]
            self.assertEqual(defaults["noValue"], "No data", panel["title"])
            self.assertNotEqual(defaults["thresholds"]["steps"][0]["color"], "green", panel["title"])
            self.assertTrue(all(target["instant"] for target in panel["targets"]), panel["title"])

    def test_label_values_are_documented(self):
        """A query with a misspelled label value would silently match no series."""
        manual = read_text("deploy/docs/reference/metrics.md") + read_text("deploy/docs/reference/logs.md")
        for expression in [rule["expr"] for rule in alerts()] + list(dashboard_queries().values()):
            for _, matchers in SELECTOR.findall(expression):
                for label, _, values in MATCHER.findall(matchers):
                    for value in values.split("|") if label not in ("instance", "route") else ():
                        self.assertTrue(f"`{value}`" in manual, f"{value} in {expression}")


class Prometheus:
    """A Prometheus server that scrapes admin ports every second."""

    def __init__(self, directory, *ports):
        self._port = free_port()
        config = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [repo_path("deploy/monitoring/alerts.yaml")],
                  "scrape_configs": [{"job_name": "oncegate", "static_configs": [{"targets": [f"127.0.0.1:{port}" for port in ports]}]}]}
        with open(f"{directory}/prometheus.yaml", "w", encoding="utf-8") as file:
            json.dump(config, file)
        with open(f"{directory}/prometheus.log", "wb") as log:
            self._process = spawn(
                ["prometheus", f"--config.file={directory}/prometheus.yaml", f"--storage.tsdb.path={directory}/series",
                 f"--web.listen-address=127.0.0.1:{self._port}"], stdout=log, stderr=log)
        wait_until(self._ready, "Prometheus is ready")

    def _ready(self):
        try:
            return self.get("/-/ready").status == 200
        except ConnectionRefusedError:
            return False

    def get(self, path):
        with Connection(self._port) as connection:
            return connection.request("GET", path)

    def query(self, expression):
        """Returns the samples of an instant query. Raises AssertionError if Prometheus rejects the query."""
        response = self.get("/api/v1/query?" + urllib.parse.urlencode({"query": expression})).json()
        if response["status"] != "success":
            raise AssertionError(f"{expression}: {response['error']}")
        return response["data"]["result"]

    def stop(self):
        self._process.terminate()
        self._process.wait()


@pytest.mark.needs("prometheus")
class Queries(OnPostgres, SystemCase):
    """Runs the queries against real metrics. Uses both stores, because neither reports every metric."""

    def test_every_query_returns_samples(self):
        upstream = self.upstream()
        config = self.config(upstream)
        config["routes"].insert(0, {"name": "trial", "match": {"methods": ["POST"], "path": "/trial"},
                                    "upstream": "app",
                                    "idempotency": {"mode": "observe", "key": {"syntax": "any"}, "scope": ["route"]}})
        proxy = self.proxy(config)
        for _ in range(2):
            proxy.post('"k"')
            proxy.request("POST", "/trial", keyed('"k"'), b"{}")
        upstream.respond_with(CLOSE)
        proxy.post('"lost"')
        on_sqlite = self.proxy(self.config(upstream, store={"url": "sqlite:records.db"}))
        prometheus = Prometheus(self.directory, proxy.admin_port, on_sqlite.admin_port)
        self.addCleanup(prometheus.stop)

        for name, expression in dashboard_queries().items():
            for variable, value in VARIABLES.items():
                expression = expression.replace(variable, value)
            with self.subTest(name):
                wait_until(lambda: prometheus.query(expression), name)
        # An alert expression returns no samples for a healthy system, so check that its metrics and labels exist.
        for rule in alerts():
            for metric, matchers in SELECTOR.findall(rule["expr"]):
                labels = ",".join(f'{label}!=""' for label, _, _ in MATCHER.findall(matchers))
                with self.subTest(rule["alert"]):
                    wait_until(lambda: prometheus.query(f"{metric}{{{labels}}}"), f"{metric}{{{labels}}}")
