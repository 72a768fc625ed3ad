"""Tests the identity lookup, in which the upstream names the user of a token so that a new token gets its replay."""

import base64
import collections
import concurrent.futures
import functools
import gzip
import json
import unittest
import uuid

import pytest

from tests.harness.cases import OnPostgres, on_both_stores
from tests.harness.http import request_bytes, response_bytes
from tests.harness.proxy import run_command
from tests.harness.proxy_command import ProxyCommandCase
from tests.harness.tokens import HmacSigner, bearer
from tests.harness.upstream import Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until
from tests.system.callers.new_token_test import ASYNC, BODY, MISMATCH, PREVIOUS, TokenCase, key_forms, pay
from tests.system.callers.verified_caller_test import WAIT, VerifiedCase

LOOKUP = {"get": "/me", "id": "json:/id"}
LOOKUPS = "oncegate_identity_lookups_total"
CONFLICTS = "oncegate_token_conflicts_total"
CHALLENGE = 'Bearer realm="shop"'
REVOKED = response_bytes(401, b"", [("WWW-Authenticate", CHALLENGE)])


def user(**members):
    return response_bytes(200, json.dumps(members).encode())


def disconnect():
    """Makes the service close the connection without a response."""
    raise ConnectionAbortedError


def repeated_after_timeout(test):
    """Starts a failed test again if more lookups were unavailable than it scripted, as happens on a busy machine."""
    @functools.wraps(test)
    def run(self):
        for _ in range(3):
            try:
                return test(self)
            except AssertionError:
                if not self.has_unscripted_timeout():
                    raise
            self.tearDown()
            self.use_new_store()
            self.reset_service()
        return test(self)

    return run


class ScriptedService:
    """Mixin for a service whose tokens have the form USER-VERSION. Every GET request is a lookup."""

    def setUp(self):
        super().setUp()
        self.reset_service()

    def reset_service(self):
        self.answers = {}  # Overrides the lookup of a token with a response, or with a function that returns one.
        self.outages = 0  # The number of lookups that the test makes unavailable.
        self.next_payments = collections.deque()  # Functions that run before a payment, and may return its response.
        self.app = self.upstream(self.serve)

    def serve(self, request):
        if request.method != "GET":
            scripted = self.next_payments.popleft()() if self.next_payments else None
            return scripted or response_bytes(201, json.dumps({"payment": uuid.uuid4().hex}).encode(),
                                              [("Idempotency-Receipt", "committed")])
        token = request.get("Authorization").partition(" ")[2]
        answer = self.answers.get(token) or user(id=token.partition("-")[0], tenant=1)
        return answer() if callable(answer) else answer

    def lookups(self):
        return [request for request in self.app.requests if request.method == "GET"]

    def payments(self):
        return [request for request in self.app.requests if request.method != "GET"]

    def gated(self, response=None):
        """Returns a Gate, and a function that waits for it and then returns `response`."""
        gate = Gate()
        self.addCleanup(gate.set)

        def answer():
            gate.wait(DEFAULT_TIMEOUT)
            return response

        return gate, answer

    def has_unscripted_timeout(self):
        running = [proxy for proxy in self._proxies if proxy.running()]
        return sum(proxy.metric(LOOKUPS, result="unavailable") for proxy in running) > self.outages


class LookupCase(ScriptedService, TokenCase):
    def settings(self, store=None, identity=LOOKUP, **policy):
        return super().settings(store, **({"credentials": {"identity": identity}} if identity else {}), **policy)

    def start(self, **policy):
        return self.proxy(self.settings(**policy))

    def start_first(self, clients, proxy, key="order-17"):
        """Sends a request with the token alice-1. Returns its future, and a Gate that lets the service respond."""
        gate, answer = self.gated()
        self.next_payments.append(answer)
        first = clients.submit(pay, proxy, "alice-1", key)
        wait_until(lambda: not self.next_payments, "the first attempt arrives")
        return first, gate

    def assert_unverified(self, proxy, key):
        """Asserts that the record of `key` has no user, so that a new token neither executes nor reads the response."""
        for token in (f"alice-{uuid.uuid4()}", f"bob-{uuid.uuid4()}"):
            self.assert_problem(pay(proxy, token, key), MISMATCH)
        self.assertEqual(self.app.hits(key), 1)

    def assert_verified(self, proxy, key, first):
        """Asserts that a new token of Alice receives `first` again, and that Bob does not."""
        self.assert_replay_of(first, pay(proxy, f"alice-{uuid.uuid4()}", key))
        self.assert_problem(pay(proxy, f"bob-{uuid.uuid4()}", key), MISMATCH)
        self.assertEqual(self.app.hits(key), 1)


@on_both_stores
@pytest.mark.ci_on_postgres
class Retries(LookupCase):
    @repeated_after_timeout
    def test_every_form_of_key_is_replayed_to_its_user_only(self):
        proxy, forms = self.start(), key_forms()
        for key, body, target in forms:
            with self.subTest(key=key):
                first = pay(proxy, "alice-1", key, body, target)
                self.assertEqual(first.status, 201)
                for token in ("alice-2", "alice-1"):  # The first replay puts the record in the cache.
                    self.assert_replay_of(first, pay(proxy, token, key, body, target))
                    self.assert_problem(pay(proxy, "bob-1", key, body, target), MISMATCH)
        self.assertEqual(len(self.payments()), len(forms))

    @repeated_after_timeout
    def test_takeover_has_the_same_operation_id(self):
        proxy = self.start(receipts=True)
        for key in ("order-17", str(uuid.uuid4())):
            self.next_payments.append(disconnect)
            self.assertEqual(pay(proxy, "alice-1", key).status, 502)
            self.assert_problem(pay(proxy, "bob-1", key), MISMATCH)
            second = pay(proxy, "alice-2", key)
            self.assertEqual((second.status, second.replayed), (201, False))
            attempts = [request for request in self.payments() if request.key == key]
            self.assertEqual([each.get("Authorization") for each in attempts], ["Bearer alice-1", "Bearer alice-2"])
            (operation,) = {each.get("Idempotency-Operation") for each in attempts}
            self.assertTrue(operation)
            for token in ("alice-1", "alice-3"):
                self.assertEqual(pay(proxy, token, key).body, second.body)

    @repeated_after_timeout
    def test_new_token_waits_and_is_checked_again_afterwards(self):
        proxy = self.start(in_flight=WAIT)
        peer = self.peer(proxy)
        for key in ("order-17", str(uuid.uuid4())):
            self.answers.clear()
            with self.subTest(key=key), concurrent.futures.ThreadPoolExecutor(3) as clients:
                first, gate = self.start_first(clients, proxy, key)
                tokens = f"alice-valid-{key}", f"alice-revoked-{key}"
                before = peer.metric(LOOKUPS, result="identified")
                valid, revoked = (clients.submit(pay, peer, token, key) for token in tokens)
                wait_until(lambda before=before: peer.metric(LOOKUPS, result="identified") >= before + 2, "two lookups")
                self.assert_problem(pay(peer, "bob-1", key), MISMATCH)
                self.answers[tokens[1]] = REVOKED
                gate.set()
                self.assert_replay_of(first.result(), valid.result())
                self.assert_problem(revoked.result(), "unauthorized")
        self.assertEqual(len(self.payments()), 2)

    @repeated_after_timeout
    def test_queued_event_is_acknowledged_to_its_user_only(self):
        proxy = self.start(**ASYNC)
        self.answers["alice-3"] = REVOKED
        for key in ("order-17", str(uuid.uuid4())):
            results = [pay(proxy, token, key).summary() for token in ("alice-1", "alice-2", "bob-1", "alice-3")]
            self.assertEqual(results, [(202, None), (202, None), (409, MISMATCH), (401, "unauthorized")])
        wait_until(lambda: self.stored("SELECT count(*) FROM records WHERE state <> 'completed'") == "0", "delivery")
        self.assertEqual(len(self.payments()), 2)

    @pytest.mark.full
    @repeated_after_timeout
    def test_switch_keeps_every_record(self):
        settings = {"off": None, "on": LOOKUP, "other": {"get": "/me", "id": "json:/tenant"}}
        proxy, responses = self.start(), {}
        for name, identity in settings.items():
            proxy.reload(self.settings(identity=identity))
            responses |= {(name, key): pay(proxy, "alice-1", key) for key in (f"order-{name}", str(uuid.uuid4()))}
        for name, identity in settings.items():
            proxy.reload(self.settings(identity=identity))
            for (origin, key), first in responses.items():
                with self.subTest(now=name, origin=origin, key=key):
                    self.assert_replay_of(first, pay(proxy, "alice-1", key))
                    if identity and origin == name:
                        self.assert_replay_of(first, pay(proxy, "alice-2", key))
                    else:
                        self.assert_problem(pay(proxy, "alice-2", key), MISMATCH)
        self.assertEqual(len(self.payments()), len(responses))


class Request(LookupCase):
    @repeated_after_timeout
    def test_path_and_headers(self):
        config = self.settings(identity={"get": "/me?fields=id", "id": "json:/id"})
        config["routes"][0]["headers"] = {"request": {"set": {"X-Gateway": "edge", "Cookie": "gateway=1"}}}
        config["routes"][0]["rewrite"] = {"to": "/v1"}
        fields = [("Cookie", "session=1"), ("X-Tenant-Id", "7"), ("X-Unknown", "1"), ("Accept", "text/html"),
                  ("Accept-Encoding", "gzip"), ("If-None-Match", "*")]
        pay(self.proxy(config), "alice-1", fields=fields)
        (lookup,), (payment,) = self.lookups(), self.payments()
        self.assertEqual((lookup.target, lookup.body, payment.target), ("/me?fields=id", b"", "/v1/pay"))
        for name in ("Authorization", "Host", "X-Tenant-Id", "X-Gateway", "X-Forwarded-For", "X-Forwarded-Proto"):
            self.assertEqual(lookup.all(name), [payment.get(name)], name)
        for name in ("Cookie", "Idempotency-Key", "Content-Type", "X-Unknown", "If-None-Match"):
            self.assertFalse(lookup.all(name), name)
        self.assertEqual([lookup.get(name) for name in ("Accept", "Accept-Encoding", "Cache-Control", "User-Agent")],
                         ["application/json", "identity", "no-cache, no-store", "oncegate"])
        self.assertEqual((payment.get("Accept"), payment.get("User-Agent"), payment.body), ("text/html", None, BODY))

    def test_requests_without_a_lookup(self):
        proxy = self.start()
        self.assertEqual(proxy.post("anonymous").status, 201)
        self.assertEqual(proxy.request("POST", "/other", bearer("alice-1"), BODY).status, 201)
        for values in (["Digest username=a"], ["NTLM YQ=="], ["Negotiate YQ=="], ["Bearer a-1", "Bearer b-1"]):
            proxy.post(str(uuid.uuid4()), fields=[("Authorization", value) for value in values])
        self.assertEqual(self.lookups(), [])

    @repeated_after_timeout
    def test_signature_with_a_nonce_has_no_lookup(self):
        proxy = self.start()
        for form in ('OAuth oauth_consumer_key="shop", oauth_nonce="{}"', "hmac shop:c2ln:{}:1700000000"):
            for key in (f"order-{form[:4]}", str(uuid.uuid4())):
                first, retry = (proxy.post(key, fields=[("Authorization", form.format(nonce))]) for nonce in "12")
                self.assertEqual(first.status, 201)
                self.assert_problem(retry, MISMATCH)
        self.assertEqual((self.lookups(), len(self.payments())), ([], 4))

        self.answers = {"ann:old": user(id="ann"), "ann:new": user(id="ann"), "ann:wrong": REVOKED}
        first, retry, refused = (proxy.post("static", fields=[("Authorization", f"ApiKey {token}")])
                                 for token in self.answers)
        self.assert_replay_of(first, retry)
        self.assert_problem(refused, "unauthorized")

    @repeated_after_timeout
    def test_headers_that_the_service_requires(self):
        for name, value, status in (("Accept", "application/json; version=2", 406), ("apikey", "public", 401)):
            def serve(request, name=name, value=value, status=status):
                return self.serve(request) if request.all(name) == [value] else response_bytes(status)

            self.app.respond_with(serve)
            config = self.settings()
            config["routes"][0]["headers"] = {"request": {"set": {name: value}}}
            proxy = self.proxy(config)
            for key in (f"order-{name}", str(uuid.uuid4())):
                self.assert_verified(proxy, key, pay(proxy, "alice-1", key))
            self.use_new_store()

    def test_route_that_replaces_or_removes_the_token_is_refused(self):
        for edit in ({"set": {"Authorization": "Bearer shared"}}, {"remove": ["authorization"]}):
            config = self.settings()
            config["routes"][0]["headers"] = {"request": edit}
            result = self.run_with_config("check", config)
            self.assertNotEqual(result.returncode, 0)
            self.assertIn("replaces or removes the client's Authorization", result.stdout + result.stderr)

    @repeated_after_timeout
    def test_cache_depends_on_token_and_tenant_but_not_on_tracing(self):
        proxy = self.start()
        for token, tenant, count in (("alice-1", "1", 1), ("alice-1", "1", 1), ("alice-1", "2", 2), ("bob-1", "1", 3)):
            trace = f"00-{uuid.uuid4().hex}-00f067aa0ba902b7-01"
            pay(proxy, token, str(uuid.uuid4()), fields=[("X-Tenant-Id", tenant), ("traceparent", trace)])
            self.assertEqual(len(self.lookups()), count)
        self.assert_metric(proxy, 3, LOOKUPS, route="pay", result="identified")

    @repeated_after_timeout
    def test_concurrent_requests_share_a_lookup(self):
        proxy, keys = self.start(), [f"order-{number}" for number in range(4)]
        gate, self.answers["alice-1"] = self.gated(user(id="alice"))
        with concurrent.futures.ThreadPoolExecutor(len(keys)) as clients:
            firsts = [clients.submit(pay, proxy, "alice-1", key) for key in keys]
            self.wait_for_in_flight([proxy], len(keys))
            gate.set()
        self.assertEqual(len(self.lookups()), 1)
        for key, first in zip(keys, firsts, strict=True):
            self.assert_replay_of(first.result(), pay(proxy, "alice-2", key))

    @repeated_after_timeout
    def test_lookups_affect_neither_ejection_nor_balancing(self):
        servers, config = [self.app, self.upstream(self.serve)], self.settings()
        config["upstreams"]["app"] = {"servers": [f"http://127.0.0.1:{server.port}" for server in servers],
                                      "ejection": {"failures": 1}}
        config["server"]["threads"] = 1  # Each thread takes its own turns.
        proxy, self.outages = self.proxy(config), 8
        self.answers = {f"alice-{number}": disconnect for number in range(self.outages)}
        for token in self.answers:
            self.assertEqual(pay(proxy, token, token).status, 201)
        self.assertEqual([sum(each.method == "POST" for each in server.requests) for server in servers], [4, 4])
        self.assertNotRegex(proxy.admin("/metrics").body.decode(), r"oncegate_upstream_server_up\{.*\} 0")


class FailedLookups(LookupCase):
    @repeated_after_timeout
    def test_first_request_continues_unverified(self):
        proxy, self.outages = self.start(), 3
        failures = {"unauthorized": [REVOKED],
                    "unavailable": [response_bytes(429), response_bytes(500), disconnect],
                    "unusable": [response_bytes(403), response_bytes(302, b"", [("Location", "/login")]),
                                 response_bytes(200, b"<html>"), response_bytes(200, b'{"id":1,"id":2}'),
                                 user(), *(user(id=value) for value in (None, "", True, 1.5, [1], {}))]}
        for result, answers in failures.items():
            for number, answer in enumerate(answers):
                with self.subTest(answer=answer):
                    token, key = f"alice-{result}{number}", f"{result}{number}"
                    self.answers[token] = answer
                    first = pay(proxy, token, key)
                    self.assertEqual(first.status, 201)
                    self.assert_problem(pay(proxy, "alice-2", key), MISMATCH)
            self.assert_metric(proxy, len(answers), LOOKUPS, result=result)
        self.assertEqual({lookup.target for lookup in self.lookups()}, {"/me"})
        self.assertNotIn("alice-", proxy.assert_logged("GET /me named no user, because the status is 403"))

    @repeated_after_timeout
    def test_machine_tokens_with_one_id_share_no_response(self):
        proxy = self.start(identity={"get": "/me", "id": ["json:/tenant", "json:/id"]})
        shared = [user(tenant=1, id=value) for value in (-2, 0, "-2", "0", str(uuid.UUID(int=0)))]
        for number, answer in enumerate([*shared, user(tenant=0, id=7)]):
            for key in (f"order-{number}", str(uuid.uuid4())):
                with self.subTest(answer=answer, key=key):
                    self.answers = {f"job-{key}": answer, f"other-{key}": answer}
                    first = pay(proxy, f"job-{key}", key)
                    self.assert_problem(pay(proxy, f"other-{key}", key), MISMATCH)
                    self.assert_replay_of(first, pay(proxy, f"job-{key}", key))
                    self.assertEqual(self.app.hits(key), 1)
        proxy.assert_logged("json:/id is zero or negative, and machine tokens often share such an ID")

    @repeated_after_timeout
    def test_mistyped_path_is_counted_and_named(self):
        signer = HmacSigner(self.directory)
        self.app.respond_with(lambda request: response_bytes(404) if request.method == "GET" else self.serve(request))
        # A JWT without a subject would otherwise lead to the advice to change the scope.
        for tokens in (["alice-1", "alice-2"], [signer.token(jti=number) for number in "12"]):
            for key in ("order-17", str(uuid.uuid4())):
                with self.subTest(token=tokens[0], key=key):
                    self.use_new_store()
                    proxy = self.start(identity={"get": "/mee", "id": "json:/id"})
                    self.assertEqual([pay(proxy, token, key).summary() for token in tokens],
                                     [(201, None), (409, MISMATCH)])
                    self.assert_metric(proxy, 1, CONFLICTS, route="pay")
                    log = proxy.assert_logged("the identity lookup GET /mee named no user for the first request")
                    self.assertNotRegex(log, "verified scope|static_token")
        # Another request with the key is a collision, which no lookup could have prevented.
        self.assert_problem(pay(proxy, tokens[1], key, b"{}"), MISMATCH)
        self.assertEqual(proxy.metric(CONFLICTS, route="pay"), 1)

    @repeated_after_timeout
    def test_new_token_is_checked_afresh_and_the_own_token_is_never_refused(self):
        proxy, self.outages, originals = self.start(), 6, []
        for key in ("order-17", str(uuid.uuid4())):
            old, new = f"alice-old-{key}", f"alice-new-{key}"
            first = pay(proxy, old, key)
            self.assert_replay_of(first, pay(proxy, new, key))
            self.answers[old] = self.answers[new] = REVOKED
            refused = pay(proxy, new, key)
            self.assert_problem(refused, "unauthorized")
            self.assertEqual(refused.get("WWW-Authenticate"), CHALLENGE)
            for answer in (response_bytes(429), response_bytes(503), disconnect):
                self.answers[new] = answer
                refused = pay(proxy, new, key)
                self.assert_problem(refused, "upstream-unreachable", 503)
                self.assertRegex(refused.get("Retry-After"), r"^[1-9]\d*$")
            for answer in (response_bytes(403), user(id="renamed")):
                self.answers[new] = answer
                self.assert_problem(pay(proxy, new, key), MISMATCH)
            del self.answers[new]
            self.assert_replay_of(first, pay(proxy, new, key))
            originals.append((first, old, key))
        self.assertIsNone(proxy.stop())
        proxy.restart()  # The cache would still name the users of the revoked tokens.
        for first, old, key in originals:
            self.assert_replay_of(first, pay(proxy, old, key))
        self.assertEqual(len(self.payments()), 2)

    @pytest.mark.full
    @repeated_after_timeout
    def test_lookup_without_a_response(self):
        proxy, self.outages = self.start(), 2
        first = pay(proxy, "alice-1")
        _, self.answers["alice-2"] = self.gated(user(id="alice"))
        self.assert_problem(pay(proxy, "alice-2"), "upstream-unreachable", 503)
        _, self.answers["alice-3"] = self.gated(user(id="alice"))
        self.assertEqual(pay(proxy, "alice-3", "new").status, 201)
        self.assert_replay_of(first, pay(proxy, "alice-4"))
        self.assert_metric(proxy, 2, LOOKUPS, result="unavailable")

    @pytest.mark.full
    @repeated_after_timeout
    def test_failure_is_remembered_briefly_and_logged_at_a_limited_rate(self):
        proxy = self.start()
        self.answers["alice-1"] = user(name="alice")

        def has_third_lookup():
            return pay(proxy, "alice-1", str(uuid.uuid4())).status == 201 and len(self.lookups()) >= 3

        wait_until(has_third_lookup, "the failure expires twice", 45)
        self.assertGreater(len(self.payments()), len(self.lookups()))
        self.answers = {f"bob-{number}": user(name="bob") for number in range(30)}
        for token in self.answers:
            pay(proxy, token, token)
        self.assertLess(proxy.assert_logged("json:/id is missing").count("json:/id is missing"), 30)


class Comparison(LookupCase):
    @repeated_after_timeout
    def test_user_stands_in_for_the_token_only(self):
        proxy = self.start()
        for name in ("Cookie", "X-Api-Key"):
            key = str(uuid.uuid4())
            first = pay(proxy, "alice-1", key, fields=[(name, "session=1")])
            self.assert_replay_of(first, pay(proxy, "alice-2", key, fields=[(name, "session=1")]))
            before = len(self.lookups())
            for token in ("alice-1", "alice-2"):
                self.assert_problem(pay(proxy, token, key, fields=[(name, "session=2")]), MISMATCH)
            self.assertEqual(len(self.lookups()), before)
        self.assert_problem(pay(proxy, "alice-2", key, b"{}", fields=[(name, "session=1")]), "key-reused")

    @repeated_after_timeout
    def test_basic_and_unverified_jwts(self):
        proxy, signer = self.start(), HmacSigner(self.directory)
        basic = [base64.b64encode(text).decode() for text in (b"alice:old", b"alice:new", b"alice:wrong")]
        jwts = [signer.token(sub="alice", jti=number) for number in "123"]
        for scheme, tokens in (("Basic", basic), ("Bearer", jwts)):
            self.answers = dict(zip(tokens, (user(id=1), user(id=1), REVOKED), strict=True))
            for key in (f"order-{scheme}", str(uuid.uuid4())):
                with self.subTest(scheme=scheme, key=key):
                    first, retry, refused = (proxy.post(key, fields=[("Authorization", f"{scheme} {token}")])
                                             for token in tokens)
                    self.assert_replay_of(first, retry)
                    self.assert_problem(refused, "unauthorized")
        self.assertEqual(len(self.payments()), 4)

    @repeated_after_timeout
    def test_forms_of_a_user(self):
        proxy = self.start(identity={"get": "/me", "id": ["json:/tenant", "json:/id"]})
        compressed = response_bytes(200, gzip.compress(b'{"tenant":"a","id":"bc"}'), [("Content-Encoding", "gzip")])
        cases = ((user(tenant="a", id="bc"), compressed, 201), (user(tenant="a", id="bc"), user(tenant="ab", id="c"), 409),
                 (user(tenant=1, id=1), user(tenant=2, id=1), 409),
                 (user(tenant=1, id=2**70), user(tenant=1, id=2**70 + 1), 409))
        for number, (first, second, status) in enumerate(cases):
            self.answers = {f"old-{number}": first, f"new-{number}": second}
            self.assertEqual([pay(proxy, token, f"order-{number}").status for token in self.answers], [201, status])
        self.assertEqual(len(self.payments()), len(cases))

    @repeated_after_timeout
    def test_equal_id_on_another_host_receives_no_replay(self):
        proxy, key = self.start(), str(uuid.uuid4())
        first = pay(proxy, "alice-1", key)
        with proxy.connect() as connection:
            fields = [("Idempotency-Key", key), ("Content-Type", "application/json"), *bearer("alice-2")]
            connection.send(request_bytes("POST", "/pay", fields, BODY, "other.example.com"))
            self.assertNotEqual(connection.receive().body, first.body)
        self.assert_replay_of(first, pay(proxy, "alice-2", key))


@pytest.mark.needs(modules=["oauthlib"])
class OAuth1(LookupCase):
    def test_every_signed_write_is_accepted_once(self):
        from oauthlib import oauth1

        class Validator(oauth1.RequestValidator):
            enforce_ssl = False
            nonce_length = (1, 64)
            nonces = collections.Counter()

            def validate_client_key(self, client_key, request):
                return True

            def get_client_secret(self, client_key, request):
                return "secret"

            def validate_timestamp_and_nonce(self, client_key, timestamp, nonce, request, **tokens):
                self.nonces[nonce] += 1
                return self.nonces[nonce] == 1

        def serve(request):
            is_valid, _ = oauth1.SignatureOnlyEndpoint(Validator()).validate_request(
                f"http://{request.get('Host')}{request.target}", request.method,
                headers={"Authorization": request.get("Authorization")})
            return self.serve(request) if is_valid else REVOKED

        def signed(consumer, key):
            _, fields, _ = oauth1.Client(consumer * 20, "secret").sign("http://shop.example/pay", "POST")
            return request_bytes("POST", "/pay", [("Idempotency-Key", key), *fields.items()], BODY, "shop.example")

        self.app.respond_with(serve)
        with self.start().connect() as connection:
            def send(request):
                connection.send(request)
                return connection.receive()

            for key in ("order-17", str(uuid.uuid4())):
                request = signed("a", key)
                first = send(request)
                self.assertEqual(first.status, 201)
                self.assert_replay_of(first, send(request))
                self.assert_problem(send(signed("a", key)), MISMATCH)
                self.assertEqual(self.app.hits(key), 1)
                self.assertNotEqual(send(signed("b", key)).body, first.body)
        self.assertEqual(self.lookups(), [])


class ListForm(VerifiedCase):
    def test_authorize_accepts_the_id_zero(self):
        self.service.respond_with(lambda request: user(sub=0 if "alice" in request.get("Authorization") else -2))
        proxy = self.start()
        self.assert_replay_of(pay(proxy, "alice-1"), pay(proxy, "alice-2"))
        self.assert_problem(pay(proxy, "bob-1"), MISMATCH)

    def test_users_with_equal_compared_credentials_share_no_replay(self):
        self.service.respond_with(lambda request: user(sub=request.get("Cookie").partition("-")[0]))
        proxy = self.start(credentials={"ignore": ["cookie:session"]})
        for key in ("order-17", str(uuid.uuid4())):
            first, retry, other = (pay(proxy, "shared", key, fields=[("Cookie", f"session={session}")])
                                   for session in ("alice-1", "alice-2", "bob-1"))
            self.assert_replay_of(first, retry)
            self.assert_problem(other, MISMATCH)
        self.assertEqual(self.app.hits(), 2)


@pytest.mark.ci
@unittest.skipUnless(PREVIOUS, "ONCEGATE_TEST_PREVIOUS_BIN is not set")
class PreviousRelease(OnPostgres, LookupCase):
    @repeated_after_timeout
    def test_releases_share_records(self):
        new = self.start()
        old = self.proxy(self.settings(identity=None), program=PREVIOUS)
        for name, origin in (("new", new), ("old", old)):
            for key in (f"order-{name}", str(uuid.uuid4())):
                first = pay(origin, "alice-1", key)
                for proxy in (old, new):
                    self.assert_replay_of(first, pay(proxy, "alice-1", key))
                    self.assert_problem(pay(proxy, "bob-1", key), MISMATCH)
                    expected = (201, None) if proxy is origin is new else (409, MISMATCH)
                    self.assertEqual(pay(proxy, "alice-2", key).summary(), expected)
        self.assertEqual(len(self.payments()), 4)


class Commands(LookupCase):
    def verify(self, proxy):
        return run_command("verify", f"http://127.0.0.1:{proxy.port}/pay", "-H", "Authorization: Bearer alice-1",
                           "--json", "{}", "--refreshed-credential", "Authorization: Bearer alice-2",
                           "--other-caller", "Authorization: Bearer bob-1")

    @repeated_after_timeout
    def test_explain_and_verify(self):
        proxy = self.start()
        self.assertIn("if GET /me names the same user",
                      run_command("explain", "-c", proxy.config_path, "POST", "/pay").stdout)
        result = self.verify(proxy)
        self.assertEqual(result.returncode, 0, result)
        self.assertNotIn("the client does not get the result", result.stdout)

    @repeated_after_timeout
    def test_verify_reports_a_wrong_setting(self):
        proxy = self.start()
        # A replay to another user is a failure. A refused retry is safe, so it causes only a notice.
        for pointer, fails, advice in (("json:/tenant", True, "its id differs between users"),
                                       ("json:/absent", False, "check the log for a failed identity lookup")):
            proxy.reload(self.settings(identity={"get": "/me", "id": pointer}))
            result = self.verify(proxy)
            self.assertEqual(result.returncode != 0, fails, result)
            self.assertIn(advice, result.stdout)

    def test_advice_after_a_token_conflict_names_the_setting(self):
        proxy = self.start(identity=None)
        self.assertEqual([pay(proxy, token).status for token in ("alice-1", "alice-2")], [201, 409])
        proxy.assert_logged("set credentials.identity or --identify")


class IdentifyOption(ScriptedService, ProxyCommandCase):
    @repeated_after_timeout
    def test_several_pointers(self):
        proxy = self.start("--to", f"http://127.0.0.1:{self.app.port}", "--identify", "/me#/tenant#/id")
        self.answers["alice-3"], key = user(tenant=2, id="alice"), str(uuid.uuid4())
        self.assert_replay_of(pay(proxy, "alice-1", key), pay(proxy, "alice-2", key))
        for token in ("alice-3", "bob-1"):
            self.assert_problem(pay(proxy, token, key), MISMATCH)

    def test_invalid_values(self):
        for value in ("/me", "me#/id", "/me#id", "/me#/id#tenant", "#/id"):
            code, error = self.fail_to_start("--to", f"http://127.0.0.1:{self.app.port}", "--identify", value)
            self.assertNotEqual(code, 0, value)
            self.assertIn("--identify", error)
