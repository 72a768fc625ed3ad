"""Tests key syntax, scopes and fingerprints from the client's point of view."""

from tests.harness.cases import SystemCase
from tests.harness.client import keyed

VALID_STRINGS = {
    '"8e03978e-40d5-43e8-bc93-6894a57f9324"': '"8e03978e-40d5-43e8-bc93-6894a57f9324"',
    '"a";p=1;q': '"a"',
    r'"a\"b"': r'"a\"b"',
    '\t "padded" \t': '"padded"',
    "\"'; DROP TABLE x; --\"": "\"'; DROP TABLE x; --\"",
}
INVALID_STRINGS = [
    "8e03978e-40d5-43e8-bc93-6894a57f9324", "ae03978e-40d5-43e8-bc93-6894a57f9324", "'abc'", '"abc', 'abc"', '"a" b',
    '"a"x', ":YWJj:", "?1", "42", "4.2", '("a")', "@1659578233", '%"abc"', r'"a\nb"', b'"caf\xe9"', b'"a\tb"',
    '"a" ;p=1', '"a";P=1', '"a";', '"a";p=', '""', "", '"a", "b"', '"' + "k" * 256 + '"',
]
VALID_BARE = [
    "8e03978e-40d5-43e8-bc93-6894a57f9324", "a+b/c==", "run-event name with spaces-1", "k" * 255, "stripe-node-retry-x"]
INVALID_BARE = ["a,b", 'a"b', "a\\b", b"caf\xe9", b"a\tb", "", "k" * 256]


class Keys(SystemCase):
    def test_strict_syntax(self):
        """`syntax: string` accepts only Structured Field Strings. Rejected requests do not reach the upstream."""
        upstream, proxy = self.setup_pair(policy={"key": {"syntax": "string"}})
        for value, equivalent in VALID_STRINGS.items():
            with self.subTest(value):
                first = proxy.post(value)
                self.assertEqual(first.status, 201)
                self.assert_replay_of(first, proxy.post(equivalent))
        self.assertEqual(upstream.hits(), len(VALID_STRINGS))
        for value in INVALID_STRINGS:
            with self.subTest(value):
                self.assert_problem(proxy.post(value), "key-invalid")
        self.assertEqual(upstream.hits(), len(VALID_STRINGS))

    def test_lenient_syntax(self):
        """With `syntax: any`, bare and quoted keys are equivalent. A value that starts with a quote is parsed
        strictly."""
        upstream, proxy = self.setup_pair()
        for value in VALID_BARE:
            with self.subTest(value):
                first = proxy.post(value)
                self.assertEqual(first.status, 201)
                self.assert_replay_of(first, proxy.post(f'"{value}"'))
        hits = upstream.hits()
        for value in [*INVALID_BARE, '"abc', '"a" b', '"a"x', '"a", "b"', '""']:
            with self.subTest(value):
                self.assert_problem(proxy.post(value), "key-invalid")
        self.assertEqual((hits, upstream.hits()), (len(VALID_BARE), len(VALID_BARE)))

    def test_repeated_field_lines(self):
        """Two Idempotency-Key headers are rejected regardless of their values."""
        upstream, proxy = self.setup_pair()
        for pair in (('"a"', '"b"'), ('"a"', '"a"'), ('"a', 'b"'), ("a", "a")):
            fields = [("Idempotency-Key", pair[0]), ("X-Between", "1"), ("idempotency-key", pair[1])]
            self.assert_problem(proxy.request("POST", "/pay", fields, b"{}"), "key-invalid")
        self.assertEqual(upstream.hits(), 0)

    def test_missing_key(self):
        """A request without a key gets 400 unless the key is optional. A key in a trailer is ignored."""
        upstream, proxy = self.setup_pair()
        self.assert_problem(proxy.request("POST", "/pay", (), b"{}"), "key-missing")
        with proxy.connect() as connection:
            connection.send(
                b"POST /pay HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\nTrailer: Idempotency-Key\r\n\r\n"
                b"2\r\n{}\r\n0\r\nIdempotency-Key: \"k\"\r\n\r\n")
            self.assert_problem(connection.receive(), "key-missing")
        self.assertEqual(upstream.hits(), 0)
        upstream, proxy = self.setup_pair(policy={"key": {"required": False}})
        for _ in range(2):
            self.assertEqual(proxy.request("POST", "/pay", (), b"{}").summary(), (201, None))
        self.assertEqual(upstream.hits(), 2)

    def test_length_and_pattern(self):
        """The route's length limit and case-sensitive pattern are enforced."""
        upstream, proxy = self.setup_pair(policy={"key": {"max_length": 8, "pattern": "[a-z]{4,}"}})
        for value in ('"abc"', '"abcdefghi"', '"abcd1"', '"ABCD"'):
            self.assert_problem(proxy.post(value), "key-invalid")
        self.assertEqual(upstream.hits(), 0)
        self.assertEqual(proxy.post('"abcd"').status, 201)

    def test_custom_key_header(self):
        """The configured header is matched case-insensitively and forwarded unchanged."""
        upstream, proxy = self.setup_pair(policy={"key": {"from": "header:PayPal-Request-Id", "syntax": "bare"}})
        first = proxy.request("POST", "/pay", [("paypal-request-ID", "k1")], b"{}")
        self.assert_replay_of(first, proxy.request("POST", "/pay", [("PAYPAL-REQUEST-ID", "k1")], b"{}"))
        self.assertIn((b"paypal-request-ID", b"k1"), upstream.requests[0].pairs())
        self.assertEqual(upstream.hits(), 1)

    def test_other_methods_and_routes_are_passed_through(self):
        """The key header is forwarded without validation, and no record is created."""
        upstream, proxy = self.setup_pair()
        for method, target in (("GET", "/pay"), ("OPTIONS", "/pay"), ("HEAD", "/pay"), ("PUT", "/pay"),
                               ("POST", "/free")):
            for _ in range(2):
                proxy.request(method, target, [("Idempotency-Key", '"a", b'), ("Idempotency-Key", "c")], None)
                self.assertEqual(upstream.requests[-1].all("Idempotency-Key"), ['"a", b', "c"])
        self.assertEqual(upstream.hits(), 10)

    def test_key_named_in_connection_is_still_enforced(self):
        """Listing Idempotency-Key in Connection does not bypass deduplication."""
        upstream, proxy = self.setup_pair()
        fields = [("Connection", "Idempotency-Key, close")]
        responses = [proxy.post('"k"', fields=fields) for _ in range(2)]
        if responses[0].status == 400:
            self.assertEqual(upstream.hits(), 0)
        else:
            self.assert_replay_of(*responses)
            self.assertEqual(upstream.hits(), 1)


class Scope(SystemCase):
    def test_principal(self):
        """Each Authorization value has a separate scope. A request without the header is rejected."""
        upstream, proxy = self.setup_pair(policy={"scope": ["route", "header:Authorization"]})
        alice, bob = [("Authorization", "Bearer alice")], [("Authorization", "Bearer bob")]
        first = proxy.post('"k"', fields=alice)
        self.assertFalse(proxy.post('"k"', b'{"other":1}', fields=bob).replayed)
        self.assert_replay_of(first, proxy.post('"k"', fields=alice))
        self.assert_problem(proxy.post('"k"'), "principal-missing")
        self.assertEqual(upstream.hits(), 2)
        self.assertEqual(upstream.requests[0].get("Authorization"), "Bearer alice")

    def test_optional_part(self):
        """With `header:X-Tenant?`, requests without the header share a separate scope."""
        upstream, proxy = self.setup_pair(policy={"scope": ["header:X-Tenant?"]})
        self.assertFalse(proxy.post('"k"').replayed)
        self.assertFalse(proxy.post('"k"', fields=[("X-Tenant", "t")]).replayed)
        self.assertTrue(proxy.post('"k"').replayed)
        self.assertTrue(proxy.post('"k"', fields=[("X-Tenant", "t")]).replayed)
        self.assertEqual(upstream.hits(), 2)


class Fingerprint(SystemCase):
    def test_different_request_with_same_key_returns_422(self):
        """Covers the body, query, path, method and content type. The record is unchanged."""
        upstream, proxy = self.setup_pair()
        first = proxy.post('"k"')
        others = [("POST", "/pay", b'{"amount":999}', "application/json"),
                  ("POST", "/pay?a=1", b'{"amount":100}', "application/json"),
                  ("POST", "/pay/other", b'{"amount":100}', "application/json"),
                  ("PATCH", "/pay", b'{"amount":100}', "application/json"),
                  ("POST", "/pay", b'{"amount":100}', "text/plain")]
        for method, target, body, content_type in others:
            with self.subTest(f"{method} {target} {content_type}"):
                fields = [("Idempotency-Key", '"k"'), ("Content-Type", content_type)]
                self.assert_problem(proxy.request(method, target, fields, body), "key-reused")
        self.assertIn("whose body differs", proxy.post('"k"', b'{"amount":999}').json()["detail"])
        self.assert_replay_of(first, proxy.post('"k"'))
        self.assertEqual(upstream.hits(), 1)

    def test_volatile_headers_and_framing_are_ignored(self):
        """A retry may have different framing, trace context, Date, User-Agent and ignored credentials."""
        upstream, proxy = self.setup_pair(policy={"credentials": {"ignore": ["header:Authorization"]}})
        first = proxy.post('"k"', fields=[("User-Agent", "a/1"), ("Authorization", "Bearer 1"),
                                          ("traceparent", "00-1")])
        second = proxy.post(
            '"k"', fields=[("User-Agent", "b/2"), ("Authorization", "Bearer 2"), ("X-Retry", "1"), ("Date", "x")])
        self.assert_replay_of(first, second)
        with proxy.connect() as connection:
            connection.send(b"POST /pay HTTP/1.1\r\nHost: api.example.com\r\nIdempotency-Key: \"k\"\r\n"
                            b"Content-Type: application/json\r\nTransfer-Encoding: chunked\r\n\r\n"
                            b"4\r\n{\"am\r\nA\r\nount\":100}\r\n0\r\n\r\n")
            self.assert_replay_of(first, connection.receive())
        self.assertEqual(upstream.hits(), 1)

    def test_mismatch_status_and_fingerprint_off(self):
        """`mismatch_status` does not change the problem type. `fingerprint: off` disables the comparison."""
        _, proxy = self.setup_pair(policy={"fingerprint": {"mismatch_status": 409}})
        proxy.post('"k"')
        self.assert_problem(proxy.post('"k"', b"other"), "key-reused", 409)
        _, proxy = self.setup_pair(policy={"fingerprint": "off"})
        first = proxy.post('"k"')
        self.assert_replay_of(first, proxy.post('"k"', b"other"))

    def test_header_remains_a_credential_of_older_records_after_it_is_added_to_the_fingerprint(self):
        upstream, proxy = self.setup_pair()
        first = proxy.post('"k"')
        include = ["method", "path", "body", "header:X-Tenant-Id?"]
        proxy.reload(self.config(upstream, {"fingerprint": {"include": include}}))
        self.assert_problem(proxy.post('"k"', fields=[("X-Tenant-Id", "other")]), "credentials-mismatch")
        self.assert_replay_of(first, proxy.post('"k"'))

    def test_client_cannot_spoof_attempt_headers(self):
        """The proxy removes Idempotency-Attempt and Idempotency-Operation."""
        upstream, proxy = self.setup_pair()
        forged = [("Idempotency-Attempt", "7"), ("Idempotency-Operation", "x")]
        proxy.request("POST", "/pay", keyed('"k"', forged), b"{}")
        for name, _ in forged:
            self.assertEqual(upstream.requests[0].all(name), [])
