"""What an operator and a client developer can see: access log, metrics, health, the policy page."""

import copy
import json
import os
import unittest

from harness.cases import OnPostgres, SystemCase, on_both_stores
from harness.client import Connection, keyed
from harness.http import request_bytes, response_bytes
from harness.proxy import run_command
from harness.upstream import CLOSE, Gate
from harness.waiting import wait_until

LOG_FIELDS = ["time", "route", "method", "path", "status", "outcome", "key_hash", "fingerprint", "attempt", "replayed",
              "bytes_in", "bytes_out", "duration_ms", "upstream_ms", "store_ms", "trace_id", "client"]
COUNTERS = {"oncegate_requests_total": "counter", "oncegate_unrecorded_total": "counter",
            "oncegate_expired_key_retries_total": "counter", "oncegate_takeovers_total": "counter",
            "oncegate_stale_completions_total": "counter", "oncegate_reaped_total": "counter",
            "oncegate_request_duration_seconds": "histogram", "oncegate_upstream_duration_seconds": "histogram",
            "oncegate_store_duration_seconds": "histogram", "oncegate_store_batch_size": "histogram",
            "oncegate_store_queue_seconds": "histogram", "oncegate_store_statements_total": "counter",
            "oncegate_store_round_trips_total": "counter",
            "oncegate_cache_bytes": "gauge", "oncegate_cache_records": "gauge", "oncegate_cache_requests_total": "counter",
            "oncegate_cache_evictions_total": "counter",
            "oncegate_store_up": "gauge", "oncegate_spans_total": "counter", "oncegate_log_lines_dropped_total": "counter",
            "oncegate_connections": "gauge", "oncegate_requests_in_flight": "gauge", "oncegate_build_info": "gauge"}
SECRET = "secret-key-3141592653"

# Fifty thousand completed records, and two in their midst whose outcome nobody knows: of one that was noted, the other's owner died.
MANY_RECORDS = """
INSERT INTO oncegate.records_0 SELECT now() - interval '1 hour', now() - interval '59 minutes', now() + interval '1 day',
    now() + interval '1 day', now() + interval '1 day', now(), 200, 1, 0, CASE n WHEN 20000 THEN 0 WHEN 30000 THEN 1 ELSE 2 END,
    sha256(n::text::bytea), substr(sha256(n::text::bytea), 1, 16), sha256('request'), 'pay', ''
FROM generate_series(1, 50002) n
"""


@on_both_stores
class AccessLog(SystemCase):
    def test_fields_of_a_first_delivery_and_a_replay(self):
        """One JSON object a request on standard output, with every field of the contract."""
        _, proxy = self.setup_pair(response_bytes(201, b"hello"))
        trace = "4bf92f3577b34da6a3ce929d0e0e4736"
        traced = [("traceparent", f"00-{trace}-00f067aa0ba902b7-01")]
        proxy.post('"k"', b'{"amount":100}', "/pay/x?secret=1", traced)
        proxy.post('"k"', b'{"amount":100}', "/pay/x?secret=1")
        first, replay = sorted(proxy.access_log(2), key=lambda entry: entry["replayed"])
        for entry in (first, replay):
            self.assertEqual([name for name in LOG_FIELDS if name not in entry], [], entry)
            self.assertEqual((entry["route"], entry["method"], entry["path"], entry["status"]), ("pay", "POST", "/pay/x", 201))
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

    def test_outcomes_of_refusals(self):
        """The outcome names of the contract."""
        upstream, proxy = self.setup_pair()
        proxy.ask("POST", "/pay", (), b"{}")
        proxy.post("a,b")
        proxy.post('"k"')
        proxy.post('"k"', b"other")
        proxy.ask("GET", "/plain")
        upstream.answer(CLOSE)
        proxy.post('"broken"')
        proxy.post('"broken"')
        self.assertCountEqual([entry["outcome"] for entry in proxy.access_log(7)],
                              ["key_missing", "key_invalid", "forwarded", "key_reused", "passthrough", "bad_gateway",
                               "outcome_unknown"])

    def test_the_key_and_the_principal_stay_out_of_the_log(self):
        """[R40] Hashes only, everywhere: access log, program log, metrics."""
        upstream, proxy = self.setup_pair(policy={"scope": ["route", "header:Authorization"]})
        who = [("Authorization", "Bearer token-2718281828")]
        for body in (b"{}", b"{}", b"other"):
            proxy.post(f'"{SECRET}"', body, fields=who)
        upstream.answer(CLOSE)
        proxy.post(f'"{SECRET}-2"', fields=who)
        proxy.access_log(4)
        said = proxy.stdout_text() + proxy.stderr_text() + proxy.admin("/metrics").body.decode()
        self.assertNotIn(SECRET, said)
        self.assertNotIn("2718281828", said)

    def test_plain_keys_on_request(self):
        """[R40] `log.keys: plain` writes the key."""
        _, proxy = self.setup_pair(log={"keys": "plain"})
        proxy.post(f'"{SECRET}"')
        proxy.access_log(1)
        self.assertIn(SECRET, proxy.stdout_text())

    def test_log_is_safe_against_what_clients_send(self):
        """One line a request, valid JSON, whatever the target holds."""
        _, proxy = self.setup_pair()
        for target in ('/a"b\\c', "/%0a%0d%00", "/x?" + '"' * 50, "/" + "~" * 3000):
            proxy.ask("GET", target)
        self.assertEqual(len(proxy.access_log(4)), 4)

    def test_log_in_a_file(self):
        """`log.file`: the access log goes there, standard output stays empty."""
        path = f"{self.directory}/access.log"
        _, proxy = self.setup_pair(log={"file": path})
        proxy.post('"k"')
        proxy.stop()
        with open(path, encoding="utf-8") as file:
            self.assertEqual([json.loads(line)["outcome"] for line in file], ["forwarded"])
        self.assertEqual(proxy.stdout_text(), "")

    def test_access_log_can_be_turned_off(self):
        """`log.access: false` affects neither the metrics nor the error log."""
        _, proxy = self.setup_pair(log={"access": False})
        proxy.post('"k"')
        self.assert_metric(proxy, 1, "oncegate_requests_total", route="pay", outcome="forwarded")
        proxy.stop()
        self.assertEqual(proxy.stdout_text(), "")
        self.assertIn("drained", proxy.stderr_text())


class LogsNobodyReads(SystemCase):
    """Standard output is a pipe whose reader has stopped, as with a container's log that is stuck."""

    def test_requests_go_on_and_lines_are_dropped(self):
        """Bounded, counted, no obstacle to the end; what was written is whole lines."""
        pipe = f"{self.directory}/proxy1.out"
        os.mkfifo(pipe)
        reader = os.open(pipe, os.O_RDONLY | os.O_NONBLOCK)
        self.addCleanup(os.close, reader)
        proxy = self.proxy(self.config(self.upstream()))
        with proxy.connect() as connection:
            for _ in range(700):  # of 8 KiB each: more than may wait
                self.assertEqual(connection.ask("GET", "/" + "x" * 8000).status, 201)
        self.assertGreater(proxy.metric("oncegate_log_lines_dropped_total", log="access"), 0)
        proxy.terminate()
        self.assertEqual(proxy.wait(10), 0)
        text = b""
        while piece := os.read(reader, 1 << 20):
            text += piece
        self.assertEqual({json.loads(line)["route"] for line in text.splitlines()[:-1]}, {"rest"})


class SlowAndWatched(SystemCase):
    def test_slow_requests_are_named_with_their_trace(self):
        """`log.slow`: one line says which, and what it waited for."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201), log={"slow": "1ms"})
        trace = "4bf92f3577b34da6a3ce929d0e0e4736"
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed(f'"{SECRET}"', [("traceparent", f"00-{trace}-00f067aa0ba902b7-01")]), b"{}"))
            upstream.wait_for(1)
            wait_until(lambda: proxy.metric("oncegate_requests_in_flight", route="pay") == 1, "it takes its time")
            gate.set()
            connection.receive()
        line = wait_until(lambda: next((line for line in proxy.stderr_text().splitlines() if "slow requests" in line), None), "the line")
        for word in (trace, "route pay: POST", "store claim", f"upstream 127.0.0.1:{upstream.port} answered 201", "store complete"):
            self.assertIn(word, line)
        self.assertNotIn(SECRET, proxy.stderr_text())

    def test_a_route_is_watched_for_a_while(self):
        """`PUT /v1/log` on the admin listener: each request of the route has a line as it begins and one at its end."""
        _, proxy = self.setup_pair()

        def put(document):
            return proxy.operate("PUT", "/v1/log", document)

        proxy.post('"before"')
        proxy.access_log(1)  # it has ended, not only been answered
        answer = put({"route": "pay", "duration": "1h"})
        self.assertEqual((answer.status, answer.json()), (200, {"level": "info", "route": "pay", "duration": "3600s"}))
        self.assertEqual(proxy.operate("GET", "/v1/log").json()["route"], "pay")
        proxy.ask("GET", "/plain")
        proxy.post('"k"')
        wait_until(lambda: "201 forwarded" in proxy.stderr_text(), "the first one's line")
        proxy.post('"k"', b"other")
        wait_until(lambda: "422 key_reused" in proxy.stderr_text(), "the last one's line")
        lines = [json.loads(line)["message"] for line in proxy.stderr_text().splitlines() if "route pay" in line]
        self.assertEqual([" begins" in line for line in lines], [True, False, True, False])
        self.assertIn("whose body differs", lines[3])
        self.assertEqual(put({"route": "nobody"}).status, 400)
        self.assertEqual(put({}).json(), {"level": "info", "route": None, "duration": None})
        proxy.post('"after"')
        proxy.access_log(5)
        self.assertEqual(proxy.stderr_text().count("route pay"), 4)


@on_both_stores
class Metrics(SystemCase):
    def test_names_and_types(self):
        """The families of the contract, of the right type."""
        upstream, proxy = self.setup_pair()
        upstream.answer_next(response_bytes(201))
        for _ in range(2):
            proxy.post('"k"')
        answer = proxy.admin("/metrics")
        self.assertEqual(answer.status, 200)
        self.assertTrue(answer.get("Content-Type").startswith("text/plain"))
        types = dict(line.split(" ")[2:4] for line in answer.body.decode().splitlines() if line.startswith("# TYPE "))
        self.assertEqual({name: types.get(name) for name in COUNTERS}, COUNTERS)
        self.assertEqual([name for name in types if not name.startswith("oncegate_")], [])

    def test_counting(self):
        """Outcomes by route, durations, what is under way."""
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
            wait_until(lambda name=outcome: proxy.metric("oncegate_requests_total", route="pay", outcome=name) == 1, outcome)
            self.assert_metric(proxy, 1, "oncegate_request_duration_seconds_count", route="pay", outcome=outcome)
        wait_until(lambda: proxy.metric("oncegate_requests_in_flight", route="pay") == 0, "no request is in flight")
        self.assertEqual(proxy.metric("oncegate_upstream_duration_seconds_count", upstream="app"), 1)

    def test_what_an_alert_waits_for_is_there_before(self):
        """An increase from nothing to 1 is none for Prometheus: a route with a policy has every outcome from the start."""
        upstream = self.upstream()
        config = self.config(upstream)
        proxy = self.proxy(config)

        def shown(family, route):
            lines = proxy.admin("/metrics").body.decode().splitlines()
            return {line for line in lines if line.startswith(family) and f'route="{route}"' in line}

        self.assertIn('oncegate_requests_total{outcome="outcome_unknown",route="pay"} 0', shown("oncegate_requests_total", "pay"))
        self.assertEqual(shown("oncegate_requests_total", "rest"), set())
        trial = copy.deepcopy(config["routes"][0])
        trial["name"], trial["match"] = "trial", {"path": "/trial"}
        trial["idempotency"]["mode"] = "shadow"
        config["routes"].insert(0, trial)
        proxy.reload(config)
        self.assertIn('oncegate_requests_total{outcome="key_reused",route="trial"} 0', shown("oncegate_requests_total", "trial"))
        self.assertIn('oncegate_shadow_total{route="trial",would_be="key_reused"} 0', shown("oncegate_shadow_total", "trial"))
        proxy.post('"k"')
        self.assert_metric(proxy, 1, "oncegate_requests_total", route="pay", outcome="forwarded")


class AdminAndPolicyPage(SystemCase):
    def test_health(self):
        """Live and ready; an unknown path is 404; no proxying happens there."""
        upstream, proxy = self.setup_pair()
        self.assertEqual(proxy.admin("/healthz").status, 200)
        self.assertEqual(proxy.admin("/readyz").status, 200)
        self.assertEqual(proxy.admin("/pay").status, 404)
        self.assertEqual(upstream.hits(), 0)

    def test_admin_paths_are_not_on_the_proxy_listener(self):
        """`/metrics` there belongs to the upstream."""
        upstream, proxy = self.setup_pair()
        proxy.ask("GET", "/metrics")
        self.assertEqual(upstream.wait_for(1).target, "/metrics")

    def test_policy_page(self):
        """[R103] HTML for a browser, JSON on request: required, syntax, lifetime of each route, every error."""
        upstream, proxy = self.setup_pair(policy={"ttl": "90m"})
        html = proxy.ask("GET", "/.well-known/idempotency", [("Accept", "text/html,*/*;q=0.8")])
        self.assertEqual(html.status, 200)
        self.assertTrue(html.get("Content-Type").startswith("text/html"))
        for fragment in ("key-missing", "key-invalid", "key-reused", "in-flight", "outcome-unknown", "store-unavailable"):
            self.assertIn(f'id="{fragment}"'.encode(), html.body)
        page = proxy.ask("GET", "/.well-known/idempotency", [("Accept", "application/json")])
        self.assertEqual((page.status, page.get("Content-Type").partition(";")[0]), (200, "application/json"))
        text = json.dumps(page.json())
        for word in ("pay", "any", "key-reused"):
            self.assertIn(word, text)
        self.assertNotIn(f"127.0.0.1:{upstream.port}", text + html.body.decode())
        self.assertEqual(upstream.hits(), 0)

    def test_problem_type_leads_to_the_policy_page(self):
        """[R95][R96] An absolute URL; the page it names exists and has the fragment."""
        _, proxy = self.setup_pair()
        refused = proxy.ask("POST", "/pay", [("Accept", "text/html")], b"{}")
        self.assert_problem(refused, "key-missing")
        url, _, fragment = refused.json()["type"].partition("#")
        self.assertRegex(url, r"^https?://[^/]+/\.well-known/idempotency$")
        self.assertIn(url, refused.get("Link"))
        page = proxy.ask("GET", url[url.index("/.well-known"):])
        self.assertIn(fragment.encode(), page.body)

    def test_problems_tell_nothing_about_the_inside(self):
        """[R101] No upstream address, no SQL, no stored response in a problem document."""
        upstream, proxy = self.setup_pair(CLOSE)
        for response in (proxy.post('"k"'), proxy.post('"k"'), proxy.post('"k"', b"other"), proxy.post("a,b")):
            text = response.body.decode()
            for word in (str(upstream.port), "127.0.0.1", "SELECT", "INSERT", "amount", "a,b"):
                self.assertNotIn(word, text)


class RecordsByState(OnPostgres, SystemCase):
    def test_a_few_unknown_outcomes_among_many_records(self):
        """The alert on unknown outcomes rings for a single one: they are counted, by one instance of many."""
        config = self.config(self.upstream())
        path = os.path.join(self.directory, "migrate.yaml")
        with open(path, "w", encoding="utf-8") as file:
            json.dump({**config, "server": {"listeners": [{"bind": "127.0.0.1:1"}]}}, file)
        done = run_command("migrate", "-c", path)
        self.assertEqual(done.returncode, 0, done)
        self.postgres.sql(self.store_url().rpartition("/")[2], MANY_RECORDS)
        proxies = [self.proxy(config) for _ in range(2)]
        counting = wait_until(lambda: [proxy for proxy in proxies if b"\noncegate_records{" in proxy.admin("/metrics").body],
                              "somebody shows how many records there are")
        self.assertEqual([proxy.metric("oncegate_records", state="unknown") for proxy in counting], [2])
        self.assertEqual(counting[0].metric("oncegate_records", state="in_flight"), 0)
        self.assertGreater(counting[0].metric("oncegate_records", state="completed"), 10_000)


if __name__ == "__main__":
    unittest.main(verbosity=2)
