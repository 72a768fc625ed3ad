"""Tests retries that follow a 307 or 308 redirect, or that spell the path differently.

With --full, the file also tests Flask, all shipped configurations and more spellings.
"""

import concurrent.futures
import contextlib
import itertools
import json
import sqlite3
import subprocess
import uuid

import pytest
import yaml

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.paths import ROOT
from tests.harness.programs import Gunicorn, Nginx
from tests.harness.proxy_command import ProxyCommand
from tests.harness.upstream import CLOSE, Gate
from tests.harness.variants import with_long_variant
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

SHIPPED = ("config/edge.yaml", "config/quickstart.yaml", "config/sidecar.yaml", "deploy/compose/oncegate.yaml",
           "deploy/kubernetes/edge/oncegate.yaml", "deploy/kubernetes/sidecar/oncegate.yaml")
CREATED = response_bytes(201, b"created")
FRONT_PROXY = """server { listen 127.0.0.1:{port}; location / { proxy_pass http://127.0.0.1:%d;
    proxy_set_header Host app.internal; proxy_set_header X-Forwarded-Host $host; } }"""


def redirect(location, status=307):
    return response_bytes(status, b"moved", [("Location", location)])


def curl(proxy, target, key):
    """Sends a POST request with `curl -L`, and returns the last status, its replay marker and the body."""
    output = subprocess.run(
        ["curl", "-sL", "--path-as-is", "--connect-to", f"::127.0.0.1:{proxy.port}", "-d", "a=1",
         "-H", f"Idempotency-Key: {key}", "-H", "Authorization: Bearer a",
         "-w", "\n%{http_code}\n%header{idempotent-replayed}", f"http://api.example.com{target}"],
        capture_output=True, text=True, timeout=DEFAULT_TIMEOUT, check=True).stdout
    body, status, replayed = output.rsplit("\n", 2)
    return int(status), replayed == "true", body


class RedirectCase(SystemCase):
    def application(self):
        """Starts an upstream that follows `self.redirects`, and lists the other targets in `self.executed`."""
        self.redirects, self.executed = {}, []

        def respond(request):
            if request.target in self.redirects:
                return self.redirects[request.target]
            self.executed.append(request.target)
            return CREATED

        return self.upstream(respond)

    def assert_once_then_replayed(self, proxy, *targets, status=307):
        with self.subTest(targets=targets, status=status):
            self.redirects = {old: redirect(new, status) for old, new in itertools.pairwise(targets)}
            self.executed, key = [], uuid.uuid4()
            self.assertEqual(curl(proxy, targets[0], key), (201, False, "created"))
            self.redirects = {}  # The upstream would now execute a retry at any target.
            for target in targets:
                self.assertEqual(curl(proxy, target, key), (201, True, "created"))
            self.assertEqual(self.executed, [targets[-1]])


class ShippedConfigurations(RedirectCase):
    def start(self, name, application):
        self.use_new_store()
        if name == "proxy":
            arguments = ("--to", f"http://127.0.0.1:{application.port}", "--store", self.store_url())
            self._proxies.append(ProxyCommand(self.directory, arguments, {}))
            return self._proxies[-1].start()
        shipped = yaml.safe_load((ROOT / name).read_text())
        servers = {"servers": [f"http://127.0.0.1:{application.port}"]}
        return self.proxy({"server": {"threads": 1}, "store": self.store_config(), "routes": shipped["routes"],
                           "policies": shipped.get("policies", {}),
                           "upstreams": dict.fromkeys(shipped["upstreams"], servers)})

    @with_long_variant()
    def test_added_or_removed_slash(self):
        application = self.application()
        for name in ("proxy", *(SHIPPED if self.is_long else ["config/edge.yaml"])):
            with self.subTest(name):
                proxy = self.start(name, application)
                self.assert_once_then_replayed(proxy, "/v1/payments", "/v1/payments/")
                self.assert_once_then_replayed(proxy, "/v1/payments/", "/v1/payments", status=308)
                if "edge" in name:
                    self.assert_once_then_replayed(proxy, "/v1/orders/7/refunds", "/v1/orders/7/refunds/")
                    self.assert_once_then_replayed(proxy, "/v1/orders/7/pay", "/v1/payments", "/v1/payments/")

    @pytest.mark.full
    @pytest.mark.needs(modules=["flask"])
    def test_flask(self):
        application = Gunicorn("redirects:app")
        self.addCleanup(application.stop)
        proxy = self.start("config/edge.yaml", application)
        for number, target in enumerate(("/v1/payments", "/v1//payments"), 1):
            key = uuid.uuid4()
            for is_replay in (False, True):
                status, replayed, body = curl(proxy, target, key)
                self.assertEqual((status, replayed, json.loads(body)), (201, is_replay, {"execution": number}))

    @with_long_variant()
    def test_other_spelling_gets_the_replay_or_400(self):
        application = self.application()
        spellings = ["/v1//payments", "/v1/./payments", "/v1/%70ayments"]
        if self.is_long:
            spellings += ["/v1/x/../payments", "/v1/%2e/payments", "/v1/payments/"]
        for name in ("proxy", "config/edge.yaml"):
            proxy = self.start(name, application)
            for spelling, order in itertools.product(spellings, (1, -1) if self.is_long else [1]):
                with self.subTest(name=name, spelling=spelling, order=order):
                    self.executed, key = [], str(uuid.uuid4())
                    first, second = ("/v1/payments", spelling)[::order]
                    self.assertEqual(curl(proxy, first, key)[:2], (201, False))
                    status, replayed, body = curl(proxy, second, key)
                    # RFC 3986, section 6.2.2.2 makes only the encoded letter equivalent for every server.
                    self.assertEqual((status, replayed), (201, True) if "%70" in spelling else (400, False))
                    self.assertNotIn("new key", body)
                    self.assertEqual(self.executed, [first])


class Redirects(RedirectCase):
    def test_redirect_to_another_target(self):
        application = self.application()
        for scope in (["route"], ["route", "path"]):
            self.use_new_store()
            proxy = self.proxy(self.config(application, {"scope": scope}))
            self.assert_once_then_replayed(proxy, "/pay/v1", "/pay/v2")
            self.assert_once_then_replayed(proxy, "/pay?a=1", "/pay?a=1&region=eu", status=308)
            self.assert_once_then_replayed(proxy, "/pay/a", "/pay/b?c", "/pay/d", "/pay/d/")
            self.assert_once_then_replayed(proxy, "/pay/a", "/pay/a/", "/pay/b")

    def test_form_of_the_location_does_not_matter(self):
        upstream, proxy = self.setup_pair()
        elsewhere = ("//h/pay/r", "http://u@h/pay/r", "app://done", "/pay/r?a[]=1", "/pay/r 1", "r", "?q=2",
                     "/pay/o/?q[]=1", "/pay//o?q[]=1", "//b.example/pay/o?q[]=1")
        for location in *elsewhere, "#x", "/pay/%6F?q[]=1", "https://u@API.example.com:8443/pay/o?q[]=1":
            with self.subTest(location):
                key = str(uuid.uuid4())
                upstream.respond_once(redirect(location))
                responses = [proxy.post(key, target="/pay/o?q[]=1") for _ in range(2)]
                self.assertEqual([each.status for each in responses], [307, 307 if location in elsewhere else 201])

    def test_other_spelling_of_the_old_target_does_not_execute(self):
        upstream, proxy = self.setup_pair(redirect("/pay/receipt"))
        self.assertEqual([proxy.post("k", target=target).status for target in ("/pay/o", "/pay//o")], [307, 400])
        self.assertEqual(upstream.hits(), 1)

    def test_only_the_location_continues(self):
        upstream, proxy = self.setup_pair()
        for location, followed in (("/pay/r?a=1#f", "/pay/r?a=1"), ("https://b.example/pay/r", "/pay/r"),
                                   ("r/1", "/pay/r/1"), ("?a[]=1", "/pay/o?a%5B%5D=1"), ("/pay/r 1", "/pay/r%201"),
                                   ("/pay/r?", "/pay/r"), ("r 1", "/pay/r%201"), ("r|1", "/pay/r|1"),
                                   ("é".encode(), "/pay/%C3%A9"), ("/pay/r[1]", "/pay/r%5B1%5D")):
            with self.subTest(location):
                key = str(uuid.uuid4())
                upstream.respond_once(redirect(location))
                self.assertEqual(proxy.post(key, target="http://a.example/pay/o").status, 307)
                for target in ("a.example/pay/o?retry=1", "b.example/pay/o", "a.example/pay/x", "a.example/pay/r?b"):
                    self.assert_problem(proxy.post(key, target=f"http://{target}"), "key-reused")
                self.assertEqual(proxy.post(key, target=f"http://b.example{followed}").status, 201)
                self.assertEqual(upstream.hits(key), 2)

    def test_redirect_to_another_host(self):
        upstream, proxy = self.setup_pair()
        upstream.respond_once(redirect("http://eu.example.com/pay"))
        self.assertEqual([curl(proxy, "/pay", "k")[:2] for _ in range(2)], [(201, False), (201, True)])
        self.assertEqual([request.get("Host") for request in upstream.requests], ["api.example.com", "eu.example.com"])

    @pytest.mark.needs("nginx")
    def test_public_host_behind_a_proxy_that_replaces_host_causes_no_loop(self):
        """The request for the Location equals the first request, so a recorded redirect would be replayed to it."""
        upstream, proxy = self.setup_pair()
        nginx = Nginx(self.directory, FRONT_PROXY % proxy.port)
        self.addCleanup(nginx.stop)
        for key, location in (("same", "http://api.example.com/pay"), ("slash", "http://api.example.com/pay/")):
            with self.subTest(location):
                upstream.respond_once(redirect(location, 308))
                self.assertEqual([curl(nginx, "/pay", key)[:2] for _ in range(2)], [(201, False), (201, True)])
                self.assertEqual(upstream.hits(key), 2)
        self.assertEqual({request.get("Host") for request in upstream.requests}, {"app.internal"})

    def test_redirect_after_a_failed_attempt_is_recorded_without_receipts(self):
        upstream, proxy = self.setup_pair(policy={"unknown_outcome": "retry"})
        for key, location in (("a", "/pay/o/"), ("b", "/pay/r"), ("c", "http://b.example/pay/o")):
            with self.subTest(location):
                for response in (response_bytes(504), redirect(location)):
                    upstream.respond_once(response)
                failed, moved, result = (proxy.post(key, target=target) for target in ("/pay/o", "/pay/o", location))
                self.assertEqual((failed.status, moved.status, result.status), (504, 307, 201))
                self.assert_replay_of(moved, proxy.post(key, target="/pay/o"))
                self.assert_replay_of(result, proxy.post(key, target=location))
                self.assert_problem(proxy.post(key, b"other", target=location), "key-reused")
                self.assert_problem(proxy.post(key, target="/pay/x"), "key-reused")
                self.assert_problem(proxy.post(key, target=location, fields=[("Cookie", "session=other")]),
                                    "credentials-mismatch")
                self.assertEqual(upstream.hits(key), 3)

    def test_redirect_after_a_failed_attempt_needs_an_operator_with_receipts(self):
        """The first attempt may have committed, and the Location would have another operation ID."""
        for location in ("/pay/o/", "/pay/r", "http://b.example/pay/o"):
            with self.subTest(location):
                upstream, proxy = self.setup_pair(policy={"receipts": True})
                for response in (response_bytes(500), redirect(location), redirect(location)):
                    upstream.respond_once(response)
                self.assertEqual([proxy.post("k", target="/pay/o").status for _ in range(2)], [500, 307])
                refused = proxy.post("k", target=location)
                self.assert_problem(refused, "outcome-unknown")
                self.assertEqual(upstream.hits(), 2)

                reference = refused.json()["reference"]
                self.assert_metric(proxy, 1, "oncegate_refused_retries_total", route="pay")
                proxy.assert_log_matches(f"refused retry on route.*{reference}")
                record, = proxy.admin_request("GET", "/v1/records?state=unknown").json()["records"]
                self.assertEqual((record["key_hash"], record["operation_id"]),
                                 (reference, upstream.requests[0].get("Idempotency-Operation")))
                self.assertIn("307", record["reason"])

                self.assertEqual(proxy.keys("release", reference, "--reason", "no receipt exists").returncode, 0)
                self.assertEqual([proxy.post("k", target=target).status for target in ("/pay/o", location)], [307, 201])

    def test_redirect_back_to_the_first_target_does_not_execute_it_on_another_host(self):
        upstream, proxy = self.setup_pair()
        for target, location in (("/pay/a", "/pay/b"), ("/pay/b", "/pay/a")):
            upstream.respond_once(redirect(location))
            self.assertEqual(proxy.post("k", target=target).status, 307)
        self.assert_problem(proxy.post("k", target="http://b.example/pay/a"), "key-reused")

    def test_operator_finds_the_record_of_the_location_by_key(self):
        upstream, proxy = self.setup_pair(CLOSE)
        upstream.respond_once(redirect("/pay/r"))
        self.assertEqual([proxy.post("k", target=target).status for target in ("/pay", "/pay/r")], [307, 502])
        proxy.stop()  # The search must not depend on the list of recent requests.
        proxy.restart()
        found = proxy.admin_request("GET", "/v1/records?search=k").json()["records"]
        self.assertCountEqual([record["state"] for record in found], ["completed", "unknown"])
        record = proxy.admin_request("POST", "/v1/records/lookup", {"route": "pay", "key": "k"}).json()
        self.assertEqual((record["state"], record["request"]["path"]), ("unknown", "/pay/r"))

    def test_301_that_corrects_the_slashes(self):
        """Browsers repeat a PATCH after a 301. A 301 to a POST, or to another path, may follow an execution."""
        upstream, proxy = self.setup_pair()
        for method, location, is_repeated in (("PATCH", "/pay/1/", True), ("PATCH", "https://a.example/pay/1/", True),
                                              ("PATCH", "/pay/2", False), ("POST", "/pay/1/", False)):
            with self.subTest(method=method, location=location):
                key = str(uuid.uuid4())
                upstream.respond_once(redirect(location, 301))
                responses = [proxy.request(method, target, keyed(key), b"{}") for target in ("/pay/1", "/pay/1/") * 2]
                self.assertEqual([response.status for response in responses], [301, 201 if is_repeated else 400] * 2)
                self.assertEqual(upstream.hits(key), 2 if is_repeated else 1)

    def test_only_the_location_of_a_no_store_redirect_is_stored(self):
        upstream, proxy = self.setup_pair(policy={"record": {"respect_no_store": True}})
        for location, targets in (("/pay/", ("/pay", "/pay/", "/pay")), ("/pay/done", ("/pay", "/pay"))):
            fields = [("Location", location), ("Cache-Control", "no-store"), ("X-Token", "secret")]
            upstream.respond_once(response_bytes(307, b"secret", fields))
            retry = [proxy.post(location, target=target) for target in targets][-1]
            self.assertEqual((retry.status, retry.get("Location")), (307, location))
            self.assertNotIn(b"secret", retry.raw)

    def test_excluded_location_of_a_no_store_redirect_is_not_stored(self):
        upstream, proxy = self.setup_pair(policy={"record": {"respect_no_store": True, "exclude_headers": ["Location"]}})
        upstream.respond_once(response_bytes(307, b"", [("Location", "/done?t=secret"), ("Cache-Control", "no-store")]))
        proxy.post("k")
        self.assertNotIn(b"secret", proxy.post("k").raw)
        self.assertEqual(upstream.hits(), 1)

    def test_different_request_is_rejected(self):
        proxy = self.proxy(self.config(self.application()))
        self.redirects = {"/pay": redirect("/pay/"), "/pay/old": redirect("/pay/")}
        first = proxy.post("k", b"1", "/pay")
        self.assertEqual(proxy.post("k", b"1", "/pay/").status, 201)
        self.assert_replay_of(first, proxy.post("k", b"1", "/pay"))
        for target, body in (("/pay", b"2"), ("/pay/", b"2"), ("/pay/old", b"1"), ("/pay?a", b"1")):
            self.assert_problem(proxy.post("k", body, target), "key-reused")
        moved, refused = (proxy.post("k", b"1", target, [("Authorization", "Bearer b")]) for target in ("/pay", "/pay/"))
        self.assertEqual((moved.status, moved.body), (307, b""))
        self.assert_problem(refused, "credentials-mismatch")
        self.assertEqual(self.executed, ["/pay/"])

    def test_retry_while_the_new_target_is_in_flight_or_unknown(self):
        upstream, proxy = self.setup_pair()
        gate = Gate()
        upstream.respond_once(redirect("/pay/eu"))
        upstream.respond_once(gate, CLOSE)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            first = pool.submit(curl, proxy, "/pay", "k")
            upstream.wait_for(2)
            in_flight = curl(proxy, "/pay", "k")
            gate.set()
        self.assertEqual(first.result()[0], 502)
        for (status, _, body), code in ((in_flight, "in-flight"), (curl(proxy, "/pay", "k"), "outcome-unknown")):
            self.assertEqual((status, json.loads(body)["code"]), (409, code))
        self.assertEqual(upstream.hits(), 2)

    def test_duplicate_at_the_old_target_does_not_delay_the_redirected_request(self):
        upstream, proxy = self.setup_pair()
        upstream.respond_once(redirect("/pay/"))
        self.assert_replay_of(proxy.post("k"), proxy.post("k"))
        self.assertEqual(proxy.post("k", target="/pay/").status, 201)
        self.assertEqual([request.target for request in upstream.requests], ["/pay", "/pay/"])


@on_both_stores
class RedirectAfterEffect(SystemCase):
    def test_old_target_replays_a_redirect_that_was_not_followed(self):
        upstream, proxy = self.setup_pair()
        for status, location in ((307, "/pay/receipt"), (308, "/pay?step=2"), (308, "/pay/")):
            with self.subTest(location):
                key = str(uuid.uuid4())
                upstream.respond_once(redirect(location, status))
                first = proxy.post(key)
                self.assertEqual((first.status, first.replayed), (status, False))
                self.assert_replay_of(first, proxy.post(key))
                proxy.stop()  # The next replay must come from the store.
                proxy.restart()
                self.assert_replay_of(first, proxy.post(key))
                followed = proxy.post(key, target=location)
                self.assertEqual((followed.status, followed.replayed), (201, False))
                self.assert_replay_of(first, proxy.post(key))
                self.assert_replay_of(followed, proxy.post(key, target=location))
                self.assertEqual([sent.target for sent in upstream.requests if sent.key == key], ["/pay", location])


class UnfinishedRedirect(SystemCase):
    def test_client_is_redirected_only_after_the_record_is_complete(self):
        """The request for the Location could not use the key while the redirect is not in the store."""
        gate = Gate()
        upstream, proxy = self.setup_pair(store={"timeout": "2s"})
        upstream.respond_once(gate, redirect("/pay/"))
        path = self.store_url().removeprefix("sqlite:")
        with concurrent.futures.ThreadPoolExecutor() as pool, \
                contextlib.closing(sqlite3.connect(path, timeout=DEFAULT_TIMEOUT)) as database:
            first = pool.submit(proxy.post, "k")
            upstream.wait_for(1)
            database.execute("BEGIN IMMEDIATE")
            gate.set()
            self.assert_problem(first.result(), "store-unavailable")
        wait_until(lambda: proxy.post("k").status == 307, "the redirect is recorded")
        self.assertEqual(proxy.post("k", target="/pay/").status, 201)
        self.assertEqual([request.target for request in upstream.requests], ["/pay", "/pay/"])


class OtherCallers(OnPostgres, SystemCase):
    def test_other_tenant_does_not_receive_a_redirect_after_its_header_is_added_to_the_fingerprint(self):
        upstream, key, other = self.upstream(), str(uuid.uuid4()), [("X-Tenant-Id", "other")]
        upstream.respond_once(redirect("/pay/receipt"))
        proxy = self.proxy(self.config(upstream))
        self.assertEqual(proxy.post(key).status, 307)
        include = ["method", "path", "body", "header:X-Tenant-Id?"]
        proxy.reload(self.config(upstream, {"fingerprint": {"include": include}}))
        proxy.post(key, target="/pay/other", fields=other)
        self.assert_problem(proxy.post(key, fields=other), "credentials-mismatch")
        self.assertEqual(proxy.post(key).status, 307)

    def test_follower_of_a_released_request_does_not_receive_the_redirect_of_the_next_caller(self):
        """The suspended instance still believes that the first caller's request is in flight."""
        gate, key = Gate(), str(uuid.uuid4())
        responses = {"/pay/slow": response_bytes(429), "/pay": redirect("/pay/r"), "/pay/r": redirect("/pay/receipt")}
        upstream = self.upstream(lambda request: responses[request.target])
        upstream.respond_once(gate, responses["/pay/slow"])
        config = self.config(upstream, {"in_flight": {"action": "wait", "wait": "20s"}}, server={"threads": 1})
        running, suspended = self.proxy(config), self.proxy(config)
        first, second = ([("Authorization", f"Bearer {name}")] for name in ("first", "second"))
        with concurrent.futures.ThreadPoolExecutor() as pool, suspended.connect() as follower:
            original = pool.submit(running.post, key, target="/pay/slow", fields=first)
            upstream.wait_for(1)
            pool.submit(suspended.post, key, target="/pay/slow", fields=first)
            wait_until(lambda: suspended.metric("oncegate_store_duration_seconds_count", operation="lookup") > 1,
                       "the duplicate polls the store")
            with suspended.suspended():
                gate.set()
                self.assertEqual(original.result().status, 429)
                for target in ("/pay", "/pay/r"):
                    self.assertEqual(running.post(key, target=target, fields=second).status, 307)
                follower.send(request_bytes("POST", "/pay", keyed(key, first), b'{"amount":100}'))
            self.assert_problem(follower.receive(), "credentials-mismatch")


class TrailingSlash(SystemCase):
    def test_slash_selects_the_route_unless_that_skips_a_protection(self):
        upstream, denial = self.upstream(), self.upstream(response_bytes(403))
        config = self.config(upstream)
        pay = {**config["routes"][0], "match": {"methods": ["POST"], "path": "/pay"}}
        guarded = {**config["routes"][1], "authorize": {"url": f"http://127.0.0.1:{denial.port}/"}}
        exact = {**pay, "match": {**pay["match"], "exact": "path"}}
        for routes, status in (([pay], 201), ([pay, guarded], 400), ([exact], 404)):
            self.use_new_store()
            proxy = self.proxy({**config, "store": self.store_config(), "routes": routes})
            self.assertEqual(proxy.post("k", target="/pay/").status, status)
        self.assertEqual(upstream.hits(), 1)
