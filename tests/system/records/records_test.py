"""Tests inspecting and changing records with `oncegate keys` and the admin API."""

import base64
import json
import time
from unittest.mock import ANY

import pytest

from tests.harness.cases import OnPostgres, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.proxy import run_command
from tests.harness.records_case import AUDIT_FIELDS, RecordsCase, audit_events
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.postgres18

BODY = b'{"amount":100}'
SCOPED = {"scope": ["route", "header:Authorization"]}
SKIPPED_ONE = {"erased": 0, "in_flight": 1, "more": False, "next": None, "until": ANY}


def as_client(name):
    return [("Authorization", f"Bearer {name}")]


@on_both_stores
@pytest.mark.ci_on_postgres
class OperatorActions(RecordsCase):
    @pytest.mark.default
    def test_resolved_record_is_replayed(self):
        """After a 409, the operator finds the unknown record and supplies the response for later retries."""
        upstream, proxy = self.setup_pair()
        upstream.respond_once(CLOSE)
        self.assert_problem(proxy.post('"order-1"', BODY), "upstream-failed")
        self.assert_problem(proxy.post('"order-1"', BODY), "outcome-unknown")

        listed = proxy.keys("list", "--state", "unknown")
        self.assertEqual(listed.returncode, 0)
        self.assertIn("1 key: connection failure", listed.stderr)
        heading, line = listed.stdout.splitlines()
        self.assertEqual(heading.split()[:3], ["REFERENCE", "STATE", "ATTEMPT"])
        reference, state, attempt, _, _, route, _, method, path, trace_id = line.split()
        self.assertEqual((state, attempt, route, method, path), ("unknown", "1", "pay", "POST", "/pay"))
        self.assertRegex(trace_id, r"^trace_id=\w{32}$")

        details = proxy.keys("show", reference)
        shown = dict(line.split(maxsplit=1) for line in details.stdout.splitlines()[:2])
        self.assertEqual(shown["reference"], reference)
        record_id = shown["id"]
        self.assertIn("unknown", details.stdout)
        self.assertIn("reason", details.stdout)

        result = proxy.keys("resolve", record_id, "--status", "201", "--header", "Content-Type: application/json",
                            "--body", '{"id":"pay_1"}', "--reason", "found in the bank's log", "--actor", "alice")
        self.assertEqual(result.returncode, 0, result)
        response = proxy.post('"order-1"', BODY)
        self.assertEqual((response.status, response.body, response.replayed), (201, b'{"id":"pay_1"}', True))
        self.assertEqual(response.get("Content-Type"), "application/json")
        self.assertRegex(response.get("Date"), "GMT$")
        self.assertEqual(upstream.hits(), 1)
        self.assertIn("resolved by an operator: found in the bank's log", proxy.keys("show", record_id).stdout)

        audit, read = audit_events(proxy, 2)
        self.assertEqual((read["action"], read["record"]), ("read", record_id))
        self.assertNotIn("token", audit)
        expected = {"action": "resolve", "record": record_id, "route": "pay", "outcome": "completed",
                    "reason": "found in the bank's log", "actor": "alice", "from": "127.0.0.1"}
        self.assertEqual({name: audit[name] for name in expected}, expected)
        self.assertEqual(audit["key_hash"], proxy.access_log(1)[0]["key_hash"])
        self.assertNotIn("order-1", proxy.stderr_text())

    def test_second_operator_cannot_accidentally_undo_resolution(self):
        """Two operators handle the same record. Once it is resolved, `release` and `resolve` fail."""
        upstream, proxy = self.setup_pair()
        upstream.respond_once(CLOSE)
        proxy.post('"k"', BODY)
        record = self.single_record(proxy, state="unknown")["id"]
        resolve = ("resolve", record, "--status", "201", "--body", "found", "--reason", "in the ledger")
        self.assertEqual(proxy.keys(*resolve).returncode, 0)
        late = proxy.keys("release", record, "--reason", "not in the ledger")
        self.assertEqual((late.returncode, late.stdout), (1, ""))
        self.assertIn('specify the state "completed"', late.stderr)
        self.assertEqual(proxy.keys(*resolve).returncode, 1)
        self.assertEqual((proxy.post('"k"', BODY).body, upstream.hits()), (b"found", 1))
        self.assertEqual([audit["outcome"] for audit in audit_events(proxy, 3)],
                         ["completed", "rejected: state is completed", "rejected: state is completed"])

    def test_retry_is_executed_after_release(self):
        """The operator releases a recorded 500 after fixing its cause."""
        upstream, proxy = self.setup_pair()
        upstream.respond_once(response_bytes(500, b"internal error"))
        self.assertEqual(proxy.post('"k"', BODY).status, 500)
        self.assertTrue(proxy.post('"k"', BODY).replayed)
        record = self.single_record(proxy, state="completed", route="pay")
        result = proxy.keys("release", record["id"], "--state", "completed", "--reason", "bug fixed")
        self.assertEqual(result.returncode, 0, result)
        self.assertIn("completed -> released", result.stdout)
        response = proxy.post('"k"', BODY)
        self.assertEqual((response.status, response.replayed, upstream.hits()), (201, False, 2))

    def test_lookup_by_route_scope_and_key(self):
        """The key can be quoted or unquoted."""
        _, proxy = self.setup_pair(policy=SCOPED)
        proxy.post('"k"', BODY, fields=as_client("a"))
        query = {"route": "pay", "scope": {"header:authorization": "Bearer a"}}
        results = [proxy.admin_request("POST", "/v1/records/lookup", {**query, "key": key}).json()
                   for key in ('"k"', "k")]
        self.assertEqual(results[0], results[1])
        self.assertEqual((results[0]["state"], base64.b64decode(results[0]["body"])), ("completed", b'{"id":"pay_1"}'))
        for members, status in (({"key": "other"}, 404),
                                ({"key": "k", "scope": {"header:Authorization": "Bearer b"}}, 404),
                                ({"key": "k", "scope": {}}, 400), ({"key": "k", "route": "rest"}, 404), ({}, 400)):
            response = proxy.admin_request("POST", "/v1/records/lookup", {**query, **members})
            self.assertEqual(response.status, status, response)
        selector = ("--route", "pay", "--scope", "header:Authorization=Bearer a", "--key", "k")
        self.assertIn("201, 14 bytes", proxy.keys("show", *selector).stdout)
        self.assertEqual(proxy.keys("release", *selector, "--state", "completed", "--reason", "r").returncode, 0)
        self.assertEqual(proxy.keys("show", *selector).returncode, 1)

    def test_record_can_be_correlated_with_logs_after_crash(self):
        """A proxy that is killed during a request writes no access log entry for it. The operator can still trace the
        request through the record's trace ID and its `key_hash`, which is the same after a restart."""
        upstream, proxy = self.setup_pair(Gate(), policy={"lease": "1s"})
        trace = "4bf92f3577b34da6a3ce929d0e0e4736"
        with proxy.connect() as client:
            client.send(request_bytes("POST", "/pay",
                                      keyed('"k"', [("traceparent", f"00-{trace}-00f067aa0ba902b7-00")]), BODY))
            self.assertIn(trace, upstream.wait_for(1).get("traceparent"))
            proxy.kill()
        proxy.restart()
        self.assert_problem(self.retry_while_in_flight(lambda: proxy.post('"k"', BODY)), "outcome-unknown")
        record = self.single_record(proxy, state="unknown")
        self.assertEqual(record["trace_id"], trace)

        name = proxy.access_log(1)[0]["key_hash"]
        self.assertEqual(name, record["key_hash"])
        self.assertIn(record["id"], proxy.keys("show", name).stdout)
        self.assertEqual(proxy.stop(), None)
        proxy.restart()
        self.assertEqual(self.single_record(proxy)["key_hash"], name)
        self.assertEqual(proxy.keys("release", name, "--reason", "not booked").returncode, 0)
        self.assertEqual(proxy.keys("show", name).returncode, 1)

    def test_in_flight_record_cannot_be_changed_or_erased(self):
        """The admin API does not release, resolve, redeliver or erase a record whose request is in flight."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"))
        with proxy.connect() as client:
            client.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            record = self.single_record(proxy, state="in_flight")
            for action, members in (("release", {}), ("resolve", {"status": 200}), ("redeliver", {})):
                response = self.change(proxy, record, action, **members)
                self.assertEqual(response.status, 409, response)
            erased = proxy.admin_request("POST", "/v1/records/erase", {"route": "pay", **AUDIT_FIELDS})
            self.assertEqual(erased.json(), SKIPPED_ONE)
            gate.set()
            response = client.receive()
        self.assert_replay_of(response, proxy.post('"k"', BODY))
        self.assertEqual([audit["outcome"] for audit in audit_events(proxy, 4)][:3],
                         ["rejected: state is in_flight"] * 3)

    def test_request_awaiting_redelivery_is_not_erased(self):
        """The sender has received 202 and will not retry, so erasing the request would lose it."""
        slow_retries = {"after": "60s", "backoff": "30m..30m"}
        upstream, proxy = self.setup_pair(policy={"delivery": "async", "unknown_outcome": "retry",
                                                  "completer": slow_retries})
        upstream.respond_once(response_bytes(503, b"", [("Retry-After", "0")]))
        self.assertEqual(proxy.post('"m"', BODY).status, 202)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="rescheduled")
        erased = proxy.admin_request("POST", "/v1/records/erase", {"route": "pay", **AUDIT_FIELDS})
        self.assertEqual(erased.json(), SKIPPED_ONE)
        self.assertEqual(self.change(proxy, self.single_record(proxy, state="in_flight"), "redeliver").status, 200)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")

    def test_erase_by_scope_keeps_records_of_other_clients(self):
        """`keys erase --scope` deletes all records of the specified client and no others."""
        upstream, proxy = self.setup_pair(policy=SCOPED)
        for number in range(25):
            proxy.post(f'"k{number}"', BODY, fields=as_client("a"))
        upstream.respond_once(CLOSE)
        proxy.post('"broken"', BODY, fields=as_client("a"))
        proxy.post('"k0"', BODY, fields=as_client("b"))
        self.assertEqual(len(self.records(proxy, limit=10)), 27)
        without_scope = proxy.keys("erase", "--route", "pay", "--reason", "account closed")
        self.assertEqual(without_scope.returncode, 1)
        self.assertIn("specify --scope", without_scope.stderr)
        result = proxy.keys("erase", "--route", "pay", "--scope", "header:Authorization=Bearer a",
                            "--reason", "account closed")
        self.assertEqual((result.returncode, result.stdout), (0, "26 records erased\n"), result)
        self.assertEqual(len(self.records(proxy)), 1)
        self.assertTrue(proxy.post('"k0"', BODY, fields=as_client("b")).replayed)
        self.assertFalse(proxy.post('"k0"', BODY, fields=as_client("a")).replayed)
        self.assertNotIn("Bearer a", proxy.stderr_text())

    def test_erasing_whole_route_requires_all_flag(self):
        """An omitted scope is an error. Treating it as empty would silently leave most records in place."""
        upstream, proxy = self.setup_pair(policy={"scope": ["route", "header:Authorization?"]})
        for number in range(5):
            proxy.post('"k"', BODY, fields=as_client(number))
        proxy.post('"k"', BODY)
        without_scope = proxy.admin_request("POST", "/v1/records/erase", {"route": "pay", **AUDIT_FIELDS})
        self.assertEqual(without_scope.status, 400)
        self.assertIn("header:Authorization", without_scope.json()["detail"])
        both = proxy.keys("erase", "--route", "pay", "--all", "--scope", "header:Authorization=", "--reason", "r")
        self.assertEqual(both.returncode, 1, both)
        anonymous = proxy.keys("erase", "--route", "pay", "--scope", "header:Authorization=", "--reason", "r")
        self.assertEqual(anonymous.stdout, "1 record erased\n", anonymous)
        result = proxy.keys("erase", "--route", "pay", "--all", "--reason", "shown to another client")
        self.assertEqual((result.returncode, result.stdout), (0, "5 records erased\n"), result)
        self.assertEqual(self.records(proxy), [])
        self.assertEqual([(audit["route"], audit["record"]) for audit in audit_events(proxy, 2)],
                         [("pay", "scope:*"), ("pay", "*")])

    def test_change_fails_if_record_state_has_changed(self):
        """An operator who saw an unknown record must not delete a response that was recorded since then."""
        upstream, proxy = self.setup_pair(policy={"unknown_outcome": "retry"})
        upstream.respond_once(CLOSE)
        proxy.post('"k"', BODY)
        record = self.single_record(proxy, state="unknown")
        response = proxy.post('"k"', BODY)
        self.assertEqual((response.status, upstream.hits()), (201, 2))
        self.assertEqual(self.change(proxy, record, "release", state="unknown").status, 409)
        self.assertEqual(self.change(proxy, record, "resolve", status=200).status, 409)
        self.assert_replay_of(response, proxy.post('"k"', BODY))
        self.assertEqual(self.change(proxy, record, "release", state="completed").json()["now"], "released")
        self.assertEqual(self.change(proxy, record, "release").status, 404)

    def test_record_json_has_documented_members(self):
        """The JSON includes a large body, but neither the key nor the owner token."""
        large = bytes(range(256)) * 2000
        upstream, proxy = self.setup_pair(response_bytes(201, large,
                                                         [("X-A", "1"), ("x-a", b"\xe9"), ("Set-Cookie", "c")]))
        proxy.post('"secret-key"', BODY)
        listed = self.single_record(proxy)
        response = proxy.admin_request("GET", f"/v1/records/{listed['id']}")
        record = response.json()
        self.assertEqual(set(record) - set(listed), {"headers", "body"})
        self.assertEqual((record["state"], record["attempt"], record["status"], record["body_bytes"]),
                         ("completed", 1, 201, len(large)))
        self.assertEqual(base64.b64decode(record["body"]), large)
        self.assertEqual(record["headers"][:3], [["X-A", "1"], ["x-a", "\u00e9"], ["Set-Cookie", "c"]])
        for name in ("created_at", "completed_at", "expires_at"):
            self.assertRegex(record[name], r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$")
        self.assertRegex(record["fingerprint"], "^[0-9a-f]{64}$")
        self.assertEqual((record["cause"], record["reason"], record["lease_until"]), (None, None, None))
        self.assertEqual(record["key_hash"], proxy.access_log(1)[0]["key_hash"])
        self.assertNotIn(b"secret-key", response.body)
        self.assertNotIn("owner", record)


class Replicas(OnPostgres, RecordsCase):
    def test_released_record_expires_from_the_caches_of_other_replicas(self):
        """Other replicas stop replaying the response within `store.cache.max_age`."""
        upstream = self.upstream()
        max_age = 1.0
        config = self.config(upstream, store={"cache": {"max_age": f"{int(max_age * 1000)}ms"}})
        local, remote = self.proxy(config), self.proxy(config)
        local.post('"k"', BODY)
        wait_until(lambda: remote.post('"k"', BODY).replayed
                   and remote.metric("oncegate_cache_requests_total", result="hit") > 0,
                   "the remote replica replays from its cache")
        record = self.single_record(local)
        self.assertEqual(self.change(local, record, "release", state="completed").status, 200)
        released = time.monotonic()
        self.assertFalse(local.post('"other"', BODY).replayed)
        self.assert_replays_end(lambda: remote.post('"k"', BODY), released + max_age + 1)
        self.assertEqual(upstream.hits('"k"'), 2)


class Encrypted(RecordsCase):
    def test_undecryptable_record_can_be_released(self):
        """If the encryption key is lost, the operator can allow the request to be executed again."""
        upstream = self.upstream()

        def write_key_file(letter):
            with open(f"{self.directory}/keys", "w", encoding="ascii") as file:
                file.write("k1:" + base64.b64encode(letter * 32).decode() + "\n")
            return f"{self.directory}/keys"

        proxy = self.proxy(self.config(upstream,
                                       store={"encryption_key_file": write_key_file(b"a"), "cache": {"size": 0}}))
        proxy.post('"k"', BODY)
        self.assertEqual(self.single_record(proxy)["status"], 201)
        write_key_file(b"b")
        proxy.reload()
        record = self.single_record(proxy)
        self.assertEqual((record["state"], record["status"]), ("completed", None))
        self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        self.assertEqual(proxy.admin_request("GET", f"/v1/records/{record['id']}").status, 500)
        self.assertEqual(self.change(proxy, record, "release").status, 409)
        older = {"if": {"created_at": "2020-01-01T00:00:00Z"}}
        self.assertEqual(self.change(proxy, record, "release", state="completed", **older).status, 409)
        listed = {"if": {name: record[name] for name in ("state", "attempt", "created_at")}}
        self.assertEqual(self.change(proxy, record, "release", state="completed", **listed).status, 200)
        self.assertEqual((proxy.post('"k"', BODY).status, upstream.hits()), (201, 2))


class Command(RecordsCase):
    def test_connection_options_and_exit_codes(self):
        """The admin address and token come from command-line options or from the configuration file."""
        upstream = self.upstream()
        with open(f"{self.directory}/token", "w", encoding="ascii") as file:
            file.write("a-secret\n")
        proxy = self.proxy(self.config(upstream, admin={"token_file": f"{self.directory}/token"}), until="alive")
        wait_until(lambda: proxy.admin("/readyz").status == 200, "the proxy is ready")
        proxy.post('"k"', BODY)
        self.assertEqual(proxy.keys("list").returncode, 1)
        self.assertIn("token", proxy.keys("list").stderr)
        for arguments in (("-c", proxy.config_path),
                          ("--admin", f"127.0.0.1:{proxy.admin_port}", "--token-file", f"{self.directory}/token")):
            result = run_command("keys", "list", "--json", *arguments)
            self.assertEqual((result.returncode, len(json.loads(result.stdout)["records"])), (0, 1), result)
        invalid_arguments = (("keys",), ("keys", "list", "--limit", "0"),
                             ("keys", "list", "--state", "odd", "-c", proxy.config_path),
                             ("keys", "release", "0" * 64, "-c", proxy.config_path),
                             ("keys", "show", "-c", proxy.config_path),
                             ("keys", "list", "-c", "/no/such/file"), ("keys", "list", "--admin", "https://127.0.0.1"))
        for arguments in invalid_arguments:
            self.assertEqual(run_command(*arguments).returncode, 1, arguments)
        self.assertEqual(proxy.stop(), None)
        self.assertEqual(run_command("keys", "list", "-c", proxy.config_path).returncode, 2)
