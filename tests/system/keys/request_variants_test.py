"""Tests that no other spelling of a request bypasses its route's policy or authorization."""

import gzip
import hmac
import itertools
import pathlib
import time
import uuid

import pytest
import yaml

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.paths import ROOT
from tests.harness.ports import free_port
from tests.harness.programs import NodeServer
from tests.harness.proxy import run_command

HOST = "api.example.com"
PAYMENT_VARIANTS = (
    "/v1/payments/", "/V1/payments", "/v1/PAYMENTS/", "//v1//payments//", "/v1/%70ayments", "/v1/%50ayments",
    "/v1/./payments", "/v1/payments/.", "/x/../V1/payments", "/x/..;/v1/payments", "/v1/payments;a=1",
    "/v1;a/payments", "/v1/payments;a/b", "/v1\\payments", "/V1\\payments", "/V1%2Fpayments", "/v1/payments.json",
    "/v1/payments.pdf", "/v1/payments%20", "/v1/payments#a", f"http://{HOST}/v1/payments/",
    "http://gateway.internal/v1/payments")


def send(proxy, target, key="k", method="POST", host=HOST, fields=()):
    with proxy.connect() as connection:
        connection.send(request_bytes(method, target, keyed(key, fields) if key else fields, b"{}", host))
        return connection.receive(method)


@pytest.mark.needs("node")
class ShippedFiles(SystemCase):
    @classmethod
    def setUpClass(cls):
        cls.application = NodeServer("lenient_routers.mjs")
        cls.addClassCleanup(cls.application.stop)

    def start(self, name):
        config = yaml.safe_load((ROOT / "config" / name).read_text())
        config["server"].update(listeners=[], threads=1)
        self.use_new_store()
        config["store"] = self.store_config()
        for upstream in config["upstreams"].values():
            upstream["servers"] = [f"http://127.0.0.1:{self.application.port}"]
        return self.proxy(config)

    def assert_executed_once(self, proxy, path, variant, method="POST", host=HOST):
        for framework in ("express", "fastify"):
            with self.subTest(framework=framework, variant=variant, method=method, host=host):
                key, fields = str(uuid.uuid4()), [("Authorization", "Bearer a"), ("X-Framework", framework)]
                first = send(proxy, path, key, method, HOST, fields)
                retry = send(proxy, variant, key, method, host, fields)
                with Connection(self.application.port) as connection:
                    self.assertEqual((first.status, connection.request("GET", "/executions").json()), (201, 1))
                self.assertTrue(retry.replayed or retry.status in (400, 422), retry)

    def test_variants_execute_once(self):
        for proxy in map(self.start, ("edge.yaml", "sidecar.yaml")):
            for variant in PAYMENT_VARIANTS:
                self.assert_executed_once(proxy, "/v1/payments", variant)
            for variant in ("7/refunds/", "7/Refunds", "7/refunds.json", "a%2Fb/Refunds", "../refunds", ";a/Refunds",
                            "%20/Refunds"):
                self.assert_executed_once(proxy, "/v1/orders/7/refunds", "/v1/orders/" + variant)
            for path, host in itertools.product(("/v1/payments", "/v1/orders/7/refunds"), (
                    "gateway.internal", "API.example.com.:8080", "hooks.example.com", "127.0.0.1")):
                self.assert_executed_once(proxy, path, path, host=host)
            for method in ("PUT", "PATCH", "DELETE"):
                self.assert_executed_once(proxy, "/v1/orders/7", "/v1/orders/7", method)


class RoutesCase(SystemCase):
    def start(self, *routes):
        """Starts a proxy with `routes`, followed by the pass-through route `rest`."""
        self.use_new_store()
        self.app = self.upstream()
        self.settings = self.config(self.app)
        self.settings["routes"][:1] = [{"name": f"r{i}", "upstream": "app", **route} for i, route in enumerate(routes)]
        return self.proxy(self.settings)


def protected(scope=("route",), key=None, **match):
    return {"match": match, "idempotency": {"scope": scope, "key": {"syntax": "any", **(key or {})}}}


class Variants(RoutesCase):
    def assert_rejected(self, response, reason):
        self.assert_problem(response, "bad-request")
        self.assertIn(reason, response.json()["detail"])

    def test_exact_matching_is_optional_for_host_and_path(self):
        for exact, statuses in ((False, [400, 400]), ("host", [201, 400]), ("path", [400, 201]), (True, [201, 201])):
            proxy = self.start(protected(host=HOST, path="/pay", exact=exact))
            self.assertEqual([send(proxy, "/pay", host="other").status, send(proxy, "/Pay/").status], statuses, exact)

    def test_unrelated_requests_are_forwarded(self):
        proxy = self.start({"match": {"path": "/pay/search"}}, protected(host=HOST, path="/pay/**"),
                           protected(host="b.example", path="/pay/**"), protected(path="/pay.check"))
        for response in (send(proxy, "/pay/search"), send(proxy, "/pay/search", host="other"), send(proxy, "/pay"),
                         send(proxy, "/pay", host="b.example"), send(proxy, "/pay.check"), send(proxy, "/payroll"),
                         send(proxy, "/PAY", method="GET"), send(proxy, "//pay.example/x")):
            self.assertEqual((response.status, response.replayed), (201, False))

    def authorization(self, status=200):
        return {"url": f"http://127.0.0.1:{self.upstream(response_bytes(status)).port}/"}

    def test_other_host_cannot_skip_authorization_or_a_required_key(self):
        for route in ({"match": {"host": HOST, "path": "/pay"}, "authorize": self.authorization(403)},
                      {"match": {"host": HOST}, "authorize": self.authorization(403)},
                      protected(host=HOST, path="/pay")):
            proxy = self.start(route)
            self.assert_rejected(send(proxy, "/pay", key=None, host="other"), "another host")
            self.assertEqual(self.app.hits(), 0)
            if "authorize" in route:
                result = run_command("check", "-c", proxy.config_path)
                self.assertIn("skips authorize", result.stdout + result.stderr)

    def test_forwarded_host_counts_if_the_upstream_receives_it(self):
        proxy = self.start(protected(host=HOST, path="/pay", exact="host"))
        fields = [("X-Forwarded-Host", f"{HOST}:443")]
        self.assert_rejected(send(proxy, "/pay", host="other", fields=fields), "another host")
        port = free_port()
        self.settings["server"]["listeners"] = [{"bind": f"127.0.0.1:{port}", "proxy_protocol": True}]
        proxy.stop()
        self.proxy(self.settings)
        with Connection(port) as remote:
            remote.send(b"PROXY TCP4 192.0.2.1 127.0.0.1 1 2\r\n" + request_bytes("POST", "/pay", fields, b"", "other"))
            self.assertEqual(remote.receive().status, 201)
        self.assertEqual(self.app.requests[0].get("X-Forwarded-Host"), "other")

    def test_form_field_cannot_select_a_protected_handler(self):
        proxy = self.start({"match": {"path": "/order", "methods": ["DELETE"]}, "authorize": self.authorization(403)})
        form, padding = [("Content-Type", "application/x-www-form-urlencoded")], b"a=%s&" % (b"x" * (2 << 20))
        for body in (b"_method=delete", b"_method=PUT&_method=DELETE", padding + b"%5Fmethod=DELETE"):
            self.assertEqual(proxy.request("POST", "/order", form, body).summary(), (400, "bad-request"), body[:40])
        self.assertEqual(self.app.hits(), 0)
        for body in (b"a=1", b"_method=PUT", padding):
            self.assertEqual(proxy.request("POST", "/order", form, body).status, 201)
            self.assertTrue(self.app.requests[-1].body == body)
        form += [("Content-Encoding", "gzip"), ("Connection", "Content-Encoding, Content-Type")]
        # A form that expands to more than 1 MiB is not decoded, so it could hide an override.
        for body, status in ((b"_method=DELETE", 400), (padding + b"_method=DELETE", 400), (padding, 400),
                             (b"a=1", 201)):
            self.assertEqual(proxy.request("POST", "/order", form, gzip.compress(body)).status, status, body[-20:])
        for name, value in form[:2]:
            self.assertEqual(self.app.requests[-1].get(name), value)

    def test_prefix_route_does_not_take_variants_of_a_placeholder_with_a_trailing_slash(self):
        proxy = self.start(protected(path="/orders/{id}/"), {"match": {"path": "/orders/**"}},
                           protected(path="/{kind}/"))
        for path, pattern in (("/orders/7", "/orders/{id}/"), ("/payments", "/{kind}/")):
            self.assert_replay_of(send(proxy, path), send(proxy, path))
            self.assert_rejected(send(proxy, path + "/;a"), pattern)

    def test_prefix_may_end_in_a_format_suffix(self):
        proxy = self.start(protected(path="/api.json/**"), protected(path="/**", host=HOST))
        self.assertEqual(send(proxy, "/api.json/pay").status, 201)
        self.assert_rejected(send(proxy, "/API.json/pay"), "/api.json/**")

    def test_signed_message_cannot_run_again_on_another_route(self):
        secret = pathlib.Path(self.directory, "secret")
        secret.write_text("s" * 32)
        signed = {"signature": {"scheme": "hmac", "secret_file": str(secret)},
                  "idempotency": {"preset": "webhook", "scope": ["path"], "key": {"from": "signed_content"}}}
        proxy = self.start({"match": {"path": "/in/push"}, **signed}, {"match": {"path": "/in/**"}, **signed})
        fields = [("X-Signature", hmac.digest(secret.read_bytes(), b"{}", "sha256").hex())]
        self.assertEqual(send(proxy, "/in/push", None, fields=[("webhook-id", "m1"), *fields]).status, 201)
        with self.subTest("variant without an ID"):
            self.assert_rejected(send(proxy, "/in/Push", None, fields=fields), "/in/push")
        with self.subTest("renamed route"):
            self.settings["routes"][0]["name"] = "new"
            proxy.reload(self.settings)
            self.assertTrue(send(proxy, "/in/push", None, fields=fields).replayed)

    def test_other_host_is_rejected_in_any_route_order(self):
        proxy = self.start({"match": {"host": "internal"}}, protected(host=HOST, path="/pay"), protected(path="/pay"))
        for host in ("internal", "other"):
            self.assert_rejected(send(proxy, "/pay", host=host), "another host")

    def test_keys_outside_headers_are_protected(self):
        proxy = self.start(protected(path="/query", key={"from": "query:id", "required": False}),
                           protected(path="/body", key={"from": "json:/id", "required": False}))
        self.assert_rejected(send(proxy, "/Query?id=1", key=None), "/query")
        self.assert_rejected(send(proxy, "/Body", key=None), "/body")
        self.assertEqual(send(proxy, "/Query", key=None).status, 201)
        self.assertIn("variant of /body", run_command("explain", "-c", proxy.config_path, "POST", "/Body").stdout)

    def test_method_override_cannot_select_a_protected_handler(self):
        proxy = self.start(protected(path="/order", methods=["DELETE"]), protected(path="/pay"))
        for name in ("X-HTTP-Method-Override", "X-HTTP-Method", "x_method_override"):
            self.assert_rejected(send(proxy, "/order", fields=[(name, "delete")]), "DELETE")
        self.assert_rejected(send(proxy, "/pay?_method=POST", method="GET"), "POST")
        self.assertEqual(send(proxy, "/pay?_method=PATCH").status, 201)

    def test_variant_never_skips_authorization(self):
        authorize = {"url": f"http://127.0.0.1:{self.upstream(response_bytes(403)).port}/"}
        proxy = self.start({"match": {"path": "/public/**"}}, protected(path="/admin/open"),
                           {"match": {"path": "/admin/**"}, "authorize": authorize})
        for method, target in itertools.product(("GET", "POST"), (
                "/ADMIN/x", "/admin;a/x", "/admin.json", "/admin/Open", "/public/..;/admin/x", "/admin/../public")):
            self.assertIn(send(proxy, target, method=method).status, (400, 403), target)
        self.assertEqual(self.app.hits(), 0)
        self.assertEqual(send(proxy, "/public/a.css", method="GET").status, 201)

    def test_placeholders_of_other_routers_are_errors(self):
        original = pathlib.Path(self.start(protected(path="/v1/SEGMENT/refunds")).config_path)

        def check(segment):
            changed = original.with_name("changed.yaml")
            changed.write_text(original.read_text().replace("SEGMENT", segment))
            return run_command("check", "-c", changed)

        for segment in (":id", ":id?", "<id>", "<int:id>", "[id]", "[...id]", "$id", "{id:int}", "{*id}", "([0-9]+)"):
            result = check(segment)
            self.assertEqual(result.returncode, 1, segment)
            self.assertIn("use {id}", result.stderr)
        for segment in ("x:cancel", "$batch", "{order-id}", "@me"):
            self.assertEqual(check(segment).returncode, 0, segment)

    def test_encoded_literal_matches_a_leading_dollar_sign(self):
        proxy = self.start(protected(path="/%24export"))
        self.assert_replay_of(send(proxy, "/$export"), send(proxy, "/$export"))

    def test_unprotected_keys_are_counted_and_logged(self):
        proxy = self.start(protected(path="/pay"))
        send(proxy, "/pay")
        send(proxy, "/pay", method="PUT")
        send(proxy, "/other", method="GET")
        send(proxy, "/other", key=None)
        started = time.monotonic()
        for _ in range(20):
            send(proxy, "/other")
        warning = "unprotected request on route rest"
        warnings = proxy.assert_logged(warning).count(warning)
        self.assertTrue(1 <= warnings <= 1 + time.monotonic() - started, warnings)
        self.assert_metric(proxy, 1, "oncegate_unprotected_requests_total", route="r0")
        self.assert_metric(proxy, 20, "oncegate_unprotected_requests_total", route="rest")
        send(proxy, "/other", key=None, fields=[("X-Idempotency-Key", "k")])
        self.assert_metric(proxy, 21, "oncegate_unprotected_requests_total", route="rest")


@on_both_stores
class Scopes(RoutesCase):
    def test_variants_share_a_scope_in_either_order(self):
        proxy = self.start(protected(["path", "method"], path="/in/{sender}/**"))
        variants = ("/in/A@b/x", "/in/A@b/X/", "/in/A%40b/x", "/in/A@b;v=1/x", "/in/A@b/x.json")
        for number, (first, second) in enumerate(itertools.permutations(variants, 2)):
            self.assertEqual(send(proxy, first, f"k{number}").status, 201)
            send(proxy, second, f"k{number}")
            send(proxy, first, f"k{number}", "PATCH", fields=[("X-HTTP-Method-Override", "POST")])
            self.assertEqual(self.app.hits(), number + 1, (first, second))
        other_sender = send(proxy, "/in/a@b/x", "k0")
        self.assertEqual((other_sender.status, other_sender.replayed), (201, False))

    def test_record_under_the_exact_spelling_still_replays(self):
        """`exact: true` derives the record ID from the path as the client spelled it."""
        proxy = self.start(protected(["path"], path="/in/**", exact=True))
        first = send(proxy, "/in/Acme/")
        proxy.stop()
        self.settings["routes"][0]["match"]["exact"] = False
        self.assert_replay_of(first, send(self.proxy(self.settings), "/in/Acme/"))
