"""Tests the settings `host`, `headers`, `retries` and `trusted_proxies`."""

import json
import os
import unittest

from harness.cases import SystemCase
from harness.client import keyed
from harness.http import response_bytes
from harness.proxy import run_command
from harness.upstream import CLOSE


class RouteOptions(SystemCase):
    EDITS = {"request": {"set": {"X-Env": "prod", "Authorization": "Basic c2VydmljZQ=="}, "remove": ["Cookie"]},
             "response": {"set": {"X-Frame-Options": "DENY"}, "remove": ["Server"]}}

    def setup_routes(self, rest=None, pay=None, **sections):
        self.use_new_store()
        upstream = self.upstream(response_bytes(201, b"{}", [("Server", "secret/1"), ("X-Custom", "1")]))
        config = self.config(upstream, **sections)
        config["routes"][0].update(pay or {})
        config["routes"][1].update(rest or {})
        return upstream, self.proxy(config)

    def test_header_edits(self):
        """Request edits are applied after fingerprinting. Response edits apply to first responses and replays."""
        policy = {"credentials": {"ignore": ["header:Authorization", "cookie:*"]}}
        upstream, proxy = self.setup_routes(pay={"headers": self.EDITS}, rest={"headers": self.EDITS}, policy=policy)
        first = proxy.post('"k"', fields=[("Cookie", "a"), ("Authorization", "Bearer original")])
        replay = proxy.post('"k"', fields=[("Cookie", "b"), ("Authorization", "Bearer renewed")])
        passthrough = proxy.request("GET", "/plain", [("Cookie", "c"), ("x-env", "client")])
        self.assert_replay_of(first, replay)
        for response in (first, replay, passthrough):
            self.assertEqual((response.get("X-Frame-Options"), response.get("Server"), response.get("X-Custom")),
                             ("DENY", None, "1"))
        for request in (upstream.wait_for(1), upstream.wait_for(2)):
            self.assertEqual((request.get("X-Env"), request.get("Cookie")), ("prod", None))
            self.assertEqual(request.get("Authorization"), "Basic c2VydmljZQ==")
        self.assertEqual(upstream.hits(), 2)

    def test_edits_are_not_recorded(self):
        """The store holds the unedited response, so a replay uses the edits that are currently configured."""
        upstream = self.upstream(response_bytes(201, b"{}", [("Server", "secret/1")]))
        config = self.config(upstream)
        config["routes"][0]["headers"] = self.EDITS
        old_proxy = self.proxy(config)
        self.assertIsNone(old_proxy.post('"k"').get("Server"))
        self.assertIsNone(old_proxy.stop())
        config["routes"][0]["headers"] = {"response": {"set": {"X-New": "1"}}}
        replay = self.proxy(config).post('"k"')
        self.assertTrue(replay.replayed)
        self.assertEqual((replay.get("Server"), replay.get("X-New"), replay.get("X-Frame-Options")),
                         ("secret/1", "1", None))

    def test_proxy_errors_are_not_edited(self):
        """[R95] Header edits cannot remove the required headers of a problem response."""
        _, proxy = self.setup_routes(pay={"headers": {"response": {"remove": ["Cache-Control", "Link"]}}})
        self.assert_problem(proxy.request("POST", "/pay", (), b"{}"), "key-missing")

    def test_framing_cannot_be_edited(self):
        """`check` rejects edits to framing and connection headers."""
        for name in ("Content-Length", "Transfer-Encoding", "Connection", "Upgrade"):
            with self.subTest(name):
                config = self.config(self.upstream())
                config["server"]["listeners"] = [{"bind": "127.0.0.1:0"}]
                config["routes"][1]["headers"] = {"response": {"set": {name: "1"}}}
                path = os.path.join(self.directory, "edits.yaml")
                with open(path, "w", encoding="ascii") as file:
                    json.dump(config, file)
                result = run_command("check", "-c", path)
                self.assertEqual(result.returncode, 1)
                self.assertIn(f"'{name}'", result.stdout + result.stderr)

    def test_host_rewriting(self):
        """Host can be preserved, set to the server address or set to a fixed value. X-Forwarded-Host has the
        original."""
        for rule, expected in (("preserve", "api.example.com"), ("upstream", None),
                               ("inner.example:8080", "inner.example:8080")):
            with self.subTest(rule):
                upstream, proxy = self.setup_routes(rest={"host": rule}, pay={"host": rule})
                proxy.request("GET", "/x")
                proxy.post('"k"')
                for request in (upstream.wait_for(1), upstream.wait_for(2)):
                    self.assertEqual(request.get("Host"), expected or f"127.0.0.1:{upstream.port}")
                    self.assertEqual(request.get("X-Forwarded-Host"), "api.example.com")

    def test_retries(self):
        """[R60] Only safe pass-through requests are retried. A keyed request is never resent."""
        upstream, proxy = self.setup_routes(rest={"retries": 1}, pay={"retries": 1, "match": {"path": "/pay/**"}})
        upstream.respond_once(CLOSE)
        self.assertEqual(proxy.request("GET", "/x").status, 201)
        self.assertEqual(upstream.hits(), 2)
        upstream.respond_once(CLOSE)
        self.assertEqual(proxy.request("PUT", "/x", (), b"").status, 502)
        self.assertEqual(upstream.hits(), 3)
        upstream.respond_once(CLOSE)
        self.assert_problem(proxy.request("POST", "/pay", keyed('"k"'), b"{}"), "upstream-failed")
        self.assertEqual(upstream.hits(), 4)


class TrustedProxies(SystemCase):
    def post_from(self, proxy, client, key='"k"'):
        return proxy.post(key, fields=[("X-Forwarded-For", client), ("X-Forwarded-Proto", "https")])

    def test_client_address_comes_from_trusted_proxy(self):
        """[R38] The address in X-Forwarded-For is logged, used for the scope and sent to the upstream."""
        upstream = self.upstream()
        policy = {"scope": ["route", "client_ip"]}
        proxy = self.proxy(self.config(upstream, policy, server={"trusted_proxies": ["127.0.0.1"]}))
        cases = (("192.0.2.1", False), ("192.0.2.2", False), ("203.0.113.9, 192.0.2.1", True))
        for number, (client, replayed) in enumerate(cases, 1):
            self.assertEqual(self.post_from(proxy, client).replayed, replayed, client)
            proxy.access_log(number)  # Two worker threads could otherwise log in either order.
        self.assertEqual([entry["client"] for entry in proxy.access_log(3)], ["192.0.2.1", "192.0.2.2", "192.0.2.1"])
        request = upstream.wait_for(1)
        self.assertEqual(request.get("X-Forwarded-For"), "192.0.2.1, 127.0.0.1")
        self.assertEqual(request.get("X-Forwarded-Proto"), "https")

    def test_forwarding_headers_from_untrusted_peer_are_ignored(self):
        """[R38] The proxy uses the address and scheme of the connection instead."""
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, {"scope": ["route", "client_ip"]}))
        self.assertFalse(self.post_from(proxy, "192.0.2.1").replayed)
        self.assertTrue(self.post_from(proxy, "192.0.2.2").replayed)
        self.assertEqual({entry["client"] for entry in proxy.access_log(2)}, {"127.0.0.1"})
        self.assertEqual(upstream.wait_for(1).get("X-Forwarded-Proto"), "http")

    def test_problem_urls_use_forwarded_scheme(self):
        """[R95] Links to the policy page use the scheme and host of the original client request."""
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, server={"trusted_proxies": ["127.0.0.0/8"]}))
        fields = [("X-Forwarded-Proto", "https")]
        rejected = proxy.request("POST", "/pay", fields, b"{}")
        self.assertTrue(rejected.json()["type"].startswith("https://api.example.com/.well-known/idempotency#"))
        page = proxy.request("GET", "/.well-known/idempotency", [*fields, ("Accept", "application/json")])
        self.assertIn("https://api.example.com/", json.dumps(page.json()))


if __name__ == "__main__":
    unittest.main(verbosity=2)
