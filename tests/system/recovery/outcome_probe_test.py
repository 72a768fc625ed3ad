"""Tests `unknown_outcome: ask`, which probes the upstream to find out whether an interrupted request was executed."""

import contextlib
import sqlite3
import uuid
from urllib.parse import unquote

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.ports import free_port
from tests.harness.upstream import CLOSE, RESET, Gate

BODY = b'{"amount":100}'
PREFIX = "/payments/by-key/"
POLICY = {
    "unknown_outcome": "ask", "ask": {"get": PREFIX + "{key}", "not_done": 404, "not_done_after": "0s"}}
FOUND = response_bytes(200, b'{"id":"pay_7","state":"done"}', [("Content-Type", "application/json"),
                                                               ("X-Payment", "7")])


class ProbeCase(SystemCase):
    def setup_unknown_outcome(self, key='"k"', policy=None, first=(CLOSE,)):
        """Returns (upstream, proxy) after a request with `key` has ended with an unknown outcome."""
        upstream, proxy = self.setup_pair(policy={**POLICY, **(policy or {})})
        upstream.respond_once(*first)
        self.assertGreaterEqual(proxy.post(key, BODY).status, 502)
        return upstream, proxy

    def forwarded_requests(self, upstream):
        return [request for request in upstream.requests if request.method == "POST"]

    def probes(self, upstream):
        return [request for request in upstream.requests if request.method == "GET"]


@on_both_stores
@pytest.mark.ci_on_postgres
class ProbeResults(ProbeCase):
    @pytest.mark.default
    def test_done_status_completes_the_record(self):
        """The probe response is returned, recorded and replayed without another probe."""
        upstream, proxy = self.setup_unknown_outcome()
        upstream.respond_once(FOUND)
        response = proxy.post('"k"', BODY)
        self.assertEqual((response.status, response.body, response.get("X-Payment")),
                         (200, b'{"id":"pay_7","state":"done"}', "7"))
        self.assertFalse(response.replayed)
        replay = proxy.post('"k"', BODY)
        self.assertTrue(replay.replayed)
        self.assertEqual((replay.status, replay.body, replay.get("X-Payment")), (200, response.body, "7"))
        self.assertEqual((len(self.forwarded_requests(upstream)), len(self.probes(upstream))), (1, 1))

    def test_not_done_status_releases_the_key(self):
        """The retry is forwarded as a first attempt and its response is recorded."""
        upstream, proxy = self.setup_unknown_outcome()
        for _ in ("k", '"k"'):
            upstream.respond_once(response_bytes(404, b"not found"))
        response = proxy.post('"k"', BODY)
        self.assertEqual((response.status, response.replayed), (201, False))
        self.assertEqual([request.all("Idempotency-Attempt") for request in self.forwarded_requests(upstream)],
                         [[], []])
        self.assert_replay_of(response, proxy.post('"k"', BODY))
        self.assertEqual((len(self.forwarded_requests(upstream)), len(self.probes(upstream))), (2, 2))

    def test_not_done_status_is_ignored_before_not_done_after(self):
        """An upstream may return 404 while it is still processing the request, so the retry is not forwarded."""
        probe_settings = {**POLICY["ask"], "not_done_after": "1h"}
        upstream, proxy = self.setup_unknown_outcome(policy={"ask": probe_settings})
        upstream.respond_with(response_bytes(404, b"not found"))
        for _ in range(2):
            self.assert_problem(proxy.post('"k"', BODY), "outcome-unknown")
        upstream.respond_with(FOUND)
        self.assertEqual(proxy.post('"k"', BODY).status, 200)
        self.assertEqual(len(self.forwarded_requests(upstream)), 1)

    def test_inconclusive_probe_leaves_outcome_unknown(self):
        """Each retry triggers a new probe and is not forwarded."""
        upstream, proxy = self.setup_unknown_outcome()
        inconclusive = ((response_bytes(500, b"oops"),), (response_bytes(401, b"denied"),),
                        (response_bytes(202, b"not yet"),), (CLOSE,), (RESET,), (FOUND[:-3], CLOSE),
                        (b"SSH-2.0\r\n\r\n", CLOSE))
        for steps in inconclusive:
            with self.subTest(steps):
                before = len(self.probes(upstream))
                upstream.respond_with(*steps)
                retry = proxy.post('"k"', BODY)
                self.assert_problem(retry, "outcome-unknown")
                self.assertEqual(retry.get("Retry-After"), "1")
                # A probe is a GET request, so the proxy may repeat it if a pooled connection was closed.
                self.assertIn(len(self.probes(upstream)) - before, (1, 2))
                self.assertEqual(len(self.forwarded_requests(upstream)), 1)
        upstream.respond_with(FOUND)
        self.assertEqual(proxy.post('"k"', BODY).status, 200)

    def test_retry_after_crash_triggers_probe(self):
        """The proxy is killed during a request. The first retry after the lease expires triggers the probe."""
        gate = Gate()
        upstream, proxy = self.setup_pair(policy={**POLICY, "lease": "1s"})
        upstream.respond_once(gate)
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            proxy.kill()
        proxy.restart()
        upstream.respond_with(FOUND)
        response = self.retry_while_in_flight(lambda: proxy.post('"k"', BODY))
        self.assertEqual((response.status, response.get("X-Payment")), (200, "7"))
        self.assertEqual((len(self.forwarded_requests(upstream)), len(self.probes(upstream))), (1, 1))

    def test_retries_during_probe_return_409(self):
        """Concurrent retries are not forwarded and do not trigger additional probes."""
        gate = Gate()
        upstream, proxy = self.setup_unknown_outcome()
        upstream.respond_once(gate, FOUND)
        with proxy.connect() as first:
            first.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(2)
            for instance in (proxy, self.peer(proxy)) * 2:
                self.assert_problem(instance.post('"k"', BODY), "in-flight")
            gate.set()
            self.assertEqual(first.receive().status, 200)
        self.assertTrue(proxy.post('"k"', BODY).replayed)
        self.assertEqual((len(self.forwarded_requests(upstream)), len(self.probes(upstream))), (1, 1))

    def test_waiting_retry_receives_probe_result(self):
        """With `in_flight.action: wait`, a concurrent retry receives the probe response as a replay."""
        gate = Gate()
        upstream, proxy = self.setup_unknown_outcome(policy={"in_flight": {"action": "wait", "wait": "15s"}})
        upstream.respond_once(gate, FOUND)
        peer = self.peer(proxy)
        with proxy.connect() as first, peer.connect() as second:
            first.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(2)
            second.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            self.wait_for_in_flight([proxy, peer], 2)
            gate.set()
            response, waiter_response = first.receive(), second.receive()
        self.assertEqual((response.status, waiter_response.status, waiter_response.body, waiter_response.replayed),
                         (200, 200, response.body, True))
        self.assertEqual((len(self.forwarded_requests(upstream)), len(self.probes(upstream))), (1, 1))


class KeySpellings(ProbeCase):
    def setUp(self):
        super().setUp()
        self.stored = set()
        self.app, self.gate = self.setup_pair(self.respond, policy={**POLICY, "key": {"ignore_uuid_case": True}})

    def respond(self, request):
        if request.method == "POST":
            return response_bytes(201)
        return FOUND if unquote(request.target.removeprefix(PREFIX)) in self.stored else response_bytes(404)

    def lose_response(self, key):
        self.app.respond_once(CLOSE)
        self.assertEqual(self.gate.post(key).status, 502)
        self.assertEqual(self.app.requests[-1].get("Idempotency-Key"), key)

    def test_lookup_covers_the_spelling_of_the_first_attempt(self):
        for first, stored, status in (('"{k}"', '"{k}"', 200), ("{K}", "{K}", 200), ('"{K}"', '"{K}"', 200),
                                      ('"{K}"', "{K}", 200), ('"{K}"', "{k}", 200), ('"{K}"', "nothing", 201),
                                      ("{mixed}", "{mixed}", 409), ('"{k}";v=1', '"{k}";v=1', 409)):
            with self.subTest(first=first, stored=stored):
                key = "ab" + str(uuid.uuid4())[2:]
                forms = {"k": key, "K": key.upper(), "mixed": key.capitalize()}
                self.lose_response(first.format(**forms))
                self.stored.add(stored.format(**forms))
                self.assertEqual(self.gate.post(key).status, status)

    def test_probe_that_only_confirms_tries_every_spelling(self):
        self.use_new_store()
        self.app, self.gate = self.setup_pair(self.respond, policy={**POLICY, "ask": {"get": PREFIX + "{key}"}})
        self.lose_response('"k"')
        self.assert_problem(self.gate.post("k"), "outcome-unknown")
        self.stored.add('"k"')
        self.assertEqual(self.gate.post("k").status, 200)

    def test_key_is_released_only_if_every_spelling_is_absent(self):
        self.lose_response('"k"')
        for statuses in (403, 404), (404, 403), (500,):
            with self.subTest(statuses):
                before = self.app.hits()
                for status in statuses:
                    self.app.respond_once(response_bytes(status))
                self.assert_problem(self.gate.post("k"), "outcome-unknown")
                self.assertEqual(self.app.hits() - before, len(statuses))

    def test_json_number_is_released_only_in_its_plain_form(self):
        self.use_new_store()
        upstream, proxy = self.setup_pair(self.respond, policy={**POLICY, "key": {"from": "json:/id"}})
        for number, status in ((b"7.0", 409), (b"1e2", 409), (b"8", 201), (b'"9.0"', 201)):
            with self.subTest(number):
                upstream.respond_once(CLOSE)
                responses = [proxy.request("POST", "/pay", [], b'{"id":%s}' % number) for _ in range(2)]
                self.assertEqual([response.status for response in responses], [502, status])

    def test_record_without_a_spelling_is_completed_but_not_released(self):
        """The second byte of a summary is the spelling, which a converted record can lack."""
        self.lose_response('"k"')
        self.gate.stop()
        with contextlib.closing(sqlite3.connect(self.store_url().removeprefix("sqlite:"))) as database, database:
            [(summary,)] = database.execute("SELECT summary FROM records")
            database.execute("UPDATE records SET summary = ?", [summary[:1] + b"?" + summary[2:]])
        self.gate.restart()
        self.stored.add('"k"')
        self.assert_problem(self.gate.post("k"), "outcome-unknown")
        self.assertEqual(self.gate.post('"k"').status, 200)


class ProbeRequests(ProbeCase):
    def test_key_is_percent_encoded(self):
        """The key is sent as a single path segment that decodes to the original value."""
        keys = {
            '"a b:c?d#e"': "a b:c?d#e", '"..x;y=1&z,+"': "..x;y=1&z,+", r'"q\""': 'q"',
            "8e03978e-40d5": "8e03978e-40d5"}
        for value, key in keys.items():
            with self.subTest(value):
                upstream, proxy = self.setup_unknown_outcome(value)
                upstream.respond_once(FOUND)
                self.assertEqual(proxy.post(value, BODY).status, 200)
                target = self.probes(upstream)[0].target
                self.assertTrue(target.startswith(PREFIX), target)
                segment = target.removeprefix(PREFIX)
                self.assertRegex(segment, r"^[A-Za-z0-9._~!$&'()*+,;=:@%-]+$")
                self.assertEqual(unquote(segment), key)
        self.assertEqual(self.probes(upstream)[0].target, PREFIX + "8e03978e-40d5")

    def test_key_that_allows_path_traversal_is_not_probed(self):
        """A key such as `x/../../admin` could send the probe to another path, because some servers decode %2F before
        routing. The proxy skips the probe if `ask.get` has {key} in its path, but not if {key} is in the query."""
        for key in ('"x/../../admin"', r'"..\\admin"', '"..%2Fadmin"'):
            with self.subTest(key):
                upstream, proxy = self.setup_unknown_outcome(key)
                upstream.respond_with(FOUND)
                self.assert_problem(proxy.post(key, BODY), "outcome-unknown")
                self.assertEqual(len(self.probes(upstream)), 0)
                proxy.assert_logged("the idempotency key is unsafe in a URL path")
        upstream, proxy = self.setup_unknown_outcome('"x/../y"',
                                                     policy={"ask": {"get": "/status?of={key}", "result": "/key"}})
        upstream.respond_with(response_bytes(200, b'{"key":"x/../y"}'))
        self.assertEqual(proxy.post('"x/../y"', BODY).status, 200)
        self.assertEqual(self.probes(upstream)[0].target, "/status?of=x%2F..%2Fy")

    def test_probe_uses_client_credentials(self):
        """The probe has the credentials of the retry but no body."""
        policy = {"credentials": {"ignore": ["header:Authorization", "cookie:*"]}}
        upstream, proxy = self.setup_unknown_outcome(policy=policy)
        upstream.respond_once(FOUND)
        proxy.post('"k"', BODY, fields=[("Authorization", "Bearer second"), ("Cookie", "session=1")])
        probe = self.probes(upstream)[0]
        self.assertEqual((probe.get("Authorization"), probe.get("Cookie")), ("Bearer second", "session=1"))
        self.assertEqual((probe.body, probe.all("Content-Length"), probe.all("Transfer-Encoding")), (b"", [], []))

    def test_only_200_means_done_and_not_done_accepts_a_class(self):
        """The test also covers an `ask.get` URL with {key} in the query string."""
        policy = {"ask": {"get": "/status?of={key}", "result": "/key", "not_done": "4xx", "not_done_after": "0s"}}
        for status, expected in ((200, (200, None)), (410, (201, None)), (204, (409, "outcome-unknown"))):
            with self.subTest(status):
                upstream, proxy = self.setup_unknown_outcome("k", policy)
                upstream.respond_once(response_bytes(status, b"" if status == 204 else b'{"key":"k"}'))
                self.assertEqual(proxy.post('"k"', BODY).summary(), expected)
                self.assertEqual(self.probes(upstream)[0].target, "/status?of=k")

    def test_retry_after_gateway_error_triggers_probe(self):
        """A status that leaves the outcome unknown, such as 504, also leads to a probe."""
        upstream, proxy = self.setup_unknown_outcome(first=(response_bytes(504, b"gateway timeout"),))
        upstream.respond_once(FOUND)
        self.assertEqual(proxy.post('"k"', BODY).status, 200)

    def test_outcome_stays_unknown_while_upstream_is_down(self):
        """The probe succeeds after the upstream restarts."""
        port = free_port()
        upstream = self.upstream(CLOSE, port=port)
        proxy = self.proxy(self.config(upstream, POLICY))
        self.assertEqual(proxy.post('"k"', BODY).status, 502)
        upstream.stop()
        self.assert_problem(proxy.post('"k"', BODY), "outcome-unknown")
        restarted = self.upstream(FOUND, port=port)
        self.assertEqual(proxy.post('"k"', BODY).status, 200)
        self.assertEqual((len(self.forwarded_requests(restarted)), len(self.probes(restarted))), (0, 1))

    def test_large_probe_response(self):
        """A large probe response is returned and replayed in full."""
        upstream, proxy = self.setup_unknown_outcome()
        upstream.respond_once(response_bytes(200, b"x" * 400_000))
        response = proxy.post('"k"', BODY)
        self.assertEqual((response.status, len(response.body)), (200, 400_000))
        replay = proxy.post('"k"', BODY)
        self.assertEqual((replay.replayed, replay.body == response.body), (True, True))
