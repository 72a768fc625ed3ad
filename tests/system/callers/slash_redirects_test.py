"""Tests a retry with a new token after a redirect that only corrects the slashes of the path."""

import concurrent.futures
import itertools
import time
import unittest
import uuid

import pytest

from tests.harness.cases import OnPostgres, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import response_bytes
from tests.harness.programs import Gunicorn
from tests.harness.tokens import HmacSigner
from tests.harness.upstream import CLOSE
from tests.harness.waiting import let_time_pass, wait_until
from tests.system.callers.new_token_test import BODY, MISMATCH, PREVIOUS, TokenCase, key_forms, pay

CORS = [("Access-Control-Allow-Origin", "https://shop.example"), ("Access-Control-Allow-Credentials", "true")]


def redirect(location, status=308, fields=()):
    return response_bytes(status, b"secret", [("Location", location), *fields])


def route(request):
    """Adds a missing slash to the target, and then refuses the token "expired"."""
    if not request.target.endswith("/"):
        return redirect(request.target + "/")
    return response_bytes(401 if request.get("Authorization") == "Bearer expired" else 201)


def follow(proxy, token, key="order-17", body=BODY, target="/pay"):
    """Sends a request, and returns the response of the Location to which it is redirected."""
    response = pay(proxy, token, key, body, target)
    if response.status != 308:
        return response
    return pay(proxy, token, key, body, response.get("Location"))


@on_both_stores
@pytest.mark.ci_on_postgres
class SlashRedirects(TokenCase):
    def executions(self, key):
        return sum(request.key == key and request.target.endswith("/") for request in self.app.requests)

    @pytest.mark.full
    @pytest.mark.needs(modules=["flask"])
    def test_flask(self):
        self.app = Gunicorn("redirects:app")
        self.addCleanup(self.app.stop)
        proxy = self.proxy(self.settings())
        for number, request in enumerate(key_forms(), 1):
            with self.subTest(key=request[0]):
                self.assertEqual(follow(proxy, "expired", *request).status, 401)
                first = follow(proxy, "new", *request)
                self.assertEqual((first.status, first.json().get("execution")), (201, number))
                self.assert_replay_of(first, follow(proxy, "new", *request))
                self.assert_problem(follow(proxy, "newer", *request), MISMATCH)

    def test_token_that_is_refreshed_after_a_401_executes_once(self):
        proxy = self.start(route)
        cases = [(f"{is_direct}:{key}", body, target, is_direct)
                 for is_direct in (False, True) for key, body, target in key_forms()]
        for key, body, target, is_direct in cases:
            with self.subTest(key=key, is_direct=is_direct):
                self.assertEqual(follow(proxy, "expired", key, body, target).status, 401)
                first = follow(proxy, "new", key, body, target + "/" * is_direct)
                self.assertEqual((first.status, first.replayed), (201, False))
                for retried in (target + "/" * is_direct, target + "/"):
                    self.assert_replay_of(first, follow(proxy, "new", key, body, retried))
                    self.assert_problem(follow(proxy, "newer", key, body, retried), MISMATCH)
                self.assert_problem(follow(proxy, "expired", key, body, target), MISMATCH)
                self.assertEqual(self.executions(key), 2)

    def test_new_token_repeats_nothing_behind_the_redirect(self):
        proxy, signer = self.start(route), HmacSigner(self.directory)
        jwts = [signer.token(iss=f"https://a.example/{path}", sub=7) for path in ("login", "refresh")]
        for number, (status, (old, new)) in enumerate(itertools.product((201, 303, 402, 404, 500, None),
                                                                        (("old", "new"), jwts))):
            for key in (f"order-{number}", str(uuid.uuid4())):
                with self.subTest(key=key, status=status):
                    self.app.respond_once(route)
                    self.app.respond_once(response_bytes(status, b"", [("Location", "/pay/1")]) if status else CLOSE)
                    self.assertEqual(follow(proxy, old, key).status, status or 502)
                    for target in ("/pay/", "/pay", "/pay/"):
                        self.assert_problem(follow(proxy, new, key, target=target), MISMATCH)
                    self.assertEqual(self.executions(key), 1)

    def test_new_token_is_not_forwarded_after_the_service_accepts_both_paths(self):
        proxy = self.start()
        peer = self.peer(proxy)
        for key, body, target in key_forms():
            with self.subTest(key=key):
                self.app.respond_once(redirect(target + "/", fields=[("Set-Cookie", "visit=secret"), *CORS]))
                first = follow(proxy, "old", key, body, target)
                for instance in (peer, proxy):
                    moved = pay(instance, "new", key, body, target)
                    self.assertEqual((moved.status, moved.get("Location"), moved.get(CORS[0][0])),
                                     (308, target + "/", CORS[0][1]))
                    self.assertNotIn(b"secret", moved.raw)
                    self.assert_problem(follow(instance, "new", key, body, target), MISMATCH)
                self.assert_replay_of(first, follow(peer, "old", key, body, target))
                self.assertEqual(self.app.hits(key), 2)

    def test_new_token_receives_its_replay_at_either_path(self):
        proxy = self.start(route)
        for is_direct in (False, True):
            key = f"order-{is_direct}"
            self.assertEqual(follow(proxy, "expired", key).status, 401)
            first = follow(proxy, "new", key, target="/pay" + "/" * is_direct)
            for target in ("/pay", "/pay/", "/pay"):
                self.assert_replay_of(first, follow(proxy, "new", key, target=target))
            self.assert_problem(pay(proxy, "new", key, target="/pay/other"), "key-reused")
            self.assertEqual(self.app.hits(key), 3)

    def test_concurrent_duplicates_with_a_new_token_all_receive_the_response(self):
        proxy = self.start(route, in_flight={"action": "wait", "wait": "30s"})
        proxies = [proxy, self.peer(proxy)]
        with concurrent.futures.ThreadPoolExecutor(4) as clients:
            for key in (f"order-{number}" for number in range(8)):
                self.assertEqual(follow(proxy, "expired", key).status, 401)
                calls = [clients.submit(follow, proxies[number % 2], "new", key) for number in range(4)]
                self.assertEqual([call.result().status for call in calls], [201] * 4)
                self.assertEqual(self.app.hits(key), 3)

    def test_redirect_is_not_copied_to_a_record_that_ignores_the_path(self):
        scope = ["route", "caller?"]
        proxy = self.start(route, scope=scope)
        self.assertEqual(follow(proxy, "expired").status, 401)
        proxy.reload(self.settings(scope=scope, fingerprint="off"))
        first = follow(proxy, "new")
        self.assertEqual((first.status, self.app.hits()), (201, 3))
        self.assert_replay_of(first, follow(proxy, "new"))

    def test_another_order_or_tenant_does_not_meet_the_redirect(self):
        proxy = self.start()
        self.app.respond_once(route)
        follow(proxy, "old")
        self.assertEqual(pay(proxy, "other", body=b'{"amount":5}').status, 201)
        self.assertEqual(pay(proxy, "third", fields=[("X-Tenant-Id", "7")]).status, 201)

    @pytest.mark.ci
    def test_redirect_keeps_its_guard_only_while_its_target_is_blocked(self):
        proxy = self.start(ttl="4s", lease="1s")
        for step in (route, route, route, CLOSE):
            self.app.respond_once(step)
        self.assertEqual(pay(proxy, "old", "not-followed").status, 308)
        self.assertEqual(follow(proxy, "expired").status, 401)
        self.assert_problem(follow(proxy, "new"), "upstream-failed")
        end = time.monotonic() + 5
        while time.monotonic() < end:
            self.assert_problem(follow(proxy, "new"), "outcome-unknown")
            pay(proxy, str(uuid.uuid4()), "not-followed")
            let_time_pass(0.2, "the records get older")
        self.assert_problem(follow(proxy, "newer"), MISMATCH)
        self.assertEqual(self.app.hits("order-17"), 3)
        wait_until(lambda: pay(proxy, str(uuid.uuid4()), "not-followed").status != 308, "the redirect expires")

    def test_concurrent_tokens_execute_once(self):
        proxy = self.start(route)
        proxies = [proxy, self.peer(proxy)]
        with concurrent.futures.ThreadPoolExecutor(4) as clients:
            for key in (key for number in range(8) for key in (f"order-{number}", str(uuid.uuid4()))):
                self.assertEqual(follow(proxy, "expired", key).status, 401)
                calls = [clients.submit(follow, proxies[token % 2], f"token-{token}", key) for token in range(4)]
                self.assertEqual(sorted(call.result().status for call in calls), [201, 409, 409, 409])
                self.assertEqual(self.executions(key), 2)

    def test_other_caller_receives_only_the_status_the_location_and_cors_headers(self):
        proxy = self.start()
        private = [("Set-Cookie", "visit=secret"), ("X-User", "secret")]
        for method, status in (("POST", 307), ("POST", 308), ("PATCH", 301)):
            for key in (str(uuid.uuid4()), f"order-{status}"):
                with self.subTest(status=status, key=key):
                    self.app.respond_once(redirect("/pay/?a=1", status, CORS + private))
                    first, other, retry = (
                        proxy.request(method, "/pay?a=1", keyed(key, [("Cookie", f"session={user}")]), BODY)
                        for user in ("alice", "bob", "alice"))
                    self.assertEqual((other.status, other.get("Location"), other.body), (status, "/pay/?a=1", b""))
                    self.assertEqual([(name, other.get(name)) for name, _ in CORS], CORS)
                    self.assertNotIn(b"secret", other.raw)
                    self.assert_replay_of(first, retry)
                    different = proxy.request(method, "/pay?a=1", keyed(key, [("Cookie", "session=bob")]), b"[]")
                    self.assert_problem(different, MISMATCH)

    def test_other_redirects_refuse_a_new_token(self):
        proxy = self.start()
        for number, response in enumerate((
                redirect("/pay/", 301), redirect("/pay/", 302), redirect("/pay/", 303), redirect("/pay/receipt"),
                redirect("/pay/?id=secret"), redirect("/pay/#secret"), redirect("http://other.example/pay/"),
                redirect("http://secret@a.example/pay/"))):
            for key in (f"order-{number}", str(uuid.uuid4())):
                with self.subTest(response=response, key=key):
                    self.app.respond_once(response)
                    pay(proxy, "old", key, target="http://a.example/pay")
                    self.assert_problem(pay(proxy, "new", key, target="http://a.example/pay"), MISMATCH)
                    self.assertEqual(self.app.hits(key), 1)

    def test_fingerprint_without_the_query_refuses_a_new_token(self):
        proxy = self.start(route, fingerprint={"include": ["method", "path", "body"]})
        for key in ("order-17", str(uuid.uuid4())):
            self.assertEqual(follow(proxy, "expired", key).status, 401)
            self.assert_problem(pay(proxy, "new", key), MISMATCH)


@pytest.mark.ci
@unittest.skipUnless(PREVIOUS, "ONCEGATE_TEST_PREVIOUS_BIN is not set")
class TwoVersions(OnPostgres, TokenCase):
    def test_redirect_that_the_previous_release_has_recorded(self):
        new = self.start(route)
        old = self.proxy(self.settings(), program=PREVIOUS)
        for request in key_forms():
            with self.subTest(key=request[0]):
                self.assertEqual(follow(old, "expired", *request).status, 401)
                first = follow(new, "new", *request)
                self.assertEqual(first.status, 201)
                self.assert_replay_of(first, follow(old, "new", *request))
                before = self.app.hits()
                # The previous release would forward an unused token to the path that redirects.
                for (proxy, token), slash in itertools.product(
                        ((old, "expired"), (old, "new"), (new, "newer"), (old, "newer")), ("", "/")):
                    response = follow(proxy, token, *request[:2], request[2] + slash)
                    self.assertTrue(response.status == 409 or (token == "new" and response.replayed), response)
                self.assertEqual(self.app.hits(), before)
