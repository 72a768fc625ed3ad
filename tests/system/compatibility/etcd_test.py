"""Runs etcdctl through `oncegate proxy` against etcd."""

import subprocess

import pytest

from tests.harness.ports import free_port
from tests.harness.processes import spawn
from tests.harness.programs import run
from tests.harness.proxy_command import ProxyCommandCase
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

pytestmark = [pytest.mark.full, pytest.mark.needs("etcd", "etcdctl")]


def etcdctl(port, *arguments):
    return ["etcdctl", f"--endpoints=127.0.0.1:{port}", *arguments]


def succeeds(command):
    return subprocess.run(command, capture_output=True, timeout=DEFAULT_TIMEOUT, check=False).returncode == 0


class Etcd(ProxyCommandCase):
    def setUp(self):
        super().setUp()
        self.port = free_port()
        clients, peers = f"http://127.0.0.1:{self.port}", f"http://127.0.0.1:{free_port()}"
        self.spawn(["etcd", f"--data-dir={self.directory}/etcd", f"--listen-client-urls={clients}",
                    f"--advertise-client-urls={clients}", f"--listen-peer-urls={peers}"], stderr=subprocess.DEVNULL)
        wait_until(lambda: succeeds(etcdctl(self.port, "endpoint", "health")), "etcd is healthy")

    def spawn(self, command, **options):
        process = self.enterContext(spawn(command, stdin=subprocess.DEVNULL, **options))
        self.addCleanup(process.kill)
        return process

    def test_calls_and_streams_work_with_h2c(self):
        proxy = self.start("--to", f"h2c://127.0.0.1:{self.port}")
        run(*etcdctl(proxy.port, "put", "a", "1"))
        self.assertEqual(run(*etcdctl(proxy.port, "get", "a")), b"a\n1\n")
        watch = self.spawn(etcdctl(proxy.port, "watch", "--rev=1", "a"), stdout=subprocess.PIPE)
        self.assertEqual(watch.stdout.read(8), b"PUT\na\n1\n")
        run(*etcdctl(proxy.port, "put", "a", "2"))
        self.assertEqual(watch.stdout.read(8), b"PUT\na\n2\n")
        watch.kill()

    def test_log_suggests_h2c(self):
        proxy = self.start("--to", f"http://127.0.0.1:{self.port}")
        self.assertFalse(succeeds(etcdctl(proxy.port, "put", "a", "1")))
        proxy.assert_logged(f"h2c://127.0.0.1:{self.port}")
