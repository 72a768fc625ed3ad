"""Tests server names that have several addresses. The system resolver reads a private /etc/hosts."""

import concurrent.futures
import itertools
import pathlib
import re

import pytest

from tests.harness.cases import SystemCase
from tests.harness.http import response_bytes
from tests.harness.mounts import LIBC
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import wait_until

MS_BIND, MNT_DETACH = 0x1000, 2
ADDRESSES = ("127.0.0.2", "127.0.0.3", "127.0.0.4")


@pytest.mark.isolated(mounts=True)
class Addresses(SystemCase):
    keys = map(str, itertools.count())

    def setUp(self):
        super().setUp()
        self.hosts = pathlib.Path(self.directory, "hosts")
        self.set_addresses(*ADDRESSES[:2])
        resolver = pathlib.Path(self.directory, "host.conf")
        resolver.write_text("multi on\n")  # Otherwise glibc may return only the first line of a name.
        for source, target in ((self.hosts, b"/etc/hosts"), (resolver, b"/etc/host.conf")):
            if LIBC.mount(bytes(source), target, None, MS_BIND, None) == 0:
                self.addCleanup(LIBC.umount2, target, MNT_DETACH)

    def set_addresses(self, *addresses):
        lines = "127.0.0.1 localhost\n::1 localhost\n" + "".join(f"{address} app.test\n" for address in addresses)
        self.hosts.touch()
        with self.hosts.open("r+") as file:  # The file is never empty, because a lookup may read it at any time.
            file.write(lines.ljust(200) + "\n")

    def start(self, name="app.test", addresses=ADDRESSES, **settings):
        """Starts an upstream on each of `addresses`, and a proxy."""
        self.use_new_store()
        first = self.upstream(host=addresses[0])
        self.servers = [first, *(self.upstream(port=first.port, host=address) for address in addresses[1:])]
        self.settings = self.config(first, server={"threads": 1})
        self.settings["upstreams"]["app"] |= {"servers": [f"http://{name}:{first.port}"], **settings}
        return self.proxy(self.settings)

    def wait_for_health(self, proxy, expected):
        """Waits until the metrics and the admin API report `expected`, which maps addresses to 0 or 1."""
        def gauges():
            found = re.findall(r'upstream_server_up\{.*address="(.*?)".*\} (\d)', proxy.admin("/metrics").body.decode())
            return {address: int(up) for address, up in found}

        wait_until(lambda: gauges() == expected, f"the health of the addresses is {expected}")
        (upstream,) = proxy.admin_request("GET", "/v1/overview").json()["upstreams"]
        self.assertEqual({server.get("ip", ""): server["up"] for server in upstream["servers"]}, expected)

    def distribution(self, proxy, count):
        """Sends `count` requests, half of them with a key, and returns how many each server received."""
        for _ in range(count // 2):
            self.assertEqual(proxy.request("GET", "/count").status, 201)
        for _ in range(count // 2):
            self.assertEqual(proxy.post(next(self.keys), target="/pay/count").status, 201)
        counts = [sum(request.target.endswith("/count") for request in server.requests) for server in self.servers]
        for server in self.servers:
            server.requests.clear()
        return counts

    def test_requests_are_balanced_and_a_dead_address_is_ejected(self):
        for self.upstream_protocol in ("http1", "http2"):
            with self.subTest(self.upstream_protocol):
                proxy = self.start()
                self.wait_for_health(proxy, {"127.0.0.2": 1, "127.0.0.3": 1})
                self.assertEqual(self.distribution(proxy, 40), [20, 20, 0])

                self.servers[0].respond_once(CLOSE)
                self.assert_problem(proxy.post("sent"), "upstream-failed")
                self.assertEqual([server.hits("sent") for server in self.servers], [1, 0, 0])

                self.servers[0].stop()
                self.assertEqual(self.distribution(proxy, 12), [0, 12, 0])
                self.wait_for_health(proxy, {"127.0.0.2": 0, "127.0.0.3": 1})
                proxy.assert_logged("(127.0.0.2) is temporarily ejected", count=1)

    @pytest.mark.full
    @pytest.mark.every_build
    def test_active_checks_and_requests_follow_a_changed_name(self):
        proxy = self.start(health={"path": "/health", "interval": "200ms"})
        self.servers[1].respond_with(response_bytes(503))
        self.wait_for_health(proxy, {"127.0.0.2": 1, "127.0.0.3": 0})
        self.assertEqual(self.distribution(proxy, 8), [8, 0, 0])

        gate = Gate()
        self.servers[0].respond_with(
            lambda request: response_bytes(201) if request.key is None or gate.wait() else None)
        with concurrent.futures.ThreadPoolExecutor() as pool:
            slow = pool.submit(proxy.post, "slow")
            try:
                wait_until(lambda: self.servers[0].hits("slow"), "the request has arrived")
                self.set_addresses(*ADDRESSES[1:])
                self.wait_for_health(proxy, {"127.0.0.3": 0, "127.0.0.4": 1})
                self.assertEqual(self.distribution(proxy, 8), [0, 0, 8])
            finally:
                gate.set()
        self.assertEqual(slow.result().status, 201)

        self.settings["upstreams"]["app"]["servers"] = [f"http://127.0.0.2:{self.servers[0].port}"]
        proxy.reload(self.settings)
        self.wait_for_health(proxy, {"": 1})

    def test_localhost_is_one_server(self):
        proxy = self.start("localhost", ["127.0.0.1"])
        self.assertEqual(self.distribution(proxy, 12), [12])
        self.wait_for_health(proxy, {"": 1})
        self.assertNotIn("upstream app", proxy.stderr_text())
