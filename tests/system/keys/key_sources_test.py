"""Tests keys in the query string, a JSON body or a form, as well as compound keys and alternative sources."""

import json

from tests.harness.cases import SystemCase
from tests.harness.http import request_bytes, response_bytes

JSON = ("Content-Type", "application/json")
FORM = ("Content-Type", "application/x-www-form-urlencoded")
MULTIPART = ("Content-Type", "multipart/form-data; boundary=AaB03x")
BODY = b'{"amount":100}'


def multipart(*fields):
    parts = "".join(f'--AaB03x\r\nContent-Disposition: form-data; name="{name}"\r\n\r\n{value}\r\n'
                    for name, value in fields)
    return (parts + "--AaB03x--\r\n").encode()


class KeySourceCase(SystemCase):
    def setup_source(self, source, **key):
        """Returns (upstream, proxy) for a route that reads a bare key from `source` and has fingerprinting disabled."""
        return self.setup_pair(policy={"key": {"from": source, "syntax": "bare", **key}, "fingerprint": "off"})

    def assert_one_record(self, proxy, upstream, requests):
        """Asserts that all requests have the same key. Each request is (fields, body) or (fields, body, target)."""
        before = upstream.hits()
        responses = [self.send(proxy, *request) for request in requests]
        self.assertEqual([(response.status, response.replayed) for response in responses],
                         [(201, False)] + [(201, True)] * (len(requests) - 1))
        self.assertEqual(upstream.hits() - before, 1)

    def assert_separate_records(self, proxy, upstream, requests):
        """Asserts that each request has a different key."""
        before = upstream.hits()
        responses = [self.send(proxy, *request) for request in requests]
        self.assertEqual([(response.status, response.replayed) for response in responses],
                         [(201, False)] * len(requests))
        self.assertEqual(upstream.hits() - before, len(requests))

    def assert_rejected(self, proxy, upstream, problem, requests):
        before = upstream.hits()
        for request in requests:
            with self.subTest(request):
                self.assert_problem(self.send(proxy, *request), problem)
        self.assertEqual(upstream.hits(), before)

    @staticmethod
    def send(proxy, fields, body, target="/pay"):
        return proxy.request("POST", target, fields, body)


class Query(KeySourceCase):
    def test_query_parameter(self):
        """The parameter is URL-decoded, and the target is forwarded unchanged."""
        upstream, proxy = self.setup_source("query:ClientToken")
        targets = ["/pay?ClientToken=a%2Bb&x=1", "/pay?x=2&ClientToken=%61%2bb", "/pay?ClientToken=a%2Bb"]
        self.assert_one_record(proxy, upstream, [([JSON], BODY, target) for target in targets])
        self.assertEqual(upstream.requests[0].target, targets[0])
        self.assert_separate_records(proxy, upstream,
                                     [([JSON], BODY, f"/pay?ClientToken={token}") for token in ("A%2BB", "ab", "a-b")])

    def test_missing_or_invalid_parameter(self):
        """A missing, empty, repeated or oversized key is rejected, as it is in a header."""
        upstream, proxy = self.setup_source("query:ClientToken")
        missing = ("/pay", "/pay?clienttoken=a", "/pay?x=ClientToken")
        self.assert_rejected(proxy, upstream, "key-missing", [([JSON], BODY, target) for target in missing])
        invalid = ("/pay?ClientToken=", "/pay?ClientToken=a&ClientToken=b", "/pay?ClientToken=" + "k" * 256)
        self.assert_rejected(proxy, upstream, "key-invalid", [([JSON], BODY, target) for target in invalid])


class Json(KeySourceCase):
    def test_json_pointer_selects_key(self):
        """Whitespace, member order and escapes do not affect the key."""
        upstream, proxy = self.setup_source("json:/event/id")
        bodies = (b'{"event":{"id":"evt_1"},"n":1}', b' { "n" : 2, "\\u0065vent" : { "x": [], "id" : "\\u0065vt_1" } }',
                  b'{"event":{"id":"evt\\u005f1"}}')
        self.assert_one_record(proxy, upstream, [([JSON], body) for body in bodies])
        self.assertEqual(upstream.requests[0].body, bodies[0])
        others = [json.dumps({"event": {"id": key}}).encode() for key in ("evt_2", "EVT_1", "evt_1x")]
        self.assert_separate_records(proxy, upstream, [([JSON], body) for body in others])

    def test_missing_or_unusable_member_returns_key_missing(self):
        """A body that is not valid JSON also has no key."""
        upstream, proxy = self.setup_source("json:/id")
        for body in (b"{}", b'{"id":null}', b'{"id":true}', b'{"id":["a"]}', b'{"id":{}}', b'["id"]',
                     b'"id"', b"", b"id=a", b'{"id":"a"'):
            with self.subTest(body):
                self.assert_problem(self.send(proxy, [JSON], body), "key-missing")
        self.assertEqual(upstream.hits(), 0)

    def test_invalid_keys_are_rejected(self):
        """Covers empty and oversized keys, control characters and duplicate members."""
        upstream, proxy = self.setup_source("json:/id")
        bodies = (b'{"id":""}', b'{"id":"%s"}' % (b"k" * 256), b'{"id":"a\\tb"}', b'{"id":"a\\nb"}',
                  b'{"id":"a\\u0000b"}')
        self.assert_rejected(proxy, upstream, "key-invalid", [([JSON], body) for body in bodies])
        self.assertEqual(self.send(proxy, [JSON], b'{"id":"a","id":"b"}').status, 400)
        self.assertEqual(upstream.hits(), 0)

    def test_large_bodies(self):
        """The key is found at the end of a large body with either framing. Bodies over 1 MiB are not parsed."""
        key = {"key": {"from": "json:/id", "syntax": "bare"}}
        upstream, proxy = self.setup_pair(policy=key)
        body = b'{"padding":"%s","id":"deep"}' % (b"x" * 900_000)
        first = self.send(proxy, [JSON], body)
        with proxy.connect() as connection:
            head = (b"POST /pay HTTP/1.1\r\nHost: api.example.com\r\nContent-Type: application/json\r\n"
                    b"Transfer-Encoding: chunked\r\n\r\n")
            chunks = b"".join(b"%x\r\n%s\r\n" % (len(part), part)
                              for part in (body[:10], body[10:70_000], body[70_000:]))
            connection.send(head + chunks + b"0\r\n\r\n")
            self.assert_replay_of(first, connection.receive())
        self.assertTrue(upstream.requests[0].body == body)
        self.assert_problem(self.send(proxy, [JSON], b'{"id":"first","padding":"%s"}' % (b"x" * (1 << 20))),
                            "key-missing")
        self.assertEqual(upstream.hits(), 1)

    def test_key_may_contain_unicode_commas_and_quotes(self):
        """JSON escapes are decoded, but Unicode is not normalized."""
        upstream, proxy = self.setup_source("json:/id")
        self.assert_one_record(proxy, upstream, [([JSON], '{"id":"caf\u00e9, \\"7\\""}'.encode()),
                                                 ([JSON], b'{"id":"caf\\u00e9, \\u00227\\u0022"}')])
        self.assert_separate_records(proxy, upstream, [([JSON], '{"id":"cafe\u0301, \\"7\\""}'.encode())])

    def test_request_without_optional_key_is_forwarded(self):
        """The inspected body is forwarded intact for every size and framing, and no record is created."""
        upstream, proxy = self.setup_source("json:/id", required=False)
        small, large = b'{"amount":100}', b'{"padding":"%s"}' % (b"x" * (3 << 20))
        for body in (small, large, b"", b"\0not json\xff"):
            for _ in range(2):
                self.assertEqual(self.send(proxy, [JSON], body).summary(), (201, None))
                self.assertTrue(upstream.requests[-1].body == body)
            with proxy.connect() as connection:
                chunk = b"%x\r\n%s\r\n" % (len(body), body) if body else b""
                connection.send(b"POST /pay HTTP/1.1\r\nHost: a\r\nTransfer-Encoding: chunked\r\n\r\n" + chunk +
                                b"0\r\n\r\n")
                self.assertEqual(connection.receive().status, 201)
                self.assertTrue(upstream.requests[-1].body == body)
        self.assertEqual(upstream.hits(), 12)


class Forms(KeySourceCase):
    def test_urlencoded_and_multipart(self):
        """A form field yields the same key in both encodings."""
        upstream, proxy = self.setup_source("form:ClientToken")
        self.assert_one_record(proxy, upstream, [
            ([FORM], b"Action=Run&ClientToken=a%2Bb+c"), ([FORM], b"ClientToken=a%2bb%20c&Action=Stop"),
            ([MULTIPART], multipart(("Action", "Run"), ("ClientToken", "a+b c")))])
        self.assert_rejected(proxy, upstream, "key-missing", [([FORM], b"Action=Run"), ([JSON], b'{"ClientToken":"a"}'),
                                                              ([MULTIPART], multipart(("Action", "ClientToken")))])
        self.assert_rejected(proxy, upstream, "key-invalid", [([FORM], b"ClientToken="),
                                                              ([FORM], b"ClientToken=a&ClientToken=b")])

    def test_optional_key_is_found_in_a_form_of_any_size(self):
        """The limits of the fingerprint's parser do not hide the key."""
        upstream, proxy = self.setup_source("form:token", required=False)
        for number, padding in enumerate((b"a=" + b"x" * (2 << 20), b"a=1&" * 20_000)):
            self.assert_one_record(proxy, upstream, [([FORM], b"token=%d&%s" % (number, padding)),
                                                     ([FORM], b"%s&%%74oken=%d" % (padding, number))])
            self.assert_separate_records(proxy, upstream, [([FORM], padding)] * 2)

    def test_optional_key_that_cannot_be_read_is_rejected(self):
        """The application may accept a form that the proxy cannot parse."""
        upstream, proxy = self.setup_source("form:token", required=False)
        form, many = multipart(("token", "k")), [("a", "1")] * 1000
        self.assert_rejected(proxy, upstream, "key-invalid", [
            ([], b"token=k"), ([JSON], b"a=1&token=k"), ([FORM, FORM], b"token=k"),
            ([(FORM[0], FORM[1] + ";;charset")], b"token=k"),
            ([(FORM[0], FORM[1] + "; charset=utf-16")], "token=k".encode("utf-16")),
            ([(FORM[0], FORM[1] + "; charset=cp037")], "token=k".encode("cp037")),
            ([FORM, ("Content-Encoding", "compress")], b"\x1f\x9d"),
            ([MULTIPART], form.replace(b"\r\n", b"\n")), ([MULTIPART], form[:-12]),
            ([MULTIPART], form.replace(b'name="token"', b"name*=utf-8''%74oken")),
            ([MULTIPART], multipart(*many, ("token", "k")))])
        self.assert_separate_records(proxy, upstream, [
            ([JSON], b'{"url":"/?a=1&token=k"}'), ([], b"\x89PNG&token=k"), ([], b"a=1"),
            ([MULTIPART], multipart(*many, ("tokens", "token")))])

    def test_aws_client_token(self):
        """The preset reads a key of up to 64 characters from the query string or the form."""
        upstream, proxy = self.setup_pair(
            policy={"preset": "aws-client-token", "key": None, "lease": None, "ttl": None, "fingerprint": "off"})
        parameters = "Action=RunInstances&ClientToken=550e8400"
        self.assert_one_record(proxy, upstream, [([FORM], parameters.encode()), ([FORM], b"", f"/pay?{parameters}")])
        self.assert_rejected(proxy, upstream, "key-invalid", [([FORM], b"ClientToken=" + b"k" * 65)])


class MultipleSources(KeySourceCase):
    def test_alternatives(self):
        """The same value identifies the same record regardless of its source."""
        upstream, proxy = self.setup_source({"any": ["header:X-Key", "query:key", "json:/id", "form:key"]})
        header, body = ("X-Key", "same"), b'{"id":"same"}'
        self.assert_one_record(proxy, upstream, [
            ([header, JSON], BODY), ([JSON], BODY, "/pay?key=same"), ([JSON], body), ([FORM], b"key=same"),
            ([header, JSON], body, "/pay?key=same"), ([header, FORM], b"key=same", "/pay?key=same")])

    def test_first_available_source_takes_precedence(self):
        """The key comes from the first source in the `any` list that the request contains. Later sources are ignored
        even if they differ, because a body member such as `id` may be unrelated to the key."""
        upstream, proxy = self.setup_source({"any": ["header:X-Key", "query:key", "json:/id"]})
        header = ("X-Key", "one")
        self.assert_one_record(proxy, upstream, [([header, JSON], BODY, "/pay?key=two"),
                                                 ([header, JSON], b'{"id":"two"}'),
                                                 ([JSON], b'{"id":"two"}', "/pay?key=one"),
                                                 ([header, JSON], b'{"id":"two"}', "/pay?key=three")])

    def test_later_source_does_not_replace_a_key_that_cannot_be_read(self):
        """The later source can differ between retries."""
        upstream, proxy = self.setup_source({"any": ["json:/id", "header:X-Key"]}, required=False)
        fields, padding = [JSON, ("X-Key", "attempt-1")], b"x" * (2 << 20)
        for request in ((fields, b'{"id":"k","a":"%s"}' % padding), (fields, b'{"\\u0069d":"k","a":"%s"}' % padding),
                        (fields, b"{'id':'k'}"), (fields, b'{ id: "k" }'),
                        ([*fields, ("Content-Encoding", "compress")], b"\x1f\x9d"),
                        ([(JSON[0], JSON[1] + "; charset=utf-7"), fields[1]], b'{"+AGk-d":"k"}')):
            self.assertEqual(self.send(proxy, *request).summary(), (400, "key-invalid"), request[1][:40])
        self.assert_one_record(proxy, upstream, [(fields, b'{"paid":"\\u00e9 id: %s"}' % padding), (fields, b"{}")])

    def test_compound(self):
        """A compound key requires all parts and preserves their order and boundaries."""
        upstream, proxy = self.setup_source({"all": ["header:X-Shop", "json:/order"]})
        parts = [("ab", "c"), ("a", "bc"), ("c", "ab"), ("abc", "x"), ("x", "abc")]
        requests = [([("X-Shop", shop), JSON], json.dumps({"order": order}).encode()) for shop, order in parts]
        self.assert_separate_records(proxy, upstream, requests)
        self.assertTrue(all(self.send(proxy, *request).replayed for request in requests))
        self.assert_rejected(proxy, upstream, "key-missing", [([("X-Shop", "ab"), JSON], b"{}"),
                                                              ([JSON], b'{"order":"c"}')])

    def test_compound_among_alternatives(self):
        """As in the cloudevents preset, the first complete alternative is used and partial ones are ignored."""
        upstream, proxy = self.setup_source({
            "any": [{"all": ["header:ce-source", "header:ce-id"]}, {"all": ["json:/source", "json:/id"]}]})
        fields = [("ce-source", "/shop"), ("ce-id", "1"), JSON]
        self.assert_one_record(proxy, upstream, [(fields, b"{}"), ([JSON], b'{"source":"/shop","id":"1"}')])
        self.assert_rejected(proxy, upstream, "key-missing", [([("ce-source", "/shop"), JSON], b"{}"),
                                                              ([JSON], b'{"id":"1"}')])


class ForwardedUnchanged(KeySourceCase):
    def test_key_extraction_does_not_modify_request(self):
        """The upstream receives the original target and body."""
        upstream, proxy = self.setup_source({"any": ["json:/id", "form:id"]})
        cases = [(JSON, b'  {"id" : "1",\t"x":1e2}\r\n'), (FORM, b"id=%32&&x=+%2B"),
                 (MULTIPART, multipart(("id", "3")))]
        for number, (field, body) in enumerate(cases):
            with self.subTest(body):
                with proxy.connect() as connection:
                    connection.send(request_bytes("POST", "/pay?q=%7E", [field], body))
                    self.assertEqual(connection.receive().status, 201)
                self.assertEqual((upstream.requests[number].body, upstream.requests[number].target),
                                 (body, "/pay?q=%7E"))

    def test_response_is_replayed_for_key_in_body(self):
        """The replay has the same headers and body as the first response."""
        upstream, proxy = self.setup_source("json:/id")
        upstream.respond_with(response_bytes(202, b"\0\xff", [("X-A", "1"), ("x-a", "2")]))
        first = self.send(proxy, [JSON], b'{"id":"1"}')
        self.assert_replay_of(first, self.send(proxy, [JSON], b'{"id":"1"}'))
