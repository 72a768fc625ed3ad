"""Tests the key source `content`, which protects requests that have no key."""

import json
import time
import unittest

from harness.cases import SystemCase, on_both_stores
from harness.http import request_bytes, response_bytes
from harness.offset_clock import OffsetClock
from harness.proxy_command import ProxyCommandCase
from harness.upstream import CLOSE, Gate
from harness.waiting import wait_until

BODY = b'{"order_id":"A-1"}'
ALICE = [("Cookie", "sessionid=alice")]


def content_policy(window="20m", **settings):
    return {"key": {"from": "content", "syntax": "any", "content_paths": ["/pay", "/pay/{id}/refunds"],
                    "content_window": window}, **settings}


def write(proxy, fields=ALICE, target="/pay", body=BODY):
    return proxy.request("POST", target, [("Content-Type", "application/json"), *fields], body)


@on_both_stores
class Copies(SystemCase):
    def test_copy_is_replayed_after_a_crash(self):
        app, proxy = self.setup_pair(policy=content_policy())
        first = write(proxy)
        proxy.kill()
        proxy.restart()
        self.assert_replay_of(first, write(proxy, [("Cookie", "sessionid=alice; messages=a"), ("X-Request-Id", "2")]))
        self.assertEqual([request.key for request in app.requests], [None])

    def test_repeated_delete_executes(self):
        app = self.upstream()
        config = self.config(app, content_policy())
        config["routes"][0]["match"]["methods"].append("DELETE")
        proxy = self.proxy(config)
        for method in "DELETE", "POST", "DELETE":
            proxy.request(method, "/pay", ALICE, b"")
        self.assertEqual([request.method for request in app.requests], ["DELETE", "POST", "DELETE"])

    def test_repeat_after_the_window_executes(self):
        app, proxy = self.setup_pair(policy=content_policy("1s"))
        start = time.monotonic()
        write(proxy)
        wait_until(lambda: not write(proxy).replayed, "the window ends", pause_seconds=0.05)
        self.assertGreater(time.monotonic() - start, 0.99)
        self.assertEqual(app.hits(), 2)

    def test_copy_whose_upload_ends_after_the_window_is_not_executed(self):
        app, proxy = self.setup_pair(policy=content_policy("1s", lease="2s"))
        for target, step, status in ("/pay", response_bytes(201), 201), ("/pay/1/refunds", CLOSE, 409):
            request = request_bytes("POST", target, [*ALICE, ("Expect", "100-continue")], BODY)
            with self.subTest(status), proxy.connect() as copy:
                copy.send(request[:-len(BODY)])
                self.assertEqual(copy.receive_head().status, 100)
                for body in BODY, b"later":
                    app.respond_once(step)
                    proxy.request("POST", target, ALICE, body)
                hits = app.hits()
                wait_until(lambda: proxy.request("POST", target, ALICE, b"later") and app.hits() > hits,
                           "the window of a later write ends", pause_seconds=0.05)
                copy.send(BODY)
                self.assertEqual((copy.receive().status, app.hits()), (status, hits + 1))

    def test_error_is_not_replayed_to_a_later_copy(self):
        app, proxy = self.setup_pair(policy=content_policy(record={"body_limit": "64KiB"}))
        for status, size in (400, 1), (500, 1), (500, 70_000), (201, 1):
            app.respond_once(response_bytes(status, bytes(size)))
            self.assertEqual(write(proxy).status, status)
        self.assertTrue(write(proxy).replayed)
        self.assertEqual(app.hits(), 4)

    def test_timeout_status_of_a_cdn_blocks_copies(self):
        app, proxy = self.setup_pair(response_bytes(524), policy=content_policy())
        self.assertEqual(write(proxy).status, 524)
        self.assert_problem(write(proxy), "outcome-unknown")
        self.assertEqual(app.hits(), 1)

    def test_concurrent_copy_waits_and_shares_an_error(self):
        gate = Gate()
        app, proxy = self.setup_pair(gate, response_bytes(500), policy=content_policy(), server={"threads": 1})
        with proxy.connect() as first, proxy.connect() as copy:
            first.send(request_bytes("POST", "/pay", ALICE, BODY))
            app.wait_for(1)
            copy.send(request_bytes("POST", "/pay", ALICE, BODY))
            self.assert_metric(proxy, 2, "oncegate_budget_used", resource="in_flight")
            gate.set()
            self.assert_replay_of(first.receive(), copy.receive())
        self.assertEqual(app.hits(), 1)

    def test_unknown_outcome_stays_listed_after_a_repeat(self):
        labels = {"labels": {"order": "json:/order_id"}}
        app, proxy = self.setup_pair(policy=content_policy("1s", lease="2s", record=labels))
        app.respond_once(CLOSE)
        self.assertEqual(write(proxy).status, 502)
        wait_until(lambda: write(proxy).status == 201, "the block ends", pause_seconds=0.05)
        self.assertEqual(app.hits(), 2)
        records = json.loads(proxy.admin_request("GET", "/v1/records?state=unknown").body)["records"]
        self.assertEqual(["A-1" in json.dumps(record) for record in records], [True])


class Times(SystemCase):
    """SQLite uses the clock of the proxy."""

    def start(self, policy):
        self.use_new_store()
        self.clock, self.app = OffsetClock(self.directory, "clock"), self.upstream()
        return self.proxy(self.config(self.app, policy), environment=self.clock.environment)

    def test_window_starts_at_the_completion_and_replays_do_not_extend_it(self):
        proxy = self.start(content_policy("10m", lease="30m"))
        self.app.respond_once(lambda _: self.clock.set_offset(240) or response_bytes(201))
        write(proxy)
        for minute, is_replayed in (12, True), (15, False), (16, True):
            self.clock.set_offset(60 * minute)
            self.assertEqual(write(proxy).replayed, is_replayed, minute)

    def test_unknown_outcome_blocks_for_the_longer_of_lease_and_window(self):
        for window, lease in ("10m", "1m"), ("1m", "10m"):
            proxy = self.start(content_policy(window, lease=lease))
            self.app.respond_once(CLOSE)
            write(proxy)
            self.clock.set_offset(8 * 60)
            self.assert_problem(write(proxy), "outcome-unknown")
            self.clock.set_offset(11 * 60)
            self.assertEqual((write(proxy).status, self.app.hits()), (201, 2))


class Callers(SystemCase):
    def setUp(self):
        super().setUp()
        self.app, self.gate = self.setup_pair(policy=content_policy())

    def assert_replayed(self, expected, *arguments, **options):
        """Sends a request twice. The first must execute."""
        responses = [write(self.gate, *arguments, **options) for _ in range(2)]
        self.assertEqual([(each.status, each.replayed) for each in responses], [(201, False), (201, expected)],
                         (arguments, options))

    def test_other_credentials_or_content_are_a_separate_write(self):
        for fields in (ALICE, [("Cookie", "sessionid=bob")], [("Authorization", "Bearer a")], [("X-Api-Key", "a")],
                       [*ALICE, ("X-Tenant", "a")], [*ALICE, ("X-Tenant", "b")], [*ALICE, ("X-Unknown", "a")],
                       [*ALICE, ("If-Match", '"2"')], [("Cookie", "csrftoken=Zk3Qv8LmT1xBn7RcYw2Hd5Js")]):
            self.assert_replayed(True, fields)
        for target in "/pay?a=1", "/pay/1/refunds", "/pay/2/refunds/":
            self.assert_replayed(True, target=target)
        self.assert_replayed(True, body=b"{}")

    def test_request_without_a_caller_is_forwarded_and_counted(self):
        cookies = ("logged_in=no", "authenticated=0", "sessionid=", "user_timezone=America/Los_Angeles",
                   "next-auth.callback-url=https%3A%2F%2Fthe-long-name-of-a-shop.example", "businessId=42",
                   "PHPSESSID=deleted", "session=e30=")
        headers = (("X-Forwarded-Host", "shop.example"), ("X-Client-Id", "web"), ("Authorization", "Bearer null"),
                   ("Authorization", "Token"), ("X-User-Id", "0"))
        for fields in [], *([header] for header in headers), *([("Cookie", cookie)] for cookie in cookies):
            self.assert_replayed(False, fields)
        self.assert_metric(self.gate, 28, "oncegate_keyless_requests_total", route="pay")

    def test_users_of_a_verified_tenant_are_separate_callers(self):
        auth = self.upstream(response_bytes(200, b"", [("X-Tenant", "acme")]))
        self.use_new_store()
        config = self.config(self.app, content_policy(scope=["route", "auth:X-Tenant"]))
        config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{auth.port}/"}
        self.gate = self.proxy(config)
        for fields in ALICE, [("Cookie", "sessionid=bob")], [*ALICE, ("X-Shop", "2")]:
            self.assert_replayed(True, fields)

    def test_unlisted_path_is_not_deduplicated(self):
        self.assert_replayed(False, target="/pay/lock")

    def test_key_takes_precedence(self):
        write(self.gate)
        for key in "a", "b":
            self.assert_replayed(True, [*ALICE, ("Idempotency-Key", key)])
        self.assert_replayed(False, [*ALICE, ("X-Idempotency-Key", "not-in-the-policy")])
        self.assert_problem(write(self.gate, [*ALICE, ("Idempotency-Key", '"')]), "key-invalid")


class Options(ProxyCommandCase):
    def test_dedupe_can_be_added_and_removed_without_losing_keys(self):
        app = self.upstream()
        for options in [], ["--dedupe", "/carts,/orders", "--window", "10m"], []:
            proxy = self.start("--to", f"http://127.0.0.1:{app.port}", *options)
            self.assertEqual(proxy.order("k").status, 201)
            self.assertEqual([write(proxy, target="/orders").replayed for _ in range(2)], [False, bool(options)])
            proxy.terminate()
            proxy.wait()
        self.assertEqual(app.hits("k"), 1)

    def test_unsafe_options_are_rejected(self):
        policy = "--dedupe /orders --set routes[0].idempotency."
        for options, message in (("--dedupe /**", "cannot apply to /**"), ("--dedupe /a/**", "cannot apply to /a/**"),
                                 ("--dedupe orders", "not a valid path pattern"), ("--window 5s", "requires --dedupe"),
                                 ("--set routes[0].idempotency.key.from=content", "cannot apply to /**"),
                                 (policy + "key.from.any=[content,header:K]", "must precede"),
                                 ("--dedupe /{a}/{b}", "cannot apply to /{a}/{b}"),
                                 (policy + "credentials.ignore=['cookie:*']", "callers would share"),
                                 (policy + "fingerprint.include=[method,path,query,operation,body]", "omits host"),
                                 (policy + "fingerprint=off", "a fingerprint that omits"),
                                 (policy + "unknown_outcome=retry", "would then execute again"),
                                 (policy + "ttl=1m --window 1m", "half of ttl")):
            code, errors = self.fail_to_start("--to", "http://127.0.0.1:1", *options.split())
            self.assertEqual((code, message in errors), (1, True), errors)


if __name__ == "__main__":
    unittest.main(verbosity=2)
