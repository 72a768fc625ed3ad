"""A network namespace for servers that the proxy must treat as running on another host."""

import ipaddress
import subprocess
import unittest

from .ports import free_port
from .processes import spawn
from .programs import find_program, run

TEST_NETWORK = ipaddress.ip_network("198.18.0.0/15")  # Reserved for benchmarks by RFC 2544, appendix C.2.2.


class NetworkNamespace:
    """Creates a network namespace, and connects it to the current one with a veth pair.

    Prepend `command_prefix` to a command to run it inside the namespace. A server there listens on `address`, and can
    connect to `outer_address` in the current namespace. Each namespace has its own addresses and its own loopback
    interface, so several can exist at once.

    Raises unittest.SkipTest without the privileges of root. Call close(), or use the object as a context manager."""

    def __init__(self):
        number = free_port()  # The reservation makes the number unique among concurrent test processes.
        self.outer_address, self.address = str(TEST_NETWORK[2 * number]), str(TEST_NETWORK[2 * number + 1])
        self._ip = find_program("ip")
        self._holder = spawn(["unshare", "--net", "sh", "-c", "echo created && exec cat"], stdin=subprocess.PIPE,
                             stdout=subprocess.PIPE, stderr=subprocess.DEVNULL)
        if not self._holder.stdout.readline():
            self._holder.communicate()
            raise unittest.SkipTest("creating a network namespace requires root with CAP_SYS_ADMIN")
        pid = str(self._holder.pid)
        self.command_prefix = ["nsenter", f"--target={pid}", "--net"]
        self._link = f"oncegate{pid}"
        run(self._ip, "link", "add", "name", self._link, "type", "veth", "peer", "name", "eth0", "netns", pid)
        for prefix, link, address in ([], self._link, self.outer_address), (self.command_prefix, "eth0", self.address):
            run(*prefix, self._ip, "address", "add", f"{address}/31", "dev", link)
            run(*prefix, self._ip, "link", "set", link, "up")
        run(*self.command_prefix, self._ip, "link", "set", "lo", "up")

    def close(self):
        """Removes the veth pair. The kernel removes the namespace when the last process in it has exited."""
        run(self._ip, "link", "delete", self._link)
        self._holder.communicate()

    def __enter__(self):
        return self

    def __exit__(self, *_):
        self.close()
