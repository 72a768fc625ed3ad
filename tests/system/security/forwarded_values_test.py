"""Tests the mapping form of `authorize.forward`, which reads values from the service's JSON body."""

import gzip

from tests.harness.cases import SystemCase
from tests.harness.http import response_bytes
from tests.harness.load import unique_response
from tests.harness.tokens import bearer


class ForwardedValues(SystemCase):
    def start(self, forward=None, **authorize):
        self.app, self.service = self.upstream(unique_response()), self.upstream()
        config = self.config(self.app, {"scope": ["auth:X-User"]})
        for route in config["routes"]:
            route["authorize"] = {"url": f"http://127.0.0.1:{self.service.port}/", **authorize,
                                  "forward": forward or {"X-User": "json:/sub"}}
        self.settings, self.instance = config, self.proxy(config)

    def send(self, body, response_fields=(), fields=(), status=200):
        self.service.respond_with(response_bytes(status, body, response_fields))
        return self.instance.post("order-17", fields=[*bearer("token"), *fields])

    def test_each_value_has_its_own_scope(self):
        self.start()
        values = {b'"alice"': "alice", b'"Alice"': "Alice", b'"a b,c"': "a b,c", b"0": "0", b"-7": "-7",
                  b"9007199254740992": "9007199254740992", b"9007199254740993": "9007199254740993",
                  b"123456789012345678901234567890": "123456789012345678901234567890",
                  rb'"z\u00fc"': "z\u00fc".encode().decode("latin-1")}
        for text, header in values.items():
            with self.subTest(text):
                first = self.send(b'{"sub":%s}' % text, [("X-User", "service")], [("X-User", "forged")])
                self.assertEqual((first.status, first.replayed), (201, False))
                self.assertEqual(self.app.requests[-1].all("X-User"), [header])
                self.assert_replay_of(first, self.send(b'{"name":"x", "sub": %s}' % text))

    def test_another_source_of_the_scope_is_refused_while_keys_exist(self):
        self.start()
        first = self.send(b'{"sub":"a"}')
        for forward in ({"X-User": "json:/email"}, ["X-User"]):
            self.settings["routes"][0]["authorize"]["forward"] = forward
            self.instance.reload(self.settings, expect="failure")
        self.instance.assert_logged("x-user from json:/sub")
        self.assert_replay_of(first, self.send(b'{"sub":"a","email":"b"}'))

    def test_unusable_value_refuses_the_request(self):
        self.start()
        values = [b'""', b"null", b"true", b"1.0", b"1e3", b'["a"]', b'{"id":1}', b'" a"', b'"a "', rb'"a\r\nX: y"',
                  rb'"a\u0000"', rb'"a\tb"', rb'"\ud800"', b'"\xff"', b'"a","sub":"b"']
        for body in (b"{}", b"", b"<html>", b'{"sub":"a"', *(b'{"sub":%s}' % value for value in values)):
            with self.subTest(body):
                self.assert_problem(self.send(body, [("X-User", "service")], [("X-User", "forged")]),
                                    "principal-missing")
        self.assert_problem(self.instance.request("GET", "/other"), "principal-missing")
        self.assertEqual(self.app.hits(), 0)
        self.instance.assert_logged("json:/sub is missing; see authorize.forward")

    def test_preferences_of_the_client_do_not_reach_the_service(self):
        preferences = [("Accept", "application/xml"), ("Accept-Encoding", "br")]
        for settings in ({}, {"headers": ["Authorization", "Accept", "Accept-Encoding"]}, {"headers": []}):
            with self.subTest(settings):
                self.use_new_store()
                self.start(**settings)
                self.assertEqual(self.send(b'{"sub":"a"}', fields=preferences).status, 201)
                self.assertEqual([self.service.requests[0].all(name) for name, _ in preferences],
                                 [["application/json"], ["identity"]])
                self.assertEqual(self.app.requests[0].get("Accept"), "application/xml")

    def test_compressed_body(self):
        self.start()
        self.assert_replay_of(self.send(b'{"sub":"a"}'),
                              self.send(gzip.compress(b'{"sub":"a"}'), [("Content-Encoding", "gzip")]))

    def test_body_with_an_unknown_coding_refuses_the_request(self):
        self.start()
        self.assert_problem(self.send(b'{"sub":"a"}', [("Content-Encoding", "unknown")]), "principal-missing")

    def test_mapping_of_only_headers_needs_no_json(self):
        self.start({"X-User": "header:X-Subject"})
        self.assertEqual(self.send(b"<html>", [("X-Subject", "alice")]).status, 201)
        self.assertEqual(self.app.requests[0].all("X-User"), ["alice"])

    def test_revoked_token_fails_at_once(self):
        self.start()
        self.assertEqual([self.send(b'{"sub":"a"}', status=status).status for status in (200, 401)], [201, 401])

    def test_headers_and_nested_values_in_one_mapping(self):
        self.start({"X-User": "json:/user/id", "X-Role": "header:X-User", "X-Plan": "header:X-Plan"})
        self.send(b'{"user":{"id":7}}', [("X-User", "admin"), ("X-Role", "other")], [("X-Plan", "forged")])
        self.assertEqual([self.app.requests[0].all(name) for name in ("X-User", "X-Role", "X-Plan")],
                         [["7"], ["admin"], []])
