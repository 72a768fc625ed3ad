"""Tests that leases and TTLs depend only on the database clock, even if the proxy hosts have clock skew."""

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.offset_clock import OffsetClock
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

pytestmark = pytest.mark.ci

BODY = b'{"amount":100}'
HOUR = 3600


class ClockSkew(OnPostgres, SystemCase):
    def proxy_with_clock(self, config, name, seconds):
        clock = OffsetClock(self.directory, name)
        clock.set_offset(seconds)
        return self.proxy(config, name, environment=clock.environment)

    def start_instances(self, upstream, policy=None):
        """Starts three proxies whose clocks are correct, one hour ahead and one hour behind."""
        config = self.config(upstream, policy)
        hosts = [
            self.proxy_with_clock(config, name, seconds)
            for name, seconds in (("correct", 0), ("ahead", HOUR), ("behind", -HOUR))]
        self.assert_clocks_differ(hosts)
        return hosts

    def assert_clocks_differ(self, hosts):
        """Verifies the clock offsets by comparing access log timestamps."""
        for host in hosts:
            host.request("GET", "/healthy")
        hours = {host.access_log(1)[0]["time"][:13] for host in hosts}
        self.assertEqual(len(hours), 3, hours)

    @pytest.mark.default
    def test_unexpired_record_is_replayed_on_every_host(self):
        """The clock skew exceeds the TTL, but no host treats the record as expired."""
        upstream = self.upstream()
        hosts = self.start_instances(upstream, {"lease": "1s", "ttl": "30m"})
        for number, owner in enumerate(hosts):
            first = owner.post(f'"{number}"', BODY)
            self.assertFalse(first.replayed)
            for host in hosts:
                self.assert_replay_of(first, host.post(f'"{number}"', BODY))
        self.assertEqual(sum(1 for request in upstream.requests if request.method == "POST"), 3)

    def test_record_expires_on_every_host(self):
        """A record expires after its TTL regardless of which hosts write and read it."""
        upstream = self.upstream()
        hosts = self.start_instances(upstream, {"lease": "1s", "ttl": "1s"})
        for number, owner in enumerate(hosts):
            owner.post(f'"{number}"', BODY)
            other_host = hosts[(number + 1) % 3]
            wait_until(lambda key=number, host=other_host: not host.post(f'"{key}"', BODY).replayed,
                       "the record expires")
            self.assertEqual(upstream.hits(f'"{number}"'), 2)

    def test_lease_is_valid_on_every_host(self):
        """A host that is one hour ahead does not treat a one-minute lease as expired."""
        upstream = self.upstream()
        hosts = self.start_instances(upstream)
        before = upstream.hits()
        for number, owner in enumerate(hosts):
            gate = Gate()
            upstream.respond_once(gate, response_bytes(201, b"first"))
            with owner.connect() as connection:
                connection.send(request_bytes("POST", "/pay", keyed(f'"{number}"'), BODY))
                upstream.wait_for(before + number + 1)
                for host in hosts:
                    self.assert_problem(host.post(f'"{number}"', BODY), "in-flight")
                gate.set()
                self.assertEqual(connection.receive().body, b"first")
        self.assertEqual(upstream.hits() - before, 3)
