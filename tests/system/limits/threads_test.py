"""Tests the number of workers that `server.threads: 0` starts."""

import os

import pytest

from tests.harness.cases import OnPostgres, SystemCase


def workers(proxy):
    """Counts the proxy's listening sockets, of which each worker has one."""
    with open("/proc/net/tcp", encoding="ascii") as table:
        return len({line.split()[9] for line in table if f":{proxy.port:04X} 00000000:0000 0A" in line})


class Threads(OnPostgres, SystemCase):
    @pytest.mark.isolated
    def test_cpu_affinity_limits_the_workers(self):
        allowed = os.sched_getaffinity(0)
        self.addCleanup(os.sched_setaffinity, 0, allowed)
        os.sched_setaffinity(0, {min(allowed)})
        self.assertEqual(workers(self.setup_pair(server={"threads": 0})[1]), 1)

    def test_store_connections_limit_the_workers(self):
        self.assertEqual(workers(self.setup_pair(server={"threads": 0}, store={"connections": 1})[1]), 1)
