"""Tests that a policy does not interfere with redirects or OAuth token requests."""

from tests.harness.cases import SystemCase
from tests.harness.http import response_bytes

BODY = b'{"amount":100}'


class ClientFlows(SystemCase):
    def test_get_after_303_is_passed_through(self):
        """The proxy records the 303 without following it, and ignores the key on the client's GET."""
        upstream, proxy = self.setup_pair(policy={"key": {"syntax": "any"}})
        upstream.respond_once(response_bytes(303, b"", [("Location", "/pay/7")]))
        first = proxy.post("client-key", BODY)
        self.assertEqual((first.status, first.get("Location"), upstream.hits()), (303, "/pay/7", 1))
        for number in range(2):
            upstream.respond_once(response_bytes(200, b"state %d" % number))
            response = proxy.request("GET", "/pay/7", [("Idempotency-Key", "client-key")])
            self.assertEqual((response.status, response.body, response.replayed), (200, b"state %d" % number, False))
            self.assertEqual(upstream.requests[-1].all("Idempotency-Key"), ["client-key"])
        self.assert_replay_of(first, proxy.post("client-key", BODY))
        self.assertEqual(upstream.hits(), 3)

    def test_token_requests_without_key_are_always_forwarded(self):
        """The token endpoint is on a pass-through route or on a route where the key is optional."""
        grant = b"grant_type=client_credentials"
        fields = [("Content-Type", "application/x-www-form-urlencoded"), ("Authorization", "Basic YTpi")]
        for target, policy in (("/oauth/token", None), ("/pay/token", {"key": {"required": False}})):
            with self.subTest(target):
                upstream, proxy = self.setup_pair(policy=policy)
                for number in range(2):
                    upstream.respond_once(response_bytes(200, b'{"access_token":"t%d"}' % number,
                                                         [("Cache-Control", "no-store")]))
                    response = proxy.request("POST", target, fields, grant)
                    self.assertEqual((response.status, response.body, response.replayed),
                                     (200, b'{"access_token":"t%d"}' % number, False))
                    self.assertEqual((upstream.requests[-1].body, upstream.requests[-1].get("Authorization")),
                                     (grant, "Basic YTpi"))
                self.assertEqual(upstream.hits(), 2)

    def test_key_is_reusable_after_307_or_308(self):
        """The client resends the body and key to the new target, which counts as a first request."""
        for status in (307, 308):
            with self.subTest(status):
                upstream, proxy = self.setup_pair()
                upstream.respond_once(response_bytes(status, b"", [("Location", "/pay/eu")]))
                self.assertEqual(proxy.post('"k"', BODY).status, status)
                redirected = proxy.post('"k"', BODY, target="/pay/eu")
                self.assertEqual((redirected.status, redirected.replayed), (201, False))
                self.assert_replay_of(redirected, proxy.post('"k"', BODY, target="/pay/eu"))
                self.assertEqual([request.target for request in upstream.requests], ["/pay", "/pay/eu"])
