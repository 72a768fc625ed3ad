"""Tests JWT keys that are fetched from oidc-provider, by JWK Set URL and by OpenID Connect Discovery."""

import json
import pathlib
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.cases import SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import Connection
from tests.harness.http import response_bytes
from tests.harness.programs import NodeServer
from tests.harness.proxy import run_command
from tests.harness.tls_case import TlsCase
from tests.harness.tokens import HmacSigner, RsaSigner, bearer, make_token
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until


class Provider(NodeServer):
    def __init__(self, *certificate_and_key):
        super().__init__("oidc_server.mjs", *certificate_and_key)
        self.issuer = self.control("/")["issuer"]

    def control(self, path):
        with Connection(self.port) as connection:
            return connection.request("GET", path).json()

    def token(self, client="alice"):
        return self.control(f"/token/{client}")["access_token"]


def forged(issuer, kid="first"):
    return make_token({"alg": "ES256", "kid": kid}, {"iss": issuer, "sub": "alice"}, lambda _: b"x" * 64)


def pay(proxy, token):
    return proxy.post('"k"', fields=bearer(token))


class StaticKeySet(SystemCase):
    def test_keys_from_a_url_verify_a_refreshed_token(self):
        signer = RsaSigner(self.directory)
        key_server = self.upstream(response_bytes(200, json.dumps({"keys": [signer.jwk()]}).encode()))
        config = self.config(self.upstream(), {"scope": ["jwt:sub"]})
        config["routes"][0]["jwt"] = {"keys": f"http://127.0.0.1:{key_server.port}/jwks", "audience": "payments"}
        proxy = self.proxy(config)
        first, refreshed = (signer.token(sub="alice", aud="payments", jti=number) for number in "12")
        self.assert_replay_of(pay(proxy, first), pay(proxy, refreshed))
        self.assert_problem(pay(proxy, first[:-20] + refreshed[-20:]), "unauthorized")


class Discovery(TlsCase):
    def setUp(self):
        super().setUp()
        self.signer = RsaSigner(self.directory)

    def start(self, issuer, **jwt):
        self.use_new_store()
        config = self.config(self.upstream(), {"scope": ["jwt:sub"]})
        config["routes"][0]["jwt"] = {"issuer": issuer, "audience": "payments", **jwt}
        return self.proxy(config)

    def status(self, proxy, issuer):
        return pay(proxy, self.signer.token(iss=issuer, sub="alice", aud="payments")).status

    def document(self, issuer, **members):
        """Returns a response that is both the discovery document and the JWK Set. None omits a member."""
        members = {"issuer": issuer, "jwks_uri": issuer, "keys": [self.signer.jwk()], **members}
        return json.dumps({name: value for name, value in members.items() if value is not None}).encode()

    def test_trailing_slash_of_the_issuer_is_not_repeated(self):
        """OpenID Connect Discovery 1.0, section 4.1 requires this."""
        provider = self.upstream()
        issuer = f"http://127.0.0.1:{provider.port}/tenant/"
        provider.respond_with(response_bytes(200, self.document(issuer)))
        self.assertEqual(self.status(self.start(issuer), issuer), 201)
        self.assertEqual(provider.requests[0].target, "/tenant/.well-known/openid-configuration")

    def test_invalid_responses_verify_no_token(self):
        provider, html = self.upstream(), self.upstream(response_bytes(200, b"<html>"))
        issuer = f"http://127.0.0.1:{provider.port}"
        for status, body, message in (
                (404, self.document(issuer), "returned status 404"),
                (200, b"<html>", "not a JSON object"),
                (200, self.document(issuer, jwks_uri=None), "has no jwks_uri"),
                (200, self.document(issuer, jwks_uri=f"http://127.0.0.1:{html.port}/"), "not a JWK Set"),
                (200, self.document(issuer, keys=self.signer.jwk()), "not a JWK Set"),
                (200, self.document(issuer, keys=[]), "no usable public key")):
            with self.subTest(body):
                provider.respond_with(response_bytes(status, body))
                proxy = self.start(issuer)
                self.assertEqual(self.status(proxy, issuer), 503)
                proxy.assert_logged(message)

    def test_https_issuer_cannot_name_a_plain_http_url_on_this_host(self):
        provider, _, port = self.tls_pair()
        issuer = f"https://localhost:{port}"
        local = self.upstream(response_bytes(200, self.document(issuer)))
        provider.respond_with(response_bytes(200, self.document(issuer, jwks_uri=f"http://127.0.0.1:{local.port}/")))
        proxy = self.start(issuer, ca=self.authority.certificate)
        self.assertEqual(self.status(proxy, issuer), 503)
        proxy.assert_logged("jwks_uri must use https")
        self.assertEqual(local.hits(), 0)


@pytest.mark.needs("node")
class RemoteKeys(SystemCase):
    @classmethod
    def setUpClass(cls):
        cls.provider = Provider()
        cls.issuer = cls.provider.issuer
        cls.addClassCleanup(cls.provider.stop)

    def setUp(self):
        self.provider.control("/up")
        self.provider.control("/keys/first")
        self.app = self.upstream()

    def jwt_config(self, **jwt):
        config = self.config(self.app, {"scope": ["route", "jwt:iss", "jwt:sub"],
                                        "in_flight": {"action": "wait", "wait": "5s"}})
        config["routes"][0]["jwt"] = {"audience": "payments", **jwt}
        return config

    def start(self, result="success", **jwt):
        self.use_new_store()
        proxy = self.proxy(self.jwt_config(**jwt))
        wait_until(lambda: proxy.metric("oncegate_jwks_fetches_total", result=result), f"a fetch ends in {result}")
        return proxy

    def scripted_provider(self, *steps):
        server = self.upstream(*steps)
        return server, f"http://127.0.0.1:{server.port}"

    def assert_unavailable(self, response):
        self.assert_problem(response, "upstream-unreachable", 503)
        self.assertEqual(response.get("Retry-After"), "1")

    def test_refreshed_token_is_replayed_only_to_its_subject(self):
        """Each call to token() returns a new token."""
        for jwt in ({"issuer": self.issuer}, {"keys": f"{self.issuer}/jwks"}):
            with self.subTest(jwt):
                self.use_new_store()
                proxy = self.proxy(self.jwt_config(**jwt))
                self.assert_replay_of(pay(proxy, self.provider.token()), pay(proxy, self.provider.token()))
                self.assertFalse(pay(proxy, self.provider.token("bob")).replayed)
                self.assert_problem(pay(proxy, forged(self.issuer)), "unauthorized")
        self.assertEqual(self.app.hits(), 4)

    def test_unknown_key_ids_share_one_fetch(self):
        proxy = self.start(issuer=self.issuer)
        before = self.provider.control("/keys/second,first")["fetches"]
        tokens = [self.provider.token()] * 8 + [forged(self.issuer, f"unknown{n}") for n in range(24)]
        with ThreadPoolExecutor(8) as pool:
            self.assertEqual(list(pool.map(lambda token: pay(proxy, token).status, tokens)), [201] * 8 + [401] * 24)
        self.assertEqual(self.provider.control("/")["fetches"], before + 1)

    def test_periodic_refresh_drops_a_revoked_key(self):
        proxy = self.start(issuer=self.issuer, refresh="1s")
        token = self.provider.token()
        self.assertEqual(pay(proxy, token).status, 201)
        self.provider.control("/keys/second")
        wait_until(lambda: pay(proxy, token).status == 401, "the revoked key is rejected")

    def test_cached_keys_survive_an_outage_and_a_reload(self):
        proxy = self.start(issuer=self.issuer)
        self.provider.control("/down")
        self.assert_unavailable(pay(proxy, forged(self.issuer, "unknown")))
        proxy.reload(self.jwt_config(issuer=self.issuer, refresh="1m"))
        self.assertEqual(pay(proxy, self.provider.token()).status, 201)
        self.assert_problem(pay(proxy, forged(self.issuer)), "unauthorized")

    def test_requests_get_503_until_the_first_fetch_succeeds(self):
        self.provider.control("/down")
        proxy = self.start("failure", issuer=self.issuer)
        self.assertEqual(run_command("check", "-c", proxy.config_path).returncode, 0)
        token = self.provider.token()
        self.assert_unavailable(pay(proxy, token))
        self.assertEqual(self.app.hits(), 0)
        self.provider.control("/up")
        wait_until(lambda: pay(proxy, token).status == 201, "the token is accepted")

    def test_provider_certificate_is_verified(self):
        authority = CertificateAuthority(self.directory)
        provider = Provider(*authority.issue("provider", "IP:127.0.0.1"))
        self.addCleanup(provider.stop)
        token = provider.token()
        self.assert_unavailable(pay(self.start("failure", issuer=provider.issuer), token))
        wrong_name = provider.issuer.replace("127.0.0.1", "localhost") + "/jwks"
        self.assert_unavailable(pay(self.start("failure", keys=wrong_name, ca=authority.certificate), token))
        self.assertEqual(pay(self.start(issuer=provider.issuer, ca=authority.certificate), token).status, 201)

    def test_discovered_keys_verify_only_their_own_issuer(self):
        """The other issuer has the signing key, and the token's issuer has withdrawn it."""
        token = self.provider.token()
        with Connection(int(self.issuer.rpartition(":")[2])) as connection:
            key_set = connection.request("GET", "/jwks").json()
        server, other = self.scripted_provider()
        server.respond_with(response_bytes(200, json.dumps({"issuer": other, "jwks_uri": other, **key_set}).encode()))
        self.provider.control("/keys/second")
        proxy = self.start(issuer=[other, self.issuer])
        self.assert_metric(proxy, 2, "oncegate_jwks_fetches_total", result="success")
        self.assert_problem(pay(proxy, token), "unauthorized")
        self.assert_problem(pay(proxy, forged("https://unlisted.example")), "unauthorized")
        self.assertEqual(pay(proxy, self.provider.token()).status, 201)

    def test_unsafe_provider_responses_are_rejected(self):
        server, url = self.scripted_provider()
        signer = HmacSigner(self.directory)
        for message, members in {"different issuer": {"issuer": self.issuer},
                                 "must use https": {"jwks_uri": "http://192.0.2.1/jwks"},
                                 "too large": {"padding": "x" * 2**20},
                                 "not a JWK Set": {},
                                 "no usable public key": json.loads(pathlib.Path(signer.jwks).read_bytes())}.items():
            with self.subTest(message):
                document = {"issuer": url, "jwks_uri": url, **members}
                server.respond_with(response_bytes(200, json.dumps(document).encode()))
                proxy = self.start("failure", issuer=url)
                self.assert_unavailable(pay(proxy, signer.token(iss=url, sub="alice", aud="payments")))
                proxy.assert_logged(message)

    def test_stalled_provider_delays_neither_other_routes_nor_shutdown(self):
        server, url = self.scripted_provider(Gate())
        proxy = self.proxy(self.jwt_config(issuer=url))
        server.wait_for(1)
        self.assertEqual(proxy.request("GET", "/plain").status, 201)
        self.assertIsNone(proxy.stop())
