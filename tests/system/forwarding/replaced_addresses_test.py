"""Tests `forwarding_headers: replace`."""

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed

FORGED = [("X-Forwarded-For", "10.0.0.1"), ("x-forwarded-for", "10.0.0.2"), ("X_Forwarded_For", "10.0.0.3"),
          ("Forwarded", "for=10.0.0.4")]


class ReplacedAddresses(SystemCase):
    def start(self, **settings):
        self.app = self.upstream()
        config = self.config(self.app, server={"trusted_proxies": ["127.0.0.1"]})
        for route in config["routes"]:
            route.update(forwarding_headers="replace", **settings)
        return self.proxy(config)

    def assert_received(self, number, address, forwarded):
        request = self.app.wait_for(number)
        self.assertEqual((request.all("X-Forwarded-For"), request.all("Forwarded")), ([address], forwarded))

    def test_client_cannot_choose_its_address(self):
        with Connection(self.start().port, source="127.0.0.9") as connection:
            connection.request("GET", "/", FORGED)
            connection.request("POST", "/pay", keyed("k", FORGED), b"{}")
        for number in (1, 2):
            self.assert_received(number, "127.0.0.9", ["for=127.0.0.9;host=api.example.com;proto=http"])
            self.assertNotIn(b"10.0.0.", self.app.wait_for(number).raw)
            self.assertTrue(self.app.wait_for(number).get("Via"))

    def test_forwarded_is_not_added_behind_a_proxy_that_does_not_send_it(self):
        self.start().request("GET", "/", [("X-Forwarded-For", "10.0.0.1, 192.0.2.7")])
        self.assert_received(1, "192.0.2.7", [])

    def test_host_and_scheme_in_the_forwarded_of_a_trusted_proxy_are_kept(self):
        elements = 'for=10.0.0.1;host=forged.example, for="[2001:db8::7]:80";host=shop.example;proto=https'
        self.start().request("GET", "/", [("Forwarded", elements)])
        self.assert_received(1, "2001:db8::7", ['for="[2001:db8::7]";host=shop.example;proto=https'])

    def test_route_with_authorize_keeps_only_the_host_that_was_checked(self):
        proxy = self.start(authorize={"url": f"http://127.0.0.1:{self.upstream().port}/"})
        proxy.request("GET", "/", [("Forwarded", "for=192.0.2.7;host=admin.example")])
        self.assert_received(1, "192.0.2.7", ["for=192.0.2.7;host=api.example.com;proto=http"])

    def test_x_real_ip_passes_unless_the_route_removes_it(self):
        for settings, expected in (({}, ["10.0.0.1"]), ({"headers": {"request": {"remove": ["X-Real-IP"]}}}, [])):
            self.use_new_store()
            self.start(**settings).request("GET", "/", [("X-Real-IP", "10.0.0.1")])
            self.assertEqual(self.app.wait_for(1).all("X-Real-IP"), expected)
