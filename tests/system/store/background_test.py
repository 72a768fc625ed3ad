"""Tests that background work neither delays requests nor fails unnoticed."""

import contextlib
import os
import pathlib
import socket

import pytest

from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.proxy import preload
from tests.harness.upstream import Gate
from tests.harness.waiting import wait_until

BODY = b'{"amount":100}'

# While the file BREAK_LISTENER exists, accept() first shuts down its socket, which has the same effect as `ss --kill`.
BREAK_LISTENER = r"""
#define _GNU_SOURCE
#include <stdlib.h>
#include <sys/socket.h>
#include <unistd.h>

int accept(int listener, struct sockaddr* address, socklen_t* size) {
    if (access(getenv("BREAK_LISTENER"), F_OK) == 0) shutdown(listener, SHUT_RDWR);
    return accept4(listener, address, size, 0);
}
"""


class BrokenListener(SystemCase):
    def check_drains_and_fails(self, port_name, task):
        trigger = os.path.join(self.directory, "break")
        gate = Gate()
        upstream = self.upstream(gate, response_bytes(201, b"done"))
        environment = {**preload(self.directory, "break_listener", BREAK_LISTENER), "BREAK_LISTENER": trigger}
        proxy = self.proxy(self.config(upstream), environment=environment)
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            pathlib.Path(trigger).touch()
            with contextlib.suppress(ConnectionError):
                socket.create_connection(("127.0.0.1", getattr(proxy, port_name))).close()
            proxy.assert_logged("draining")
            gate.set()
            self.assertEqual(connection.receive().status, 201)
        self.assertEqual(proxy.wait(), 2)
        proxy.assert_logged(f"{task} aborted by an exception")

    def test_proxy_listener_failure_drains_and_exits_with_code_2(self):
        self.check_drains_and_fails("port", "listener")

    def test_admin_listener_failure_drains_and_exits_with_code_2(self):
        self.check_drains_and_fails("admin_port", "admin listener")


@pytest.mark.ci
class SlowMaintenance(OnPostgres, SystemCase):
    def test_blocked_expiry_delays_neither_requests_nor_probes(self):
        """A trigger blocks the expiry step that renews the lease. The store timeout outlasts the test."""
        _, proxy = self.setup_pair(store={"timeout": "10m"}, server={"threads": 1})
        database = self.store_url().rpartition("/")[2]

        def sql(statement):
            return self.postgres.sql(database, statement)

        sleeping = "FROM pg_stat_activity WHERE datname = current_database() AND wait_event = 'PgSleep'"
        sql("CREATE FUNCTION public.block() RETURNS trigger LANGUAGE plpgsql AS "
            "'BEGIN PERFORM pg_sleep(120); RETURN NULL; END'; "
            "CREATE TRIGGER block BEFORE UPDATE ON oncegate.maintenance_leader EXECUTE FUNCTION public.block()")
        self.addCleanup(sql, f"SELECT pg_terminate_backend(pid) {sleeping}")
        wait_until(lambda: sql(f"SELECT pid {sleeping}"), "the expiry step is blocked")

        def calls(name):
            return proxy.metric("oncegate_store_duration_seconds_count", operation=name)

        probes = calls("probe")
        self.assertEqual(proxy.post('"k"', BODY).status, 201)
        wait_until(lambda: calls("probe") > probes, "a probe")
        self.assertEqual(proxy.admin("/readyz").status, 200)
