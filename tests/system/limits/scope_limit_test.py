"""Tests `max_in_flight_per_scope`."""

import pytest

from tests.harness.cases import SystemCase, on_both_stores
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.tokens import HmacSigner, bearer
from tests.harness.upstream import CLOSE, Gate

ALICE, BOB = [("X-Tenant", "alice")], [("X-Tenant", "bob")]


@on_both_stores
@pytest.mark.ci_on_postgres
class ScopeLimit(SystemCase):
    def start(self, threads=4, pool=256, **policy):
        self.gate = Gate()
        self.app, proxy = self.setup_pair(
            policy={"scope": ["route", "path", "header:X-Tenant?"], **policy}, server={"threads": threads},
            store={"cache": {"size": 0}}, upstreams={"app": {"pool": {"max_connections": pool}}})
        return proxy

    def hold(self, proxy, key, caller):
        """Starts a request whose response is delayed until the gate is set, and returns its connection."""
        connection = self.enterContext(proxy.connect())
        hits = self.app.hits()
        self.app.respond_once(self.gate, response_bytes(201))
        connection.send(request_bytes("POST", "/pay", keyed(key, caller), b'{"amount":100}'))
        self.app.wait_for(hits + 1)
        return connection

    @pytest.mark.default
    def test_limit_rejects_only_new_requests_of_the_same_scope(self):
        proxy = self.start(max_in_flight_per_scope=2)
        done = proxy.post("done", fields=ALICE)
        held = [self.hold(proxy, key, ALICE) for key in "ab"]
        for _ in range(12):  # The connections reach different worker threads.
            self.assert_problem(proxy.post("c", fields=ALICE), "overloaded", 429)
        self.assert_replay_of(done, proxy.post("done", fields=ALICE))
        self.assert_problem(proxy.post("a", fields=ALICE), "in-flight")
        self.assertEqual(proxy.post("c", fields=BOB).status, 201)
        self.gate.set()
        self.assertEqual([connection.receive().status for connection in held], [201, 201])
        # A record of the rejected request would cause a 422 for this different body.
        self.assertEqual(proxy.post("c", b"{}", fields=ALICE).status, 201)
        self.assertEqual(self.app.hits(), 5)

    def test_unverified_claim_does_not_use_the_limit_of_another_caller(self):
        token = HmacSigner(self.directory).token(sub="victim")
        forged = token.rpartition(".")[0] + "."
        for scope, attacker, victim in ((["route", "caller"], bearer(forged), bearer(token)),
                                        (["route", "header:X-Tenant"], ALICE + bearer("x"), ALICE + bearer("y"))):
            proxy = self.start(max_in_flight_per_scope=1, scope=scope)
            self.hold(proxy, "a", attacker)
            self.assert_problem(proxy.post("b", fields=attacker), "overloaded", 429)
            self.assertEqual(proxy.post("c", fields=victim).status, 201)

    def test_failed_attempt_ends_but_its_takeover_is_limited(self):
        proxy = self.start(max_in_flight_per_scope=1, unknown_outcome="retry")
        self.app.respond_once(CLOSE)
        self.assert_problem(proxy.post("lost"), "upstream-failed")
        self.hold(proxy, "a", [])
        self.assert_problem(proxy.post("lost"), "overloaded", 429)

    def test_default_gives_a_caller_half_of_the_pool_across_paths(self):
        proxy = self.start(threads=1, pool=4)
        for key in "ab":
            self.hold(proxy, key, ALICE)
        self.assert_problem(proxy.post("c", target="/pay/other", fields=ALICE), "overloaded", 429)
        self.assertEqual(proxy.post("c", fields=BOB).status, 201)

    def test_whole_pool_is_available_to_anonymous_callers_or_with_off(self):
        for limit, caller in (("auto", []), ("off", ALICE)):
            proxy = self.start(threads=1, pool=4, max_in_flight_per_scope=limit)
            for key in "abc":
                self.hold(proxy, key, caller)
            self.assertEqual(proxy.post("d", fields=caller).status, 201)
