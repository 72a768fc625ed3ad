"""The dashboard and the alert rules against the real thing: a Prometheus that scrapes the program. Every query must find something to count."""

import json
import os
import re
import subprocess
import tempfile
import unittest
import urllib.parse

from documents import document_of, path_of, text_of

from harness.cases import OnPostgres, SystemCase
from harness.client import Connection, keyed
from harness.ports import free_port
from harness.programs import run
from harness.upstream import CLOSE
from harness.waiting import dies_with_test, wait_until

SELECTOR = re.compile(r"\b(oncegate_\w+)(\{[^}]*\})?")
MATCHER = re.compile(r'(\w+)\s*(=~|!=|!~|=)\s*"([^"]*)"')
VARIABLES = {"$instance": ".*", "$route": ".*", "$__rate_interval": "1m"}
GROUP = 'instance="a",route="pay",upstream="app"'

# Per alert: series with values a minute apart, (when all is well, when it is not), in promtool's notation.
ALARMS = {
    "OncegateDown": {'up{job="oncegate",instance="a"}': ("1x30", "0x30")},
    "OncegateStoreDown": {f'oncegate_store_errors_total{{kind="unreachable",{GROUP}}}': ("5x30", "5x30"),
                          f"oncegate_store_up{{{GROUP}}}": ("1x30", "0x30")},
    "OncegateRecordsUnreadable": {f'oncegate_store_errors_total{{kind="unreadable",{GROUP}}}': ("5x30", "0x25 1x5")},
    "OncegateOutcomesUnknown": {'oncegate_records{state="unknown"}': ("0x30", "1x30")},
    "OncegateAnswersNotRecorded": {f"oncegate_unrecorded_total{{{GROUP}}}": ("5x30", "0x25 1x5")},
    "OncegateKeysStuck": {f'oncegate_requests_total{{outcome="in_flight",{GROUP}}}': ("0+1x30", "0+50x30"),
                          f'oncegate_requests_total{{outcome="forwarded",{GROUP}}}': ("0+100x30", "0+100x30")},
    "OncegateLateCompletion": {f"oncegate_stale_completions_total{{{GROUP}}}": ("5x30", "0x20 1x10")},
    "OncegateMessagesUndelivered": {f'oncegate_deliveries_total{{result="undelivered",{GROUP}}}': ("5x30", "0x20 1x10")},
    "OncegateKeysUsedAfterExpiry": {f"oncegate_expired_key_retries_total{{{GROUP}}}": ("5x30", "0x20 1x10")},
    "OncegateUpstreamServerDown": {f'oncegate_upstream_server_up{{server="s",{GROUP}}}': ("1x30", "0x30")},
    "OncegateUpstreamFailing": {f'oncegate_upstream_failures_total{{kind="connect",{GROUP}}}': ("0+1x30", "0+10x30"),
                                f"oncegate_upstream_duration_seconds_count{{{GROUP}}}": ("0+100x30", "0+100x30")},
    "OncegateStoreSlow": {f'oncegate_store_duration_seconds_bucket{{operation="claim",le="0.1",{GROUP}}}': ("0+100x30", "0+50x30"),
                          f'oncegate_store_duration_seconds_bucket{{operation="claim",le="1",{GROUP}}}': ("0+100x30", "0+100x30"),
                          f'oncegate_store_duration_seconds_bucket{{operation="claim",le="+Inf",{GROUP}}}': ("0+100x30", "0+100x30")},
    "OncegateConfigurationRefused": {f'oncegate_config_reloads_total{{result="failure",{GROUP}}}': ("5x30", "0x25 1x5")},
}
# A store that answers, but not to everything.
HALF_DOWN = {f"oncegate_store_up{{{GROUP}}}": ("1x30", "1x30"),
             f'oncegate_store_errors_total{{kind="timeout",{GROUP}}}': ("5x30", "0+60x30")}


def alerts():
    return [rule for group in document_of("deploy/monitoring/alerts.yaml")["groups"] for rule in group["rules"]]


def dashboard_queries():
    dashboard = json.loads(text_of("deploy/monitoring/grafana/oncegate.json"))
    return {f"{panel['title']}: {target['expr']}": target["expr"] for panel in dashboard["panels"] for target in panel.get("targets", ())}


class Rules(unittest.TestCase):
    def test_the_files_are_sound(self):
        run("promtool", "check", "rules", path_of("deploy/monitoring/alerts.yaml"))
        run("promtool", "check", "config", "--syntax-only", path_of("deploy/monitoring/prometheus.yaml"))

    def test_each_alert_rings_when_it_should_and_only_then(self):
        self.assertEqual(list(ALARMS), [rule["alert"] for rule in alerts()])
        tests = [self.case(name, series, at) for name, series in [*ALARMS.items(), ("OncegateStoreDown", HALF_DOWN)] for at in (0, 1)]
        with tempfile.TemporaryDirectory() as directory:
            path = os.path.join(directory, "tests.yaml")
            with open(path, "w", encoding="utf-8") as file:
                json.dump({"rule_files": [path_of("deploy/monitoring/alerts.yaml")], "evaluation_interval": "1m", "tests": tests}, file)
            run("promtool", "test", "rules", path)

    @staticmethod
    def case(name, series, at):
        ringing = {"expr": f'count(ALERTS{{alertname="{name}",alertstate="firing"}})', "eval_time": "28m",
                   "exp_samples": [{"labels": "{}", "value": 1}] if at else []}
        return {"interval": "1m", "name": f"{name} {at}", "promql_expr_test": [ringing],
                "input_series": [{"series": one, "values": values[at]} for one, values in series.items()]}

    def test_each_alert_leads_to_a_place_in_the_manual(self):
        for rule in alerts():
            path, _, anchor = rule["annotations"]["runbook"].partition("#")
            titles = re.findall(r"^#+ (.+)$", text_of(path), re.M)
            self.assertIn(anchor, [re.sub(r"[^\w -]", "", title).lower().replace(" ", "-") for title in titles], rule["alert"])

    def test_label_values_are_documented(self):
        """An outcome or a kind that the program does not know matches nothing, without a word."""
        manual = text_of("config/README.md")
        for expression in [rule["expr"] for rule in alerts()] + list(dashboard_queries().values()):
            for _, matchers in SELECTOR.findall(expression):
                for label, _, values in MATCHER.findall(matchers):
                    for value in values.split("|") if label not in ("instance", "route") else ():
                        self.assertTrue(f"`{value}`" in manual, f"{value} in {expression}")


class Prometheus:
    """The real server, scraping one program each second."""

    def __init__(self, directory, target):
        self._port = free_port()
        config = {"global": {"scrape_interval": "1s", "evaluation_interval": "1s"}, "rule_files": [path_of("deploy/monitoring/alerts.yaml")],
                  "scrape_configs": [{"job_name": "oncegate", "static_configs": [{"targets": [f"127.0.0.1:{target}"]}]}]}
        with open(f"{directory}/prometheus.yaml", "w", encoding="utf-8") as file:
            json.dump(config, file)
        with open(f"{directory}/prometheus.log", "wb") as log:
            self._process = subprocess.Popen(
                ["prometheus", f"--config.file={directory}/prometheus.yaml", f"--storage.tsdb.path={directory}/series",
                 f"--web.listen-address=127.0.0.1:{self._port}"], stdout=log, stderr=log, preexec_fn=dies_with_test())
        wait_until(self._ready, "Prometheus is ready")

    def _ready(self):
        try:
            return self.get("/-/ready").status == 200
        except ConnectionRefusedError:
            return False

    def get(self, path):
        with Connection(self._port) as connection:
            return connection.ask("GET", path)

    def query(self, expression):
        """The samples; a query that Prometheus refuses is an AssertionError."""
        answer = self.get("/api/v1/query?" + urllib.parse.urlencode({"query": expression})).json()
        if answer["status"] != "success":
            raise AssertionError(f"{expression}: {answer['error']}")
        return answer["data"]["result"]

    def stop(self):
        self._process.terminate()
        self._process.wait()


class Queries(OnPostgres, SystemCase):
    """On PostgreSQL, because the embedded store does not count its records."""

    def test_every_query_finds_something(self):
        upstream = self.upstream()
        config = self.config(upstream)
        config["routes"].insert(0, {"name": "tried", "match": {"methods": ["POST"], "path": "/tried"}, "upstream": "app",
                                    "idempotency": {"mode": "shadow", "key": {"syntax": "any"}, "scope": ["route"]}})
        proxy = self.proxy(config)
        for _ in range(2):
            proxy.post('"k"')
            proxy.ask("POST", "/tried", keyed('"k"'), b"{}")
        upstream.answer(CLOSE)
        proxy.post('"lost"')
        prometheus = Prometheus(self.directory, proxy.admin_port)
        self.addCleanup(prometheus.stop)

        for name, expression in dashboard_queries().items():
            for variable, value in VARIABLES.items():
                expression = expression.replace(variable, value)
            with self.subTest(name):
                wait_until(lambda: prometheus.query(expression), name)
        # An alert's expression finds nothing when all is well: its metrics and their labels must be there.
        for rule in alerts():
            for metric, matchers in SELECTOR.findall(rule["expr"]):
                labels = ",".join(f'{label}!=""' for label, _, _ in MATCHER.findall(matchers))
                with self.subTest(rule["alert"]):
                    wait_until(lambda: prometheus.query(f"{metric}{{{labels}}}"), f"{metric}{{{labels}}}")


if __name__ == "__main__":
    unittest.main(verbosity=2)
