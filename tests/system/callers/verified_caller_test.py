"""Tests `credentials.identity` with verified values, which gives a new token its replay without moving a record."""

import base64
import concurrent.futures
import json
import os
import pathlib
import unittest
import uuid

import pytest

from tests.harness.cases import OnPostgres, on_both_stores
from tests.harness.citus_case import CitusCase
from tests.harness.http import response_bytes
from tests.harness.load import unique_response
from tests.harness.proxy import run_command
from tests.harness.tokens import HmacSigner, bearer
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until
from tests.system.callers.new_token_test import ASYNC, BODY, COMMITTED, MISMATCH, PREVIOUS, TokenCase, key_forms, pay

WAIT = {"action": "wait", "wait": "60s"}


class VerifiedCase(TokenCase):
    """A token has the form USER-VERSION."""

    def setUp(self):
        super().setUp()
        self.users = {}  # Overrides the user of a token. None revokes the token.
        self.service = self.upstream(self.name_user)

    def name_user(self, request):
        token = (request.get("Authorization") or "").removeprefix("Bearer ")
        user = self.users.get(token, token.partition("-")[0])
        return response_bytes(200, json.dumps({"sub": user}).encode()) if user else response_bytes(401, b"")

    def settings(self, store=None, **policy):
        credentials = {"identity": ["auth:X-User"], **policy.pop("credentials", {})}
        config = super().settings(store, credentials=credentials, **policy)
        config["routes"][0]["authorize"] = {"url": f"http://127.0.0.1:{self.service.port}/",
                                            "forward": {"X-User": "json:/sub"}}
        return config

    def unverified_settings(self, **policy):
        return super().settings(**policy)

    def records(self):
        return int(self.stored("SELECT count(*) FROM records"))

    def start_first(self, clients, proxy, *steps, key="order-17"):
        """Sends a request with the token alice-1. Returns its future, and a Gate that lets the upstream run `steps`."""
        gate, before = Gate(), self.app.hits()
        self.addCleanup(gate.set)
        self.app.respond_once(gate, *steps)
        first = clients.submit(pay, proxy, "alice-1", key)
        self.app.wait_for(before + 1)
        return first, gate

    def start_waiting(self, clients, proxy, token, key="order-17"):
        """Sends a duplicate, and returns its future once the request has found the first record and undone its own."""
        def releases():
            return proxy.metric("oncegate_store_duration_seconds_count", operation="release")

        before = releases()
        retry = clients.submit(pay, proxy, token, key)
        wait_until(lambda: releases() > before, "the retry undoes its claim")
        return retry


class Rule:
    """The tests for every kind of store."""

    def check_every_form(self, proxy):
        forms = key_forms()
        for key, body, target in forms:
            with self.subTest(key=key):
                first = pay(proxy, "alice-1", key, body, target)
                self.assertEqual(first.status, 201)
                for token in ("alice-2", "alice-3", "alice-1"):  # The first replay puts the record in the cache.
                    self.assert_replay_of(first, pay(proxy, token, key, body, target))
                    self.assert_problem(pay(proxy, "bob-1", key, body, target), MISMATCH)
        self.assertEqual((self.app.hits(), self.records()), (len(forms), len(forms)))

    def test_every_form_of_key_is_replayed_to_its_user_only(self):
        proxy = self.start()
        self.check_every_form(proxy)
        proxy.assert_logged("their verified callers differ too")

    def test_queued_event_is_acknowledged_to_its_user_only(self):
        proxy = self.start(**ASYNC)
        proxies, forms = [proxy, self.peer(proxy)], key_forms()
        for key, body, target in forms:
            with self.subTest(key=key):
                results = [pay(proxies[number % 2], token, key, body, target).summary()
                           for number, token in enumerate(("alice-1", "alice-2", "bob-1"))]
                self.assertEqual(results, [(202, None), (202, None), (409, MISMATCH)])
        self.assert_delivered(len(forms))
        self.assertEqual([pay(proxy, token).status for token in ("alice-3", "bob-1")], [202, 409])
        self.assertEqual(self.records(), len(forms))

    def test_concurrent_tokens_of_a_user_queue_one_event(self):
        proxy = self.start(**ASYNC)
        proxies = [proxy, self.peer(proxy)]

        def send(number, key):
            return self.retry_while_in_flight(lambda: pay(proxies[number % 2], f"alice-{number // 2}", key)).status

        with concurrent.futures.ThreadPoolExecutor(6) as clients:
            for number in range(10):
                self.assertEqual(list(clients.map(send, range(6), [f"order-{number}"] * 6)), [202] * 6)
        self.assert_delivered(10)

    def test_with_encryption_and_a_large_response(self):
        key_file = pathlib.Path(self.directory, "keys")
        key_file.write_text(f"one:{base64.b64encode(os.urandom(32)).decode()}\n", encoding="ascii")
        key_file.chmod(0o600)
        large = response_bytes(201, b"x" * 300_000, [("Idempotency-Receipt", "committed")])
        proxy = self.start(COMMITTED, store={"encryption_key_file": str(key_file)}, receipts=True)
        self.app.respond_once(CLOSE)
        self.app.respond_once(large)
        self.assertEqual([pay(proxy, token).status for token in ("alice-1", "alice-2")], [502, 201])
        for token in ("alice-1", "alice-3"):
            replay = pay(proxy, token)
            self.assertEqual((replay.replayed, len(replay.body)), (True, 300_000))
        self.assertEqual(len(json.loads(proxy.keys("list", "order-17", "--json").stdout)["records"]), 1)

    def test_takeover_has_the_first_record_and_its_operation_id(self):
        proxy = self.start(COMMITTED, receipts=True)
        forms = key_forms()
        for key, body, target in forms:
            with self.subTest(key=key):
                self.app.respond_once(CLOSE)
                self.assertEqual(pay(proxy, "alice-1", key, body, target).status, 502)
                self.assert_problem(pay(proxy, "bob-1", key, body, target), MISMATCH)
                second = pay(proxy, "alice-2", key, body, target)
                self.assertEqual((second.status, second.replayed), (201, False))
                attempts = [request for request in self.app.requests if request.key == key]
                self.assertEqual([request.get("Authorization") for request in attempts],
                                 ["Bearer alice-1", "Bearer alice-2"])
                self.assertEqual(len({request.get("Idempotency-Operation") for request in attempts}), 1)
                for token in ("alice-1", "alice-3"):
                    self.assertTrue(pay(proxy, token, key, body, target).replayed)
        self.assertEqual(self.records(), len(forms))

    def test_new_token_waits_for_the_first_attempt(self):
        proxy = self.start(in_flight=WAIT)
        proxies = [proxy, self.peer(proxy)]
        with concurrent.futures.ThreadPoolExecutor(3) as clients:
            first, gate = self.start_first(clients, proxy, unique_response())
            retries = [self.start_waiting(clients, each, f"alice-{number}") for number, each in enumerate(proxies, 2)]
            for each in proxies:
                self.assert_problem(pay(each, "bob-1"), MISMATCH)
            gate.set()
            for retry in retries:
                self.assert_replay_of(first.result(), retry.result())
        self.assertEqual((self.app.hits(), self.records()), (1, 1))

    def test_released_record_is_not_created_again_under_the_old_token(self):
        proxy = self.start(in_flight=WAIT)
        with concurrent.futures.ThreadPoolExecutor(2) as clients:
            first, gate = self.start_first(clients, proxy, response_bytes(401, b""))
            retry = self.start_waiting(clients, proxy, "alice-2")
            gate.set()
            self.assertEqual((first.result().status, retry.result().status), (401, 201))
        # An instance that does not verify finds the record by the token that created it.
        proxy.reload(self.unverified_settings())
        self.assert_replay_of(retry.result(), pay(proxy, "alice-2"))
        self.assertEqual((self.app.hits(), self.records()), (2, 1))

    def test_switch_in_either_direction_keeps_every_record(self):
        self.app = self.upstream(unique_response())
        proxy = self.proxy(self.unverified_settings())
        keys = {phase: [f"order-{phase}", str(uuid.uuid4())] for phase in ("before", "during")}
        responses = {key: pay(proxy, "alice-1", key) for key in keys["before"]}
        proxy.reload(self.settings())
        responses |= {key: pay(proxy, "alice-1", key) for key in keys["during"]}
        for config, replayed in ((None, keys["during"]), (self.unverified_settings(), []),
                                 (self.settings(), keys["during"])):
            proxy.reload(config)
            for key, first in responses.items():
                self.assert_replay_of(first, pay(proxy, "alice-1", key))
                if key in replayed:
                    self.assert_replay_of(first, pay(proxy, "alice-2", key))
                else:
                    self.assert_problem(pay(proxy, "alice-2", key), MISMATCH)
        self.assertEqual(self.app.hits(), 4)


@on_both_stores
@pytest.mark.ci_on_postgres
class VerifiedCaller(Rule, VerifiedCase):
    pass


class VerifiedCallerOnCitus(Rule, VerifiedCase, CitusCase):
    def use_new_store(self):
        super().use_new_store()
        self.migrate()


class Comparison(VerifiedCase):
    def test_values_that_a_verified_caller_must_keep(self):
        proxy = self.start(credentials={"include": ["header:X-Badge"]})
        for name in ("X-Tenant-Token", "X-Badge", "X-Dry-Run", "Last-Event-ID", "X-Tenant-Id"):
            for key in (f"order-{name}", str(uuid.uuid4())):
                with self.subTest(name=name, key=key):
                    first = pay(proxy, "alice-1", key, fields=[(name, "1")])
                    self.assert_replay_of(first, pay(proxy, "alice-2", key, fields=[(name, "1")]))
                    for fields in ([(name, "2")], []):
                        response = pay(proxy, f"alice-other{len(fields)}", key, fields=fields)
                        # Another tenant has its own guard, so its request is another operation.
                        is_new = key == "order-X-Tenant-Id"
                        self.assertEqual((response.summary(), response.replayed),
                                         ((201, None) if is_new else (409, MISMATCH), False))

    def test_other_credentials_may_change(self):
        proxy = self.start()
        for key in ("order-17", str(uuid.uuid4())):
            first, retry = (pay(proxy, f"alice-{n}", key, fields=[("Cookie", f"session={n}"), ("X-Api-Key", n),
                                                                  ("X-Unknown", n)]) for n in "12")
            self.assert_replay_of(first, retry)

    def test_changed_body(self):
        proxy = self.start()
        key = str(uuid.uuid4())
        pay(proxy, "alice-1", key)
        self.assert_problem(pay(proxy, "alice-2", key, b"{}"), "key-reused")
        self.assert_problem(pay(proxy, "bob-1", key, b"{}"), MISMATCH)
        orders = {"alice": BODY, "bob": b"{}"}
        responses = {user: pay(proxy, f"{user}-1", body=body) for user, body in orders.items()}
        for user, body in orders.items():
            self.assert_replay_of(responses[user], pay(proxy, f"{user}-2", body=body))

    def test_redirect_is_replayed_after_the_new_token_has_followed_it(self):
        proxy = self.start()
        self.app.respond_once(response_bytes(307, b"", [("Location", "/pay/v2")]))
        redirect = pay(proxy, "alice-1")
        self.assert_replay_of(redirect, pay(proxy, "alice-2"))
        paid = pay(proxy, "alice-2", target="/pay/v2")
        for token in ("alice-1", "alice-2", "alice-3"):
            self.assert_replay_of(redirect, pay(proxy, token))
            self.assert_replay_of(paid, pay(proxy, token, target="/pay/v2"))
        self.assert_problem(pay(proxy, "alice-2", body=b"{}"), "key-reused")
        self.assertEqual((paid.status, self.app.hits()), (201, 2))

    def test_unfinished_record_gives_its_own_error(self):
        proxy = self.start()
        with concurrent.futures.ThreadPoolExecutor(1) as clients:
            first, gate = self.start_first(clients, proxy, CLOSE)
            self.assert_problem(pay(proxy, "alice-2"), "in-flight")
            gate.set()
            reference = first.result().get("Idempotency-Reference")
        blocked = pay(proxy, "alice-2")
        self.assert_problem(blocked, "outcome-unknown")
        self.assertEqual(blocked.get("Idempotency-Reference"), reference)
        self.assertEqual(proxy.keys("resolve", reference, "--status", "204", "--reason", "test").returncode, 0)
        self.assertEqual((pay(proxy, "alice-2").status, self.app.hits(), self.records()), (204, 1, 1))
        self.assertEqual(proxy.metric("oncegate_token_conflicts_total", route="pay"), 0)

    def test_duplicates_in_one_process_are_each_compared(self):
        proxy = self.start(in_flight=WAIT)
        key = str(uuid.uuid4())
        with concurrent.futures.ThreadPoolExecutor(2) as clients:
            first, gate = self.start_first(clients, proxy, unique_response(), key=key)
            retry = clients.submit(pay, proxy, "alice-2", key)
            self.wait_for_in_flight([proxy], 2)
            self.assert_problem(pay(proxy, "bob-1", key), MISMATCH)
            gate.set()
            self.assert_replay_of(first.result(), retry.result())

    def test_replay_does_not_need_a_claim(self):
        proxy = self.start(max_in_flight_per_scope=1)
        first = pay(proxy, "alice-old", "done")
        with concurrent.futures.ThreadPoolExecutor(1) as clients:
            _, gate = self.start_first(clients, proxy, unique_response())
            self.assert_problem(pay(proxy, "alice-1", "new"), "overloaded", 429)
            self.assert_replay_of(first, pay(proxy, "alice-1", "done"))
            gate.set()

    def test_probe_of_a_new_token(self):
        ask = {"get": "/lookup/{key}", "post": "/pay", "not_done": 404, "not_done_after": "0s"}
        self.app = self.upstream(unique_response())
        config = self.settings(unknown_outcome="ask", ask=ask)
        proxy = self.proxy(config)
        for key, status, expected in (("found", 200, 200), ("absent", 404, 201)):
            self.app.respond_once(CLOSE)
            self.app.respond_once(response_bytes(status, b"{}"))
            self.assertEqual([pay(proxy, token, key).status for token in ("alice-1", "alice-2")], [502, expected])
            self.assertTrue(pay(proxy, "alice-3", key).replayed)
        self.assertEqual(self.records(), 2)

    def test_message_for_background_delivery_is_acknowledged_again(self):
        proxy = self.start(scope=["route"], delivery="async")
        gate, key = Gate(), str(uuid.uuid4())
        self.app.respond_once(gate, unique_response())
        self.assertEqual(pay(proxy, "alice-1", key).status, 202)
        self.app.wait_for(1)
        self.assertEqual([pay(proxy, token, key).status for token in ("alice-2", "bob-1")], [202, 409])
        gate.set()
        wait_until(lambda: self.stored("SELECT state FROM records") == "completed", "the delivery")
        self.assertEqual((pay(proxy, "alice-3", key).status, self.app.hits()), (202, 1))

    def test_erasure_frees_the_key(self):
        proxy = self.start()
        self.assert_replay_of(pay(proxy, "alice-1"), pay(proxy, "alice-2"))
        erased = proxy.keys("erase", "--route", "pay", "--scope", "caller=Bearer alice-1", "--reason", "test")
        self.assertEqual((erased.returncode, self.records(), self.guards()), (0, 0, 0))
        self.assertEqual((pay(proxy, "alice-2").replayed, self.app.hits()), (False, 2))

    def test_missing_header_leaves_the_caller_unverified(self):
        self.app = self.upstream(unique_response())
        config = self.settings()
        config["routes"][0]["authorize"]["forward"] = ["X-User"]
        proxy = self.proxy(config)
        self.assertEqual([pay(proxy, token).summary() for token in ("alice-1", "bob-1")],
                         [(201, None), (409, MISMATCH)])
        proxy.assert_logged("no usable value for auth:X-User in credentials.identity")

    def test_one_of_several_routes_with_the_default_scope_can_verify(self):
        self.app = self.upstream(unique_response())
        before, after = self.unverified_settings(), self.settings()
        for config in (before, after):
            config["routes"].insert(1, {"name": "other", "match": {"methods": ["POST"], "path": "/signup"},
                                        "upstream": "app", "idempotency": {}})
        proxy = self.proxy(before)
        old = pay(proxy, "alice-1", "old")
        proxy.reload(after)
        self.assert_replay_of(old, pay(proxy, "alice-1", "old"))
        self.assert_replay_of(pay(proxy, "alice-1"), pay(proxy, "alice-2"))
        self.assert_problem(pay(proxy, "alice-1", target="/signup"), "key-reused")
        self.assertEqual(proxy.post("anonymous", target="/signup").status, 201)

    def test_verifying_route_does_not_excuse_the_difference_between_two_others(self):
        self.app = self.upstream(unique_response())
        proxy, config = self.proxy(self.settings()), self.settings()
        checked, unchecked = ({"name": method, "match": {"methods": [method], "path": "/x"}, "upstream": "app",
                               "idempotency": {}} for method in ("POST", "PUT"))
        config["routes"][1:1] = [{**checked, "authorize": config["routes"][0]["authorize"]}, unchecked]
        proxy.reload(config, expect="failure")
        proxy.assert_logged("'POST' and 'PUT' differ in authorize")

    def test_route_without_guards_is_refused(self):
        self.app = self.upstream(unique_response())
        proxy = self.proxy(self.settings())
        proxy.reload(self.settings(preset="webhook", **ASYNC), expect="failure")
        proxy.assert_logged("replace caller in the scope")

    def test_value_from_another_source_is_another_caller(self):
        self.app = self.upstream(unique_response())
        proxy, config = self.proxy(self.settings()), self.settings()
        self.service.respond_with(response_bytes(200, b'{"sub":1,"legacy":2}'))
        first = pay(proxy, "alice-1")
        config["routes"][0]["authorize"]["forward"] = {"X-User": "json:/legacy"}
        proxy.reload(config)
        self.assert_replay_of(first, pay(proxy, "alice-1"))
        self.service.respond_with(response_bytes(200, b'{"sub":3,"legacy":1}'))
        self.assert_problem(pay(proxy, "bob-1"), "credentials-mismatch")

    def test_jwt(self):
        signer = HmacSigner(self.directory)
        self.app = self.upstream(unique_response())
        proxy = self.proxy(self.unverified_settings())
        old = signer.token(sub="alice", jti="0")
        before = pay(proxy, old, "before")
        config = self.unverified_settings(credentials={"identity": ["jwt:sub"]})
        config["routes"][0]["jwt"] = {"keys": signer.jwks}
        proxy.reload(config)
        self.assert_replay_of(before, pay(proxy, old, "before"))
        for key in ("order-17", str(uuid.uuid4())):
            first, retry = (pay(proxy, signer.token(sub="alice", jti=number), key) for number in "12")
            self.assert_replay_of(first, retry)
            self.assertFalse(pay(proxy, signer.token(sub="bob"), key).replayed)
            self.assert_problem(pay(proxy, old[:-4] + "AAAA", key), "unauthorized")
        self.assertEqual(proxy.post("anonymous").status, 201)

    def test_new_key_needs_no_more_store_calls(self):
        def calls(proxy):
            return [proxy.metric("oncegate_store_duration_seconds_count", operation=name)
                    for name in ("claim", "lookup", "find_guard", "swap_guard")]

        self.app = self.upstream(unique_response())
        results = []
        for make_config in (self.unverified_settings, self.settings):
            self.use_new_store()
            proxy = self.proxy(make_config())
            for key in ("order-17", str(uuid.uuid4())):
                pay(proxy, "alice-1", key)
            self.assert_metric(proxy, 2, "oncegate_store_duration_seconds_count", operation="complete")
            results.append(calls(proxy))
        self.assertEqual(results, [[2, 0, 0, 0]] * 2)


class SharedStore(OnPostgres, VerifiedCase):
    def test_caller_is_verified_again_after_a_wait(self):
        proxy = self.start(in_flight=WAIT)
        peer = self.peer(proxy)

        def reads():
            return peer.metric("oncegate_store_duration_seconds_count", operation="lookup")

        for key, user, result in (("revoked", None, (401, None)), ("changed", "bob", (409, "in-flight"))):
            with self.subTest(key), concurrent.futures.ThreadPoolExecutor(2) as clients:
                _, gate = self.start_first(clients, proxy, unique_response(), key=key)
                token, before = f"alice-{key}", reads()
                retry = clients.submit(pay, peer, token, key)
                wait_until(lambda before=before: reads() > before + 5, "the retry polls the store")
                self.users[token] = user
                gate.set()
                self.assertEqual(retry.result().summary(), result)

    def test_claim_that_a_crash_has_left_does_not_hide_the_replay(self):
        proxy = self.start()
        self.app.respond_once(CLOSE)
        pay(proxy, "alice-2")
        self.sql_in_partitions("DELETE FROM guards")  # The record is now as if its instance had never taken the guard.
        self.assert_replay_of(pay(proxy, "alice-1"), pay(proxy, "alice-2"))

    def test_request_that_cannot_claim_gets_no_replay_unless_the_guard_names_its_own_record(self):
        proxy = self.start(max_in_flight_per_scope=1)
        for token, key in (("alice-old", "deleted"), ("alice-old", "reused"), ("alice-1", "own")):
            pay(proxy, token, key)
        self.sql_in_partitions("DELETE FROM records")
        proxy = self.peer(proxy)  # This instance has no cached response.
        self.assertEqual(pay(proxy, "alice-old", "reused", b"{}").status, 201)
        self.assertEqual((pay(proxy, "bob-1", "foreign").status, self.guards()), (201, 5))
        with concurrent.futures.ThreadPoolExecutor(1) as clients:
            _, gate = self.start_first(clients, proxy, unique_response())
            for key in ("foreign", "deleted", "reused", "own"):
                self.assert_problem(pay(proxy, "alice-1", key), "overloaded", 429)
            self.sql_in_partitions("ALTER TABLE guards RENAME holder TO renamed")
            self.assert_problem(pay(proxy, "alice-1", "foreign"), "store-unavailable")
            self.sql_in_partitions("ALTER TABLE guards RENAME renamed TO holder")
            gate.set()

    def test_migration_from_another_store(self):
        self.app = self.upstream(unique_response())
        source = f"sqlite:{self.directory}/source.db"
        proxy = self.proxy({**self.settings(), "store": {"url": source}})
        responses = {key: pay(proxy, "alice-1", key) for key in ("order-17", str(uuid.uuid4()))}
        proxy.stop()
        self.assertEqual(self.run_with_config("migrate", self.settings(), "--from", source).returncode, 0)
        proxy = self.proxy(self.settings())
        for key, first in responses.items():
            self.assert_replay_of(first, pay(proxy, "alice-2", key))
            self.assert_problem(pay(proxy, "bob-1", key), MISMATCH)
            self.assertEqual(len(json.loads(proxy.keys("list", key, "--json").stdout)["records"]), 1)

    @pytest.mark.ci
    @unittest.skipUnless(PREVIOUS, "ONCEGATE_TEST_PREVIOUS_BIN is not set")
    def test_previous_release_keeps_the_caller_of_a_record_and_does_not_pass_it_on(self):
        new = self.start(COMMITTED, receipts=True, store={"cache": {"size": 0}})
        old = self.proxy(self.unverified_settings(receipts=True), program=PREVIOUS)
        key = str(uuid.uuid4())
        self.app.respond_once(CLOSE)
        self.assertEqual([pay(proxy, "alice-1", key).status for proxy in (new, old)], [502, 201])
        self.assertTrue(pay(new, "alice-2", key).replayed)
        listed = run_command("keys", "list", "--json", "--admin", f"http://127.0.0.1:{old.admin_port}")
        self.assertEqual(json.loads(listed.stdout)["records"][0]["request"]["path"], "/pay")

        self.sql_in_partitions("UPDATE records SET expires_ms = 1")
        other = old.post(key, BODY, fields=bearer("bob-1"))
        self.assertEqual((other.status, other.replayed), (201, False))
        self.assert_problem(pay(new, "alice-2", key), MISMATCH)
        self.assert_replay_of(other, pay(new, "bob-1", key))
