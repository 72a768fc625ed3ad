"""Tests that a replay needs the caller's real credential, and that an honest retry still receives it.

If ONCEGATE_TEST_PREVIOUS_BIN is set, that program also shares a store with this one."""

import itertools
import os
import unittest
import uuid

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.http import response_bytes
from tests.harness.tokens import HmacSigner, bearer
from tests.harness.upstream import CLOSE

PREVIOUS = os.environ.get("ONCEGATE_TEST_PREVIOUS_BIN")
TOKEN = bearer("0123456789abcdef")
DEFAULT_SCOPE = {"scope": ["caller?"]}
PREVIEWS = (("X-Dry-Run", "true"), ("X-Test-Mode", "1"), ("Prefer", "return=minimal, tx=rollback"))
INCIDENTAL = ("Cf-IPCity", "CloudFront-Viewer-Country", "X-Akamai-Edgescape", "Fly-Region", "X-Vercel-IP-City",
              "X-Appengine-CityLatLong", "X-Envoy-Peer-Metadata", "X-Client-Data", "Viewport-Width", "X-App-Version",
              "X-OS-Version", "singularityheader", "x-dtpc", "X-Instana-L", "Request-Context",
              "X-CloudTasks-TaskRetryCount", "X-Gitlab-Webhook-UUID", "x-fapi-interaction-id")
ANALYTICS = ("ph_phc_a_posthog", "mp_a_mixpanel", "AMP_0123abcdef", "__hssc", "__kla_id", "s_sq", "OptanonConsent",
             "datadome", "cf_clearance")
# The names for which a record has the flag `has_added_names`.
ADDED_PREVIEWS = (("Precognition", "true"), ("X-Up-Validate", "email"))
ADDED_CERTIFICATES = ("X-Amzn-Mtls-Clientcert", "X-ARR-ClientCert", "X-SSL-Client-S-DN")
ADDED_VARYING = (("X-Azure-JA4-Fingerprint", ""), ("X-Nf-Client-Connection-Ip", ""),
                 *(("Cookie", f"{name}=") for name in ("_dd_s_v2", "_sp_id.1fff", "_sp_ses.1fff",
                                                       "ab.storage.sessionId.7c1b", "analytics_session_id.last_access")))
API_KEY = [("X-Api-Key", "0123456789abcdef")]


def random_key():
    return str(uuid.uuid4())


def incidental(value):
    return [*((name, value) for name in INCIDENTAL), ("Cookie", "; ".join(f"{name}={value}" for name in ANALYTICS))]


def added_names(value):
    return [*ADDED_PREVIEWS, *((name, value) for name in ADDED_CERTIFICATES),
            *((name, prefix + value) for name, prefix in ADDED_VARYING)]


class Supplement(SystemCase):
    def assert_only_owner_replays(self, proxy, owner, *others, key=None):
        """Returns the last rejection."""
        key = key or random_key()
        first = proxy.post(key, fields=owner)
        for other in others:
            self.assert_problem(rejected := proxy.post(key, fields=other), "credentials-mismatch")
        self.assert_replay_of(first, proxy.post(key, fields=owner))
        return rejected

    def test_credential_with_an_unknown_name(self):
        upstream, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for name, prefix in (("Signature", ""), ("X-Hmac", ""), ("Cookie", "_shop="),
                             ("Cookie", "authenticated=1; _shop=")):
            self.assert_only_owner_replays(proxy, [(name, prefix + "alice")], [(name, prefix + "bob")], [])
        self.assertEqual(upstream.hits(), 4)

    def test_signature_beside_a_shared_api_key(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        shared = [("X-Api-Key", "0123456789abcdef")]
        self.assert_only_owner_replays(proxy, [*shared, ("Signature", "alice")], [*shared, ("Signature", "bob")], shared)

    def test_value_that_other_callers_know_is_no_secret(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        key, other_key = random_key(), random_key()
        for key, shared in ((key, ("Idempotence-Key", key)),
                            (other_key, ("Cookie", "authjs.callback-url=https%3A%2F%2Fshop.example"))):
            self.assert_only_owner_replays(proxy, [shared, ("X-Badge", "alice")], [shared, ("X-Badge", "bob")], key=key)

    def test_policy_that_identifies_the_caller_permits_other_changes(self):
        secret = "0123456789abcdef"
        for policy, caller, changing in (
                ({"scope": ["header:X-Member-Id"], "credentials": {"ignore": ["header:Authorization"]}},
                 [*TOKEN, ("X-Member-Id", "17")], ("Tl-Signature", "X-Screen")),
                ({**DEFAULT_SCOPE, "credentials": {"include": ["header:X-Badge"]}}, [("X-Badge", secret)], ("X-Screen",)),
                ({"scope": ["cookie:_shop"]}, [("Cookie", f"_shop={secret}")], ("X-Screen",))):
            with self.subTest(policy):
                self.use_new_store()
                _, proxy = self.setup_pair(policy=policy)
                key = random_key()
                self.assert_replay_of(*(proxy.post(key, fields=[*caller, *((name, value) for name in changing)])
                                        for value in "12"))

    def test_preview_header_without_a_value(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for key in (random_key(), "order-17"):
            self.assert_only_owner_replays(proxy, [*TOKEN, ("X-Dry-Run", "")], TOKEN, key=key)

    def test_user_that_a_gateway_names(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for name in ("X-Member-Id", "X-Uid", "X-Forwarded-Subject"):
            self.assert_only_owner_replays(proxy, [*TOKEN, (name, "alice")], [*TOKEN, (name, "bob")], TOKEN)

    def test_preview_is_not_replayed_to_the_real_request_in_any_scope(self):
        service = self.upstream(response_bytes(200, b"", [("X-User", "alice")]))
        for scope in ("caller?", "auth:X-User"):
            self.use_new_store()
            config = self.config(self.upstream(), {"scope": [scope]})
            config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{service.port}/"}
            proxy = self.proxy(config)
            for preview in PREVIEWS:
                for key in (random_key(), preview[0]):
                    rejected = self.assert_only_owner_replays(proxy, [*TOKEN, preview], TOKEN, key=key)
                    self.assertIn(preview[0].lower(), rejected.json()["detail"])
                self.assert_only_owner_replays(proxy, TOKEN, [*TOKEN, preview])
            proxy.assert_logged("header:x-dry-run")
            self.assertNotIn("credentials.ignore", proxy.stderr_text())

    def test_real_request_with_a_new_token_is_refused_after_its_preview(self):
        upstream, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for preview in PREVIEWS:
            for key in (random_key(), preview[0]):
                self.assert_only_owner_replays(proxy, [*TOKEN, preview], bearer("new"), bearer("newer"), key=key)
                self.assertEqual(upstream.hits(key), 1)

    def test_value_that_changes_with_the_token_does_not_separate_callers(self):
        """Each of these names also matches the patterns for tenant headers."""
        upstream, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for name in ("X-Merchant-Signature", "X-Account-Hmac", "X-Merchant-Sign", "X-Tenant-Token-V2",
                     "x-fapi-customer-ip-address", "X-Merchant-App-Version", "X-Account-Test-Mode"):
            with self.subTest(name):
                self.assert_only_owner_replays(proxy, [*TOKEN, (name, "1")], [*bearer("new"), (name, "2")], key=name)
                self.assertEqual(upstream.hits(name), 1)

    def test_stream_is_not_replayed_to_a_request_that_resumes_it(self):
        events = response_bytes(200, b"id: 1\n\nid: 2\n\nid: 3\n\n", [("Content-Type", "text/event-stream")])
        _, proxy = self.setup_pair(events, policy=DEFAULT_SCOPE)
        self.assert_only_owner_replays(proxy, TOKEN, [*TOKEN, ("Last-Event-ID", "3")])
        proxy.assert_logged("header:last-event-id")
        self.assertNotIn("credentials.ignore", proxy.stderr_text())

    def test_honest_retries(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for key, first, retry in (
                (random_key(), [*TOKEN, ("Tl-Signature", "a"), ("X-Screen", "1")], [*TOKEN, ("Tl-Signature", "b")]),
                (random_key(), [("Cookie", "_shop=a")], [("Cookie", "_shop=a; theme=dark"), ("X-Screen", "1")]),
                (random_key(), incidental("1"), incidental("2")),
                ("order-17", [*TOKEN, *incidental("1")], [*TOKEN, *incidental("2")]),
                ("order-18", incidental("1"), [])):
            self.assert_replay_of(proxy.post(key, fields=first), proxy.post(key, fields=retry))

    def test_form_validation_is_not_replayed_to_the_submission(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for preview in ADDED_PREVIEWS:
            for key in (random_key(), preview[0]):
                rejected = self.assert_only_owner_replays(proxy, [*TOKEN, preview], TOKEN, key=key)
                self.assertIn(preview[0].lower(), rejected.json()["detail"])
            self.assert_only_owner_replays(proxy, TOKEN, [*TOKEN, preview])

    def test_client_certificate_beside_a_shared_api_key(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for name, shared in itertools.product(ADDED_CERTIFICATES, (API_KEY, TOKEN)):
            for key in (random_key(), f"{name}-{shared[0][0]}"):
                self.assert_only_owner_replays(proxy, [*shared, (name, "alice")], [*shared, (name, "bob")], shared,
                                               key=key)

    def test_sender_of_an_event_may_renew_its_certificate(self):
        _, proxy = self.setup_pair(policy={"preset": "webhook", "key": {"from": "header:Idempotency-Key"}})
        for name in ADDED_CERTIFICATES:
            for key in (random_key(), name):
                self.assert_replay_of(*(proxy.post(key, fields=[(name, value)]) for value in "12"))

    def test_browser_retry_with_a_new_value_of_an_analytics_service_or_cdn(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for number, ((name, prefix), caller) in enumerate(itertools.product(ADDED_VARYING, ([], TOKEN))):
            for key in (random_key(), f"order-{number}"):
                with self.subTest(name=name, prefix=prefix, caller=caller, key=key):
                    self.assert_replay_of(*(proxy.post(key, fields=[*caller, (name, prefix + digit * 32)])
                                            for digit in "12"))

    def test_value_of_an_analytics_service_or_cdn_is_no_secret(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for name, prefix in ADDED_VARYING:
            shared = (name, prefix + "1" * 32)
            self.assert_only_owner_replays(proxy, [shared, ("X-Badge", "alice")], [shared, ("X-Badge", "bob")])

    def test_rl_session_is_compared_unless_it_is_ignored(self):
        upstream, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        first, retry = ([*TOKEN, ("Cookie", f"rl_session={value}")] for value in "12")
        for key in (random_key(), "order-17"):
            self.assert_only_owner_replays(proxy, first, retry, key=key)
        proxy.reload(self.config(upstream, {**DEFAULT_SCOPE, "credentials": {"ignore": ["cookie:rl_session"]}}))
        for key in (random_key(), "order-18"):
            self.assert_replay_of(proxy.post(key, fields=first), proxy.post(key, fields=retry))

    def test_new_assertion_of_an_access_proxy_is_refused(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        for name in ("X-Pomerium-Jwt-Assertion", "X-Goog-IAP-JWT-Assertion", "X-Amzn-Oidc-Data"):
            for key in (random_key(), name):
                self.assert_only_owner_replays(proxy, [(name, "1" * 32)], [(name, "2" * 32)], key=key)

    def test_new_dpop_proof_needs_a_random_key(self):
        _, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        first, retry = ([("Authorization", "DPoP 0123456789abcdef"), ("DPoP", proof)] for proof in "12")
        self.assert_only_owner_replays(proxy, first, retry, key="order-17")
        key = random_key()
        self.assert_replay_of(proxy.post(key, fields=first), proxy.post(key, fields=retry))

    def test_stranger_who_guesses_a_request_learns_of_it_or_blocks_it(self):
        upstream, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        self.assert_only_owner_replays(proxy, TOKEN, bearer("stranger"), key="order-17")
        upstream.respond_once(response_bytes(404))
        self.assert_only_owner_replays(proxy, bearer("stranger"), TOKEN, key="order-18")

    def test_log_names_the_value_and_ignoring_it_repairs_the_record(self):
        upstream, proxy = self.setup_pair(policy=DEFAULT_SCOPE)
        key = random_key()
        first = proxy.post(key, fields=[("Signature", "a")])
        self.assert_problem(proxy.post(key, fields=[("Signature", "b")]), "credentials-mismatch")
        proxy.assert_logged("header:signature; add that value to credentials.ignore")
        proxy.reload(self.config(upstream, {**DEFAULT_SCOPE, "credentials": {"ignore": ["header:Signature"]}}))
        self.assert_replay_of(first, proxy.post(key, fields=[("Signature", "b")]))

    def test_recovery_by_receipts_after_an_update_of_the_client(self):
        upstream, proxy = self.setup_pair(policy={**DEFAULT_SCOPE, "receipts": True})
        for key in (random_key(), "order-17"):
            upstream.respond_once(CLOSE)
            statuses = [proxy.post(key, fields=[*TOKEN, ("X-App-Version", version)]).status for version in "12"]
            self.assertEqual(statuses, [502, 201])
            self.assertEqual(*(request.get("Idempotency-Operation") for request in upstream.requests[-2:]))

    def test_operation_ids_are_those_of_version_1_4(self):
        """The expected values are the output of that version, because receipts are stored under them."""
        upstream, proxy = self.setup_pair(policy={**DEFAULT_SCOPE, "receipts": True})
        fields = [*incidental("1"), *PREVIEWS, ("Signature", "a"), ("X-Uid", "a"), ("Cookie", "_shop=a")]
        workload = [*TOKEN, ("X-Forwarded-Client-Cert", "Hash=1;URI=spiffe://mesh/a")]
        for key, more in (("8e03978e-40d5-43e8-bc93-6894a57f9324", []), ("order-17", []),
                          ("8e03978e-40d5-43e8-bc93-6894a57f9325", workload), ("order-17", workload)):
            proxy.post(key, fields=fields + more)
        self.assertEqual([request.get("Idempotency-Operation") for request in upstream.requests],
                         ["d38b787c88f2320fed75c121ccb2381c", "8fd1a1df0e87d8263f6c710c56208559",
                          "afd978b11841670baf1a5478ee56173e", "5cb26dbd0deeba999f08d2c2ec0badde"])


@unittest.skipUnless(PREVIOUS, "ONCEGATE_TEST_PREVIOUS_BIN is not set")
class TwoVersions(OnPostgres, SystemCase):
    def test_each_version_replays_the_records_of_the_other(self):
        upstream = self.upstream(b"HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\n0\r\nX-Sum: 1\r\n\r\n")
        config = self.config(upstream, DEFAULT_SCOPE)
        previous = self.proxy(config, program=PREVIOUS)
        current = self.proxy(config)
        many = [(f"X-{number}", "a") for number in range(70)]
        fields = [*incidental("1"), *PREVIEWS, ("Signature", "a"), ("X-Uid", "a"), ("Cookie", "_shop=a")]
        for number, (writer, reader) in enumerate(((previous, current), (current, previous))):
            for index, request in enumerate(([], fields, TOKEN + fields, fields + many, added_names("a"),
                                             TOKEN + added_names("a"), added_names("a") + many)):
                for key in (random_key(), f"order-{number}-{index}"):
                    first, retry = (proxy.post(key, fields=request) for proxy in (writer, reader))
                    self.assert_replay_of(first, retry)
                    self.assertEqual(retry.trailers, first.trailers)
        self.assertEqual(upstream.hits(), 28)

    def test_added_names_do_not_change_how_a_record_of_the_previous_release_is_compared(self):
        config = self.config(self.upstream(), DEFAULT_SCOPE)
        previous, current = self.proxy(config, program=PREVIOUS), self.proxy(config)
        for number, ((name, value), caller) in enumerate(itertools.product(added_names("1" * 32), ([], TOKEN))):
            variants = ([*caller, (name, value)], [*caller, (name, value.replace("1" * 32, "") + "2")], caller)
            for index, first in enumerate((variants[0], caller)):
                for key in (random_key(), f"order-{number}-{index}"):
                    with self.subTest(key=key, first=first):
                        previous.post(key, fields=first)
                        self.assertEqual(*([proxy.post(key, fields=retry).summary() for retry in variants]
                                           for proxy in (previous, current)))

    def test_operation_id_is_equal_in_both_releases(self):
        upstream = self.upstream(CLOSE)
        config = self.config(upstream, {**DEFAULT_SCOPE, "receipts": True})
        proxies = [self.proxy(config, program=PREVIOUS), self.proxy(config)]
        jwt = bearer(HmacSigner(self.directory).token(iss="https://a.example/login", sub=7))
        for number, (order, caller) in enumerate(itertools.product((1, -1), ([], TOKEN, jwt))):
            for key in (random_key(), f"order-{number}"):
                for proxy in proxies[::order]:
                    self.assertEqual(proxy.post(key, fields=caller + added_names("1" * 32)).status, 502)
                self.assertEqual(*(request.get("Idempotency-Operation") for request in upstream.requests
                                   if request.key == key))
