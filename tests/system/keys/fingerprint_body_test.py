"""Tests which request bodies are equivalent under `fingerprint.body: json` and `auto`."""

import gzip
import json

from tests.harness.cases import SystemCase
from tests.harness.http import response_bytes
from tests.harness.upstream import CLOSE

JSON = "application/json"
FORM = "application/x-www-form-urlencoded"

ORIGINAL = rb'{"amount":100,"to":{"name":"Zo\u00eb","iban":"DE02"},"tags":["a","b"],"rate":0.5,"note":null}'
EQUIVALENT_JSON = [
    b' {\n "note" : null , "rate" : 5e-1, "tags" : [ "a" , "b" ],\t"to" : { "iban" : "DE02", "name" : "Zo\xc3\xab" }, '
    b'"amount" : 1.00e2 }\r\n',
    rb'{"\u0061mount":100.0,"to":{"iban":"DE\u0030\u0032","name":"Zo\u00EB"},'
    rb'"tags":["\u0061","b"],"rate":0.50,"note":null}',
]
DIFFERENT_JSON = [
    ORIGINAL.replace(b"100", b"101"), ORIGINAL.replace(b'["a","b"]', b'["b","a"]'), ORIGINAL.replace(b"null", b'""'),
    ORIGINAL.replace(b',"note":null', b""), ORIGINAL.replace(b'"DE02"', b'"de02"'), ORIGINAL.replace(b"100", b'"100"'),
    ORIGINAL.replace(rb"\u00eb", b"e\xcc\x88"), ORIGINAL[:-1] + b',"more":1}',
]
# Pairs of JSON number literals.
EQUAL_NUMBERS = [("1.0", "1"), ("1e0", "1"), ("100e-2", "1"), ("-0", "0"), ("0e5", "0"), ("12e3", "12000"),
                 ("1E+2", "100")]
UNEQUAL_NUMBERS = [("9007199254740993", "9007199254740992"), ("1e400", "1e401"), ("0.1", "0.10000000000000001"),
                   ("-1", "1")]
# JSON parsers disagree about these documents, so the proxy compares them byte for byte.
AMBIGUOUS_JSON = [(b'{"a":1,"a":2}', b'{"a": 1,"a":2}'), (b'{"a":"\xff"}', b'{ "a":"\xff"}'),
                  (rb'{"a":"\ud800"}', rb'{ "a":"\ud800"}'), (b'{"a":NaN}', b'{ "a":NaN}'),
                  (b'\xef\xbb\xbf{"a":1}', b'\xef\xbb\xbf{ "a":1}'),
                  (b"[" * 5000 + b"]" * 5000, b" " + b"[" * 5000 + b"]" * 5000), (b'{"a":1', b'{ "a":1'),
                  (b"{'a':1}", b"{ 'a':1}")]


def multipart(boundary, *parts):
    """Returns (content type, body). Each part is (name, value) or (name, file name, content type, bytes)."""
    encoded_parts = []
    for name, *rest in parts:
        if len(rest) == 1:
            encoded_parts.append(
                f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{rest[0]}\r\n'.encode())
        else:
            head = (f'--{boundary}\r\nContent-Disposition: form-data; name="{name}"; filename="{rest[0]}"\r\n'
                    f'Content-Type: {rest[1]}\r\n\r\n')
            encoded_parts.append(head.encode() + rest[2] + b"\r\n")
    return f"multipart/form-data; boundary={boundary}", b"".join(encoded_parts) + f"--{boundary}--\r\n".encode()


class FingerprintCase(SystemCase):
    def start(self, **fingerprint):
        self.app, self.oncegate = self.setup_pair(policy={"fingerprint": fingerprint})
        self.key_count = 0

    def post(self, key, body, content_type=JSON, target="/pay", method="POST"):
        return self.oncegate.request(method, target, [("Idempotency-Key", f'"{key}"'), ("Content-Type", content_type)],
                                     body)

    def assert_match(self, original, other, *types):
        """Asserts that the second request is replayed. Each argument is a JSON body or (content type, body)."""
        first, second = self.post_pair(original, other)
        self.assertEqual((first.status, first.replayed), (201, False))
        self.assert_replay_of(first, second)

    def assert_mismatch(self, original, other):
        """Asserts that the second request is rejected because its body differs."""
        first, second = self.post_pair(original, other)
        self.assertEqual((first.status, first.replayed), (201, False))
        self.assert_problem(second, "key-reused")
        self.assertIn("body", second.json()["detail"])

    def post_pair(self, original, other):
        self.key_count += 1
        bodies = [content if isinstance(content, tuple) else (JSON, content) for content in (original, other)]
        return [self.post(f"key-{self.key_count}", body, content_type) for content_type, body in bodies]


class Json(FingerprintCase):
    def test_formatting_is_ignored(self):
        """Whitespace, member order, escapes and number notation are ignored. Any other change is a mismatch."""
        self.start(body="json")
        for body in EQUIVALENT_JSON:
            with self.subTest(body):
                self.assert_match(ORIGINAL, body)
        for body in DIFFERENT_JSON:
            with self.subTest(body):
                self.assert_mismatch(ORIGINAL, body)

    def test_numbers(self):
        """Numbers are compared as exact decimals, not as doubles."""
        self.start(body="json")
        for original, other in EQUAL_NUMBERS:
            with self.subTest(f"{original} = {other}"):
                self.assert_match(b'{"n":%s}' % original.encode(), b'{"n":%s}' % other.encode())
        for original, other in UNEQUAL_NUMBERS:
            with self.subTest(f"{original} != {other}"):
                self.assert_mismatch(b'{"n":%s}' % original.encode(), b'{"n":%s}' % other.encode())

    def test_ambiguous_json_is_compared_as_bytes(self):
        """Identical bytes match, but an extra space causes a mismatch."""
        self.start(body="json")
        for original, other in AMBIGUOUS_JSON:
            with self.subTest(original[:40]):
                self.assert_match(original, original)
                self.assert_mismatch(original, other)

    def test_large_numbers_and_objects_do_not_time_out(self):
        """Covers 400-digit numbers, nine-digit exponents and an object with 50,000 members."""
        self.start(body="json")
        digits = b"7" * 400
        self.assert_match(b'{"n":%s}' % digits, b'{"n":%s.0}' % digits)
        self.assert_mismatch(b'{"n":%s}' % digits, b'{"n":%s8}' % digits[:-1])
        self.assert_mismatch(b'{"n":1e999999999}', b'{"n":1e-999999999}')
        members = [b'"m%d":%d' % (number, number) for number in range(50_000)]
        self.assert_match(b"{" + b",".join(members) + b"}", b"{" + b",".join(reversed(members)) + b"}")

    def test_size_and_depth_limits(self):
        """A body over 1 MiB is compared as bytes and forwarded in full. 100 nesting levels are still parsed."""
        self.start(body="json")
        large = b'{"padding":"%s","n":1}' % (b"x" * (3 << 20))
        self.assert_match(large, large)
        self.assertTrue(self.app.requests[0].body == large)
        self.assert_mismatch(large, large.replace(b'"n":1', b'"n": 1'))
        deep = b"[" * 100 + b"]" * 100
        self.assert_match(deep, b" " + deep)


class DetectedJson(FingerprintCase):
    FIRST, REORDERED = b'{"a":1,"b":2}', b'{"b":2,"a":1}'
    LIMIT = 8192

    def test_json_media_types_are_compared_as_json(self):
        self.start()
        for content_type in JSON, f"{JSON}; charset=UTF-8", "application/vnd.api+json":
            self.assert_match((content_type, self.FIRST), (content_type, self.REORDERED))
        for content_type in "text/plain", FORM, f"{JSON}; charset=iso-8859-1":
            self.assert_mismatch((content_type, self.FIRST), (content_type, self.REORDERED))

    def test_bodies_that_parsers_can_read_differently_do_not_match(self):
        self.start()
        numbers = [[text.encode() for text in pair] for pair in EQUAL_NUMBERS + UNEQUAL_NUMBERS]
        for original, other in [*AMBIGUOUS_JSON, *numbers, *((ORIGINAL, body) for body in DIFFERENT_JSON)]:
            with self.subTest(other[:40]):
                self.assert_match(original, original)
                self.assert_mismatch(original, other)

    def test_size_of_the_first_request_selects_the_comparison(self):
        self.start()
        self.assert_match(self.FIRST.ljust(self.LIMIT), self.REORDERED)
        self.assert_match(self.FIRST, self.REORDERED.ljust(500_000))
        large = self.FIRST.ljust(self.LIMIT + 1)
        self.assert_match(large, large)
        rejected = self.post_pair(large, self.FIRST)[1]
        self.assert_problem(rejected, "key-reused")
        self.assertIn("send exactly the original request", rejected.json()["detail"])

    def test_operation_id_is_kept_after_a_release_or_takeover(self):
        app, proxy = self.setup_pair(response_bytes(201, b"", [("Idempotency-Receipt", "committed")]),
                                     policy={"receipts": True})
        released, large = response_bytes(429), self.FIRST.ljust(self.LIMIT + 1)
        for key, step, first, retry in (("released", released, self.FIRST, self.REORDERED),
                                        ("large", released, large, large), ("unknown", CLOSE, self.FIRST, large)):
            app.respond_once(step)
            proxy.post(key, first)
            self.assertEqual(proxy.post(key, gzip.compress(retry), fields=[("Content-Encoding", "gzip")]).status, 201)
            before, after = (request.get("Idempotency-Operation") for request in app.requests if request.key == key)
            self.assertRegex(before, "^[0-9a-f]{32}$")
            self.assertEqual(before, after, key)

    def test_redelivered_event_may_have_another_order_and_media_type(self):
        _, proxy = self.setup_pair(policy={"preset": "webhook"})
        first, *others = (proxy.request("POST", "/pay", [("webhook-id", "1"), ("Content-Type", content_type)], body)
                          for content_type, body in ((JSON, self.FIRST), (JSON, self.REORDERED), (FORM, self.FIRST)))
        for other in others:
            self.assert_replay_of(first, other)


class Members(FingerprintCase):
    def test_ignored_members(self):
        """Members listed in `ignore` may differ or be missing. Their siblings must still match."""
        self.start(body="json", ignore=["/metadata/sent_at", "/items/0/trace", "/a~1b"])
        original = b'{"x":1,"metadata":{"sent_at":"1","by":"me"},"items":[{"trace":"t1","n":1}],"a/b":1}'
        self.assert_match(original, b'{"x":1,"metadata":{"by":"me"},"items":[{"n":1,"trace":"t2"}]}')
        self.assert_mismatch(original, original.replace(b'"me"', b'"you"'))
        self.assert_mismatch(original, original.replace(b'"n":1', b'"n":2'))

    def test_included_members(self):
        """`include: json:/pointer` compares only the listed members. A missing member differs from null."""
        self.start(include=["method", "json:/amount", "json:/to/iban"])
        original = b'{"amount":100,"to":{"iban":"DE02"},"sent":1}'
        self.assert_match(original, b'{"sent":2,"to":{"iban":"DE02","name":"x"},"amount":1e2}')
        for other in (original.replace(b"100", b"101"), original.replace(b"DE02", b"DE03"), b'{"amount":100}',
                      b'{"amount":100,"to":{"iban":null}}'):
            self.assertEqual(self.post_pair(original, other)[1].summary(), (422, "key-reused"))
        self.assertEqual(
            self.post_pair(b'{"amount":null,"to":{"iban":"DE02"}}', b'{"to":{"iban":"DE02"}}')[1].summary(),
            (422, "key-reused"))


class Forms(FingerprintCase):
    PARTS = [("amount", "100"), ("receipt", "r.png", "image/png", b"\x89PNG\r\n\x1a\n\0--x\r\n")]

    def test_multipart_boundary_is_ignored(self):
        """Bodies that differ only in their boundary match with `body: auto` but not with `body: bytes`."""
        original, other = (multipart(boundary, *self.PARTS) for boundary in ("----WebKitFormBoundaryA1", "0123456789"))
        self.start(body="auto")
        self.assert_match(original, other)
        self.start(body="bytes")
        self.assertEqual(self.post_pair(original, other)[1].summary(), (422, "key-reused"))

    def test_different_parts_do_not_match(self):
        """The comparison covers values, names, file names, content types, and the order and number of parts."""
        self.start(body="auto")
        original = multipart("b1", *self.PARTS)
        amount, receipt = self.PARTS
        for parts in ([("amount", "101"), receipt], [("Amount", "100"), receipt],
                      [amount, ("receipt", "s.png", *receipt[2:])],
                      [amount, ("receipt", "r.png", "image/gif", receipt[3])], [receipt, amount], [amount],
                      [amount, amount, receipt], [amount, ("receipt", "r.png", "image/png", receipt[3] + b"\0")]):
            with self.subTest(parts):
                self.assert_mismatch(original, multipart("b2", *parts))

    def test_escapes(self):
        """URL-encoded names and values are decoded before comparison."""
        self.start(body="auto")
        original = (FORM, b"a=1+b&c=%2B%7e&empty=")
        self.assert_match(original, (FORM, b"%61=1%20b&c=%2b~&empty"))
        for other in (b"a=1b&c=%2B%7e&empty=", b"c=%2B%7e&a=1+b&empty=", b"a=1+b&c=++&empty=", b"a=1+b&c=%2B%7e",
                      b"a=1+b&c=%2B%7e&empty=x"):
            with self.subTest(other):
                self.assert_mismatch(original, (FORM, other))

    def test_non_form_body_is_compared_as_bytes(self):
        """Covers a text body and a truncated multipart body."""
        self.start(body="auto")
        self.assert_match(("text/plain", b'{"a":1}'), ("text/plain", b'{"a":1}'))
        self.assert_mismatch(("text/plain", b'{"a":1}'), ("text/plain", b'{"a": 1}'))
        truncated = multipart("b1", ("a", "1"))[1][:-6]
        self.assert_mismatch(("multipart/form-data; boundary=b1", truncated),
                             ("multipart/form-data; boundary=b1", truncated + b"x"))


class Mismatches(FingerprintCase):
    def test_error_names_the_mismatched_component(self):
        """The detail names the method, path, query, header or body without revealing its value."""
        self.start(include=["method", "path", "query", "header:Content-Type?", "header:X-Account?", "body"])
        self.post("k", b'{"secret":"s3cr3t"}', target="/pay/a?q=1")
        variants = {
            "method": {"method": "PATCH"}, "path": {"target": "/pay/b?q=1"}, "query": {"target": "/pay/a?q=2"},
            "header": {"content_type": "text/plain"}, "body": {"body": b'{"secret":"0th3r"}'}}
        for part, overrides in variants.items():
            with self.subTest(part):
                rejected = self.post("k", **{"body": b'{"secret":"s3cr3t"}', "target": "/pay/a?q=1", **overrides})
                self.assert_problem(rejected, "key-reused")
                detail = rejected.json()["detail"].lower()
                self.assertIn(part, detail)
                self.assertFalse([other for other in variants if other != part and other in detail], detail)
                for content in ("s3cr3t", "0th3r", "text/plain", "q=2", "/pay/b"):
                    self.assertNotIn(content, json.dumps(rejected.json()))

    def test_record_keeps_its_fingerprint_spec_after_reload(self):
        """A retry is compared using the spec that was active when the record was created."""
        upstream = self.upstream()
        config = {body: self.config(upstream, {"fingerprint": {"body": body}}) for body in ("bytes", "json")}
        self.oncegate = self.proxy(config["bytes"])
        originals = {"bytes": self.post("bytes", ORIGINAL)}
        self.oncegate.reload(config["json"])
        self.assert_replay_of(originals["bytes"], self.post("bytes", ORIGINAL))
        self.assert_problem(self.post("bytes", EQUIVALENT_JSON[0]), "key-reused")
        originals["json"] = self.post("json", ORIGINAL)
        self.oncegate.reload(config["bytes"])
        self.assert_replay_of(originals["json"], self.post("json", EQUIVALENT_JSON[0]))
        self.assert_problem(self.post("json", DIFFERENT_JSON[0]), "key-reused")
        self.assertEqual(upstream.hits(), 2)
