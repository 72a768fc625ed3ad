"""Tests the proxy's part of receipts. tests/receipts runs it together with the middleware."""

import subprocess

import pytest

from tests.harness.client import keyed
from tests.harness.http import response_bytes
from tests.harness.proxy_command import ProxyCommandCase
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

COMMITTED = response_bytes(201, b"{}", [("Idempotency-Receipt", "committed")])
KEY = "8e03978e-40d5-43e8-bc93-6894a57f9324"


class OperationId(ProxyCommandCase):
    def setUp(self):
        super().setUp()
        self.app = self.upstream(COMMITTED)
        self.to = ("--to", f"http://127.0.0.1:{self.app.port}")

    def last_id(self):
        return self.app.requests[-1].get("Idempotency-Operation")

    def test_only_the_listed_paths_are_retried(self):
        proxy = self.start(*self.to, "--receipts", "/orders,/orders/{id}/refunds")
        listed = ("/orders", "/orders/", "/orders/1/refunds", "/orders/1/refunds/")
        # An upstream could route each of the last four to a handler without the middleware.
        for path in (*listed, "/orders/1", "/orders.json", "//orders", "/a/../orders", "/orders%2F", "/orders/a%2Fb/refunds"):
            status = 201 if path in listed else 409
            self.app.respond_once(CLOSE)
            self.assertEqual([proxy.post(path, b"{}", path).status for _ in range(2)], [502, status])
            self.assertEqual(self.last_id() is None, status == 409)

    @pytest.mark.ci
    def test_no_request_is_rejected_because_of_the_option(self):
        paths = [f"{start}{path}{end}" for start in ("/", "//", "/./", "/a/../", "/%2e/", "/\\", "/%2F")
                 for path in ("orders", "ORDERS", "%6frders", "orders/a%2Fb/refunds", "orders/a;b/refunds", "files/a%5Cb")
                 for end in ("", "/", "//", "/.", ";a", "%00", "?_method=DELETE")]
        form = [("Content-Type", "application/x-www-form-urlencoded")]
        for options in ((), ("--receipts", "/orders,/orders/,/orders/{id}/refunds/,/files/**")):
            proxy = self.start(*self.to, *options, "--name", f"run-{len(options)}")
            statuses = {path: proxy.post(f"key-{i}", b"_method=PUT", path, form).status for i, path in enumerate(paths)}
            self.assertEqual({path: status for path, status in statuses.items() if status != 201}, {})

    def test_no_variant_of_a_path_loses_its_protection_because_of_the_option(self):
        proxy = self.start(*self.to, "--set", "routes[0].match.path=/orders/**", "--receipts", "/orders")
        for path in ("/Orders", "/Orders/", "/orders.json", "/orders;a"):
            self.assertEqual(proxy.post(path, b"{}", path).status, 400, path)
        for path in ("/orders", "/orders/"):
            self.assertEqual(proxy.post(path, b"{}", path).status, 201)
            self.assertIsNotNone(self.last_id())

    def test_a_path_selects_no_record_that_lacks_a_receipt(self):
        proxy = self.start(*self.to, "--receipts", "/orders,/items/{id}")
        # A summary omits the session ID and the end of a long path.
        for i, path in enumerate(("/orders;jsessionid=1", f"/items/{'x' * 1200}/refund", "/other")):
            self.assertEqual(proxy.post(f"key-{i}", b"{}", path).status, 201)
        self.assertEqual(proxy.keys("erase", "--route", "/orders", "--scope", "caller=", "--reason", "test").returncode, 0)
        self.assertEqual([record["route"] for record in proxy.admin_request("GET", "/v1/records").json()["records"]], ["api"] * 3)
        self.assertEqual(proxy.post("key-3", b"{}", "/orders").status, 201)
        self.assertEqual(proxy.keys("erase", "--route", "api", "--scope", "caller=", "--reason", "test").returncode, 0)
        self.assertEqual(proxy.admin_request("GET", "/v1/records").json()["records"], [])

    def test_operators_see_and_select_records_by_path(self):
        def listed(query=""):
            records = proxy.admin_request("GET", f"/v1/records?{query}").json()["records"]
            return {record["request"]["path"]: record["route"] for record in records}

        proxy = self.start(*self.to, "--receipts", "/orders,/refunds")
        routes = {"/orders": "/orders", "/orders/": "/orders", "/refunds": "/refunds", "/other": "api", "//orders": "api"}
        for path in routes:
            self.app.respond_once(CLOSE)
            self.assertEqual(proxy.post(path, b"{}", path).status, 502)
        self.assertEqual(listed(), routes)
        self.assertEqual(listed("route=api"), {"/other": "api", "//orders": "api"})
        incidents = proxy.admin_request("GET", "/v1/incidents").json()["incidents"]
        self.assertEqual({item["filter"]["route"]: item["count"] for item in incidents}, {"/orders": 2, "/refunds": 1, "api": 2})
        self.assertIn("route 'api'", proxy.keys("release", "--route", "/orders", "--key", "/other", "--reason", "test").stderr)
        self.assertEqual(proxy.keys_confirmed("release", "--route", "/orders", "--reason", "test").returncode, 0)
        self.assertEqual(proxy.keys("erase", "--route", "/refunds", "--all", "--reason", "test").returncode, 0)
        self.assertEqual(listed(), {"/other": "api", "//orders": "api"})

        self.app.respond_once(response_bytes(201, b"{}"))
        proxy.post("without-middleware", b"{}", "/refunds")
        proxy.assert_logged("missing receipt on route /refunds")

    def test_curl_receives_the_response_after_a_crash_of_the_proxy(self):
        proxy = self.start(*self.to, "--receipts", "/orders")
        self.app.respond_once(Gate(), CLOSE)
        command = ["curl", "-s", "--retry", "10", "--retry-all-errors", "-o", "/dev/null", "-w", "%{http_code}",
                   "-H", f"Idempotency-Key: {KEY}", "-d", "{}", f"http://127.0.0.1:{proxy.port}/orders"]
        with subprocess.Popen(command, stdout=subprocess.PIPE, text=True) as curl:
            wait_until(self.app.hits, "the request is forwarded")
            proxy.kill()
            proxy.restart()
            self.assertEqual(curl.communicate(timeout=4 * DEFAULT_TIMEOUT)[0], "201")
        self.assertEqual([request.get("Idempotency-Operation") for request in self.app.requests], [self.last_id()] * 2)

    def test_existing_records_remain_valid(self):
        before = self.start(*self.to)
        first = before.order("completed")
        self.app.respond_once(CLOSE)
        before.order("unknown")
        before.stop()
        proxy = self.start(*self.to, "--receipts", "/orders")
        self.assert_replay_of(first, proxy.order("completed"))
        held = proxy.order("unknown")
        self.assert_problem(held, "outcome-unknown")
        self.assertEqual(held.all("Retry-After"), ["30"])
        self.assertEqual(self.app.hits(), 2)

    def test_a_new_store_gives_the_same_id_only_to_the_same_request_and_caller(self):
        ids = []
        for name, token, order in (("a", "alice", "1"), ("b", "alice", "1"), ("c", "bob", "1"), ("d", "alice", "2")):
            proxy = self.start(*self.to, "--receipts", "/orders", "--name", name,
                               "--set", 'routes[0].idempotency.scope=[route, "caller?"]')
            proxy.order(KEY, [("X-Api-Key", token)], order * 100_000)  # Large JSON is compared as in version 0.5.0.
            ids.append(self.last_id())
        # Services have stored the IDs of version 0.5.0, so later versions must derive the same values.
        self.assertEqual(ids[:2], ["678a1e4d0d2e1763f4d948417ea62901"] * 2)
        self.assertEqual(len(set(ids)), 3)

    def test_a_client_cannot_choose_the_id(self):
        proxy = self.start(*self.to, "--receipts", "/orders")
        forged = [(f"idempotency{separator}OPERATION", "forged") for separator in "-_.~"]
        for method, path, fields in (("POST", "/orders", keyed("a")), ("POST", "/orders", []),
                                     ("POST", "/other", keyed("b")), ("GET", "/orders", [])):
            response = proxy.request(method, path, [*fields, *forged], b"{}")
            self.assertEqual((response.status, response.get("Idempotency-Receipt")), (201, None))
            self.assertNotIn(b"forged", self.app.requests[-1].raw)
        proxy.order("c", [("Connection", "Idempotency-Operation")])
        self.assertRegex(self.last_id(), "^[0-9a-f]{32}$")

    def test_unsafe_combinations_are_refused(self):
        def setting(text):
            return "--set", f"routes[0].idempotency.{text}"

        receipts = ("--receipts", "/orders")
        for arguments, message in (((*receipts, "--observe"), "cannot be combined"),
                                   ((*receipts, *setting("store_down=pass")), "without an operation ID"),
                                   ((*receipts, *setting("unknown_outcome=fail")), "must be 'retry'"),
                                   ((*setting("preset=receipts"), *setting("receipts=false")), "must be true")):
            code, errors = self.fail_to_start(*self.to, *arguments)
            self.assertNotEqual(code, 0)
            self.assertIn(message, errors)
