"""Tests `replay.mode: refresh`, in which a retry receives the current state of the created resource."""

from tests.harness.cases import SystemCase
from tests.harness.client import REPLAY_HEADER
from tests.harness.http import response_bytes
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

BODY = b'{"amount":100}'
REFRESH = {"replay": {"mode": "refresh"}}
ANY_CREDENTIALS = {"credentials": {"ignore": ["header:Authorization", "cookie:*"]}}
JSON = ("Content-Type", "application/json")


def created(location="/pay/7", status=201, body=b'{"id":7,"state":"new"}'):
    return response_bytes(status, body, [JSON, ("Location", location), ("X-Created", "yes")])


def current(body=b'{"id":7,"state":"settled"}', status=200):
    return response_bytes(status, body, [JSON, ("ETag", '"v2"'), ("Cache-Control", "max-age=5")])


class RefreshCase(SystemCase):
    def create_resource(self, response=None, policy=None, **sections):
        """Starts an upstream and a proxy, records one POST, and returns (upstream, proxy, response)."""
        upstream, proxy = self.setup_pair(response or created(), policy={**REFRESH, **(policy or {})}, **sections)
        first = proxy.post('"k"', BODY)
        self.assertEqual([name for name, _ in first.pairs() if name.lower().startswith(b"idempoten")], [])
        return upstream, proxy, first

    def get_requests(self, upstream):
        return [request for request in upstream.requests if request.method == "GET"]

    def assert_marked(self, response, refreshed):
        markers = [line for line in response.lines if line.partition(b":")[0].lower() == REPLAY_HEADER]
        self.assertEqual(markers, [b"Idempotent-Replayed: true"])
        self.assertEqual(response.all("Idempotency-Refreshed"), ["true" if refreshed else "false"])

    def assert_stored(self, first, response):
        """Asserts that `response` is the recorded response, with `Idempotency-Refreshed: false`."""
        self.assert_marked(response, refreshed=False)
        self.assertEqual((response.status, response.body), (first.status, first.body))
        recorded = [line for line in response.end_to_end() if not line.startswith(b"Idempotency-Refreshed:")]
        self.assertEqual(recorded, first.end_to_end())


class SuccessfulRefresh(RefreshCase):
    def test_each_retry_returns_current_state(self):
        """The status and Location come from the record. The body and other headers come from a new GET."""
        upstream, proxy, _ = self.create_resource()
        for state in (b'{"id":7,"state":"settled"}', b'{"id":7,"state":"refunded","by":"someone"}'):
            upstream.respond_with(current(state))
            response = proxy.post('"k"', BODY)
            self.assert_marked(response, refreshed=True)
            self.assertEqual((response.status, response.get("Location"), response.body), (201, "/pay/7", state))
            self.assertEqual((response.get("ETag"), response.get("Cache-Control"), response.all("X-Created")),
                             ('"v2"', "max-age=5", []))
        self.assertEqual([request.target for request in self.get_requests(upstream)], ["/pay/7"] * 2)
        self.assertEqual(upstream.hits(), 3)
        wait_until(lambda: proxy.metric("oncegate_requests_total", route="pay", outcome="refreshed") == 2,
                   "two refreshes are counted")
        outcomes = [entry["outcome"] for entry in proxy.access_log(3)]
        self.assertEqual(sorted(outcomes), ["forwarded", "refreshed", "refreshed"])

    def test_refresh_does_not_overwrite_recorded_response(self):
        """After a successful refresh, a later failed refresh still returns the originally recorded response."""
        upstream, proxy, first = self.create_resource()
        upstream.respond_once(current())
        self.assert_marked(proxy.post('"k"', BODY), refreshed=True)
        upstream.respond_with(CLOSE)
        self.assert_stored(first, proxy.post('"k"', BODY))


class Fallback(RefreshCase):
    def test_failed_get_falls_back_to_recorded_response(self):
        """A retry gets the recorded response if the refresh request fails or returns an unusable status."""
        upstream, proxy, first = self.create_resource(upstreams={"app": {"timeouts": {"response": "1500ms"}}})
        failures = {"404": (current(status=404),), "403": (current(status=403),), "500": (current(status=500),),
                    "304": (current(status=304),),
                    "302": (response_bytes(302, b"", [("Location", "/pay/7")]),), "204": (response_bytes(204),),
                    "closed": (CLOSE,), "truncated": (current()[:-3], CLOSE), "not HTTP": (b"hello\r\n\r\n", CLOSE),
                    "timeout": (Gate(),)}
        for name, steps in failures.items():
            with self.subTest(name):
                before = len(self.get_requests(upstream))
                upstream.respond_with(*steps)
                self.assert_stored(first, proxy.post('"k"', BODY))
                # The proxy may retry a GET that fails on a pooled connection.
                self.assertIn(len(self.get_requests(upstream)) - before, (1, 2))
        self.assertEqual(upstream.hits() - len(self.get_requests(upstream)), 1)

    def test_cross_origin_location_is_not_fetched(self):
        """The client's credentials must not be sent to another host."""
        for location in ("http://other.example.com/pay/7", "//other.example.com/pay/7",
                         "https://api.example.com:444/pay/7",
                         "http://api.example.com@127.0.0.1/7", "ftp://api.example.com/7", "not a reference"):
            with self.subTest(location):
                upstream, proxy, first = self.create_resource(created(location), ANY_CREDENTIALS)
                self.assert_stored(first, proxy.post('"k"', BODY, fields=[("Authorization", "Bearer a")]))
                self.assertEqual(upstream.hits(), 1)

    def test_response_without_location_is_not_refreshed(self):
        """A recorded response without a Location header is replayed without a refresh request."""
        upstream, proxy, first = self.create_resource(response_bytes(201, b"created"))
        response = proxy.post('"k"', BODY)
        self.assertEqual((response.status, response.body, response.replayed), (201, b"created", True))
        self.assertNotEqual(response.get("Idempotency-Refreshed"), "true")
        self.assertEqual(upstream.hits(), 1)

    def test_errors_and_redirects_are_not_refreshed(self):
        """A recorded error or redirect is replayed without a refresh request."""
        for status in (303, 302, 400, 422, 500):
            with self.subTest(status):
                upstream, proxy, first = self.create_resource(created(status=status))
                response = proxy.post('"k"', BODY)
                self.assertEqual((response.status, response.body, response.replayed), (status, first.body, True))
                self.assertNotEqual(response.get("Idempotency-Refreshed"), "true")
                self.assertEqual(upstream.hits(), 1)


class RefreshRequest(RefreshCase):
    def test_location_is_resolved_against_request_target(self):
        """The proxy resolves the recorded Location header against the request URL (RFC 3986, section 5) to find the
        resource to fetch. The client receives the header unchanged."""
        for location, target in (("/orders/7?full=1", "/orders/7?full=1"), ("http://api.example.com/pay/7", "/pay/7"),
                                 ("//API.example.com/pay/7#part", "/pay/7"), ("pay/7", "/pay/7"),
                                 ("./a%2Fb", "/a%2Fb")):
            with self.subTest(location):
                upstream, proxy, _ = self.create_resource(created(location))
                upstream.respond_once(current())
                response = proxy.post('"k"', BODY)
                self.assert_marked(response, refreshed=True)
                self.assertEqual(response.get("Location"), location)
                self.assertEqual([get.target for get in self.get_requests(upstream)], [target])

    def test_get_has_credentials_and_host_of_retry_and_no_body(self):
        upstream, proxy, _ = self.create_resource(policy=ANY_CREDENTIALS)
        upstream.respond_once(current())
        proxy.post('"k"', BODY, fields=[("Authorization", "Bearer second"), ("Cookie", "session=1")])
        get = self.get_requests(upstream)[0]
        self.assertEqual((get.get("Authorization"), get.get("Cookie"), get.get("Host")),
                         ("Bearer second", "session=1", "api.example.com"))
        self.assertEqual((get.body, get.all("Content-Length"), get.all("Transfer-Encoding")), (b"", [], []))

    def test_conditional_and_range_headers_are_not_forwarded(self):
        """A 304 or 206 from the GET could not be used as the response to a POST."""
        upstream, proxy, _ = self.create_resource()
        upstream.respond_once(current())
        conditions = [("If-None-Match", '"v2"'), ("If-Modified-Since", "Sun, 06 Nov 1994 08:49:37 GMT"),
                      ("Range", "bytes=0-1"), ("If-Match", '"v1"')]
        self.assert_marked(proxy.post('"k"', BODY, fields=conditions), refreshed=True)
        for name, _ in conditions:
            self.assertEqual(self.get_requests(upstream)[0].all(name), [], name)

    def test_fingerprint_mismatch_is_rejected_without_get(self):
        """Reusing a key with a different body returns `key-reused` and does not trigger a refresh request."""
        upstream, proxy, _ = self.create_resource()
        self.assert_problem(proxy.post('"k"', b"other"), "key-reused")
        self.assertEqual(upstream.hits(), 1)
