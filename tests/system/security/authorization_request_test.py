"""Tests that the authorization service decides about the request that the upstream then receives."""

import urllib.parse

from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.records_case import RecordsCase
from tests.harness.upstream import CLOSE

FORGED_ADDRESS = [("X-Forwarded-For", "10.0.0.1"), ("Forwarded", "for=10.0.0.1;host=free.example"),
                  ("X-Real-IP", "10.0.0.1"), ("True-Client-IP", "10.0.0.1")]


class AuthorizationRequest(RecordsCase):
    def start(self, policy=None, trusted_proxies=(), **authorize):
        self.use_new_store()
        self.app, self.service = self.upstream(), self.upstream(response_bytes(200, b"", [("X-User", "1")]))
        config = self.config(self.app, policy, server={"trusted_proxies": list(trusted_proxies)})
        for route in config["routes"]:
            route["authorize"] = {"url": f"http://127.0.0.1:{self.service.port}/", **authorize}
        return self.proxy(config)

    def assert_describes(self, request, address, scheme, host, target):
        names = ("X-Forwarded-For", "X-Real-IP", "Forwarded", "X-Forwarded-Proto", "X-Forwarded-Host", "X-Original-URL")
        self.assertEqual([request.all(name) for name in names],
                         [[address], [address], [f"for={address};host={host};proto={scheme}"], [scheme], [host],
                          [f"{scheme}://{host}{target}"]])

    def test_untrusted_client_cannot_choose_its_address(self):
        for settings in ({}, {"headers": ["X-Forwarded-For", "Forwarded"]}):
            with Connection(self.start(**settings).port, source="127.0.0.9") as connection:
                connection.request("GET", "/admin", FORGED_ADDRESS)
            self.assert_describes(self.service.wait_for(1), "127.0.0.9", "http", "api.example.com", "/admin")
            self.assertNotIn(b"10.0.0.1", self.service.wait_for(1).raw)
            self.assertEqual(self.app.wait_for(1).all("X-Forwarded-For"), ["10.0.0.1, 127.0.0.9"])

    def test_service_receives_only_the_validated_reports_of_a_trusted_proxy(self):
        proxy = self.start(trusted_proxies=["127.0.0.1"])
        proxy.request("GET", "/admin/users", [
            ("X-Forwarded-For", "10.0.0.1, 192.0.2.7"), ("Forwarded", "for=10.0.0.1;host=free.example"),
            ("X-Forwarded-Host", "a,@test.example/public?"), ("X-Forwarded-Host", "free.example"),
            ("X-Forwarded-Proto", "https,://test.example/public?"), ("CF-Connecting-IP", "192.0.2.7")])
        self.assert_describes(self.service.wait_for(1), "192.0.2.7", "https", "a", "/admin/users")
        self.assertEqual(self.service.wait_for(1).all("CF-Connecting-IP"), ["192.0.2.7"])

    def test_trusted_proxy_cannot_pass_on_another_spelling_of_an_address_header(self):
        """That proxy replaces only the usual spelling, so its client has chosen this value."""
        self.start(trusted_proxies=["127.0.0.1"]).request("GET", "/", [("CF_Connecting_IP", "10.0.0.1")])
        self.assertNotIn(b"10.0.0.1", self.service.wait_for(1).raw)

    def test_application_receives_only_the_host_that_was_authorized(self):
        self.start().request("GET", "/", FORGED_ADDRESS)
        self.assertEqual(self.app.wait_for(1).all("Forwarded"), ["for=127.0.0.1;host=api.example.com;proto=http"])
        proxy = self.start(trusted_proxies=["127.0.0.1"])
        for number, hosts in enumerate((["a.example, b.example"], ["a.example", "b.example"]), 1):
            proxy.request("GET", "/", [("X-Forwarded-Host", host) for host in hosts])
            for server in (self.service, self.app):
                self.assertEqual(server.wait_for(number).all("X-Forwarded-Host"), ["a.example"])

    def test_trusted_proxy_cannot_pass_on_a_host_in_forwarded(self):
        proxy = self.start(trusted_proxies=["127.0.0.1"])
        values = ("host=admin.example", "for=10.0.0.1;HOST=admin.example, for=192.0.2.7;host=api.example.com",
                  'for="a;host=admin.example"', "xhost=admin.example")
        for number, value in enumerate(values, 1):
            proxy.request("GET", "/", [("Forwarded", value), ("X-Forwarded-For", "192.0.2.7")])
            for server in (self.service, self.app):
                self.assertEqual([server.wait_for(number).all(name) for name in ("Forwarded", "X-Forwarded-Host")],
                                 [["for=192.0.2.7;host=api.example.com;proto=http"], ["api.example.com"]])

    def test_forwarded_keeps_its_elements_if_they_name_the_authorized_host(self):
        element = "for=192.0.2.7;host=shop.example;proto=https"
        proxy = self.start(trusted_proxies=["127.0.0.1"])
        proxy.request("GET", "/", [("Forwarded", element), ("X-Forwarded-Host", "shop.example")])
        self.assertEqual(self.app.wait_for(1).all("Forwarded"),
                         [f"{element}, for=127.0.0.1;host=shop.example;proto=https"])

    def test_service_receives_the_user_agent_of_the_proxy_if_that_of_the_client_is_not_listed(self):
        for settings, expected in (({"headers": ["Authorization"]}, "oncegate"), ({"headers": ["user-agent"]}, "shop"),
                                   ({}, "shop")):
            self.start(**settings).request("GET", "/", [("User-Agent", "shop")])
            self.assertEqual([server.wait_for(1).all("User-Agent") for server in (self.service, self.app)],
                             [[expected], ["shop"]])

    def test_header_edits_do_not_affect_the_authorization_request(self):
        app, service = self.upstream(), self.upstream()
        config = self.config(app)
        config["routes"][1].update(authorize={"url": f"http://127.0.0.1:{service.port}/"},
                                   headers={"request": {"set": {"X-Env": "prod"}, "remove": ["Cookie"]}})
        self.proxy(config).request("GET", "/", [("Cookie", "a=1")])
        self.assertEqual([(server.wait_for(1).get("X-Env"), server.wait_for(1).get("Cookie"))
                          for server in (service, app)], [(None, "a=1"), ("prod", None)])

    def test_delivery_keeps_a_verified_header_whose_other_spelling_the_route_removes(self):
        self.app, service = self.upstream(), self.upstream(response_bytes(200, b"", [("X-User", "1")]))
        config = self.config(self.app, {"delivery": "async"})
        config["routes"][0].update(authorize={"url": f"http://127.0.0.1:{service.port}/", "forward": ["X-User"]},
                                   headers={"request": {"remove": ["X.User"]}})
        self.assertEqual(self.proxy(config).post("k", fields=[("X.User", "2")]).status, 202)
        self.assertEqual([self.app.wait_for(1).all(name) for name in ("X-User", "X.User")], [["1"], []])

    def test_url_of_a_request_without_a_host_has_a_host(self):
        """A WHATWG parser reads http:///admin/public as the path /public."""
        with self.start().connect() as connection:
            connection.send(b"GET /admin/public HTTP/1.0\r\n\r\n")
            connection.receive()
        url = urllib.parse.urlsplit(self.service.wait_for(1).get("X-Original-URL"))
        self.assertEqual((url.netloc, url.path), ("unknown", "/admin/public"))

    def test_repeated_authorization_is_refused(self):
        proxy, fields = self.start(), [("Authorization", "Bearer a"), ("authorization", "Bearer b")]
        for response in (proxy.request("GET", "/admin", fields), proxy.post("k", fields=fields)):
            self.assert_problem(response, "bad-request")
            self.assertIn("more than one Authorization header", response.json()["detail"])
        self.assertEqual((self.service.hits(), self.app.hits()), (0, 0))

    def test_service_receives_all_values_of_a_repeated_header_in_one_line(self):
        self.start().request("GET", "/", [("X-Tenant", "a"), ("x-tenant", "b"), ("Cookie", "c=1"), ("Cookie", "d=2"),
                                          ("X-Key", "k"), ("X-Key", "k")])
        self.assertEqual([self.service.wait_for(1).all(name) for name in ("X-Tenant", "Cookie", "X-Key")],
                         [["a, b"], ["c=1; d=2"], ["k"]])
        self.assertEqual(self.app.wait_for(1).all("X-Tenant"), ["a", "b"])

    def test_label_has_the_verified_value(self):
        labels = {"user": "header:X-User", "role": "header:X-Role", "order": "header:X-Order"}
        proxy = self.start({"record": {"labels": labels}}, forward=["X-User", "X-Role"])
        proxy.post("honest", fields=[("X-Order", "7")])
        proxy.post("forged", fields=[("X-Order", "7"), ("X-User", "2"), ("X-Role", "admin")])
        self.assertEqual([record["labels"] for record in self.records(proxy)], [{"user": "1", "order": "7"}] * 2)

    def test_request_trailers_are_not_forwarded(self):
        proxy = self.start(headers=["X-Tenant"])
        for number, size in enumerate((2, 1 << 20), 1):
            with proxy.connect() as connection:
                connection.send(b"PUT /reports HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n"
                                b"%x\r\n%s\r\n0\r\nX-Tenant: other\r\n\r\n" % (size, b"x" * size))
                self.assertEqual(connection.receive().status, 201)
            forwarded = self.app.wait_for(number)
            self.assertEqual((len(forwarded.body), forwarded.trailers), (size, []))


class RestartingService(RecordsCase):
    """The authorization service is the route's own upstream."""

    def start(self, connect):
        self.app = self.upstream()
        config = self.config(self.app, upstreams={"app": {"timeouts": {"connect": connect}}})
        for route in config["routes"]:
            route["authorize"] = {"url": f"http://127.0.0.1:{self.app.port}/check"}
        return self.proxy(config)

    def test_keyed_request_waits_for_the_service(self):
        proxy = self.start("1h")
        self.app.stop()
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed("k"), b"{}"))
            self.wait_for_in_flight([proxy], 1)
            # A pass-through request does not wait, with or without `authorize`.
            self.assert_problem(proxy.request("GET", "/"), "upstream-unreachable")
            restarted = self.upstream(port=self.app.port)
            self.assertEqual(connection.receive().status, 201)
        self.assertEqual([request.target for request in restarted.requests], ["/check", "/pay"])

    def test_wait_ends_at_the_connect_timeout(self):
        proxy = self.start("200ms")
        self.app.stop()
        self.assert_problem(proxy.post("k"), "upstream-unreachable")
        self.upstream(port=self.app.port)
        self.assertEqual(proxy.post("k").status, 201)

    def test_request_is_repeated_once_if_the_service_closes_new_connections(self):
        proxy = self.start("1h")
        self.app.respond_with(CLOSE)
        self.assert_problem(proxy.post("k"), "upstream-unreachable")
        self.assertEqual([request.target for request in self.app.requests], ["/check"] * 2)
