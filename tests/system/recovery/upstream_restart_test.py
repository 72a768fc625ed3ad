"""Reloads, restarts and kills real application servers behind the shipped sidecar configuration.

With --full, each server is reloaded or restarted 20 times instead of twice."""

import collections
import concurrent.futures
import contextlib
import os
import sys
import threading
import uuid

import pytest
import yaml

from tests.harness.cases import SystemCase
from tests.harness.load import report
from tests.harness.paths import ROOT
from tests.harness.programs import NODE
from tests.harness.restarts import NGINX_COMMAND, Application, nginx_config, pay, run_under_load
from tests.harness.variants import with_long_variant
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

pytestmark = pytest.mark.needs("node")

GUNICORN = [sys.executable, "-B", "-m", "gunicorn", "-b", "127.0.0.1:{port}", "-w", "2", "ledger:wsgi"]
SERVERS = {
    "gunicorn sync": GUNICORN,
    "gunicorn threaded": [*GUNICORN, "--threads", "4"],
    "uvicorn": [sys.executable, "-B", "-m", "uvicorn", "--port", "{port}", "--lifespan", "off", "ledger:asgi"],
    "Express": ["node", os.path.join(NODE, "ledger_server.mjs"), "express", "{port}"],
    "Fastify": ["node", os.path.join(NODE, "ledger_server.mjs"), "fastify", "{port}"],
}
HTTP2_SERVERS = {
    "Node.js": ["node", os.path.join(NODE, "http2_ledger_server.mjs"), "{port}"],
    "nginx": NGINX_COMMAND,
}
# uvicorn closes a connection even if it has read a part of the head, so it loses a few requests with any handoff. This
# bound for 100 restarts of all servers is far above that number, and far below the number for `handoff: reuse`.
MAX_BLOCKED_KEYS = 25
NGINX_LEDGER = """log_format key $http_idempotency_key;
  server {{ listen 127.0.0.1:{port} http2; access_log {ledger} key; return 201; }}"""


class RestartCase(SystemCase):
    @contextlib.contextmanager
    def sidecar(self, name, handoff="auto"):
        application = Application(name, (SERVERS | HTTP2_SERVERS)[name], self.directory)
        if name == "nginx":
            content = NGINX_LEDGER.format(port=application.port, ledger=application.ledger)
            application.configure(nginx_config(self.directory, content))
        with open(os.path.join(ROOT, "config/sidecar.yaml"), encoding="utf-8") as file:
            config = yaml.safe_load(file)
        del config["server"]["listeners"]
        config["upstreams"]["app"]["servers"] = [f"http://127.0.0.1:{application.port}"]
        config["upstreams"]["app"]["handoff"] = handoff
        if name in HTTP2_SERVERS:
            config["upstreams"]["app"]["protocol"] = "http2"
        try:
            application.start()
            yield application, self.proxy(config, environment={"ONCEGATE_DB": f"records{application.port}.db"})
        finally:
            application.kill()

    def deploy_under_load(self, application, proxy):
        """Returns the final result of each key."""
        restarts, keys_per_restart = (20, 400) if self.is_long else (2, 40)
        actions = [application.reload if application.name == "nginx" else application.restart] * restarts
        if application.name.startswith("gunicorn"):
            actions = [application.reload, application.restart] * (restarts // 2)
        return run_under_load(proxy, actions, keys_per_restart)


@pytest.mark.needs("nginx")
class Http2Restarts(RestartCase):
    @with_long_variant()
    def test_graceful_reloads_and_restarts_block_no_key(self):
        """GOAWAY identifies the requests that the server has not processed (RFC 9113, section 8.7)."""
        for name in HTTP2_SERVERS:
            with self.subTest(name), self.sidecar(name) as (application, proxy):
                results = self.deploy_under_load(application, proxy)
                report(self, server=name, keys=len(results))
                self.assertEqual([key for key, result in results.items() if result != (201, None)], [])
                # nginx writes its log after it has sent the response.
                wait_until(lambda keys=results.keys(): application.executions().keys() == keys, "every key is logged")
                self.assertEqual(set(application.executions().values()), {1})


@pytest.mark.full
@pytest.mark.every_build
class BusyConnections(RestartCase):
    def test_process_exits_although_its_pooled_connections_stay_busy(self):
        """A service manager starts the new process only after the old one has exited, and otherwise kills it."""
        def restart():
            application.stop()
            self.assertEqual(application.process.wait(DEFAULT_TIMEOUT), 0)
            application.start()

        def read_continuously():
            while not done.wait(0.005):
                proxy.request("GET", "/pay", [("X-Delay", 100)])

        for name in ("Express", "Fastify"):
            done = threading.Event()
            with (self.subTest(name), self.sidecar(name) as (application, proxy),
                  concurrent.futures.ThreadPoolExecutor() as executor):
                readers = [executor.submit(read_continuously) for _ in range(2)]
                try:
                    results = run_under_load(proxy, [restart] * 3, 40)
                finally:
                    done.set()
                for reader in readers:
                    reader.result()
                self.assertEqual(set(results.values()), {(201, None)})
                self.assertEqual(application.executions(), dict.fromkeys(results, 1))


@pytest.mark.needs(modules=["uvicorn"])
class UpstreamRestarts(RestartCase):
    def count_blocked_keys(self, handoff):
        """Restarts each server under load, asserts that no key executes twice, and reports the blocked keys. Returns
        the number of keys, and a Counter of the blocked keys by server."""
        keys, blocked = 0, collections.Counter()
        for name in SERVERS:
            with self.sidecar(name, handoff) as (application, proxy):
                results = self.deploy_under_load(application, proxy)
                executions = application.executions()
            succeeded = {key for key, result in results.items() if result == (201, None)}
            self.assertEqual(set(executions.values()), {1}, name)
            self.assertEqual(succeeded - set(executions), set(), name)
            keys += len(results)
            blocked[name] = len(results) - len(succeeded)
        report(self, keys=keys, **blocked)
        return keys, blocked

    @with_long_variant(pytest.mark.serial)
    def test_graceful_reloads_and_restarts_block_few_keys(self):
        keys, blocked = self.count_blocked_keys("auto")
        self.assertLessEqual(blocked.total(), MAX_BLOCKED_KEYS, blocked)
        self.assertLessEqual(blocked.total() - blocked["uvicorn"], max(1, keys // 10_000), blocked)

    @pytest.mark.full
    @pytest.mark.serial
    def test_reused_connections_exceed_the_bound(self):
        self.is_long = True
        _, blocked = self.count_blocked_keys("reuse")
        self.assertGreater(blocked.total(), MAX_BLOCKED_KEYS, blocked)

    @with_long_variant(pytest.mark.serial)
    def test_a_kill_in_the_handler_leaves_the_outcome_unknown(self):
        for name in (*SERVERS, "Node.js") if self.is_long else ("gunicorn threaded", "Express", "Node.js"):
            with (self.subTest(name), self.sidecar(name) as (application, proxy),
                  concurrent.futures.ThreadPoolExecutor() as executor):
                key = str(uuid.uuid4())
                first = executor.submit(pay, proxy, key, 60_000)
                wait_until(application.executions, "the handler runs")
                application.kill()
                application.start()
                self.assert_problem(first.result(), "upstream-failed")
                self.assert_problem(pay(proxy, key, 0), "outcome-unknown")
                self.assertEqual(application.executions(), {key: 1})
