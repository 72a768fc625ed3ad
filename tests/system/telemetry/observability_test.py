"""Tests for the logs, metrics, health endpoints and policy page."""

import copy
import json
import os

import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

LOG_FIELDS = ["time", "route", "method", "path", "status", "outcome", "key_hash", "fingerprint", "attempt", "replayed",
              "bytes_in", "bytes_out", "duration_ms", "upstream_ms", "store_ms", "trace_id", "client"]
METRIC_TYPES = {"oncegate_requests_total": "counter", "oncegate_unrecorded_total": "counter",
                "oncegate_expired_key_retries_total": "counter", "oncegate_takeovers_total": "counter",
                "oncegate_stale_completions_total": "counter", "oncegate_reaped_total": "counter",
                "oncegate_request_duration_seconds": "histogram", "oncegate_upstream_duration_seconds": "histogram",
                "oncegate_store_duration_seconds": "histogram", "oncegate_store_batch_size": "histogram",
                "oncegate_store_queue_seconds": "histogram", "oncegate_store_statements_total": "counter",
                "oncegate_store_round_trips_total": "counter",
                "oncegate_cache_bytes": "gauge", "oncegate_cache_records": "gauge",
                "oncegate_cache_requests_total": "counter", "oncegate_cache_evictions_total": "counter",
                "oncegate_budget_used": "gauge", "oncegate_budget_limit": "gauge",
                "oncegate_budget_refused_total": "counter", "oncegate_budget_shed_total": "counter",
                "oncegate_store_up": "gauge", "oncegate_spans_total": "counter",
                "oncegate_store_created_timestamp_seconds": "gauge", "oncegate_lost_records_total": "counter",
                "oncegate_log_lines_dropped_total": "counter",
                "oncegate_connections": "gauge", "oncegate_requests_in_flight": "gauge", "oncegate_build_info": "gauge"}
SECRET = "secret-key-3141592653"

# 50,000 completed records and two with an unknown outcome: one is marked unknown, and one has an expired lease.
MANY_RECORDS = """
SELECT hour_ago AS created_ms, hour_ago + 60000 AS lease_until_ms, hour_ago + 86400000 AS expires_ms,
    86400000 AS ttl_ms, sha256(n::text::bytea) AS full_id, 'pay' AS route,
    CASE n WHEN 20000 THEN 'in_flight' WHEN 30000 THEN 'unknown' ELSE 'completed' END::record_state AS state
FROM generate_series(1, 50002) n, (SELECT now_ms() - 3600000 AS hour_ago) clock
"""


@on_both_stores
@pytest.mark.ci_on_postgres
class AccessLog(SystemCase):
    @pytest.mark.default
    def test_fields_for_first_request_and_replay(self):
        """Each request writes one JSON object with all documented fields to standard output."""
        _, proxy = self.setup_pair(response_bytes(201, b"hello"))
        trace = "4bf92f3577b34da6a3ce929d0e0e4736"
        traced = [("traceparent", f"00-{trace}-00f067aa0ba902b7-01")]
        proxy.post('"k"', b'{"amount":100}', "/pay/x?secret=1", traced)
        proxy.post('"k"', b'{"amount":100}', "/pay/x?secret=1")
        first, replay = sorted(proxy.access_log(2), key=lambda entry: entry["replayed"])
        for entry in (first, replay):
            self.assertEqual([name for name in LOG_FIELDS if name not in entry], [], entry)
            self.assertEqual((entry["route"], entry["method"], entry["path"], entry["status"]),
                             ("pay", "POST", "/pay/x", 201))
            self.assertTrue(entry["client"].startswith("127.0.0.1"))
            self.assertGreaterEqual(entry["bytes_in"], 14)
            self.assertGreaterEqual(entry["bytes_out"], 5)
            self.assertRegex(entry["time"], r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d")
        self.assertEqual((first["outcome"], first["replayed"], first["attempt"]), ("forwarded", False, 1))
        self.assertEqual((replay["outcome"], replay["replayed"]), ("replayed", True))
        self.assertEqual(first["key_hash"], replay["key_hash"])
        self.assertEqual(first["fingerprint"], replay["fingerprint"])
        self.assertEqual(first["trace_id"], trace)
        self.assertRegex(replay["trace_id"], r"^[0-9a-f]{32}$")

    def test_outcome_names(self):
        upstream, proxy = self.setup_pair()
        proxy.request("POST", "/pay", (), b"{}")
        proxy.post("a,b")
        proxy.post('"k"')
        proxy.post('"k"', b"other")
        proxy.request("GET", "/plain")
        upstream.respond_with(CLOSE)
        proxy.post('"broken"')
        proxy.post('"broken"')
        self.assertCountEqual([entry["outcome"] for entry in proxy.access_log(7)],
                              ["key_missing", "key_invalid", "forwarded", "key_reused", "passthrough", "bad_gateway",
                               "outcome_unknown"])

    def test_keys_and_credentials_are_absent_from_logs_and_metrics(self):
        """By default, idempotency keys and bearer tokens do not appear in logs or metrics."""
        upstream, proxy = self.setup_pair(policy={"scope": ["route", "header:Authorization"]})
        credentials = [("Authorization", "Bearer token-2718281828")]
        for body in (b"{}", b"{}", b"other"):
            proxy.post(f'"{SECRET}"', body, fields=credentials)
        upstream.respond_with(CLOSE)
        proxy.post(f'"{SECRET}-2"', fields=credentials)
        proxy.access_log(4)
        output = proxy.stdout_text() + proxy.stderr_text() + proxy.admin("/metrics").body.decode()
        self.assertNotIn(SECRET, output)
        self.assertNotIn("2718281828", output)

    def test_plain_key_logging_can_be_enabled(self):
        """With `log.keys: plain`, the access log contains the idempotency key in plain text."""
        _, proxy = self.setup_pair(log={"keys": "plain"})
        proxy.post(f'"{SECRET}"')
        proxy.access_log(1)
        self.assertIn(SECRET, proxy.stdout_text())

    def test_special_characters_in_target_produce_valid_json(self):
        _, proxy = self.setup_pair()
        for target in ('/a"b\\c', "/%0a%0d%00", "/x?" + '"' * 50, "/" + "~" * 3000):
            proxy.request("GET", target)
        self.assertEqual(len(proxy.access_log(4)), 4)

    def test_access_log_can_be_turned_off(self):
        """`log.access: false` affects neither the metrics nor the error log."""
        _, proxy = self.setup_pair(log={"access": False})
        proxy.post('"k"')
        self.assert_metric(proxy, 1, "oncegate_requests_total", route="pay", outcome="forwarded")
        proxy.stop()
        self.assertEqual(proxy.stdout_text(), "")
        proxy.assert_logged("drained")


class BlockedLogOutput(SystemCase):
    """Standard output is a pipe that is never read, as when a container's log driver hangs."""

    def test_lines_are_dropped_instead_of_blocking_requests(self):
        """Dropped lines are counted, written lines are intact, and shutdown is not blocked."""
        pipe = f"{self.directory}/proxy1.out"
        os.mkfifo(pipe)
        reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, reader)
        proxy = self.proxy(self.config(self.upstream()))
        with proxy.connect() as connection:
            for _ in range(700):  # 700 lines of 8 KiB overflow the log queue.
                self.assertEqual(connection.request("GET", "/" + "x" * 8000).status, 201)
        self.assertGreater(proxy.metric("oncegate_log_lines_dropped_total", log="access"), 0)
        proxy.terminate()
        self.assertEqual(proxy.wait(10), 0)
        text = b""
        while chunk := os.read(reader, 1 << 20):
            text += chunk
        self.assertEqual({json.loads(line)["route"] for line in text.splitlines()[:-1]}, {"rest"})


class RequestLogging(SystemCase):
    def test_debug_logging_can_be_enabled_for_one_route(self):
        """After `PUT /v1/log`, the start and end of each request on the route are logged."""
        _, proxy = self.setup_pair()

        def put(document):
            return proxy.admin_request("PUT", "/v1/log", document)

        proxy.post('"before"')
        proxy.access_log(1)  # Wait for the request to finish, which happens after the response is sent.
        response = put({"route": "pay", "duration": "1h"})
        self.assertEqual((response.status, response.json()),
                         (200, {"level": "info", "route": "pay", "duration": "3600s"}))
        self.assertEqual(proxy.admin_request("GET", "/v1/log").json()["route"], "pay")
        proxy.request("GET", "/plain")
        proxy.post('"k"')
        proxy.assert_logged("201 forwarded")
        proxy.post('"k"', b"other")
        proxy.assert_logged("422 key_reused")
        lines = [json.loads(line)["message"] for line in proxy.stderr_text().splitlines() if "route pay" in line]
        self.assertEqual([" started" in line for line in lines], [True, False, True, False])
        self.assertIn("whose body differs", lines[3])
        self.assertEqual(put({"route": "missing"}).status, 400)
        self.assertEqual(put({}).json(), {"level": "info", "route": None, "duration": None})
        proxy.post('"after"')
        proxy.access_log(5)
        proxy.assert_logged("route pay", count=4)


@on_both_stores
@pytest.mark.ci_on_postgres
class Metrics(SystemCase):
    @pytest.mark.default
    def test_documented_metrics_have_expected_types(self):
        upstream, proxy = self.setup_pair()
        upstream.respond_once(response_bytes(201))
        for _ in range(2):
            proxy.post('"k"')
        self.assert_metric(proxy, 1, "oncegate_requests_total", route="pay", outcome="replayed")
        response = proxy.admin("/metrics")
        self.assertEqual(response.status, 200)
        self.assertTrue(response.get("Content-Type").startswith("text/plain"))
        types = dict(line.split(" ")[2:4] for line in response.body.decode().splitlines() if line.startswith("# TYPE "))
        self.assertEqual({name: types.get(name) for name in METRIC_TYPES}, METRIC_TYPES)
        self.assertEqual([name for name in types if not name.startswith("oncegate_")], [])

    def test_requests_update_counters_histograms_and_gauges(self):
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201))
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), b'{"amount":100}'))
            upstream.wait_for(1)
            self.assertEqual(proxy.metric("oncegate_requests_in_flight", route="pay"), 1)
            for side in ("client", "upstream"):
                self.assertGreaterEqual(proxy.metric("oncegate_connections", side=side), 1, side)
            proxy.post('"k"')
            gate.set()
            connection.receive()
        proxy.post('"k"')
        for outcome in ("forwarded", "in_flight", "replayed"):
            wait_until(lambda name=outcome: proxy.metric("oncegate_requests_total", route="pay", outcome=name) == 1,
                       outcome)
            self.assert_metric(proxy, 1, "oncegate_request_duration_seconds_count", route="pay", outcome=outcome)
        wait_until(lambda: proxy.metric("oncegate_requests_in_flight", route="pay") == 0, "no request is in flight")
        self.assertEqual(proxy.metric("oncegate_upstream_duration_seconds_count", upstream="app"), 1)

    def test_outcome_counters_of_keyed_routes_start_at_zero(self):
        """Prometheus reports no increase for a series that first appears with the value 1, so alerts would miss it."""
        upstream = self.upstream()
        config = self.config(upstream)
        proxy = self.proxy(config)

        def series(family, route):
            lines = proxy.admin("/metrics").body.decode().splitlines()
            return {line for line in lines if line.startswith(family) and f'route="{route}"' in line}

        self.assertIn('oncegate_requests_total{outcome="outcome_unknown",route="pay"} 0',
                      series("oncegate_requests_total", "pay"))
        self.assertEqual(series("oncegate_requests_total", "rest"), set())
        trial = copy.deepcopy(config["routes"][0])
        trial["name"], trial["match"] = "trial", {"path": "/trial"}
        trial["idempotency"]["mode"] = "observe"
        config["routes"].insert(0, trial)
        proxy.reload(config)
        self.assertIn('oncegate_requests_total{outcome="key_reused",route="trial"} 0',
                      series("oncegate_requests_total", "trial"))
        self.assertIn('oncegate_would_be_total{route="trial",would_be="key_reused"} 0',
                      series("oncegate_would_be_total", "trial"))
        proxy.post('"k"')
        self.assert_metric(proxy, 1, "oncegate_requests_total", route="pay", outcome="forwarded")


class AdminAndPolicyPage(SystemCase):
    def test_admin_listener_serves_health_checks_and_does_not_proxy(self):
        upstream, proxy = self.setup_pair()
        self.assertEqual(proxy.admin("/healthz").status, 200)
        self.assertEqual(proxy.admin("/readyz").status, 200)
        self.assertEqual(proxy.admin("/pay").status, 404)
        self.assertEqual(upstream.hits(), 0)

    def test_admin_paths_are_not_on_the_proxy_listener(self):
        """A request for `/metrics` on the proxy listener is forwarded to the upstream."""
        upstream, proxy = self.setup_pair()
        proxy.request("GET", "/metrics")
        self.assertEqual(upstream.wait_for(1).target, "/metrics")

    def test_problem_type_links_to_policy_page(self):
        """The type is an absolute URL whose fragment exists on the page."""
        _, proxy = self.setup_pair()
        rejected = proxy.request("POST", "/pay", [("Accept", "text/html")], b"{}")
        self.assert_problem(rejected, "key-missing")
        url, _, fragment = rejected.json()["type"].partition("#")
        self.assertRegex(url, r"^https?://[^/]+/\.well-known/idempotency$")
        self.assertIn(url, rejected.get("Link"))
        page = proxy.request("GET", url[url.index("/.well-known"):])
        self.assertIn(fragment.encode(), page.body)

    def test_problem_documents_do_not_leak_internal_details(self):
        """A problem document contains no upstream address, SQL, body or key."""
        upstream, proxy = self.setup_pair(CLOSE)
        for response in (proxy.post('"k"'), proxy.post('"k"'), proxy.post('"k"', b"other"), proxy.post("a,b")):
            text = response.without_reference()
            for word in (str(upstream.port), "127.0.0.1", "SELECT", "INSERT", "amount", "a,b"):
                self.assertNotIn(word, text)


class RecordsByState(OnPostgres, SystemCase):
    def test_every_instance_exports_records_from_startup(self):
        """The first scrape after /readyz succeeds contains `oncegate_records`, even if the store is empty."""
        config = self.config(self.upstream())
        for _ in range(2):
            scrape = self.proxy(config).admin("/metrics").body.decode()
            for state in ("in_flight", "unknown", "completed"):
                self.assertIn(f'\noncegate_records{{state="{state}"}} 0\n', scrape)

    @pytest.mark.full
    @pytest.mark.every_build
    def test_unknown_records_are_counted_exactly_in_large_table(self):
        """`oncegate_records` must count unknown outcomes exactly, because a single one must trigger an alert."""
        self.migrate()
        self.insert_records(MANY_RECORDS)
        config = self.config(self.upstream())
        for _ in range(2):
            proxy = self.proxy(config)
            self.assertEqual(proxy.metric("oncegate_records", state="unknown"), 2)
            self.assertEqual(proxy.metric("oncegate_records", state="in_flight"), 0)
            self.assertGreater(proxy.metric("oncegate_records", state="completed"), 10_000)
