"""Tests the settings `host`, `headers` and `trusted_proxies`."""

import json
import os

from tests.harness.cases import SystemCase
from tests.harness.client import Connection
from tests.harness.http import response_bytes
from tests.harness.ports import free_port
from tests.harness.programs import run
from tests.harness.proxy import run_command


class RouteOptions(SystemCase):
    EDITS = {"request": {"set": {"X-Env": "prod", "Authorization": "Basic c2VydmljZQ=="}, "remove": ["Cookie"]},
             "response": {"set": {"X-Frame-Options": "DENY"}, "remove": ["server"]}}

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
        """Header edits cannot remove the required headers of a problem response."""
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
                self.assertEqual((proxy.request("GET", "/x").status, proxy.post('"k"').status), (201, 201))
                for request in (upstream.wait_for(1), upstream.wait_for(2)):
                    self.assertEqual(request.get("Host"), expected or f"127.0.0.1:{upstream.port}")
                    self.assertEqual(request.get("X-Forwarded-Host"), "api.example.com")


class TrustedProxies(SystemCase):
    def post_from(self, proxy, client, key='"k"'):
        return proxy.post(key, fields=[("X-Forwarded-For", client), ("X-Forwarded-Proto", "https")])

    def test_client_address_comes_from_trusted_proxy(self):
        """The address in X-Forwarded-For is logged, used for the scope and sent to the upstream."""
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

    def test_client_address_from_untrusted_peer_is_ignored(self):
        """The proxy uses the address of the connection instead, even for a loopback peer."""
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, {"scope": ["route", "client_ip"]}))
        self.assertFalse(self.post_from(proxy, "192.0.2.1").replayed)
        self.assertTrue(self.post_from(proxy, "192.0.2.2").replayed)
        self.assertEqual({entry["client"] for entry in proxy.access_log(2)}, {"127.0.0.1"})

    def test_problem_urls_use_forwarded_scheme(self):
        """Links to the policy page use the scheme and host of the original client request."""
        upstream = self.upstream()
        proxy = self.proxy(self.config(upstream, server={"trusted_proxies": ["127.0.0.0/8"]}))
        fields = [("X-Forwarded-Proto", "https")]
        rejected = proxy.request("POST", "/pay", fields, b"{}")
        self.assertTrue(rejected.json()["type"].startswith("https://api.example.com/.well-known/idempotency#"))


PUBLIC = [("X-Forwarded-Proto", "https"), ("X-Forwarded-Host", "shop.example:8443"), ("X-Forwarded-Port", "8443"),
          ("X-Forwarded-Ssl", "on"), ("X-Forwarded-Scheme", "https"), ("X-Forwarded-Prefix", "/shop")]


class SchemeAndHost(SystemCase):
    def start(self, **route):
        """Adds a listener with the PROXY protocol, on which a test can choose its address, and a Unix socket."""
        self.app, self.relay_port, self.socket_path = self.upstream(), free_port(), f"{self.directory}/proxy.sock"
        listeners = [{"bind": f"127.0.0.1:{self.relay_port}", "proxy_protocol": True},
                     {"bind": f"unix:{self.socket_path}"}]
        config = self.config(self.app, server={"listeners": listeners, "trusted_proxies": ["198.51.100.1"]})
        config["routes"][1].update(route)
        return self.proxy(config)

    def send_from(self, address, fields):
        """Sends a GET request from `address`, and returns the request that the upstream receives."""
        header = f"PROXY TCP6 {address} ::1 1 2\r\n" if ":" in address else f"PROXY TCP4 {address} 127.0.0.1 1 2\r\n"
        with Connection(self.relay_port) as client:
            client.send(header.encode())
            self.assertEqual(client.request("GET", "/", fields).status, 201)
        return self.app.requests[-1]

    def assert_unchanged(self, request, fields):
        self.assertEqual([(name, request.get(name)) for name, _ in fields], fields)

    def test_values_of_local_and_trusted_peers_pass_unchanged(self):
        """The proxy adds no Forwarded header, which some frameworks would prefer to the peer's headers."""
        proxy = self.start()
        proxy.request("GET", "/", PUBLIC)
        run("curl", "-s", "--unix-socket", self.socket_path, "http://inner/",
            *(f"-H{name}: {value}" for name, value in PUBLIC))
        for address in ("127.8.9.10", "::1", "::ffff:127.0.0.1", "198.51.100.1"):
            self.send_from(address, PUBLIC)
        self.assertEqual(self.app.hits(), 6)
        for request in self.app.requests:
            self.assert_unchanged(request, [*PUBLIC, ("Forwarded", None)])
        self.assertNotIn("trusted_proxies", proxy.stderr_text())

    def test_added_values_agree_with_those_of_a_local_peer(self):
        """Gunicorn, for example, rejects a request whose scheme headers contradict each other."""
        self.start()
        for field in (("X-Forwarded-Ssl", "on"), ("X-Forwarded-Scheme", "https"), ("X-Forwarded-Protocol", "ssl")):
            self.assert_unchanged(self.send_from("::1", [field]), [field, ("X-Forwarded-Proto", "https")])
        element = "for=192.0.2.1;host=shop.example;proto=https"
        self.assert_unchanged(self.send_from("127.0.0.1", [("Forwarded", element)]), [
            ("Forwarded", element + ", for=127.0.0.1;proto=https"), ("X-Forwarded-Proto", "https"),
            ("X-Forwarded-Host", None)])

    def test_values_of_a_remote_peer_are_replaced_with_a_warning(self):
        """The connection comes from loopback, but its PROXY header names a remote client."""
        proxy = self.start()
        self.send_from("192.0.2.1", [("X-Forwarded-Proto", "http"), ("X-Forwarded-Host", "api.example.com")])
        self.assertNotIn("trusted_proxies", proxy.stderr_text())
        for _ in range(40):
            request = self.send_from("192.0.2.1", PUBLIC)
        self.assert_unchanged(request, [
            ("X-Forwarded-Proto", "http"), ("X-Forwarded-Host", "api.example.com"), ("X-Forwarded-Ssl", None),
            ("X-Forwarded-Scheme", None), ("Forwarded", "for=192.0.2.1;host=api.example.com;proto=http")])
        proxy.assert_log_matches(r"X-Forwarded-Proto.*192\.0\.2\.1.*server\.trusted_proxies")
        self.assertLess(proxy.stderr_text().count("trusted_proxies"), 20)

    def test_authorization_uses_the_host_of_trusted_proxies_only(self):
        """nginx forwards a client's X-Forwarded-Host by default, and the service may select its rules by that host."""
        service = self.upstream(response_bytes(200))
        proxy = self.start(authorize={"url": f"http://127.0.0.1:{service.port}/"})
        for address, host in (("127.0.0.1", "api.example.com"), ("198.51.100.1", "shop.example:8443")):
            self.assertEqual(self.send_from(address, PUBLIC).get("X-Forwarded-Host"), host)
            self.assert_unchanged(service.requests[-1], [("X-Forwarded-Host", host), ("X-Forwarded-Proto", "https"),
                                                         ("X-Original-URL", f"https://{host}/")])
        proxy.assert_log_matches(r"127\.0\.0\.1.*server\.trusted_proxies")

    def test_response_is_not_replayed_for_another_forwarded_host(self):
        _, proxy = self.setup_pair()
        for name, value in (("X-Forwarded-Host", "{host}"), ("Forwarded", "for={client};host={host}")):
            first, retry, other = (proxy.post(name, fields=[(name, value.format(client=client, host=host))])
                                   for client, host in (("_a", "a.example"), ("_b", "a.example"), ("_a", "b.example")))
            self.assert_replay_of(first, retry)
            self.assert_problem(other, "credentials-mismatch")

    def test_refresh_accepts_a_location_with_the_forwarded_host(self):
        upstream, proxy = self.setup_pair(response_bytes(200, b"current"), policy={"replay": {"mode": "refresh"}})
        upstream.respond_once(response_bytes(201, b"created", [("Location", "https://shop.example:8443/items/1")]))
        self.assertEqual([proxy.post("k", fields=PUBLIC).body for _ in range(2)], [b"created", b"current"])
