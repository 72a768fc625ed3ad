"""Tests that an earlier verification of a JWT never changes whether a request is accepted."""

import copy
import json
import time

from tests.harness.cases import SystemCase
from tests.harness.http import response_bytes
from tests.harness.tokens import HmacSigner, RsaSigner, bearer
from tests.harness.waiting import wait_until

LEEWAY_SECONDS = 60
CACHED_TOKENS = 1024


def pay(proxy, token, **options):
    return proxy.post('"k"', fields=bearer(token), **options)


def key_set(signer):
    return response_bytes(200, json.dumps({"keys": [signer.jwk()]}).encode())


class TokenCache(SystemCase):
    threads = 1  # Each worker has its own cache.

    def setUp(self):
        self.use_new_store()
        self.app = self.upstream()
        self.signer = HmacSigner(self.directory)

    def jwt_config(self, **jwt):
        config = self.config(self.app, {"scope": ["route", "jwt:sub"]})
        config["routes"][0]["jwt"] = {"keys": self.signer.jwks, "audience": "shop", **jwt}
        return config

    def token(self, **claims):
        return self.signer.token(**{"sub": "alice", "aud": "shop", **claims})

    def accepted_token(self, proxy, **claims):
        token = self.token(**claims)
        self.assertEqual([pay(proxy, token).status for _ in range(2)], [201, 201])
        return token

    def test_every_part_of_the_token_must_be_equal(self):
        proxy = self.proxy(self.jwt_config())
        parts = self.accepted_token(proxy).split(".")
        others = HmacSigner(self.directory, "other", "two").token(sub="bob", aud="shop").split(".")
        for index, other in enumerate(others):
            self.assert_problem(pay(proxy, ".".join([*parts[:index], other, *parts[index + 1:]])), "unauthorized")

    def test_request_without_the_configured_header_has_no_caller(self):
        proxy = self.proxy(self.jwt_config(header="X-Token"))
        token = self.token()
        self.assertEqual(proxy.post('"k"', fields=[("X-Token", token)]).status, 201)
        self.assert_problem(pay(proxy, token), "principal-missing")

    def test_another_route_applies_its_own_rules(self):
        config = self.jwt_config()
        billing = copy.deepcopy(config["routes"][0])
        billing["name"], billing["match"]["path"], billing["jwt"]["audience"] = "billing", "/billing", "billing"
        config["routes"].insert(0, billing)
        proxy = self.proxy(config)
        token = self.accepted_token(proxy)
        self.assert_problem(pay(proxy, token, target="/billing"), "unauthorized")
        self.assertEqual(pay(proxy, token).status, 201)

    def test_accepted_token_expires_and_refused_token_becomes_valid(self):
        proxy = self.proxy(self.jwt_config())
        change = int(time.time()) + 4
        early = self.token(nbf=change + LEEWAY_SECONDS)
        self.assert_problem(pay(proxy, early), "unauthorized")
        expiring = self.accepted_token(proxy, exp=change - LEEWAY_SECONDS)
        wait_until(lambda: pay(proxy, early).status == 201, "the token becomes valid", pause_seconds=0.1)
        self.assert_problem(pay(proxy, expiring), "unauthorized")

    def test_rotation_at_the_provider_reverses_both_results(self):
        old, new = RsaSigner(self.directory, "old"), RsaSigner(self.directory, "new")
        old_token, new_token = (signer.token(sub="alice", aud="shop") for signer in (old, new))
        provider = self.upstream(key_set(old))
        proxy = self.proxy(self.jwt_config(keys=f"http://127.0.0.1:{provider.port}/jwks", refresh="1s"))
        self.assert_problem(pay(proxy, new_token), "unauthorized")
        self.assertEqual(pay(proxy, old_token).status, 201)
        provider.respond_with(key_set(new))
        wait_until(lambda: pay(proxy, new_token).status == 201, "the new key is fetched", pause_seconds=0.1)
        self.assert_problem(pay(proxy, old_token), "unauthorized")

    def test_reload_applies_new_rules(self):
        proxy = self.proxy(self.jwt_config())
        token = self.accepted_token(proxy)
        proxy.reload(self.jwt_config(audience="billing"))
        self.assert_problem(pay(proxy, token), "unauthorized")

    def test_reload_applies_a_replaced_key_file(self):
        proxy = self.proxy(self.jwt_config())
        token = self.accepted_token(proxy)
        self.signer = HmacSigner(self.directory)
        proxy.reload()
        self.assert_problem(pay(proxy, token), "unauthorized")
        self.accepted_token(proxy)

    def test_evicted_token_still_finds_its_record(self):
        proxy = self.proxy(self.jwt_config())
        token = self.token()
        first = pay(proxy, token)
        for number in range(CACHED_TOKENS + 1):
            response = pay(proxy, self.token(sub="bob", jti=number))
            self.assertEqual((response.status, response.replayed), (201, number > 0))
        self.assert_replay_of(first, pay(proxy, token))
