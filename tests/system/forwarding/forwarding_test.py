"""Tests forwarding headers, hop-by-hop headers, route matching and load balancing."""

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.ports import free_port

BODY = b'{"amount":100}'


class Forwarding(SystemCase):
    def test_forwarding_headers_are_added(self):
        """The proxy adds Via, X-Forwarded-* and Forwarded, and appends to existing lists."""
        upstream, proxy = self.setup_pair()
        for target in ("/plain", "/pay"):
            chain = [("Via", "1.1 edge"), ("Forwarded", "for=192.0.2.1"), ("X-Forwarded-For", "192.0.2.1")]
            proxy.request("POST", target, keyed(f'"{target}"', chain), BODY)
            request = upstream.requests[-1]
            self.assertRegex(", ".join(request.all("Via")), r"^1\.1 edge, 1\.1 \S+$")
            self.assertRegex(", ".join(request.all("Forwarded")), r"^for=192\.0\.2\.1, .*for=\"?127\.0\.0\.1")
            self.assertRegex(", ".join(request.all("X-Forwarded-For")), r"127\.0\.0\.1$")
            self.assertEqual(request.get("X-Forwarded-Proto"), "http")
            self.assertEqual(request.get("X-Forwarded-Host"), "api.example.com")
            self.assertEqual(request.get("Host"), "api.example.com")

    def test_hop_by_hop_request_headers_are_removed(self):
        """Covers the standard hop-by-hop headers and those listed in Connection."""
        upstream, proxy = self.setup_pair()
        fields = [("Connection", "keep-alive, X-Hop, Upgrade"), ("X-Hop", "1"), ("Keep-Alive", "5"), ("TE", "trailers"),
                  ("Upgrade", "websocket"), ("Proxy-Authorization", "Basic x"), ("Proxy-Connection", "keep-alive"),
                  ("X-End-To-End", "1")]
        for target in ("/plain", "/pay"):
            proxy.request("POST", target, keyed(f'"{target}"', fields), BODY)
            request = upstream.requests[-1]
            self.assertEqual(request.get("X-End-To-End"), "1")
            for name in ("X-Hop", "Keep-Alive", "TE", "Upgrade", "Proxy-Authorization", "Proxy-Connection"):
                self.assertEqual(request.all(name), [], name)
            self.assertNotIn("upgrade", ", ".join(request.all("Connection")).lower())

    def test_forwarding_loop_is_rejected(self):
        """The request's Via header already contains the proxy's pseudonym."""
        upstream, proxy = self.setup_pair()
        proxy.request("GET", "/x")
        via = upstream.requests[0].get("Via")
        for value in (via, f"1.1 elsewhere, {via}"):
            self.assertEqual(proxy.request("GET", "/x", [("Via", value)]).status, 508)
        self.assertEqual(upstream.hits(), 1)

    def test_unmatched_request_returns_404(self):
        upstream = self.upstream()
        config = self.config(upstream)
        config["routes"] = config["routes"][:1]
        proxy = self.proxy(config)
        self.assert_problem(proxy.request("GET", "/nowhere"), "no-route")
        self.assertEqual(upstream.hits(), 0)

    def test_obfuscated_paths_do_not_bypass_the_policy(self):
        """Routing uses the normalized path, but the target is forwarded unchanged. Ambiguous paths are rejected."""
        upstream, proxy = self.setup_pair()
        for target in ("/p%61y", "/x/../pay", "/./pay", "//pay", "/x/%2e%2e/pay", "/pay/./y"):
            with self.subTest(target):
                self.assert_problem(proxy.request("POST", target, (), BODY), "key-missing")
        for target in ("/x%2f..%2fpay", "/x/..%2Fpay", "/x%5c..%5cpay", "/%00pay"):
            with self.subTest(target):
                response = proxy.request("POST", target, (), BODY)
                self.assertEqual(response.status, 400, response)
        self.assertEqual(upstream.hits(), 0)
        proxy.post('"k"', target="/x/../pay//%7e")
        self.assertEqual(upstream.requests[0].target, "/x/../pay//%7e")

    def test_absolute_form(self):
        """The authority in an absolute-form target takes precedence over Host for routing."""
        upstream = self.upstream()
        config = self.config(upstream)
        config["routes"][0]["match"]["host"] = "api.example.com"
        proxy = self.proxy(config)
        with proxy.connect() as connection:
            connection.send(
                b"POST http://api.example.com/pay HTTP/1.1\r\nHost: other.example\r\nContent-Length: 0\r\n\r\n")
            self.assert_problem(connection.receive(), "key-missing")

    def test_max_forwards(self):
        """The proxy responds to OPTIONS itself if Max-Forwards is 0, and decrements the value otherwise."""
        upstream, proxy = self.setup_pair()
        self.assertEqual(proxy.request("OPTIONS", "/x", [("Max-Forwards", "0")]).status // 100, 2)
        self.assertEqual(upstream.hits(), 0)
        proxy.request("OPTIONS", "/x", [("Max-Forwards", "5")])
        self.assertEqual(upstream.requests[0].get("Max-Forwards"), "4")

    def test_round_robin(self):
        """Requests are spread across the servers. An unreachable server is skipped because it received no data."""
        first, second = self.upstream(), self.upstream()
        servers = [f"http://127.0.0.1:{port}" for port in (first.port, second.port, free_port())]
        proxy = self.proxy(self.config(first, upstreams={"app": {"servers": servers}}))
        for number in range(30):
            self.assertEqual(proxy.post(f'"{number}"').status, 201)
        self.assertEqual(first.hits() + second.hits(), 30)
        self.assertGreater(min(first.hits(), second.hits()), 5)
