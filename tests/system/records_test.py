"""What an operator can find out and mend while clients wait: `oncegate keys` and the admin API."""

import base64
import json
import time
import unittest

from harness.cases import OnPostgres, SystemCase, on_both_stores
from harness.client import keyed
from harness.http import request_bytes, response_bytes
from harness.proxy import run_command
from harness.upstream import CLOSE, Gate
from harness.waiting import wait_until

BODY = b'{"amount":100}'
WHY = {"reason": "ticket 4711", "actor": "alice"}
SCOPED = {"scope": ["route", "header:Authorization"]}


def as_client(name):
    return [("Authorization", f"Bearer {name}")]


def audits(proxy):
    """What the program's log says of changes, as objects."""
    lines = (json.loads(line) for line in proxy.stderr_text().splitlines() if line.startswith("{"))
    return [line["audit"] for line in lines if line["message"] == "audit"]


class Records(SystemCase):
    def records(self, proxy, **parameters):
        """All that a listing gives, page by page."""
        found, cursor = [], ""
        while cursor is not None:
            query = "&".join(f"{name}={value}" for name, value in {**parameters, "cursor": cursor}.items())
            page = proxy.operate("GET", "/v1/records?" + query).json()
            found += page["records"]
            cursor = page["next"]
        return found

    def the_record(self, proxy, **parameters):
        found = self.records(proxy, **parameters)
        self.assertEqual(len(found), 1, found)
        return found[0]

    def change(self, proxy, record, what, **members):
        return proxy.operate("POST", f"/v1/records/{record['id']}/{what}", {**WHY, **members})


@on_both_stores
class OnCall(Records):
    def test_from_a_409_to_the_answer(self):
        """[R67][R62] A retry gets 409, the operator finds the record, finds out what happened, and the next retry gets that."""
        upstream, proxy = self.setup_pair()
        upstream.answer_next(CLOSE)
        self.assert_problem(proxy.post('"order-1"', BODY), "upstream-failed")
        self.assert_problem(proxy.post('"order-1"', BODY), "outcome-unknown")

        listed = proxy.keys("list", "--state", "unknown")
        self.assertEqual((listed.returncode, listed.stderr), (0, ""))
        heading, line = listed.stdout.splitlines()
        self.assertEqual(heading.split()[:2], ["STATE", "ATTEMPT"])
        state, attempt, *_, route, record_id = line.split()
        self.assertEqual((state, attempt, route), ("unknown", "1", "pay"))

        shown = proxy.keys("show", record_id)
        self.assertIn("unknown", shown.stdout)
        self.assertIn("reason", shown.stdout)

        done = proxy.keys("resolve", record_id, "--status", "201", "--header", "Content-Type: application/json",
                          "--body", '{"id":"pay_1"}', "--reason", "found in the bank's own log", "--actor", "alice")
        self.assertEqual(done.returncode, 0, done)
        answer = proxy.post('"order-1"', BODY)
        self.assertEqual((answer.status, answer.body, answer.replayed), (201, b'{"id":"pay_1"}', True))
        self.assertEqual(answer.get("Content-Type"), "application/json")
        self.assertRegex(answer.get("Date"), "GMT$")
        self.assertEqual(upstream.hits(), 1)
        self.assertIn("resolved by an operator: found in the bank's own log", proxy.keys("show", record_id).stdout)

        audit, = audits(proxy)
        expected = {"action": "resolve", "record": record_id, "route": "pay", "outcome": "completed",
                    "reason": "found in the bank's own log", "actor": "alice", "from": "127.0.0.1"}
        self.assertEqual({name: audit[name] for name in expected}, expected)
        self.assertEqual(audit["key_hash"], proxy.access_log(1)[0]["key_hash"])
        self.assertNotIn("order-1", proxy.stderr_text())

    def test_a_colleague_was_quicker(self):
        """[R67] Two follow the same instructions: the answer that the first has recorded is not released by the second."""
        upstream, proxy = self.setup_pair()
        upstream.answer_next(CLOSE)
        proxy.post('"k"', BODY)
        record = self.the_record(proxy, state="unknown")["id"]
        resolve = ("resolve", record, "--status", "201", "--body", "found", "--reason", "in the ledger")
        self.assertEqual(proxy.keys(*resolve).returncode, 0)
        late = proxy.keys("release", record, "--reason", "not in the ledger")
        self.assertEqual((late.returncode, late.stdout), (1, ""))
        self.assertIn('name the state: "completed"', late.stderr)
        self.assertEqual(proxy.keys(*resolve).returncode, 1)
        self.assertEqual((proxy.post('"k"', BODY).body, upstream.hits()), (b"found", 1))
        self.assertEqual([audit["outcome"] for audit in audits(proxy)], ["completed", "refused: is completed", "refused: is completed"])

    def test_a_released_key_is_free(self):
        """[R67] A recorded failure that was mended: after the release the retry is executed."""
        upstream, proxy = self.setup_pair()
        upstream.answer_next(response_bytes(500, b"out of paper"))
        self.assertEqual(proxy.post('"k"', BODY).status, 500)
        self.assertTrue(proxy.post('"k"', BODY).replayed)
        record = self.the_record(proxy, state="completed", route="pay")
        done = proxy.keys("release", record["id"], "--state", "completed", "--reason", "paper is there")
        self.assertEqual(done.returncode, 0, done)
        self.assertIn("was completed, is released now", done.stdout)
        answer = proxy.post('"k"', BODY)
        self.assertEqual((answer.status, answer.replayed, upstream.hits()), (201, False, 2))

    def test_by_what_the_client_sent(self):
        """[R67] A record is found by route, scope and key, with the quotes of the wire or without."""
        _, proxy = self.setup_pair(policy=SCOPED)
        proxy.post('"k"', BODY, fields=as_client("a"))
        question = {"route": "pay", "scope": {"header:authorization": "Bearer a"}}
        found = [proxy.operate("POST", "/v1/records/lookup", {**question, "key": key}).json() for key in ('"k"', "k")]
        self.assertEqual(found[0], found[1])
        self.assertEqual((found[0]["state"], base64.b64decode(found[0]["body"])), ("completed", b'{"id":"pay_1"}'))
        for members, status in (({"key": "other"}, 404), ({"key": "k", "scope": {"header:Authorization": "Bearer b"}}, 404),
                                ({"key": "k", "scope": {}}, 400), ({"key": "k", "route": "rest"}, 404), ({}, 400)):
            answer = proxy.operate("POST", "/v1/records/lookup", {**question, **members})
            self.assertEqual(answer.status, status, answer)
        named = ("--route", "pay", "--scope", "header:Authorization=Bearer a", "--key", "k")
        self.assertIn("201, 14 bytes", proxy.keys("show", *named).stdout)
        self.assertEqual(proxy.keys("release", *named, "--state", "completed", "--reason", "r").returncode, 0)
        self.assertEqual(proxy.keys("show", *named).returncode, 1)

    def test_from_a_log_to_the_record_and_on(self):
        """[R67][R40] A killed proxy wrote no line about its request: the record has its trace, and all logs call its key alike."""
        upstream, proxy = self.setup_pair(Gate(), policy={"lease": "1s"})
        trace = "4bf92f3577b34da6a3ce929d0e0e4736"
        with proxy.connect() as client:
            client.send(request_bytes("POST", "/pay", keyed('"k"', [("traceparent", f"00-{trace}-00f067aa0ba902b7-00")]), BODY))
            self.assertIn(trace, upstream.wait_for(1).get("traceparent"))
            proxy.kill()
        proxy.restart()
        self.assert_problem(self.settle(lambda: proxy.post('"k"', BODY)), "outcome-unknown")
        record = self.the_record(proxy, state="unknown")
        self.assertEqual(record["trace_id"], trace)

        name = proxy.access_log(1)[0]["key_hash"]
        self.assertEqual(name, record["key_hash"])
        self.assertIn(record["id"], proxy.keys("show", name).stdout)
        self.assertEqual(proxy.stop(), None)
        proxy.restart()
        self.assertEqual(self.the_record(proxy)["key_hash"], name)
        self.assertEqual(proxy.keys("release", name, "--reason", "not booked").returncode, 0)
        self.assertEqual(proxy.keys("show", name).returncode, 1)

    def test_what_runs_is_left_alone(self):
        """[R67] A request in flight can be neither released, resolved nor erased."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"))
        with proxy.connect() as client:
            client.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            record = self.the_record(proxy, state="in_flight")
            for what, members in (("release", {}), ("resolve", {"status": 200}), ("redeliver", {})):
                answer = self.change(proxy, record, what, **members)
                self.assertEqual(answer.status, 409, answer)
            erased = proxy.operate("POST", "/v1/records/erase", {"route": "pay", **WHY})
            self.assertEqual(erased.json(), {"erased": 0, "in_flight": 1, "more": False, "next": None})
            gate.set()
            answer = client.receive()
        self.assert_replay_of(answer, proxy.post('"k"', BODY))
        self.assertEqual([audit["outcome"] for audit in audits(proxy)][:3], ["refused: is in_flight"] * 3)

    def test_a_message_that_waits_for_its_next_try_is_not_erased(self):
        """[R67][R63] Its sender was told that it is accepted, and nobody else would send it."""
        seldom = {"after": "60s", "backoff": "30m..30m"}
        upstream, proxy = self.setup_pair(policy={"delivery": "async", "unknown_outcome": "retry", "completer": seldom})
        upstream.answer_next(response_bytes(503))
        self.assertEqual(proxy.post('"m"', BODY).status, 202)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="rescheduled")
        erased = proxy.operate("POST", "/v1/records/erase", {"route": "pay", **WHY})
        self.assertEqual(erased.json(), {"erased": 0, "in_flight": 1, "more": False, "next": None})
        self.assertEqual(self.change(proxy, self.the_record(proxy, state="in_flight"), "redeliver").status, 200)
        self.assert_metric(proxy, 1, "oncegate_deliveries_total", route="pay", result="delivered")

    def test_erasing_a_scope(self):
        """[R67] Everything of one client goes, whatever its state, and nothing of another's."""
        upstream, proxy = self.setup_pair(policy=SCOPED)
        for number in range(25):
            proxy.post(f'"k{number}"', BODY, fields=as_client("a"))
        upstream.answer_next(CLOSE)
        proxy.post('"broken"', BODY, fields=as_client("a"))
        proxy.post('"k0"', BODY, fields=as_client("b"))
        self.assertEqual(len(self.records(proxy, limit=10)), 27)
        careless = proxy.keys("erase", "--route", "pay", "--reason", "left us")
        self.assertEqual(careless.returncode, 1)
        self.assertIn("--scope is needed", careless.stderr)
        done = proxy.keys("erase", "--route", "pay", "--scope", "header:Authorization=Bearer a", "--reason", "left us")
        self.assertEqual((done.returncode, done.stdout), (0, "26 records erased\n"), done)
        self.assertEqual(len(self.records(proxy)), 1)
        self.assertTrue(proxy.post('"k0"', BODY, fields=as_client("b")).replayed)
        self.assertFalse(proxy.post('"k0"', BODY, fields=as_client("a")).replayed)
        self.assertNotIn("Bearer a", proxy.stderr_text())

    def test_erasing_a_route(self):
        """[R67] Its every record, whoever's it is; and no scope is guessed that would leave most of them."""
        upstream, proxy = self.setup_pair(policy={"scope": ["route", "header:Authorization?"]})
        for number in range(5):
            proxy.post('"k"', BODY, fields=as_client(number))
        proxy.post('"k"', BODY)
        unsaid = proxy.operate("POST", "/v1/records/erase", {"route": "pay", **WHY})
        self.assertEqual(unsaid.status, 400)
        self.assertIn("header:Authorization", unsaid.json()["detail"])
        both = proxy.keys("erase", "--route", "pay", "--all", "--scope", "header:Authorization=", "--reason", "r")
        self.assertEqual(both.returncode, 1, both)
        anonymous = proxy.keys("erase", "--route", "pay", "--scope", "header:Authorization=", "--reason", "r")
        self.assertEqual(anonymous.stdout, "1 records erased\n", anonymous)
        done = proxy.keys("erase", "--route", "pay", "--all", "--reason", "shown to another client")
        self.assertEqual((done.returncode, done.stdout), (0, "5 records erased\n"), done)
        self.assertEqual(self.records(proxy), [])
        self.assertEqual([(audit["route"], audit["record"][-1]) for audit in audits(proxy)], [("pay", "*")] * 2)

    def test_only_in_the_state_that_was_seen(self):
        """[R67] An operator who saw an unknown outcome does not take away the answer that came meanwhile."""
        upstream, proxy = self.setup_pair(policy={"unknown_outcome": "retry"})
        upstream.answer_next(CLOSE)
        proxy.post('"k"', BODY)
        record = self.the_record(proxy, state="unknown")
        answer = proxy.post('"k"', BODY)
        self.assertEqual((answer.status, upstream.hits()), (201, 2))
        self.assertEqual(self.change(proxy, record, "release", state="unknown").status, 409)
        self.assertEqual(self.change(proxy, record, "resolve", status=200).status, 409)
        self.assert_replay_of(answer, proxy.post('"k"', BODY))
        self.assertEqual(self.change(proxy, record, "release", state="completed").json()["now"], "released")
        self.assertEqual(self.change(proxy, record, "release").status, 404)

    def test_a_record_as_it_is_shown(self):
        """[R67][R40] The documented shape, a large body included; neither key nor owner is in it."""
        large = bytes(range(256)) * 2000
        upstream, proxy = self.setup_pair(response_bytes(201, large, [("X-A", "1"), ("x-a", b"\xe9"), ("Set-Cookie", "c")]))
        proxy.post('"secret-key"', BODY)
        listed = self.the_record(proxy)
        answer = proxy.operate("GET", f"/v1/records/{listed['id']}")
        record = answer.json()
        self.assertEqual(set(record) - set(listed), {"headers", "body"})
        self.assertEqual((record["state"], record["attempt"], record["status"], record["body_bytes"]),
                         ("completed", 1, 201, len(large)))
        self.assertEqual(base64.b64decode(record["body"]), large)
        self.assertEqual(record["headers"][:3], [["X-A", "1"], ["x-a", "\u00e9"], ["Set-Cookie", "c"]])
        for name in ("created_at", "completed_at", "expires_at"):
            self.assertRegex(record[name], r"^\d{4}-\d\d-\d\dT\d\d:\d\d:\d\d\.\d{3}Z$")
        self.assertRegex(record["fingerprint"], "^[0-9a-f]{64}$")
        self.assertEqual((record["recovery_point"], record["reason"], record["lease_until"]), (None, None, None))
        self.assertEqual(record["key_hash"], proxy.access_log(1)[0]["key_hash"])
        self.assertNotIn(b"secret-key", answer.body)
        self.assertNotIn("owner", record)


class Replicas(OnPostgres, Records):
    def test_what_one_releases_the_others_forget(self):
        """[R67] Within `store.cache.max_age` no replica answers from its memory any more."""
        upstream = self.upstream()
        bound = 1.0
        config = self.config(upstream, store={"cache": {"max_age": f"{int(bound * 1000)}ms"}})
        here, there = self.proxy(config), self.proxy(config)
        here.post('"k"', BODY)
        wait_until(lambda: there.post('"k"', BODY).replayed and there.metric("oncegate_cache_requests_total", result="hit") > 0,
                   "the other one answers from memory")
        record = self.the_record(here)
        self.assertEqual(self.change(here, record, "release", state="completed").status, 200)
        released = time.monotonic()
        self.assertFalse(here.post('"other"', BODY).replayed)
        wait_until(lambda: not there.post('"k"', BODY).replayed, "the other one has forgotten it")
        self.assertLess(time.monotonic() - released, bound + 2, "the bound, and what a busy machine takes")
        self.assertEqual(upstream.hits('"k"'), 2)


class Encrypted(Records):
    def test_a_record_that_cannot_be_read_can_be_released(self):
        """[R94][R67] Its key is lost, and with it the answer; the operator decides that the request may run again."""
        upstream = self.upstream()

        def keys_of(letter):
            with open(f"{self.directory}/keys", "w", encoding="ascii") as file:
                file.write("k1:" + base64.b64encode(letter * 32).decode() + "\n")
            return f"{self.directory}/keys"

        proxy = self.proxy(self.config(upstream, store={"encryption_key_file": keys_of(b"a"), "cache": {"size": 0}}))
        proxy.post('"k"', BODY)
        self.assertEqual(self.the_record(proxy)["status"], 201)
        keys_of(b"b")
        proxy.reload()
        record = self.the_record(proxy)
        self.assertEqual((record["state"], record["status"]), ("completed", None))
        self.assert_problem(proxy.post('"k"', BODY), "store-unavailable")
        self.assertEqual(proxy.operate("GET", f"/v1/records/{record['id']}").status, 500)
        self.assertEqual(self.change(proxy, record, "release").status, 409)
        self.assertEqual(self.change(proxy, record, "release", state="completed").status, 200)
        self.assertEqual((proxy.post('"k"', BODY).status, upstream.hits()), (201, 2))


class Command(Records):
    def test_where_the_listener_is(self):
        """By URL and token file, or as the configuration says; exit codes as for every command."""
        upstream = self.upstream()
        with open(f"{self.directory}/token", "w", encoding="ascii") as file:
            file.write("a-secret\n")
        proxy = self.proxy(self.config(upstream, admin={"token_file": f"{self.directory}/token"}), until="alive")
        wait_until(lambda: proxy.admin("/readyz").status == 200, "the store is there")
        proxy.post('"k"', BODY)
        self.assertEqual(proxy.keys("list").returncode, 1)
        self.assertIn("token", proxy.keys("list").stderr)
        for arguments in (("-c", proxy.config_path),
                          ("--admin", f"127.0.0.1:{proxy.admin_port}", "--token-file", f"{self.directory}/token")):
            done = run_command("keys", "list", "--json", *arguments)
            self.assertEqual((done.returncode, len(json.loads(done.stdout)["records"])), (0, 1), done)
        wrong = (("keys",), ("keys", "list", "--limit", "0"), ("keys", "list", "--state", "odd", "-c", proxy.config_path),
                 ("keys", "release", "0" * 64, "-c", proxy.config_path), ("keys", "show", "-c", proxy.config_path),
                 ("keys", "list", "-c", "/no/such/file"), ("keys", "list", "--admin", "https://127.0.0.1"))
        for arguments in wrong:
            self.assertEqual(run_command(*arguments).returncode, 1, arguments)
        self.assertEqual(proxy.stop(), None)
        self.assertEqual(run_command("keys", "list", "-c", proxy.config_path).returncode, 2)


if __name__ == "__main__":
    unittest.main(verbosity=2)
