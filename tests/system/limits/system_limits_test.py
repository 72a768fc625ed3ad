"""Tests that a limit of the operating system causes an error response and does not end the process."""

import contextlib
import os
import resource
import unittest
import uuid

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.proxy import Oncegate, is_sanitized_build
from tests.harness.waiting import wait_until

LARGE_BODY = bytes(3 << 20)


def new_key():
    return f'"{uuid.uuid4()}"'


class LimitedOncegate(Oncegate):
    limit = None

    def _program(self):
        return ["prlimit", self.limit, *super()._program()]


class SystemLimits(SystemCase):
    def limited_proxy(self, limit, config):
        proxy = LimitedOncegate(self.directory, config)
        proxy.limit = limit
        self._proxies.append(proxy)
        return proxy.start()

    def post_large_body(self, proxy):
        with proxy.connect() as connection:
            connection.send_ignoring_errors(request_bytes("POST", "/pay", keyed(new_key()), LARGE_BODY))
            return connection.receive()

    def test_one_client_cannot_take_all_descriptors(self):
        proxy = self.limited_proxy("--nofile=400", self.config(self.upstream(), server={"threads": 1}))
        proxy.assert_log_matches(r"connections is reduced from 10000 to \d+ .* only 400 files")
        with contextlib.ExitStack() as connections:
            for _ in range(500):
                connections.enter_context(proxy.connect())
            with Connection(proxy.port, source="127.0.0.2") as other:
                self.assertEqual(other.request("POST", "/pay", keyed(new_key()), LARGE_BODY).status, 201)

    @unittest.skipIf(is_sanitized_build(), "UBSan needs a pipe to check a vptr, and reports an error without one")
    def test_exhausted_descriptors_release_the_key(self):
        upstream, proxy = self.setup_pair(server={"threads": 1})
        with proxy.connect() as connection:
            self.assertEqual(connection.request("GET", "/.well-known/idempotency").status, 200)
            limits = resource.prlimit(proxy.process.pid, resource.RLIMIT_NOFILE)
            resource.prlimit(proxy.process.pid, resource.RLIMIT_NOFILE, (3, limits[1]))
            response = connection.request("POST", "/pay", keyed('"k"'), b"{}")
            resource.prlimit(proxy.process.pid, resource.RLIMIT_NOFILE, limits)
        self.assert_problem(response, "upstream-unreachable")
        self.assertEqual((proxy.post('"k"', b"{}").status, upstream.hits()), (201, 1))

    def test_file_size_limit_applies_to_temporary_files_logs_and_the_store(self):
        limit = 2 << 20
        with open(os.path.join(self.directory, "proxy.out"), "wb") as access_log:
            access_log.truncate(limit)
        upstream = self.upstream(response_bytes(201, bytes(50_000)))
        proxy = self.limited_proxy(f"--fsize={limit}", self.config(upstream))
        self.assert_problem(self.post_large_body(proxy), "overloaded")
        self.assert_metric(proxy, 1, "oncegate_budget_refused_total", resource="spool")
        first = proxy.post('"first"')
        while (response := proxy.post(new_key())).status == 201:
            self.assertIsNone(response.get("Idempotency-Recorded"))
            self.assertLess(upstream.hits(), 500)
        self.assert_problem(response, "store-unavailable")
        self.assert_replay_of(first, proxy.post('"first"'))
        wait_until(lambda: proxy.metric("oncegate_log_lines_dropped_total", log="access"), "the access log has failed")

    def test_missing_temporary_directory(self):
        proxy = self.proxy(self.config(self.upstream()), environment={"TMPDIR": self.directory + "/missing"})
        self.assert_problem(self.post_large_body(proxy), "overloaded")
        self.assertEqual(proxy.post(new_key()).status, 201)
