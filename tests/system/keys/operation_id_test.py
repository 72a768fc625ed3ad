"""Tests the proxy's part of receipts. tests/receipts runs it together with the middleware."""


from harness.client import keyed
from harness.http import response_bytes
from harness.proxy_command import ProxyCommandCase
from harness.upstream import CLOSE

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
        for path, status in (("/orders", 201), ("/orders/1/refunds", 201), ("/orders/1", 409), ("/orders.json", 409)):
            self.app.respond_once(CLOSE)
            self.assertEqual([proxy.post(path, b"{}", path).status for _ in range(2)], [502, status])
            self.assertEqual(self.last_id() is None, status == 409)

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
            proxy = self.start(*self.to, "--receipts", "/orders", "--name", name)
            proxy.order(KEY, [("X-Api-Key", token)], order)
            ids.append(self.last_id())
        # Services have stored the IDs of version 0.5.0, so later versions must derive the same values.
        self.assertEqual(ids[:2], ["b73160da170817951ed0a644bd2ec94c"] * 2)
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
        for arguments, message in (((*receipts, "--dedupe", "/orders"), "cannot be combined"),
                                   ((*receipts, *setting("store_down=pass")), "without an operation ID"),
                                   ((*receipts, *setting("unknown_outcome=fail")), "must be 'retry'"),
                                   (("--dedupe", "/orders", *setting("receipts=true")), "intended repetition"),
                                   ((*setting("preset=receipts"), *setting("receipts=false")), "must be true")):
            code, errors = self.fail_to_start(*self.to, *arguments)
            self.assertNotEqual(code, 0)
            self.assertIn(message, errors)
