"""Tests for startup, drain and shutdown."""

import json
import os
import signal
import socket

import pytest

from tests.harness.cases import OnPostgres, SystemCase, on_both_stores
from tests.harness.client import Connection, keyed
from tests.harness.external_postgres import EXTERNAL_URL, new_external_schema
from tests.harness.http import request_bytes, response_bytes
from tests.harness.ports import free_port
from tests.harness.proxy import run_command
from tests.harness.upstream import Gate
from tests.harness.waiting import let_time_pass, wait_until

BODY = b'{"amount":100}'


class DefaultDrain(SystemCase):
    def start(self, **route):
        """Starts a proxy without `timeouts.drain`, and a keyed request that waits for `self.gate`."""
        self.gate = Gate()
        self.app = self.upstream(self.gate, response_bytes(201, b"done"))
        config = self.config(self.app)
        config["server"].pop("timeouts", None)
        config["upstreams"]["app"].pop("timeouts", None)
        config["routes"][0] |= route
        self.instance = self.proxy(config)
        self.payment = self.enterContext(self.instance.connect())
        self.payment.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
        self.app.wait_for(1)
        return config

    def finish(self):
        self.gate.set()
        self.assertEqual(self.payment.receive().body, b"done")
        self.assertEqual(self.instance.wait(), 0)

    def test_idle_subscriptions_end_while_other_requests_continue(self):
        self.start(timeouts={"response": "1h"})
        events = b"HTTP/1.1 200 OK\r\nContent-Type: text/event-stream\r\nContent-Length: 1\r\n\r\n"
        switched = b"HTTP/1.1 101 OK\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n"
        write, stream, tunnel = (self.enterContext(self.instance.connect()) for _ in range(3))
        for client, method, head in ((write, "POST", events), (stream, "GET", events), (tunnel, "GET", switched)):
            self.app.respond_once(head, self.gate, b"x")
            fields = [("Connection", "Upgrade"), ("Upgrade", "websocket")] if client is tunnel else []
            client.send(request_bytes(method, "/live", fields))
            self.assertEqual(client.receive_head().status, 101 if client is tunnel else 200)
        self.instance.terminate()
        self.assertTrue(stream.closed_by_peer() and tunnel.closed_by_peer())
        self.finish()
        self.assertEqual(write.sock.recv(1), b"x")

    @pytest.mark.full
    def test_slow_request_finishes_although_a_reload_lowered_its_timeout(self):
        config = self.start()
        config["upstreams"]["app"]["timeouts"] = {"response": "1s"}
        self.instance.reload(config)
        self.instance.terminate()
        let_time_pass(35, "the shortest default drain ends")
        self.finish()


@on_both_stores
@pytest.mark.ci_on_postgres
class Drain(SystemCase):
    @pytest.mark.default
    def test_sigterm_lets_in_flight_request_finish(self):
        """Readiness fails and idle connections close. The proxy records the response and exits with code 0."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"), server={"timeouts": {"drain": "15s"}})
        idle, busy = proxy.connect(), proxy.connect()
        self.addCleanup(idle.close)
        self.addCleanup(busy.close)
        upstream.respond_once(response_bytes(200, b"quick"))
        self.assertEqual(idle.request("GET", "/nothing-keyed").body, b"quick")
        busy.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
        upstream.wait_for(2)
        proxy.terminate()
        wait_until(lambda: proxy.admin("/readyz").status == 503, "not ready while draining")
        self.assertTrue(idle.closed_by_peer())
        gate.set()
        response = busy.receive()
        self.assertEqual((response.status, response.body), (201, b"done"))
        self.assertEqual(proxy.wait(), 0)
        proxy.restart()
        self.assert_replay_of(response, proxy.post('"k"', BODY))
        self.assertEqual(upstream.hits('"k"'), 1)

    def test_lingering_close_does_not_delay_drain(self):
        """After the last response, the proxy waits only briefly for the client to close the connection."""
        _, proxy = self.setup_pair(server={"timeouts": {"drain": "120s"}})
        with proxy.connect() as connection:
            self.assertEqual(connection.request("GET", "/x", [("Connection", "close")]).status, 201)
            self.assertTrue(connection.closed_by_peer())
            proxy.terminate()

            def has_exited():
                connection.send_ignoring_errors(b"x")  # Keep the connection active.
                return not proxy.running()

            wait_until(has_exited, "the proxy exits")
            self.assertEqual(proxy.wait(), 0)

    def test_drain_timeout_leaves_outcome_unknown(self):
        """The proxy abandons the request after `timeouts.drain` and exits with code 0."""
        upstream, proxy = self.setup_pair(Gate(), server={"timeouts": {"drain": "300ms"}}, policy={"lease": "1s"})
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            proxy.terminate()
            self.assertEqual(proxy.wait(), 0)
        proxy.restart()
        self.assert_problem(self.retry_while_in_flight(lambda: proxy.post('"k"', BODY)), "outcome-unknown")
        self.assertEqual(upstream.hits(), 1)

    def test_waiting_duplicate_gets_409_when_drain_starts(self):
        """On shutdown, a waiting duplicate gets 409 while the original request runs to completion."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"),
                                          server={"timeouts": {"drain": "20s"}, "threads": 1},
                                          policy={"in_flight": {"action": "wait", "wait": "60s"}})
        with proxy.connect() as first, proxy.connect() as second:
            first.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
            second.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            wait_until(lambda: proxy.metric("oncegate_requests_in_flight", route="pay") == 2, "two requests in flight")
            proxy.terminate()
            response = second.receive()
            self.assert_problem(response, "in-flight")
            self.assertEqual(response.get("Connection"), "close")
            gate.set()
            self.assertEqual(first.receive().body, b"done")
        self.assertEqual(proxy.wait(), 0)

    def test_new_requests_are_rejected_during_drain(self):
        """The client gets a 503 or a connection error instead of hanging."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"), server={"timeouts": {"drain": "15s"}})
        busy = proxy.connect()
        self.addCleanup(busy.close)
        busy.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
        upstream.wait_for(1)
        proxy.terminate()
        wait_until(lambda: proxy.admin("/readyz").status == 503, "draining")
        try:
            response = proxy.post('"late"', BODY)
            self.assertEqual(response.status, 503)
        except (ConnectionRefusedError, ConnectionResetError):
            pass  # The listener closed before it accepted the connection.
        gate.set()
        self.assertEqual(busy.receive().status, 201)
        self.assertEqual(proxy.wait(), 0)
        self.assertEqual(upstream.hits('"late"'), 0)

    def test_drain_records_response_for_disconnected_client(self):
        """A response that arrives during shutdown is recorded even if the client has disconnected."""
        gate = Gate()
        upstream, proxy = self.setup_pair(gate, response_bytes(201, b"done"), server={"timeouts": {"drain": "15s"}})
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            upstream.wait_for(1)
        proxy.terminate()
        wait_until(lambda: proxy.admin("/readyz").status == 503, "draining")
        gate.set()
        self.assertEqual(proxy.wait(), 0)
        proxy.restart()
        self.assertTrue(proxy.post('"k"', BODY).replayed)


class Startup(SystemCase):
    def serve(self, config):
        """Writes `config` to a file and runs `serve` until it exits."""
        path = os.path.join(self.directory, "run.yaml")
        with open(path, "w", encoding="utf-8") as file:
            json.dump(config, file)
        return run_command("serve", "-c", path)

    def with_listeners(self, config, port=None, admin_port=None):
        return {**config, "server": {**config["server"], "listeners": [{"bind": f"127.0.0.1:{port or free_port()}"}]},
                "admin": {"bind": f"127.0.0.1:{admin_port or free_port()}"}}

    def test_port_in_use_exits_with_2(self):
        """The error includes the address of the proxy or admin listener."""
        config = self.config(self.upstream())
        with socket.create_server(("127.0.0.1", 0)) as occupied:
            port = occupied.getsockname()[1]
            for ports in ({"port": port}, {"admin_port": port}):
                result = self.serve(self.with_listeners(config, **ports))
                self.assertEqual(result.returncode, 2, result)
                self.assertIn(f"127.0.0.1:{port}", result.stderr)

    def test_invalid_configuration_exits_with_1(self):
        """Errors include the file, line and column."""
        result = self.serve({"server": {"listners": []}})
        self.assertEqual(result.returncode, 1, result)
        self.assertRegex(result.stderr, r"run\.yaml:1:\d+: ")
        result = run_command("serve", "-c", os.path.join(self.directory, "absent.yaml"))
        self.assertEqual(result.returncode, 1, result)

    def test_unavailable_required_store_exits_with_2(self):
        url = f"postgresql://postgres@127.0.0.1:{free_port()}/nowhere"
        store = {"url": url, "required": True, "timeout": "20ms"}
        result = self.serve(self.with_listeners(self.config(self.upstream(), store=store)))
        self.assertEqual(result.returncode, 2, result)
        self.assertTrue(result.stderr.strip())
        result = self.serve(self.with_listeners(self.config(self.upstream(), store={
            "url": "sqlite:/nonexistent/directory/x.db", "required": True})))
        self.assertEqual(result.returncode, 2, result)

    def test_sigint_exits_with_0(self):
        _, proxy = self.setup_pair()
        proxy.process.send_signal(signal.SIGINT)
        self.assertEqual(proxy.wait(), 0)

    def test_listeners_share_records(self):
        upstream = self.upstream()
        second = free_port()
        proxy = self.proxy(self.config(upstream, server={"listeners": [{"bind": f"127.0.0.1:{second}"}]}))
        first = proxy.post('"k"', BODY)
        with Connection(second) as connection:
            self.assert_replay_of(first, connection.request("POST", "/pay", keyed('"k"'), BODY))

    def test_missing_database_file_is_created(self):
        _, proxy = self.setup_pair()
        self.assertEqual(proxy.post('"k"', BODY).status, 201)
        self.assertTrue(os.path.exists(self.store_url().removeprefix("sqlite:")))


class StartupOnPostgres(OnPostgres, SystemCase):
    def test_concurrent_startup_on_empty_database_succeeds(self):
        """Every instance tries to run the migrations."""
        upstream = self.upstream()
        config = self.config(upstream)
        proxies = [self.proxy(config, f"instance{number}", until="spawned") for number in range(4)]
        for proxy in proxies:
            proxy.wait_for_start("ready")
        first = proxies[0].post('"k"', BODY)
        for proxy in proxies[1:]:
            self.assert_replay_of(first, proxy.post('"k"', BODY))

    def test_schemas_isolate_instances_in_one_database(self):
        upstream = self.upstream()
        schemas = [new_external_schema(self.addCleanup) if EXTERNAL_URL else name for name in ("red", "blue")]
        proxies = [self.proxy(self.config(upstream, store={"schema": name}), name) for name in schemas]
        for proxy in proxies:
            self.assertFalse(proxy.post('"k"', BODY).replayed)
        self.assertEqual(upstream.hits(), 2)
