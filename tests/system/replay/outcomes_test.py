"""Tests how the result of an attempt determines whether its key is completed, released or marked unknown."""

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import ProtocolError, request_bytes, response_bytes
from tests.harness.ports import free_port
from tests.harness.upstream import CLOSE, RESET, Gate

RECORDED = [200, 201, 202, 204, 206, 301, 302, 303, 400, 402, 404, 405, 406, 410, 411, 412, 413, 415, 422, 424, 428,
            431, 451, 500, 501, 505, 507, 511, 521, 599, 600, 999]
FREE = [307, 308, 401, 403, 407, 408, 409, 419, 421, 423, 425, 429, 503, 529]
UNKNOWN = [502, 504, 520, 522, 524]

FULL_RESPONSE = response_bytes(201, b"x" * 1000)
BROKEN_RESPONSES = {
    "closed without a response": (CLOSE,),
    "reset without a response": (RESET,),
    "truncated in the head": (FULL_RESPONSE[:30], CLOSE),
    "truncated before the body": (FULL_RESPONSE[:-1000], CLOSE),
    "truncated in the body": (FULL_RESPONSE[:-1], CLOSE),
    "reset in the body": (FULL_RESPONSE[:-500], RESET),
    "JSON that ends with the connection": (b'HTTP/1.0 201 Created\r\n\r\n{"id":"pay_', CLOSE),
    "no last chunk": (b"HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\n5\r\nhello\r\n", CLOSE),
    "bad chunk size": (b"HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\n\r\nzz\r\nhello\r\n0\r\n\r\n",),
    "only an interim response": (b"HTTP/1.1 103 Early Hints\r\n\r\n", CLOSE),
    "both Transfer-Encoding and Content-Length": (
        b"HTTP/1.1 201 Created\r\nTransfer-Encoding: chunked\r\nContent-Length: 5\r\n\r\n0\r\n\r\n", CLOSE),
    "two lengths": (b"HTTP/1.1 201 Created\r\nContent-Length: 5\r\nContent-Length: 6\r\n\r\nhello!", CLOSE),
    "not HTTP": (b"SSH-2.0-OpenSSH_9.2\r\n\r\n", CLOSE),
    "NUL in the head": (b"HTTP/1.1 201 Created\r\nX: a\0b\r\nContent-Length: 0\r\n\r\n",),
}


@on_both_stores
@pytest.mark.ci_on_postgres
class StatusTable(SystemCase):
    @pytest.mark.default
    def test_recorded_statuses_are_replayed(self):
        """For each status in RECORDED, a retry gets a replay and does not reach the upstream."""
        upstream, proxy = self.setup_pair()
        for status in RECORDED:
            with self.subTest(status):
                upstream.respond_with(response_bytes(status, b"" if status == 204 else b"body", [("Location", "/x")]))
                first = proxy.post(f'"k{status}"')
                self.assertEqual(first.status, status)
                self.assert_replay_of(first, proxy.post(f'"k{status}"'))
                self.assertEqual(upstream.hits(f'"k{status}"'), 1)

    def test_free_statuses_release_key(self):
        """The client gets the response and can reuse the key, even with a different payload."""
        upstream, proxy = self.setup_pair()
        for status in FREE:
            with self.subTest(status):
                # A redirect releases the key only if the fingerprint cannot tell its Location from the request.
                fields = [("Retry-After", "3"), ("Location", "https://api.example.com/pay")]
                upstream.respond_once(response_bytes(status, b"not done", fields))
                first = proxy.post(f'"k{status}"')
                self.assertEqual((first.status, first.body, first.get("Retry-After")), (status, b"not done", "3"))
                second = proxy.post(f'"k{status}"', b'{"another":"payload"}')
                self.assertEqual((second.status, second.replayed), (201, False))
                self.assertEqual(upstream.requests[-1].all("Idempotency-Attempt"), [])
                self.assertEqual(upstream.hits(f'"k{status}"'), 2)

    def test_gateway_errors_make_outcome_unknown(self):
        """The client gets the upstream's 502 or 504, and retries get 409."""
        upstream, proxy = self.setup_pair()
        for status in UNKNOWN:
            with self.subTest(status):
                upstream.respond_once(response_bytes(status, b"gateway error"))
                first = proxy.post(f'"k{status}"')
                self.assertEqual((first.status, first.body), (status, b"gateway error"))
                self.assert_problem(proxy.post(f'"k{status}"'), "outcome-unknown")
                self.assertEqual(upstream.hits(f'"k{status}"'), 1)

    def test_route_overrides_status_lists(self):
        """`free_statuses` and `unknown_statuses` accept single statuses, ranges and classes."""
        upstream, proxy = self.setup_pair(
            policy={"record": {"free_statuses": ["4xx", "500-501"], "unknown_statuses": [503]}})
        for status, expected in ((404, (201, None)), (501, (201, None)), (503, (409, "outcome-unknown")),
                                 (502, (502, None))):
            with self.subTest(status):
                upstream.respond_once(response_bytes(status, b"first"))
                proxy.post(f'"k{status}"')
                self.assertEqual(proxy.post(f'"k{status}"').summary(), expected)


class StatusLists(SystemCase):
    def assert_retries(self, record, expected):
        """`expected` maps the status of the first response to the summary of the retry's response."""
        upstream, proxy = self.setup_pair(policy={"record": record})
        retries = {}
        for status in expected:
            upstream.respond_once(response_bytes(status))
            self.assertEqual(proxy.post(f"k{status}").status, status)
            retries[status] = proxy.post(f"k{status}").summary()
        self.assertEqual(retries, expected)

    def test_419_releases_the_key_by_default(self):
        """Laravel sends 419 for an expired CSRF token, before the handler runs."""
        self.assert_retries({}, {419: (201, None), 402: (402, None)})

    def test_add_and_remove_keep_the_other_statuses(self):
        executed, unknown = (201, None), (409, "outcome-unknown")
        self.assert_retries(
            {"free_statuses": ["add 402", "remove 409"], "unknown_statuses": ["add 500", "remove 504"]},
            {402: executed, 409: (409, None), 429: executed, 500: unknown, 504: (504, None), 502: unknown})

    def test_changes_cannot_be_mixed_with_plain_statuses(self):
        upstream, proxy = self.setup_pair()
        proxy.reload(self.config(upstream, {"record": {"free_statuses": ["add 402", 429]}}), expect="failure")
        proxy.assert_logged("all entries or none")


@on_both_stores
@pytest.mark.ci_on_postgres
class FailedAttempts(SystemCase):
    @pytest.mark.default
    def test_refused_connection_releases_key(self):
        """After the upstream refuses the connection, the client can use the key for a new request."""
        port = free_port()
        upstream, proxy = self.setup_pair(upstreams={"app": {"servers": [f"http://127.0.0.1:{port}"]}})
        self.assert_problem(proxy.post('"k"'), "upstream-unreachable")
        upstream = self.upstream(port=port)
        response = proxy.post('"k"', b'{"another":"payload"}')
        self.assertEqual((response.status, response.replayed), (201, False))
        self.assertEqual(upstream.requests[0].all("Idempotency-Attempt"), [])

    def test_connect_timeout_releases_key(self):
        """After a connect timeout, the key is released, so a retry attempts to connect to the upstream again."""
        blackhole = self.blackhole_listener()
        proxy = self.proxy(self.config(blackhole, upstreams={"app": {"timeouts": {"connect": "200ms"}}}))
        for _ in range(2):
            self.assert_problem(proxy.post('"k"'), "upstream-unreachable")

    def test_incomplete_or_malformed_response_makes_outcome_unknown(self):
        """The client gets 502, and retries get 409 without being forwarded."""
        upstream, proxy = self.setup_pair()
        for number, (name, steps) in enumerate(BROKEN_RESPONSES.items()):
            with self.subTest(name):
                upstream.respond_with(*steps)
                self.assert_problem(proxy.post(f'"k{number}"'), "upstream-failed")
                self.assert_problem(proxy.post(f'"k{number}"'), "outcome-unknown")
                self.assertEqual(upstream.hits(f'"k{number}"'), 1)

    def test_request_is_not_resent_when_pooled_connection_closes(self):
        """The proxy does not resend a keyed request if a pooled connection closes before the response."""
        upstream, proxy = self.setup_pair()
        with proxy.connect() as connection:
            connection.request("POST", "/pay", keyed('"warm"'), b"{}")
            upstream.respond_with(CLOSE)
            self.assert_problem(connection.request("POST", "/pay", keyed('"k"'), b"{}"), "upstream-failed")
        self.assertEqual(upstream.hits('"k"'), 1)

    def test_response_timeout_makes_outcome_unknown(self):
        """After an upstream response timeout, a retry gets `outcome-unknown` and is not forwarded."""
        upstream, proxy = self.setup_pair(Gate(), upstreams={"app": {"timeouts": {"response": "300ms"}}})
        self.assert_problem(proxy.post('"k"'), "upstream-timeout")
        self.assert_problem(proxy.post('"k"'), "outcome-unknown")
        upstream.wait_for(1)  # The timeout can expire before the upstream has read the request.
        self.assertEqual(upstream.hits('"k"'), 1)

    def test_stalled_response_body_makes_outcome_unknown(self):
        """The proxy stops waiting after `timeouts.body_idle`."""
        upstream, proxy = self.setup_pair(FULL_RESPONSE[:-500], Gate(), server={"timeouts": {"body_idle": "300ms"}})
        self.assertIn(proxy.post('"k"').problem(), ("upstream-timeout", "upstream-failed"))
        self.assert_problem(proxy.post('"k"'), "outcome-unknown")
        self.assertEqual(upstream.hits(), 1)

    def test_truncated_large_response_is_not_recorded(self):
        """The client must be able to detect the truncation."""
        upstream, proxy = self.setup_pair()
        head = b"HTTP/1.1 201 Created\r\n"
        part = b"x" * (1 << 20)
        for name, steps in (("length", (head + b"Content-Length: 9000000\r\n\r\n" + part, CLOSE)),
                            ("chunked",
                             (head + b"Transfer-Encoding: chunked\r\n\r\n100000\r\n" + part + b"\r\n", CLOSE))):
            with self.subTest(name):
                upstream.respond_with(*steps)
                with proxy.connect() as connection:
                    connection.send(request_bytes("POST", "/pay", keyed(f'"{name}"'), b'{"amount":100}'))
                    try:
                        response = connection.receive()
                        self.assert_problem(response, "upstream-failed")
                    except (ProtocolError, ConnectionResetError):
                        pass  # The proxy had already sent the response head.
                self.assert_problem(self.retry_while_in_flight(lambda key=name: proxy.post(f'"{key}"')),
                                    "outcome-unknown")
                self.assertEqual(upstream.hits(f'"{name}"'), 1)

    def test_retry_policy_forwards_second_attempt(self):
        """With `unknown_outcome: retry`, the retry is forwarded with `Idempotency-Attempt: 2`."""
        upstream, proxy = self.setup_pair(policy={"unknown_outcome": "retry"})
        upstream.respond_once(CLOSE)
        self.assert_problem(proxy.post('"k"'), "upstream-failed")
        second = proxy.post('"k"')
        self.assertEqual((second.status, second.replayed), (201, False))
        self.assertEqual([r.all("Idempotency-Attempt") for r in upstream.requests], [[], ["2"]])
        self.assert_replay_of(second, proxy.post('"k"'))
        self.assertEqual(upstream.hits(), 2)
        self.assert_metric(proxy, 1, "oncegate_takeovers_total", route="pay")

    def test_free_status_after_takeover_keeps_outcome_unknown(self):
        """A 429 or 503 normally releases the key. Here it follows an interrupted attempt that may have been executed,
        so the record must remain, and reusing the key with a different body is still rejected."""
        upstream, proxy = self.setup_pair(policy={"unknown_outcome": "retry"})
        for status, fields, failure in ((429, [], CLOSE), (503, [("Retry-After", "0")], RESET)):
            with self.subTest(status):
                key = f'"k{status}"'
                upstream.respond_once(failure)
                upstream.respond_once(response_bytes(status, b"later", fields))
                self.assertEqual(proxy.post(key).status, 502)
                self.assertEqual(proxy.post(key).status, status)
                self.assert_problem(proxy.post(key, b'{"another":"payload"}'), "key-reused")
                self.assertEqual(proxy.post(key).status, 201)
                self.assertEqual(upstream.requests[-1].get("Idempotency-Attempt"), "3")

    def test_fail_policy_replays_error(self):
        """With `unknown_outcome: fail`, the 502 or 504 becomes the recorded response."""
        upstream, proxy = self.setup_pair(policy={"unknown_outcome": "fail"})
        upstream.respond_once(CLOSE)
        first = proxy.post('"broken"')
        self.assertEqual(first.summary(), (502, "upstream-failed"))
        replay = proxy.post('"broken"')
        self.assertEqual((replay.summary(), replay.body, replay.replayed), ((502, "upstream-failed"), first.body, True))
        upstream.respond_once(response_bytes(504, b"gateway error"))
        first = proxy.post('"gateway"')
        self.assert_replay_of(first, proxy.post('"gateway"'))
        self.assertEqual(upstream.hits(), 2)

    def test_rejected_request_leaves_no_record(self):
        """After a request is rejected for an oversized body, the client can use its key for a new request."""
        upstream, proxy = self.setup_pair(server={"limits": {"request_body": "1KiB"}})
        self.assert_problem(proxy.post('"k"', b"x" * 2000), "body-too-large")
        self.assertFalse(proxy.post('"k"').replayed)
        self.assertEqual(upstream.hits(), 1)

    def test_should_retry_headers_are_false_on_replay(self):
        """A replay sets the upstream's x-should-retry and Stripe-Should-Retry headers to false, because further retries
        would only return the same recorded error."""
        _, proxy = self.setup_pair(response_bytes(500, b"",
                                                  [("x-should-retry", "true"), ("Stripe-Should-Retry", "true")]))
        first, replay = proxy.post('"k"'), proxy.post('"k"')
        for name in ("x-should-retry", "Stripe-Should-Retry"):
            self.assertEqual((first.get(name), replay.get(name)), ("true", "false"))
