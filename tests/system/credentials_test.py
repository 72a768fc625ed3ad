"""Tests that a record is bound to the credentials of its request, and the `caller` and `cookie` scope parts."""

import contextlib
import sqlite3
import unittest

from harness.cases import SystemCase, on_both_stores
from harness.client import keyed
from harness.http import request_bytes, response_bytes
from harness.proxy import run_command
from harness.tokens import HmacSigner, bearer
from harness.upstream import CLOSE, Gate

ALICE, BOB = [("Cookie", "session=alice")], [("Cookie", "session=bob")]
PRIVATE = response_bytes(201, b"private", [("Location", "/pay/7")])


@on_both_stores
class Binding(SystemCase):
    def assert_rejects_others(self, proxy):
        for fields in (BOB, [], ALICE + bearer("other")):
            self.assert_problem(proxy.post("k", fields=fields), "credentials-mismatch")

    def test_request_in_flight_and_completed_on_both_the_cache_and_the_store(self):
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, PRIVATE, policy={
            "fingerprint": "off", "in_flight": {"action": "wait", "wait": "20s"}, "status_endpoint": True})
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed("k", ALICE), b"{}"))
            upstream.wait_for(1)
            self.assert_rejects_others(proxy)
            gate.set()
            first = connection.receive()
        self.assert_rejects_others(proxy)
        proxy.kill()
        proxy.restart()
        self.assert_rejects_others(proxy)
        self.assert_replay_of(first, proxy.post("k", fields=[("Cookie", "_ga=2; session=alice; AWSALB=x")]))
        status = "/.well-known/idempotency/status?route=pay"
        self.assert_problem(proxy.request("GET", status, keyed("k", BOB)), "credentials-mismatch")
        self.assertEqual(proxy.request("GET", status, keyed("k", ALICE)).json(), {"status": "finished"})
        self.assertEqual(upstream.hits(), 1)
        self.assert_metric(proxy, 4, "oncegate_requests_total", outcome="credentials_mismatch")

    def test_takeover_probe_refresh_and_async_delivery(self):
        for policy, step, status in (
                ({"unknown_outcome": "retry"}, CLOSE, 201),
                ({"unknown_outcome": "ask", "ask": {"get": "/by-key/{key}", "done": 201}}, CLOSE, 201),
                ({"replay": {"mode": "refresh"}}, PRIVATE, 201),
                ({"delivery": "async"}, PRIVATE, 202)):
            with self.subTest(policy):
                upstream, proxy = self.setup_pair(PRIVATE, policy=policy)
                upstream.respond_once(step)
                proxy.post("k", fields=ALICE)
                upstream.wait_for(1)
                self.assert_rejects_others(proxy)
                self.assertEqual(upstream.hits(), 1)
                self.assertEqual(proxy.post("k", fields=ALICE).status, status)
                self.assert_rejects_others(proxy)


class Scopes(SystemCase):
    def test_refreshed_token_may_use_a_key_that_the_upstream_rejected(self):
        signer = HmacSigner(self.directory)
        upstream, proxy = self.setup_pair(PRIVATE, policy={"scope": ["route", "caller"]})
        upstream.respond_once(response_bytes(401))
        self.assertEqual(proxy.post("k", fields=bearer(signer.token(sub="a", exp=1))).status, 401)
        self.assertEqual(proxy.post("k", fields=bearer(signer.token(sub="a"))).status, 201)

    def test_cookie_scope_separates_sessions(self):
        upstream, proxy = self.setup_pair(policy={"scope": ["route", "cookie:session"]})
        first = proxy.post("k", fields=ALICE)
        self.assertFalse(proxy.post("k", fields=BOB).replayed)
        self.assert_replay_of(first, proxy.post("k", fields=[("Cookie", "theme=dark; session=alice")]))
        self.assert_problem(proxy.post("k"), "principal-missing")
        self.assertEqual(upstream.hits(), 2)

    def test_user_name_in_the_scope_does_not_exempt_other_cookies(self):
        _, proxy = self.setup_pair(policy={"scope": ["route", "cookie:user_id"]})
        proxy.post("k", fields=[("Cookie", "user_id=7; xs=secret")])
        self.assert_problem(proxy.post("k", fields=[("Cookie", "user_id=7")]), "credentials-mismatch")

    def test_identity_headers_of_gateways_are_credentials(self):
        _, proxy = self.setup_pair()
        for name in ("X-Consumer-Username", "X-Consumer-ID", "X-MS-CLIENT-PRINCIPAL-ID", "X-SessionId", "X-UserId"):
            proxy.post(name, fields=[(name, "alice")])
            self.assert_problem(proxy.post(name, fields=[(name, "bob")]), "credentials-mismatch")

    def test_verified_scope_compares_only_the_included_credentials(self):
        service = self.upstream(response_bytes(200, b"", [("X-Tenant", "acme")]))
        config = self.config(self.upstream(), {"scope": ["route", "auth:X-Tenant"],
                                               "credentials": {"include": ["cookie:session"]}})
        config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{service.port}/"}
        proxy = self.proxy(config)
        first = proxy.post("k", fields=ALICE + bearer("old"))
        self.assert_replay_of(first, proxy.post("k", fields=ALICE + bearer("new")))
        self.assert_problem(proxy.post("k", fields=BOB + bearer("old")), "credentials-mismatch")

    def test_operator_finds_and_erases_records_by_caller_and_cookie(self):
        token = HmacSigner(self.directory).token(iss="https://id.example", sub="a")
        _, proxy = self.setup_pair(policy={"scope": ["route", "caller", "cookie:session"]})
        proxy.post("k", fields=ALICE + bearer(token))
        selector = ("--route", "pay", "--scope", "cookie:session=alice", "--scope")
        show = ("show", *selector, f"caller=Bearer {token}", "--key", "k")
        self.assertIn("completed", proxy.keys(*show).stdout)
        proxy.keys("erase", *selector, "caller=jwt:https://id.example#a", "--reason", "account closed")
        self.assertNotEqual(proxy.keys(*show).returncode, 0)

    def test_event_broker_may_redeliver_with_a_new_token(self):
        upstream, proxy = self.setup_pair(PRIVATE, policy={"preset": "webhook"})
        upstream.respond_once(CLOSE)
        statuses = [proxy.request("POST", "/pay", [("webhook-id", "m1"), *bearer(token)], b"{}").status
                    for token in "abc"]
        self.assertEqual((statuses, upstream.hits()), ([502, 201, 201], 2))

    def test_check_warns_about_a_raw_header_and_caller_keeps_its_records(self):
        upstream, proxy = self.setup_pair(policy={"scope": ["route", "header:authorization?"]})
        result = run_command("check", "-c", proxy.config_path)
        self.assertEqual(result.returncode, 0)
        self.assertRegex(result.stderr, "warning: .*header:Authorization.*jwt:sub")
        first = proxy.post("k", fields=bearer("sk_1"))
        # The records of JWTs would be orphaned, so the change needs an acknowledgment.
        proxy.reload_abandoning_keys(self.config(upstream, {"scope": ["route", "caller?"]}))
        self.assertEqual(run_command("check", "-c", proxy.config_path).stderr, "")
        self.assert_replay_of(first, proxy.post("k", fields=bearer("sk_1")))

    def test_record_in_the_earlier_format_is_replayed(self):
        upstream, proxy = self.setup_pair()
        first = proxy.post("k", fields=ALICE)
        proxy.kill()
        with contextlib.closing(sqlite3.connect(self.store_url().removeprefix("sqlite:"))) as database, database:
            (stored,) = database.execute("SELECT fingerprint FROM records").fetchone()
            database.execute("UPDATE records SET fingerprint = ?", (b"\x01" + stored[1:-32],))
        self.assert_replay_of(first, proxy.restart().post("k", fields=ALICE))
        self.assertEqual(upstream.hits(), 1)


if __name__ == "__main__":
    unittest.main(verbosity=2)
