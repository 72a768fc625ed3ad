"""Tests that a client without credentials learns nothing about the configuration from Oncegate's own responses."""

import contextlib
import pathlib
import re
import sqlite3

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.ports import free_port
from tests.harness.proxy import run_command
from tests.harness.tokens import RsaSigner, bearer
from tests.harness.upstream import CLOSE, Gate

PAGE = "/.well-known/idempotency"
# Each confidential value in the configuration is a word that starts with this text.
MARKER = r"zq[a-z]+"
ADDRESS = "127.0.0.77"


class Disclosure(SystemCase):
    def setUp(self):
        super().setUp()
        self.app, self.auth = self.upstream(host=ADDRESS), self.upstream(host=ADDRESS)
        self.signer = RsaSigner(self.directory, name="zqkeyfile")
        self.store = f"{self.directory}/zqstorefile.db"
        secret_file = pathlib.Path(self.directory, "zqsecretfile")
        secret_file.write_text("zqsecret" * 4)
        secret_file.chmod(0o600)

        def route(name, match, policy=(), **settings):
            return {"name": "zqroute" + name, "match": {"methods": ["POST"], **match}, "upstream": "zqupstream",
                    "idempotency": {"scope": ["route"], **dict(policy)},
                    "headers": {"request": {"set": {"X-Api-Key": "zqapikey"}}}, **settings}

        self.gate = self.proxy({
            "server": {"threads": 1, "timeouts": {"drain": "2s"}},
            "store": {"url": f"sqlite:{self.store}", "timeout": "3s"},
            "upstreams": {"zqupstream": {"servers": [f"http://{ADDRESS}:{self.app.port}"]},
                          "zqstopped": {"servers": [f"http://{ADDRESS}:{free_port()}"]}},
            "routes": [
                route("pay", {"path": "/zqpay"}, {"key": {"pattern": "key-[0-9]+"},
                                                  "documentation": "https://docs.example/errors"}),
                route("hook", {"path": "/hooks/zqtoken"}, rewrite={"prefix": "/hooks/zqtoken", "to": "/telegram"}),
                route("inner", {"path": "/zqinner/pay"}),
                route("parameter", {"path": "/bots/bot;zqparameter"}),
                route("host", {"path": "/transfers", "host": "zqhost.internal"}, host="zqsenthost.internal"),
                route("header", {"path": "/origin", "headers": {"X-Origin-Verify": "zqorigin"}}),
                route("method", {"path": "/zqdelete", "methods": ["DELETE"]}),
                route("scope", {"path": "/zqscope"}, {"scope": ["route", "header:X-Tenant"]}),
                route("caller", {"path": "/zqcaller"}, {"scope": ["route", "caller?"]}),
                route("auth", {"path": "/zqauth", "methods": ["GET", "POST"]},
                      authorize={"url": f"http://{ADDRESS}:{self.auth.port}/zqcheck"}),
                route("jwt", {"path": "/zqjwt"}, {"scope": ["route", "jwt:tenant"]},
                      jwt={"keys": [self.signer.public_key], "issuer": "https://zqissuer.example",
                           "audience": "zqaudience"}),
                route("jwks", {"path": "/zqjwks"}, {"scope": ["route", "jwt:sub"]},
                      jwt={"keys": [f"http://127.0.0.1:{free_port()}/zqkeys"], "issuer": "https://zqissuer.example",
                           "audience": "zqaudience"}),
                route("signed", {"path": "/zqsigned"}, {"preset": "webhook", "key": {"from": "json:/id"}},
                      signature={"scheme": "stripe", "secret_file": str(secret_file)}),
                route("stopped", {"path": "/zqdown"}, upstream="zqstopped"),
                route("slow", {"path": "/zqslow"}, timeouts={"response": "200ms"}),
                {"name": "zqroutealias", "match": {"path": "/old/**"}, "upstream": "zqupstream",
                 "rewrite": {"prefix": "/old", "to": "/zqinner"}},
                {"name": "zqrouterest", "match": {"methods": ["GET", "HEAD", "POST"], "path": "/**"},
                 "upstream": "zqupstream"}]})

    def send(self, method, target, fields=(), body=None):
        """Returns the response, after checking that each marker in it also occurs in the request."""
        request = request_bytes(method, target, fields, body)
        with self.gate.connect() as connection:
            connection.send(request)
            response = connection.receive(method)
        text = (response.raw + response.body).decode("latin-1").lower()
        revealed = [word for word in re.findall(MARKER, text) if word.encode() not in request.lower()]
        self.assertEqual(revealed, [], text)
        for value in (ADDRESS, self.directory.lower()):
            self.assertNotIn(value, text)
        return response

    def assert_error(self, problem, target, fields=(), *, key="key-1", body=b"{}", method="POST", status=None):
        """Sends a request that must receive the error `problem`, and returns the error's detail."""
        response = self.send(method, target, keyed(key, fields) if key else fields, body)
        self.assert_problem(response, problem, status)
        return response.json()["detail"]

    def test_policy_page(self):
        for accept in ("text/html", "application/json", "*/*"):
            response = self.send("GET", PAGE, [("Accept", accept)])
            self.assertEqual((response.status, response.get("Content-Type")), (200, "text/html; charset=utf-8"))

    def test_trace_is_neither_echoed_nor_forwarded(self):
        for method in ("TRACE", "trace"):
            for fields in ([], [("Max-Forwards", "0")], [("Max-Forwards", "5")]):
                response = self.send(method, "/old/a", [("X-Added-By-The-Load-Balancer", "s3cret"), *fields])
                self.assert_problem(response, "bad-request", 501)
                self.assertNotIn(b"s3cret", response.raw + response.body)
        self.assertEqual(self.app.hits(), 0)
        self.assertIn("rejected (501", run_command("explain", "-c", self.gate.config_path, "TRACE", "/old/a").stdout)

    def test_errors_about_variants(self):
        for target, route in (("/telegram", "hook"), ("/TELEGRAM/", "hook"), ("/old/pay", "inner"),
                              ("/bots/bot", "parameter"), ("/bots/bot;guess", "parameter"), ("/transfers", "host")):
            with self.subTest(target):
                self.assert_error("bad-request", target)
                explained = run_command("explain", "-c", self.gate.config_path, "POST", target).stdout
                self.assertIn(f"would bypass the route 'zqroute{route}'", explained)
        self.gate.assert_logged("would bypass the route 'zqroutehook'")
        self.assertIn("variant of /zqpay.", self.assert_error("bad-request", "/ZQPAY.json"))
        self.assertIn("X-Origin-Verify", self.assert_error("bad-request", "/origin", [("X-Origin-Verify", "ZQORIGIN")]))
        self.assertIn("as DELETE", self.assert_error("bad-request", "/zqdelete", [("X-HTTP-Method-Override", "DELETE")]))
        form = [("Content-Type", "application/x-www-form-urlencoded")]
        self.assertIn("as DELETE", self.assert_error("bad-request", "/zqdelete", form, body=b"_method=DELETE"))
        self.assert_error("bad-request", "/zqdelete", [*form, ("Content-Encoding", "br")])
        self.assertEqual(self.send("HEAD", "/zqauth").status, 400)
        self.assertIn("'..'", self.assert_error("bad-request", "/old/a/../b"))
        self.assertIn("ambiguous", self.assert_error("bad-request", "/zqinner%2Fpay"))
        self.assert_error("no-route", "/other", method="PUT")
        self.assertEqual(self.app.hits(), 0)

    def test_errors_about_keys(self):
        self.assertIn("Idempotency-Key", self.assert_error("key-missing", "/zqpay", key=None))
        self.assertIn("key-[0-9]+", self.assert_error("key-invalid", "/zqpay", key="other"))
        self.assertEqual(self.send("POST", "/zqpay").json()["type"], "https://docs.example/errors#key-missing")
        self.assertIn("X-Tenant", self.assert_error("principal-missing", "/zqscope"))
        self.assertEqual(self.send("POST", "/zqcaller", keyed("key-1", [("X-Tenant", "a")]), b"{}").status, 201)
        self.assert_error("key-reused", "/zqcaller", [("X-Tenant", "a")], body=b"[]")
        self.assert_error("credentials-mismatch", "/zqcaller", [("X-Tenant", "b")])
        self.app.respond_once(Gate())
        with self.gate.connect() as first:
            first.send(request_bytes("POST", "/zqpay", keyed("key-1"), b"{}"))
            self.app.wait_for(2)
            self.assert_error("in-flight", "/zqpay")

    def test_errors_about_authorization(self):
        claims = {"iss": "https://zqissuer.example", "aud": "zqaudience", "tenant": "a"}
        for token in ("malformed", self.signer.token(**claims | {"iss": "other"}),
                      self.signer.token(**claims | {"aud": "other"}), RsaSigner(self.directory).token(**claims)):
            self.assert_error("unauthorized", "/zqjwt", bearer(token))
        self.assertIn("tenant", self.assert_error("principal-missing", "/zqjwt",
                                                  bearer(self.signer.token(**claims | {"tenant": None}))))
        self.assert_error("upstream-unreachable", "/zqjwks", bearer(self.signer.token(**claims)), status=503)
        self.assertIn("Stripe-Signature", self.assert_error("unauthorized", "/zqsigned"))
        self.auth.respond_with(response_bytes(401))
        self.assertEqual(self.send("GET", "/zqauth").status, 401)
        self.auth.stop()
        self.assert_error("upstream-unreachable", "/zqauth")
        self.assertEqual(self.app.hits(), 0)

    def test_errors_about_the_upstream(self):
        self.assert_error("upstream-unreachable", "/zqdown")
        self.app.respond_with(CLOSE)
        self.assert_error("upstream-failed", "/zqpay")
        self.assert_error("outcome-unknown", "/zqpay")
        self.assert_error("upstream-failed", "/old/a", key=None)
        self.app.respond_with(Gate())
        self.assert_error("upstream-timeout", "/zqslow")

    def test_error_about_the_store(self):
        with contextlib.closing(sqlite3.connect(self.store, timeout=60)) as other:
            other.execute("BEGIN IMMEDIATE")
            self.assert_error("store-unavailable", "/zqpay")

    def test_admin_api_refuses_paths_to_a_host_name(self):
        """A web page can reach the admin listener through DNS rebinding, but only under the page's host name."""
        for path in ("/v1/policies", "/metrics", "/readyz", "/v1/overview", "/v1/report", "/v1/requests", "/v1/reload"):
            response = self.gate.admin_request("GET", path, host="rebind.example")
            self.assertEqual(response.status, 200 if path in ("/metrics", "/readyz") else 403, path)
            self.assertNotIn(b"zqtoken", response.body)
        self.assertIn(b"/hooks/zqtoken", self.gate.admin_request("GET", "/v1/policies").body)
