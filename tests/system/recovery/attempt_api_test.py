"""Tests the attempt API, which lets an upstream record a response, save checkpoints and query its attempt."""

import base64
import concurrent.futures
import statistics
import time

import pytest

from harness.cases import OnPostgres, SystemCase, on_both_stores
from harness.client import Connection, keyed
from harness.http import request_bytes, response_bytes
from harness.upstream import CLOSE, Gate

pytestmark = pytest.mark.postgres18

BODY = b'{"amount":100}'
TOKEN_POLICY = {"expose_token": True, "unknown_outcome": "retry"}
RESPONSE = {
    "status": 201, "headers": [["Content-Type", "application/json"], ["X-Order", "7"]], "body_text": '{"id":"pay_7"}'}


class AttemptApiCase(SystemCase):
    def interrupted_attempt(self, proxy, upstream, key='"k"'):
        """Sends a request that the upstream drops without responding, and returns its Idempotency-Token."""
        count = upstream.hits()
        upstream.respond_once(CLOSE)
        self.assertEqual(proxy.post(key, BODY).status, 502)
        return upstream.wait_for(count + 1).get("Idempotency-Token")

    def put(self, proxy, token, resource, body, **options):
        return proxy.admin_request("PUT", f"/v1/attempts/{token}/{resource}", body, **options)


@on_both_stores
class AttemptApi(AttemptApiCase):
    def test_response_recorded_by_upstream_is_replayed(self):
        """The retry receives the recorded response even though the original upstream connection failed."""
        upstream, proxy = self.setup_pair(policy=TOKEN_POLICY)
        token = self.interrupted_attempt(proxy, upstream)
        self.assertEqual(proxy.admin_request("GET", f"/v1/attempts/{token}").json(),
                         {"route": "pay", "attempt": 1, "state": "unknown", "recovery_point": None})
        recorded = self.put(proxy, token, "response", RESPONSE)
        self.assertEqual((recorded.status, recorded.json()["state"]), (200, "completed"), recorded)
        response = proxy.post('"k"', BODY)
        self.assertEqual((response.status, response.body, response.replayed), (201, b'{"id":"pay_7"}', True))
        self.assertEqual((response.get("X-Order"), response.get("Content-Length")), ("7", "14"))
        self.assertRegex(response.get("Date"), "GMT$")
        self.assertEqual(upstream.hits(), 1)
        self.assertEqual(self.put(proxy, token, "response", RESPONSE).status, 200, "PUT must be idempotent")
        self.assertEqual(self.put(proxy, token, "response", {**RESPONSE, "status": 200}).status, 409)
        self.assertEqual(self.put(proxy, token, "checkpoint", {"name": "late", "state": None}).status, 409)

    def test_concurrent_identical_puts_all_succeed(self):
        """Recording a response is idempotent, even if the PUT races with its own retries."""
        upstream, proxy = self.setup_pair(policy=TOKEN_POLICY)
        token = self.interrupted_attempt(proxy, upstream)
        with concurrent.futures.ThreadPoolExecutor(8) as pool:
            statuses = list(pool.map(lambda _: self.put(proxy, token, "response", RESPONSE).status, range(8)))
        self.assertEqual(statuses, [200] * 8)

    def test_superseded_attempt_is_rejected(self):
        """After a takeover, the old token gets 409 and the response of the new attempt is recorded."""
        upstream, proxy = self.setup_pair(policy=TOKEN_POLICY)
        first = self.interrupted_attempt(proxy, upstream)
        gate = Gate()
        upstream.respond_once(gate, response_bytes(201, b"second"))
        with proxy.connect() as client:
            client.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            second = upstream.wait_for(2).get("Idempotency-Token")
            self.assertEqual(self.put(proxy, first, "response", RESPONSE).status, 409)
            self.assertEqual(self.put(proxy, first, "checkpoint", {"name": "x"}).status, 409)
            self.assertEqual(proxy.admin_request("GET", f"/v1/attempts/{first}").status, 409)
            self.assertEqual(proxy.admin_request("GET", f"/v1/attempts/{second}").json()["attempt"], 2)
            gate.set()
            self.assertEqual(client.receive().body, b"second")
        self.assertEqual(proxy.post('"k"', BODY).body, b"second")

    def test_next_attempt_receives_checkpoint_and_same_derived_keys(self):
        """Numbers in the checkpoint state keep their full precision."""
        upstream, proxy = self.setup_pair(policy=TOKEN_POLICY)
        first = self.interrupted_attempt(proxy, upstream)
        state = '{"charge":"ch_1","amount":12345678901234567890.10,"list":[1,null,"\\u00e9"]}'
        checkpoint = b'{"name":"charged","state":' + state.encode() + b"}"
        with Connection(proxy.admin_port) as connection:  # Send raw JSON, because a Python float would lose precision.
            response = connection.request("PUT", f"/v1/attempts/{first}/checkpoint",
                                          [("Content-Type", "application/json")], checkpoint)
        self.assertEqual(response.status, 200, response)
        derived_keys = proxy.admin_request("GET",
                                           f"/v1/attempts/{first}?derive=mail&derive=refund").json()["derived_keys"]
        upstream.respond_once(CLOSE)
        proxy.post('"k"', BODY)
        second = upstream.wait_for(2).get("Idempotency-Token")
        attempt = proxy.admin_request("GET", f"/v1/attempts/{second}?derive=mail&derive=refund")
        self.assertIn(b"12345678901234567890.10", attempt.body)
        self.assertEqual((attempt.json()["recovery_point"]["name"], attempt.json()["derived_keys"]),
                         ("charged", derived_keys))
        self.assertEqual(len(set(derived_keys.values())), 2)
        record = proxy.admin_request("GET", "/v1/records?state=unknown").json()["records"][0]
        self.assertEqual((record["recovery_point"]["name"], record["attempt"]), ("charged", 2))

    def test_checkpoint_prevents_release_after_503(self):
        """The upstream saves a checkpoint after charging a card and then returns 503. A 503 normally deletes the
        record, but here the record must remain, so that a later attempt can resume without charging again."""
        for rule, retry_status in (("retry", 201), ("hold", 409)):
            with self.subTest(rule):
                gate = Gate()
                upstream, proxy = self.setup_pair(policy={**TOKEN_POLICY, "unknown_outcome": rule})
                upstream.respond_once(gate, response_bytes(503, b"mail failed", [("Retry-After", "7")]))
                with proxy.connect() as client:
                    client.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
                    first = upstream.wait_for(1).get("Idempotency-Token")
                    derived_keys = proxy.admin_request("GET",
                                                       f"/v1/attempts/{first}?derive=charge").json()["derived_keys"]
                    self.assertEqual(
                        self.put(proxy, first, "checkpoint", {"name": "CHARGED", "state": {"charge": "ch_1"}}).status,
                        200)
                    gate.set()
                    response = client.receive()
                self.assertEqual((response.status, response.get("Retry-After"), response.body),
                                 (503, "7", b"mail failed"))
                gate = Gate()
                upstream.respond_once(gate, response_bytes(201, b"paid"))
                with proxy.connect() as client:
                    client.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
                    if retry_status == 201:
                        retry = upstream.wait_for(2)
                        self.assertEqual((retry.get("Idempotency-Attempt"), retry.get("Idempotency-Recovery-Point")),
                                         ("2", "CHARGED"))
                        attempt = proxy.admin_request(
                            "GET", f"/v1/attempts/{retry.get('Idempotency-Token')}?derive=charge").json()
                        self.assertEqual(attempt["derived_keys"], derived_keys)
                    gate.set()
                    self.assertEqual(client.receive().status, retry_status)

    def test_late_put_passes_only_with_the_recorded_status(self):
        upstream, proxy = self.setup_pair(policy={**TOKEN_POLICY, "record": {"respect_no_store": True}})
        for key in ("private", "no-store"):
            upstream.respond_once(response_bytes(201, b"sent", [("Cache-Control", key)]))
            proxy.post(key, BODY)
            token = upstream.requests[-1].get("Idempotency-Token")
            self.assertEqual(self.put(proxy, token, "response", {**RESPONSE, "status": 200}).status, 409)
            self.assertEqual(self.put(proxy, token, "response", RESPONSE).status, 200)
        self.assertEqual(proxy.post("private", BODY).body, b"sent")

    def test_server_error_is_neither_recorded_nor_released(self):
        upstream, proxy = self.setup_pair(policy=TOKEN_POLICY)
        for status in (500, 503):
            upstream.respond_once(response_bytes(status, b"", [("Retry-After", "0")]))
            self.assertEqual([proxy.post(f"k{status}", BODY).status for _ in range(2)], [status, 201])
            self.assertEqual(upstream.requests[-1].get("Idempotency-Attempt"), "2")

    def test_503_without_checkpoint_releases_the_key_if_the_policy_holds(self):
        """The key can then be used for a different request."""
        upstream, proxy = self.setup_pair(policy={**TOKEN_POLICY, "unknown_outcome": "hold"})
        upstream.respond_once(response_bytes(503, b"", [("Retry-After", "0")]))
        self.assertEqual(proxy.post('"k"', BODY).status, 503)
        self.assertEqual(proxy.post('"k"', b'{"amount":200}').status, 201)
        self.assertIsNone(upstream.requests[-1].get("Idempotency-Attempt"))

    def test_large_binary_response(self):
        """A body supplied as base64 is replayed byte for byte."""
        upstream, proxy = self.setup_pair(policy=TOKEN_POLICY)
        token = self.interrupted_attempt(proxy, upstream)
        body = bytes(range(256)) * 12_000
        payload = {
            "status": 200, "headers": {"Content-Type": "application/octet-stream"},
            "body": base64.b64encode(body).decode()}
        self.assertEqual(self.put(proxy, token, "response", payload).status, 200)
        self.assertEqual(self.put(proxy, token, "response", payload).status, 200)
        self.assertEqual(proxy.post('"k"', BODY).body, body)


class InvalidCheckpoints(OnPostgres, AttemptApiCase):
    def test_state_rejected_by_store_returns_400(self):
        """PostgreSQL cannot store a checkpoint whose JSON state contains a NUL character. The API reports a client
        error, because sending the same checkpoint again cannot succeed."""
        upstream, proxy = self.setup_pair(policy=TOKEN_POLICY)
        token = self.interrupted_attempt(proxy, upstream)
        rejected = self.put(proxy, token, "checkpoint", {"name": "x", "state": {"note": "a\u0000b"}})
        self.assertEqual(rejected.status, 400, rejected)
        self.assertIn("rejected the checkpoint state", rejected.json()["detail"])
        self.assertEqual(self.put(proxy, token, "checkpoint", {"name": "x", "state": {"note": "ab"}}).status, 200)


class Tokens(AttemptApiCase):
    def test_attempt_token_authorizes_only_the_attempt_api(self):
        """The upstream does not need the admin token and cannot access other admin endpoints."""
        upstream = self.upstream()
        with open(f"{self.directory}/token", "w", encoding="ascii") as file:
            file.write("a-secret")
        proxy = self.proxy(self.config(upstream, TOKEN_POLICY, admin={"token_file": f"{self.directory}/token"}))
        token = self.interrupted_attempt(proxy, upstream)
        self.assertEqual(self.put(proxy, token, "response", RESPONSE, host="oncegate.internal").status, 200)
        for fields in ([], [("Authorization", f"Bearer {token}")]):
            self.assertEqual(proxy.admin_request("GET", "/v1/records", fields=fields).status, 401)

    def test_invalid_tokens_are_indistinguishable(self):
        """Every kind of invalid token gets the same response after the same minimum delay."""
        upstream, proxy = self.setup_pair(policy=TOKEN_POLICY)
        token = self.interrupted_attempt(proxy, upstream)
        raw = bytearray(base64.urlsafe_b64decode(token + "="))

        def flip_bit(offset):
            changed = bytearray(raw)
            changed[offset] ^= 1
            return base64.urlsafe_b64encode(changed).decode().rstrip("=")

        responses, times = set(), {}
        for kind, invalid_token in (("owner", flip_bit(40)), ("key", flip_bit(10)), ("attempt", flip_bit(52)),
                                    ("garbage", "x" * 71), ("short", "x")):
            durations = []
            for _ in range(5):
                start = time.monotonic()
                response = self.put(proxy, invalid_token, "response", RESPONSE)
                durations.append(time.monotonic() - start)
                responses.add((response.status, response.body))
            times[kind] = statistics.median(durations)
        self.assertEqual(len(responses), 1, responses)
        self.assertEqual(responses.pop()[0], 409)
        self.assertGreater(min(times.values()), 0.04, times)
        self.assertEqual(self.put(proxy, token, "response", RESPONSE).status, 200)
