"""Tests that a record is bound to the credentials of its request, and the `caller` and `cookie` scope parts."""

import json
import uuid

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.programs import node
from tests.harness.proxy import run_command
from tests.harness.tokens import HmacSigner, bearer
from tests.harness.upstream import CLOSE, Gate

ALICE, BOB = [("Cookie", "session=alice")], [("Cookie", "session=bob")]
PRIVATE = response_bytes(201, b"private", [("Location", "/pay/7")])


@on_both_stores
@pytest.mark.ci_on_postgres
class Binding(SystemCase):
    def assert_rejects_others(self, proxy):
        for fields in (BOB, [], ALICE + bearer("other")):
            self.assert_problem(proxy.post("k", fields=fields), "credentials-mismatch")

    @pytest.mark.default
    def test_request_in_flight_and_completed_on_both_the_cache_and_the_store(self):
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, PRIVATE, policy={
            "fingerprint": "off", "in_flight": {"action": "wait", "wait": "20s"}})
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
        self.assertEqual(upstream.hits(), 1)
        self.assert_metric(proxy, 3, "oncegate_requests_total", outcome="credentials_mismatch")

    def test_included_message_signature_is_required_for_a_replay(self):
        key, signed = "8e03978e-40d5-43e8-bc93-6894a57f9324", [("Signature", "sig1=:c2lnbmF0dXJl:")]
        _, proxy = self.setup_pair(PRIVATE, policy={"credentials": {"include": ["header:Signature"]}})
        first = proxy.post(key, fields=signed)
        self.assert_problem(proxy.post(key), "credentials-mismatch")
        self.assert_replay_of(first, proxy.post(key, fields=signed))

    def test_takeover_probe_refresh_and_async_delivery(self):
        for policy, step, status in (
                ({"unknown_outcome": "retry"}, CLOSE, 201),
                ({"unknown_outcome": "ask", "ask": {"get": "/by-key/{key}"}}, CLOSE, 200),
                ({"replay": {"mode": "refresh"}}, PRIVATE, 201),
                ({"delivery": "async"}, PRIVATE, 202)):
            with self.subTest(policy):
                upstream, proxy = self.setup_pair(response_bytes(200) if "ask" in policy else PRIVATE, policy=policy)
                upstream.respond_once(step)
                proxy.post("k", fields=ALICE)
                upstream.wait_for(1)
                self.assert_rejects_others(proxy)
                self.assertEqual(upstream.hits(), 1)
                self.assertEqual(proxy.post("k", fields=ALICE).status, status)
                self.assert_rejects_others(proxy)


def random_key():
    return str(uuid.uuid4())


BY_CALLER = {"scope": ["route", "caller?"]}


class KeyClasses(SystemCase):
    def test_guessable_key_is_not_replayed_to_a_caller_in_any_header(self):
        upstream, proxy = self.setup_pair(policy=BY_CALLER)
        for name in ("X-WSSE", "X-Tenant-Id", "Sudo", "Ssl-Client-Subject-Dn", "X-Never-Seen-Before"):
            first = proxy.post(name, fields=[(name, "alice"), ("X-Request-Id", "1")])
            for other in ([(name, "bob")], []):
                rejected = proxy.post(name, fields=other)
                self.assert_problem(rejected, "credentials-mismatch", 409)
                self.assertIsNone(rejected.get("Retry-After"))
            self.assert_replay_of(first, proxy.post(name, fields=[(name, "alice"), ("X-Request-Id", "2")]))
        self.assertEqual(upstream.hits(), 5)

    def test_values_of_api_clients_firewalls_and_cdns_may_change(self):
        def added(value):
            names = ("Postman-Token", "X-Aws-Waf-Token", "Akamai-GRN", "CloudFront-Viewer-TLS",
                     "CloudFront-Viewer-JA3-Fingerprint", "Cf-Bot-Score", "Cf-Ja4", "X-SigSci-Tags")
            return [*((name, value) for name in names), ("Cookie", f"aws-waf-token={value}")]

        _, proxy = self.setup_pair(policy=BY_CALLER)
        for key in random_key(), "order-1":
            first = proxy.post(key, fields=added("1"))
            self.assert_replay_of(first, proxy.post(key, fields=added("2")))
            for name in "Cf-Access-Token", "Cf-Access-Jwt-Assertion", "X-Amz-Security-Token":
                self.assert_problem(proxy.post(key, fields=[*added("1"), (name, "bob")]), "credentials-mismatch")

    def test_new_credentials_do_not_execute_again(self):
        upstream, proxy = self.setup_pair(policy=BY_CALLER)
        for key, old, new in ((random_key(), "Bearer old", "Bearer new"), (random_key(), "Bearer old", ""),
                              (f"stripe-node-retry-{random_key()}", "Bearer old", "Bearer new"),
                              ("order-1", "SharedKey account:c2lnMQ==", "SharedKey account:c2lnMg==")):
            first = proxy.post(key, fields=[("Authorization", old)])
            self.assert_problem(proxy.post(key, fields=[("Authorization", new)]), "credentials-mismatch")
            self.assert_replay_of(first, proxy.post(key, fields=[("Authorization", old)]))
        self.assertEqual(upstream.hits(), 4)

    def test_random_key_tolerates_unrelated_values(self):
        _, proxy = self.setup_pair(policy=BY_CALLER)
        key = random_key()
        session = "session=0123456789abcdef"
        first = proxy.post(key, fields=[("Cookie", f"{session}; theme=light"), ("X-Screen", "1")])
        self.assert_replay_of(first, proxy.post(key, fields=[("Cookie", f"{session}; theme=dark")]))
        for other in ([("Cookie", "session=b")], [("Cookie", session), ("X-Tenant-Id", "2")]):
            self.assert_problem(proxy.post(key, fields=other), "credentials-mismatch")

    def test_uuid_of_a_resource_is_a_guessable_key(self):
        upstream, proxy = self.setup_pair(policy=BY_CALLER)
        key = random_key()
        proxy.post(key, fields=bearer("mallory"))
        proxy.post(key, json.dumps({"order": key, "amount": 1}).encode(), fields=bearer("alice"))
        body = json.dumps({"order": key, "amount": 2}).encode()
        first = proxy.post(key, body, fields=bearer("bob"))
        self.assert_problem(proxy.post(key, body, fields=[*bearer("bob"), ("X-Who", "eve")]), "credentials-mismatch")
        self.assert_replay_of(first, proxy.post(key, body, fields=bearer("bob")))
        self.assertEqual(upstream.hits(), 3)

    def test_retry_that_adds_or_removes_its_key_does_not_execute_again(self):
        upstream, proxy = self.setup_pair(policy=BY_CALLER)
        key = random_key()
        proxy.post(key, b"{}", fields=bearer("a"))
        self.assert_problem(proxy.post(key, json.dumps({"retry_of": key}).encode(), fields=bearer("a")), "key-reused")
        self.assertEqual(upstream.hits(), 1)
        _, proxy = self.setup_pair(policy={**BY_CALLER, "fingerprint": "off"})
        key = random_key()
        first = proxy.post(key, json.dumps({"trace": key}).encode(), fields=bearer("a"))
        self.assert_replay_of(first, proxy.post(key, b"{}", fields=bearer("a")))

    def test_cookies_that_the_response_set_match_but_deleted_ones_are_required(self):
        _, proxy = self.setup_pair(response_bytes(201, b"paid", [
            ("Set-Cookie", "session=rolled"), ("Set-Cookie", "messages=paid"), ("Set-Cookie", "cart=; Max-Age=0")]))
        first = proxy.post("k", fields=[("Cookie", "session=a; cart=7")])
        self.assert_replay_of(first, proxy.post("k", fields=[("Cookie", "session=rolled; messages=paid; cart=7")]))
        for cookies in ("messages=paid; cart=7", "session=rolled; messages=paid", "session=rolled; cart="):
            self.assert_problem(proxy.post("k", fields=[("Cookie", cookies)]), "credentials-mismatch")

    def test_cookies_of_the_final_response_match_the_recorded_redirect(self):
        upstream, proxy = self.setup_pair(response_bytes(201, b"paid", [("Set-Cookie", "session=rolled")]))

        def post(key, path, cookie):
            return proxy.request("POST", path, keyed(key, [("Cookie", cookie)]), b"{}")

        for key, redirected, status in (("own", "session=a", 307), ("shared", "session=other", 409)):
            upstream.respond_once(response_bytes(307, b"", [("Location", "/pay/b"), ("Set-Cookie", "step=1")]))
            self.assertEqual(post(key, "/pay/a", redirected).status, 307)
            first = post(key, "/pay/b", "session=a; step=1")
            self.assertEqual(post(key, "/pay/a", "session=rolled; step=1").status, status)
            self.assert_replay_of(first, post(key, "/pay/b", "session=rolled; step=1"))
            self.assert_problem(post(key, "/pay/a", "session=b; step=1"), "credentials-mismatch")
        self.assertEqual(upstream.hits(), 4)

    def test_operator_sees_the_name_but_not_the_value(self):
        _, proxy = self.setup_pair()
        proxy.post("k", fields=[("Cookie", "theme=first-value")])
        proxy.access_log(1)  # Otherwise another thread could log the second request first.
        rejected = proxy.post("k", fields=[("Cookie", "theme=second-value")])
        self.assertNotIn(b"theme", rejected.body)
        self.assertEqual([entry.get("credential") for entry in proxy.access_log(2)], [None, "cookie:theme"])
        proxy.assert_logged("cookie:theme")
        events = proxy.admin_request("GET", f"/v1/records/{rejected.json()['reference']}/events").json()["events"]
        self.assertEqual([event.get("credential") for event in events], [None, "cookie:theme"])
        self.assertNotIn("-value", proxy.stdout_text() + proxy.stderr_text())

    @pytest.mark.needs("node")
    def test_aws_sdk_gets_the_replay_of_its_own_retry(self):
        """The first response is lost on its way to the SDK, which signs its retry again."""
        upstream, proxy = self.setup_pair(
            response_bytes(200, b"<RunInstancesResponse><reservationId>r-1</reservationId></RunInstancesResponse>"),
            policy={"preset": "aws-client-token", "scope": ["route", "caller"]})
        result = json.loads(node("aws_client.mjs", proxy.port))
        self.assertEqual(result, {"reservation": "r-1", "attempts": 2, "signatures": 2, "other_account": 409})
        self.assertEqual(upstream.hits(), 1)


class ForwardedCertificates(SystemCase):
    def test_certificate_is_ignored_only_in_an_element_with_a_spiffe_uri(self):
        upstream, proxy = self.setup_pair(policy=BY_CALLER)
        shop, bank = "URI=spiffe://mesh/sa/shop", "URI=spiffe://mesh/sa/bank"
        for original, other, is_replayed in (
                (f"Hash=aa;{shop}", f"Hash=bb;{shop}", True),
                (f'Hash=aa;Cert="a";Chain="a";{shop}', f'Hash=bb;Cert="b";Chain="b";{shop}', True),
                (f"Hash=aa,Hash=cc;{shop}", f"Hash=aa,Hash=dd;{shop}", True),
                (f"Hash=aa,Hash=cc;{shop}", f"Hash=bb,Hash=cc;{shop}", False),
                (f"Hash=aa;{shop}", f'{shop};Hash=",Hash=bb;Subject="";{bank}', False),
                (f"Hash=aa;{shop}", f"Hash=aa;{bank}", False),
                ("Hash=aa", "Hash=bb", False),
                ("Hash=aa;URI=https://shop.example", "Hash=bb;URI=https://shop.example", False),
                (f'Hash=aa;Subject="CN=a;{shop}"', f'Hash=bb;Subject="CN=a;{shop}"', False)):
            for key in (random_key(), f"order-{upstream.hits()}"):
                with self.subTest(original=original, other=other, key=key):
                    first, retry = (proxy.post(key, fields=[("X-Forwarded-Client-Cert", value)])
                                    for value in (original, other))
                    if is_replayed:
                        self.assert_replay_of(first, retry)
                    else:
                        self.assert_problem(retry, "credentials-mismatch")
                    self.assertEqual(upstream.hits(key), 1)


@on_both_stores
class RandomKeysOfCallers(SystemCase):
    def test_lookup_and_erasure_find_the_records_of_one_caller(self):
        _, proxy = self.setup_pair(policy=BY_CALLER)
        callers = {"Bearer a": bearer("a"), "Bearer b": bearer("b"), "": []}
        keys = {name: [random_key(), random_key(), "order-1"] for name in callers}
        for name, fields in callers.items():
            for key in keys[name]:
                proxy.post(key, json.dumps({"caller": name}).encode(), fields=fields)
        for _ in range(110):  # The erasure needs more than one page.
            proxy.post(random_key(), fields=bearer("b"))

        def found(name):
            query = {"route": "pay", "scope": {"caller": name}}
            return [proxy.admin_request("POST", "/v1/records/lookup", {**query, "key": key}).status
                    for key in keys[name]]

        shown = proxy.keys("show", "--route", "pay", "--scope", "caller=Bearer a", "--key", keys["Bearer a"][0])
        self.assertIn("completed", shown.stdout)
        for name in ("", "Bearer a"):
            self.assertEqual(found(name), [200] * 3)
            erased = proxy.admin_request("POST", "/v1/records/erase", {
                "route": "pay", "scope": {"caller": name}, "reason": "account closed"})
            self.assertEqual((erased.json()["erased"], found(name)), (3, [404] * 3))
        self.assertEqual(found("Bearer b"), [200] * 3)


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
        self.assert_replay_of(first, proxy.post("k", fields=[("Cookie", "_ga=1; session=alice")]))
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
