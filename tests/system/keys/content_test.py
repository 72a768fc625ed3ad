"""Tests the key source `content`, which protects requests that have no key."""

import json
import time

import pytest

from harness.cases import SystemCase, on_both_stores
from harness.certificates import CertificateAuthority
from harness.client import Connection
from harness.http import request_bytes, response_bytes
from harness.offset_clock import OffsetClock
from harness.ports import free_port
from harness.programs import Nginx, NodeServer
from harness.proxy_command import ProxyCommandCase
from harness.upstream import CLOSE, Gate
from harness.waiting import wait_until

pytestmark = pytest.mark.early

BODY = b'{"order_id":"A-1"}'
ALICE = [("Cookie", "sessionid=alice")]
TOKEN = "Zk3Qv8LmT1xBn7RcYw2Hd5Js"

# The two locations that present the certificate differ in whether they reveal that nginx is a gateway.
BALANCER = """
server {
  listen 127.0.0.1:{port};
  proxy_ssl_certificate %(certificate)s;
  proxy_ssl_certificate_key %(key)s;
  location /certificate/ { proxy_pass https://127.0.0.1:%(tls)d/; }
  location /forwarded/ { proxy_pass https://127.0.0.1:%(tls)d/; proxy_set_header X-Forwarded-For $remote_addr; }
  location /mesh/ { proxy_pass http://127.0.0.1:%(plain)d/; proxy_set_header X-Forwarded-Client-Cert Hash=%(token)s; }
  location /cdn/ { proxy_pass http://127.0.0.1:%(plain)d/; proxy_set_header X-Origin-Secret %(token)s; }
  location / { proxy_pass http://127.0.0.1:%(plain)d; }
}
"""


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

    def test_client_error_is_not_replayed_to_a_later_copy(self):
        app, proxy = self.setup_pair(policy=content_policy(record={"body_limit": "64KiB"}))
        for status, size in (400, 1), (422, 70_000), (201, 1):
            app.respond_once(response_bytes(status, bytes(size)))
            self.assertEqual(write(proxy).status, status)
        self.assertTrue(write(proxy).replayed)
        self.assertEqual(app.hits(), 3)

    def test_server_error_that_is_too_large_to_record_blocks_copies(self):
        app, proxy = self.setup_pair(response_bytes(500, bytes(70_000)),
                                     policy=content_policy(record={"body_limit": "64KiB"}))
        self.assertEqual(([write(proxy).status for _ in range(2)], app.hits()), ([500, 409], 1))

    def test_timeout_status_of_a_cdn_blocks_copies(self):
        app, proxy = self.setup_pair(response_bytes(524), policy=content_policy())
        self.assertEqual(write(proxy).status, 524)
        self.assert_problem(write(proxy), "outcome-unknown")
        self.assertEqual(app.hits(), 1)

    def test_copy_executes_after_the_upstream_has_shed_the_request(self):
        app, proxy = self.setup_pair(policy=content_policy())
        for status in 503, 529:
            app.respond_once(response_bytes(status, b"", [("Retry-After", "1")]))
        self.assertEqual([write(proxy).status for _ in range(3)], [503, 529, 201])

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

    def start(self, policy, **sections):
        self.use_new_store()
        self.clock, self.app = OffsetClock(self.directory, "clock"), self.upstream()
        return self.proxy(self.config(self.app, policy, **sections), environment=self.clock.environment)

    def time_out(self, late_response):
        """Sends a write that gets 504. Returns the proxy, and the gate that starts `late_response`."""
        proxy, gate = self.start(content_policy("10s"), upstreams={"app": {"timeouts": {"response": "300ms"}}}), Gate()
        self.app.respond_once(gate, late_response)
        self.assert_problem(write(proxy), "upstream-timeout")
        return proxy, gate

    def test_client_that_obeys_retry_after_receives_a_late_outcome(self):
        for source in "upstream", "operator":
            with self.subTest(source):
                proxy, gate = self.time_out(response_bytes(201))
                blocked = write(proxy)
                self.assertEqual((blocked.status, blocked.get("Retry-After")), (409, "30"))
                self.clock.set_offset(9)
                if source == "upstream":
                    gate.set()
                else:
                    proxy.keys("resolve", blocked.json()["reference"], "--status", "201", "--body", "paid",
                               "--reason", "found")
                wait_until(lambda: proxy.admin_request("GET", "/v1/records?state=completed").json()["records"],
                           "the outcome is known")
                self.clock.set_offset(30)
                retry = write(proxy)
                self.assertEqual((retry.status, retry.replayed, self.app.hits()), (201, True, 1))
                self.clock.set_offset(300)
                write(proxy)
                self.app.wait_for(2)

    def test_late_timeout_status_of_a_cdn_blocks_copies(self):
        proxy, gate = self.time_out(response_bytes(524, b"", [("Connection", "close")]))
        gate.set()
        wait_until(lambda: proxy.metric("oncegate_connections", side="upstream") == 0, "the response is read")
        self.assertIsNone(proxy.stop())  # The drain waits for the write to the store.
        self.assert_problem(write(proxy.restart()), "outcome-unknown")
        self.assertEqual(self.app.hits(), 1)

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
        for fields in (ALICE, [("Cookie", "sessionid=bob")], [("Authorization", "Bearer a")],
                       [*ALICE, ("X-Tenant", "a")], [*ALICE, ("X-Tenant", "b")], [*ALICE, ("X-Unknown", "a")],
                       [*ALICE, ("If-Match", '"2"')], [*ALICE, ("X-Api-Key", "a")], [*ALICE, ("User-Agent", "a")],
                       [("Cookie", "sessionid=alice; shop=2")], [("Cookie", f"connect.sid={TOKEN}")],
                       [("Cookie", f"PHPSESSID={TOKEN}")], [("Cookie", f"_shop_session={TOKEN}")]):
            self.assert_replayed(True, fields)
        for target in "/pay?a=1", "/pay/1/refunds", "/pay/2/refunds/":
            self.assert_replayed(True, target=target)
        self.assert_replayed(True, body=b"{}")

    def test_request_without_a_caller_is_forwarded_and_counted(self):
        cookies = ("logged_in=no", "authenticated=0", "sessionid=", "user_timezone=America/Los_Angeles",
                   "next-auth.callback-url=https%3A%2F%2Fthe-long-name-of-a-shop.example", "businessId=42",
                   "PHPSESSID=deleted", "session=e30=", f"csrftoken={TOKEN}")
        headers = (("X-Forwarded-Host", "shop.example"), ("X-Client-Id", "web"), ("Authorization", "Bearer null"),
                   ("Authorization", "Token"), ("X-User-Id", "0"), ("Authorization", "Bearer undefined"),
                   ("X-Api-Key", TOKEN), ("Authorization", "Bearer [object Object]"))
        for fields in [], *([header] for header in headers), *([("Cookie", cookie)] for cookie in cookies):
            self.assert_replayed(False, fields)
        self.assert_metric(self.gate, 36, "oncegate_keyless_requests_total", route="pay")

    def test_original_address_separates_writes(self):
        request = ("POST", "/pay", ALICE, BODY)
        for source, is_replayed in ("127.0.0.2", False), ("127.0.0.3", False), ("127.0.0.2", True):
            with Connection(self.gate.port, source=source) as client:
                self.assertEqual(client.request(*request).replayed, is_replayed, source)
        chains = "192.0.2.1, 10.0.0.1", "192.0.2.2, 10.0.0.1", "192.0.2.1, 10.0.0.2"
        self.assertEqual([write(self.gate, [*ALICE, ("X-Forwarded-For", chain)]).replayed for chain in chains],
                         [False, False, True])
        self.assert_replayed(False, [("X-Forwarded-For", "192.0.2.1"), ("User-Agent", "a")])

    def test_address_is_compared_without_its_port_and_spelling(self):
        for name, *values in (
                ("X-Forwarded-For", "192.0.2.1:50001", "192.0.2.1:50002, 10.0.0.1:80", "192.0.2.2:50001"),
                ("X-Forwarded-For", "[2001:db8::1]:50001", "2001:DB8:0::1", "2001:db8::2"),
                ("X-Forwarded-For", "::ffff:192.0.2.3", "192.0.2.3", "unknown"),
                ("Forwarded", 'for="[2001:db8::3]:50001"', 'for="[2001:db8::3]:50002"', "for=192.0.2.4"),
                ("X-Real-IP", "192.0.2.5:50001", "192.0.2.5:50002", "192.0.2.6:50001")):
            with self.subTest(values[0]):
                self.assertEqual([write(self.gate, [*ALICE, (name, value)]).replayed for value in values],
                                 [False, True, False])

    def test_operator_declares_which_values_identify_a_caller(self):
        credentials = {"include": ["header:X-Api-Key"], "ignore": ["header:Authorization"]}
        self.app, self.gate = self.setup_pair(policy=content_policy(credentials=credentials))
        public = ("Authorization", f"Bearer {TOKEN}")
        self.assert_replayed(False, [public])
        for fields in [("X-Api-Key", "a")], [public, *ALICE], [("Authorization", "Bearer of-a-user"), *ALICE]:
            self.assert_replayed(True, fields)

    def test_users_of_a_verified_tenant_are_separate_callers(self):
        auth = self.upstream(response_bytes(200, b"", [("X-Tenant", "acme")]))
        self.use_new_store()
        config = self.config(self.app, content_policy(scope=["route", "auth:X-Tenant"]))
        config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{auth.port}/"}
        self.gate = self.proxy(config)
        for fields in ALICE, [("Cookie", "sessionid=bob")], [*ALICE, ("X-Shop", "2")], []:
            self.assert_replayed(True, fields)
        self.assertTrue(write(self.gate, [("User-Agent", "other"), ("X-Forwarded-For", "192.0.2.1")]).replayed)

    def test_anonymous_identity_of_an_authorization_service_is_not_a_caller(self):
        auth = self.upstream(response_bytes(200, b"", [("X-User", "anonymous")]))
        self.use_new_store()
        config = self.config(self.app, content_policy(scope=["route", "auth:X-User"]))
        config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{auth.port}/"}
        self.gate = self.proxy(config)
        self.assert_replayed(False, [])

    def test_unlisted_path_is_not_deduplicated(self):
        self.assert_replayed(False, target="/pay/lock")

    def test_key_takes_precedence(self):
        write(self.gate)
        for key in "a", "b":
            self.assert_replayed(True, [*ALICE, ("Idempotency-Key", key)])
        self.assert_replayed(False, [*ALICE, ("X-Idempotency-Key", "not-in-the-policy")])
        self.assert_problem(write(self.gate, [*ALICE, ("Idempotency-Key", '"')]), "key-invalid")


class Express(ProxyCommandCase):
    """Runs node/express_tracker.mjs with the default window and lease."""

    def setUp(self):
        super().setUp()
        self.app = NodeServer("express_tracker.mjs")
        self.addCleanup(self.app.stop)

    def dedupe(self, paths, *options, **environment):
        self.gate = self.start("--to", f"http://127.0.0.1:{self.app.port}", "--dedupe", paths, *options, **environment)

    def state(self, name):
        return self.gate.request("GET", "/state").json()[name]

    def test_anonymous_visitors_with_a_shared_value_get_separate_carts(self):
        """The visitors also share their address and user agent, as they can in one office."""
        authority, port = CertificateAuthority(self.directory), free_port()
        certificate, key = authority.issue("gateway", "IP:127.0.0.1")
        tls = {"certificate": certificate, "private_key": key, "client_auth": "required",
               "client_ca": authority.certificate}
        listener = "server.listeners[1]=" + json.dumps({"bind": f"127.0.0.1:{port}", "tls": tls})
        for name, scope, cases in (
            ("default", "caller?", [("/certificate", []), ("/forwarded", []), ("/mesh", []), ("/cdn", []),
                                    ("", [("Cookie", f"AWSALB={TOKEN}")]), ("", [("Cookie", f"SERVERID={TOKEN}")]),
                                    ("", [("X-Publishable-Api-Key", f"pk_{TOKEN}")])]),
            ("scoped", "client_cert", [("/certificate", []), ("/forwarded", [])]),
        ):
            self.dedupe("/carts", "--name", name, "--set", listener,
                        "--set", f'routes[0].idempotency.scope=[route, "{scope}"]')
            nginx = Nginx(self.directory, BALANCER % {"certificate": certificate, "key": key, "tls": port,
                                                      "plain": self.gate.port, "token": TOKEN})
            self.addCleanup(nginx.stop)
            for prefix, fields in cases:
                with self.subTest(scope=scope, prefix=prefix, fields=fields), Connection(nginx.port) as client:
                    first, second = (client.request("POST", f"{prefix}/carts", fields, b"") for _ in range(2))
                    self.assertEqual((first.status, second.json()), (201, first.json() + 1))
                    self.assertNotEqual(first.get("Set-Cookie"), second.get("Set-Cookie"))
            self.assertIsNone(self.gate.stop())

    def test_retries_after_a_500_create_one_comment(self):
        """The first four times are those of Octokit, which waits 1, 4 and 9 seconds."""
        clock = OffsetClock(self.directory, "clock")
        self.dedupe("/comments", **clock.environment)
        for second, comments in (0, 1), (1, 1), (5, 1), (14, 1), (300, 2):
            clock.set_offset(second)
            self.assertEqual((write(self.gate, target="/comments").status, self.state("comments")), (500, comments))

    def test_last_write_that_sets_a_state_executes(self):
        self.dedupe("/volume,/items", "--window", "10m")
        form, as_json = ("Content-Type", "application/x-www-form-urlencoded"), ("Content-Type", "application/json")
        for method in "PUT", "PATCH":
            with self.subTest(method):
                for volume in 1, 2, 1:
                    self.gate.request(method, "/volume", [*ALICE, as_json], b'{"volume":%d}' % volume)
                self.assertEqual(self.state("volume"), 1)
        for number, (target, field, body) in enumerate((
            ("/items", form, b"_method=DELETE"), ("/items", form, b"note=%s&%%5Fmethod=delete" % (b"a" * 5000)),
            ("/items", as_json, b'{"_method":"DELETE"}'), ("/items?_method=DELETE", form, b""),
            ("/items", ("X-HTTP-Method-Override", "DELETE"), b""),
        )):
            with self.subTest(target=target, field=field, body=body[:20]):
                self.gate.request("POST", target, [*ALICE, field], body)
                write(self.gate, target="/items", body=b'{"name":%d}' % number)
                self.assertEqual(self.state("items"), [number])
                self.gate.request("POST", target, [*ALICE, field], body)
                self.assertEqual(self.state("items"), [])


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
