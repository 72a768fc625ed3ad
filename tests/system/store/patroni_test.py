"""Tests a Patroni cluster in synchronous mode. After a change of leader, the proxies must find the new leader, lose no
recorded response, and execute no request twice."""

import time

import pytest

from tests.harness.cases import SystemCase
from tests.harness.load import Load, report, unique_response
from tests.harness.patroni import Patroni

pytestmark = [pytest.mark.full, pytest.mark.serial, pytest.mark.timed, pytest.mark.needs("etcd", "patroni")]


class LeaderChanges(SystemCase):
    def setUp(self):
        super().setUp()
        self.cluster = Patroni(self.addCleanup)

    def store_url(self):
        return self.cluster.url()

    def wait_for_recovery(self, load, old_leader):
        """Waits for new requests to succeed on a new leader, and returns the seconds that the proxies needed."""
        self.assertIsNot(self.cluster.wait_for("primary"), old_leader)
        seconds = load.wait_for_recovery(time.monotonic(), limit=10)
        load.wait_for(100)
        return round(seconds, 3)

    def test_switchover_and_killed_leader(self):
        """The replay cache is off, so the new leader supplies every replay."""
        self.cluster.wait_for("synchronous")
        upstream = self.upstream(unique_response())
        config = self.config(upstream, {"lease": "5s"}, store={"timeout": "2s", "cache": {"size": 0}})
        proxies = [self.proxy(config) for _ in range(2)]
        with Load(upstream, proxies) as load:
            load.wait_for(100)
            leader, standby = self.cluster.wait_for("primary"), self.cluster.wait_for("synchronous")
            switchover = leader.api("POST", "/switchover", {"leader": leader.name, "candidate": standby.name})
            self.assertEqual(switchover.status, 200, switchover)
            after_switchover = self.wait_for_recovery(load, leader)

            leader = self.cluster.wait_for("primary")
            self.cluster.wait_for("synchronous")
            load.wait_for(100)
            leader.kill()
            load.wait_for(20, (503, "store-unavailable"))
            after_kill = self.wait_for_recovery(load, leader)
        unknown = load.verify(self)
        report(self, seconds_after_switchover=after_switchover, seconds_after_failover=after_kill,
               keys=len(load.results), unknown=len(unknown))
