"""Reloads, restarts and kills real application servers behind the shipped sidecar configuration.

With --full, each server is reloaded or restarted 20 times instead of twice."""

import collections
import concurrent.futures
import contextlib
import itertools
import os
import random
import signal
import socket
import subprocess
import sys
import threading
import uuid

import pytest
import yaml

from harness.cases import SystemCase
from harness.load import report
from harness.paths import ROOT
from harness.ports import free_port
from harness.processes import spawn
from harness.programs import APPS, NGINX, NGINX_CONFIG, NODE
from harness.variants import with_long_variant
from harness.waiting import wait_until

CLIENTS = 8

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
    "nginx": [NGINX, "-c", "{ledger}.conf"],
}
NGINX_LEDGER = """log_format key $http_idempotency_key;
  server {{ listen 127.0.0.1:{port} http2; access_log {ledger} key; return 201; }}"""


class Application:
    def __init__(self, name, directory):
        self.name, self.port = name, free_port()
        self._ledger = os.path.join(directory, f"ledger{self.port}")
        self._processes = []
        open(self._ledger, "w", encoding="ascii").close()
        if name == "nginx":
            content = NGINX_LEDGER.format(port=self.port, ledger=self._ledger)
            with open(f"{self._ledger}.conf", "w", encoding="ascii") as file:
                file.write(NGINX_CONFIG.format(directory=directory, content=content)
                           .replace("master_process off", "master_process on"))

    def start(self):
        command = (SERVERS | HTTP2_SERVERS)[self.name]
        self._processes.append(spawn(
            [word.format(port=self.port, ledger=self._ledger) for word in command], cwd=APPS,
            env={**os.environ, "LEDGER": self._ledger}, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL,
            start_new_session=True))
        wait_until(self._is_listening, f"{self.name} accepts connections")

    def _is_listening(self):
        with socket.socket() as probe:
            return probe.connect_ex(("127.0.0.1", self.port)) == 0

    def restart(self):
        """Starts a new process as soon as the old one has closed its listener. The old one may still be draining."""
        self._processes[-1].terminate()
        wait_until(lambda: not self._is_listening(), f"{self.name} closes its listener", 60)
        self.start()

    def reload(self):
        """Makes gunicorn or nginx replace its workers."""
        old = self._workers()
        self._processes[-1].send_signal(signal.SIGHUP)
        wait_until(lambda: not old & self._workers(), "the old workers exit", 60)

    def _workers(self):
        return set(subprocess.run(["pgrep", "-P", str(self._processes[-1].pid)], capture_output=True,
                                  check=False).stdout.split())

    def kill(self):
        for process in self._processes:
            if process.poll() is None:
                os.killpg(process.pid, signal.SIGKILL)
            process.wait()
        wait_until(lambda: not self._is_listening(), f"{self.name} has stopped")

    def executions(self):
        with open(self._ledger, encoding="ascii") as ledger:
            return collections.Counter(ledger.read().split())


def pay(proxy, key, delay_ms):
    return proxy.post(key, fields=[("Content-Type", "application/json"), ("X-Delay", delay_ms)])


def final_result(proxy, key):
    """Retries, as a client library would, until the payment succeeds or its key is blocked."""
    def attempt():
        summary = pay(proxy, key, random.randrange(15)).summary()
        return summary if summary in ((201, None), (409, "outcome-unknown")) else None

    return wait_until(attempt, f"a final response for {key}", 90, pause_seconds=0.05)


class RestartCase(SystemCase):
    @contextlib.contextmanager
    def sidecar(self, name):
        application = Application(name, self.directory)
        with open(os.path.join(ROOT, "config/sidecar.yaml"), encoding="utf-8") as file:
            config = yaml.safe_load(file)
        del config["server"]["listeners"]
        config["upstreams"]["app"]["servers"] = [f"http://127.0.0.1:{application.port}"]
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
        results, numbers, stop = {}, itertools.count(), threading.Event()

        def client():
            while not stop.wait(random.uniform(0, 0.06)):
                key = f"key-{next(numbers)}"
                results[key] = final_result(proxy, key)

        def wait_for_traffic():
            target = len(results) + keys_per_restart
            wait_until(lambda: len(results) >= target, "more keys are completed", 90)

        with concurrent.futures.ThreadPoolExecutor(CLIENTS) as executor:
            clients = [executor.submit(client) for _ in range(CLIENTS)]
            try:
                wait_for_traffic()
                for number in range(restarts):
                    reloads = application.name == "nginx" or application.name.startswith("gunicorn") and number % 2 == 0
                    (application.reload if reloads else application.restart)()
                    wait_for_traffic()
            finally:
                stop.set()
        for future in clients:
            future.result()
        return results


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


class UpstreamRestarts(RestartCase):
    @with_long_variant(pytest.mark.serial)
    def test_graceful_reloads_and_restarts_block_at_most_one_key_in_10000(self):
        keys, blocked = 0, collections.Counter()
        for name in SERVERS:
            with self.sidecar(name) as (application, proxy):
                results = self.deploy_under_load(application, proxy)
                executions = application.executions()
            succeeded = {key for key, result in results.items() if result == (201, None)}
            self.assertEqual(set(executions.values()), {1}, name)
            self.assertEqual(succeeded - set(executions), set(), name)
            keys += len(results)
            blocked[name] = len(results) - len(succeeded)
        report(self, keys=keys, **blocked)
        if not self.is_long:
            # uvicorn closes a connection even if it has read a part of the head, so a request can still be lost in its
            # last event loop iteration. A short run has too few keys to estimate how often that happens.
            del blocked["uvicorn"]
        self.assertLessEqual(blocked.total(), max(1, keys // 10_000), blocked)

    @with_long_variant(pytest.mark.serial)
    def test_a_kill_in_the_handler_leaves_the_outcome_unknown(self):
        for name in (*SERVERS, "Node.js") if self.is_long else ("gunicorn threaded", "Express", "Node.js"):
            with (self.subTest(name), self.sidecar(name) as (application, proxy),
                  concurrent.futures.ThreadPoolExecutor() as executor):
                key = str(uuid.uuid4())  # With a random key, the retry may have another X-Delay.
                first = executor.submit(pay, proxy, key, 60_000)
                wait_until(application.executions, "the handler runs")
                application.kill()
                application.start()
                self.assert_problem(first.result(), "upstream-failed")
                self.assert_problem(pay(proxy, key, 0), "outcome-unknown")
                self.assertEqual(application.executions(), {key: 1})
