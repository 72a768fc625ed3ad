"""Tests for request size limits, the memory budget, client timeouts and the Expect header."""

import contextlib
import os
import re

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import Connection, keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.malformed import CHUNKED, KEY, post
from tests.harness.waiting import wait_until


class Limits(SystemCase):
    def test_oversized_head_returns_431(self):
        """A request whose headers exceed the `request_head` limit is rejected and never reaches the upstream."""
        upstream, proxy = self.setup_pair(server={"limits": {"request_head": "8KiB"}})
        many = [("X-Field", "v" * 100)] * 100
        for fields in ([("X-Big", "v" * 9000)], many):
            self.assert_problem(proxy.post('"k"', fields=fields), "head-too-large")
        self.assertFalse(upstream.received_data)
        self.assertEqual(proxy.post('"k"', fields=[("X-Fits", "v" * 6000)]).status, 201)

    def test_target_length_limit(self):
        """A target of about 8000 bytes is accepted. A much longer target gets 414 or 431."""
        upstream, proxy = self.setup_pair()
        self.assertEqual(proxy.post('"k"', target="/pay?" + "q" * 7990).status, 201)
        self.assertIn(proxy.post('"k2"', target="/pay?" + "q" * 40_000).status, (414, 431))
        self.assertIn(proxy.post('"k3"', target="/pay?" + "q" * 100_000).status, (414, 431))
        self.assertEqual(upstream.hits(), 1)

    def test_oversized_body_returns_413(self):
        """The limit also applies to chunked bodies, and no record is created."""
        upstream, proxy = self.setup_pair(server={"limits": {"request_body": "64KiB"}})
        big = b"x" * 65_537
        self.assert_problem(proxy.post('"k"', big), "body-too-large")
        with proxy.connect() as connection:
            connection.send_ignoring_errors(post(CHUNKED, body=b"10001\r\n" + big + b"\r\n0\r\n\r\n"))
            self.assert_problem(connection.receive(), "body-too-large")
        self.assertFalse(upstream.received_data)
        self.assertEqual(proxy.post('"k"', big[1:]).status, 201)

    def test_client_receives_413_after_sending_entire_body(self):
        """Most HTTP libraries read the response only after they have sent the whole request."""
        upstream, proxy = self.setup_pair(server={"limits": {"request_body": "64KiB"}})
        size = 32 << 20
        for target in (b"/pay", b"/plain"):
            with self.subTest(target), proxy.connect() as connection:
                connection.send(b"POST " + target
                                + b" HTTP/1.1\r\nHost: a\r\nIdempotency-Key: k\r\nContent-Length: %d\r\n\r\n" % size)
                connection.send(bytes(size))
                self.assert_problem(connection.receive(), "body-too-large")
                self.assertTrue(connection.closed_by_peer())
        self.assertFalse(upstream.received_data)

    def test_expect_continue(self):
        """A valid head gets 100, an invalid head gets 413 or 400 without 100, and other expectations get 417."""
        upstream, proxy = self.setup_pair(server={"limits": {"request_body": "64KiB"}})
        expect = b"Expect: 100-continue"
        with proxy.connect() as connection:
            connection.send(post(expect, b"Content-Length: 5"))
            self.assertEqual(connection.receive_head().status, 100)
            connection.send(b"hello")
            response = connection.receive()
            self.assertEqual((response.status, response.interim), (201, []))
        with proxy.connect() as connection:
            connection.send(post(expect, b"Content-Length: 70000"))
            response = connection.receive()
            self.assert_problem(response, "body-too-large")
            self.assertEqual(response.interim, [])
        with proxy.connect() as connection:
            connection.send(post(b"Expect: the-unexpected", b"Content-Length: 5", body=b"hello"))
            self.assertEqual(connection.receive().status, 417)
        with proxy.connect() as connection:
            connection.send(post(expect, b"Content-Length: 5", line=b"POST /pay HTTP/1.1").replace(KEY, b""))
            response = connection.receive()
            self.assert_problem(response, "key-missing")
            self.assertEqual(response.interim, [])
        self.assertEqual(upstream.hits(), 1)
        self.assertEqual(upstream.requests[0].all("Expect"), [])

    def test_stalled_request_times_out_and_is_not_forwarded(self):
        """The proxy closes a connection that stalls before the request is complete and forwards nothing."""
        upstream, proxy = self.setup_pair(
            server={"timeouts": {"head": "300ms", "body_idle": "300ms", "keep_alive": "300ms"}})
        for partial in (b"POST /pay HTT", b"", post(b"Content-Length: 5", body=b"he")):
            with self.subTest(partial), Connection(proxy.port) as connection:
                connection.send(partial)
                while connection.receive() is not None:
                    pass
        self.assertFalse(upstream.received_data)
        proxy.reload(self.config(upstream))  # The short timeouts must not apply to the valid request.
        self.assertEqual(proxy.post('"k"').status, 201)


class MemoryBudget(SystemCase):
    def test_budget_is_automatic_until_a_reload_sets_it(self):
        upstream, proxy = self.setup_pair()
        log = proxy.assert_logged("the memory budget is")
        number, unit = re.search(r"the memory budget is (\d+)([MGT])iB", log).groups()
        automatic = int(number) << {"M": 20, "G": 30, "T": 40}[unit]
        self.assertLessEqual(automatic, os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGESIZE") * 3 / 4)
        self.assert_metric(proxy, automatic * 3 / 4, "oncegate_budget_limit", resource="memory")
        self.assertNotIn("can run out of memory", proxy.stderr_text())

        for size, budget in (("64MiB", 64 << 20), ("1024TiB", 1 << 50), (0, automatic)):
            proxy.reload(self.config(upstream, server={"limits": {"memory": size}}))
            wait_until(lambda: proxy.metric("oncegate_budget_limit", resource="memory") == budget * 3 / 4,
                       f"the budget is {size}")
        self.assertEqual(re.findall(r"memory \((\w+)\) exceeds", proxy.stderr_text()), ["1024TiB"])

    @pytest.mark.ci
    def test_cache_shrinks_for_requests_and_grows_back(self):
        upstream, proxy = self.setup_pair(response_bytes(201, bytes(200_000)), server={"limits": {"memory": "64MiB"}})
        first = proxy.post('"k"')

        def is_cached_after_replay():
            self.assert_replay_of(first, proxy.post('"k"'))
            return proxy.metric("oncegate_cache_records") == 1

        def used(resource):
            return proxy.metric("oncegate_budget_used", resource=resource)

        wait_until(is_cached_after_replay, "the record is cached")
        wait_until(lambda: used("connections") == 0, "the earlier connections are closed")
        with contextlib.ExitStack() as uploads:
            # Incomplete bodies fill the memory, until one of them has to move to a file. Each counts twice its size.
            while used("spool") == 0:
                expected = used("memory") + 1_990_000
                request = request_bytes("POST", "/pay", keyed(f'"upload{expected}"'), bytes(1_000_000))
                uploads.enter_context(proxy.connect()).send_ignoring_errors(request[:-1])
                wait_until(lambda: used("memory") >= expected or used("spool") > 0, "the body is buffered")
                self.assertLess(used("memory"), 64 << 20)
            self.assert_metric(proxy, 1, "oncegate_cache_evictions_total")
            self.assertEqual(proxy.metric("oncegate_cache_records"), 0)
        # The replay comes from the same address, so it is refused until the proxy has noticed the disconnections.
        wait_until(lambda: used("connections") == 0, "the uploads have ended")
        wait_until(is_cached_after_replay, "the record is cached again")
        self.assertEqual(upstream.hits(), 1)


class Timeouts(SystemCase):
    def test_idle_connection_closes_after_keep_alive_timeout(self):
        _, proxy = self.setup_pair(server={"timeouts": {"keep_alive": "300ms", "head": "120s"}})
        with proxy.connect() as connection:
            self.assertEqual(connection.request("GET", "/plain").status, 201)
            self.assertTrue(connection.closed_by_peer())

    def test_incomplete_head_returns_408(self):
        """`timeouts.head` starts at the first byte of the request."""
        upstream, proxy = self.setup_pair(server={"timeouts": {"keep_alive": "120s", "head": "1500ms"}})
        with proxy.connect() as connection:
            self.assertEqual(connection.request("GET", "/plain").status, 201)
            connection.send(b"GET /plain HTTP/1.1\r\nHost: a\r\n")
            response = connection.receive("GET")
            self.assertEqual((response.status, response.get("Connection").lower()), (408, "close"))
            self.assertTrue(connection.closed_by_peer())
        self.assertEqual(upstream.hits(), 1)
