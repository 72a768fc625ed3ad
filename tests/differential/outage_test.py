"""Restarts, kills and overloads a service behind nginx on another host, and counts the keys that become blocked."""

import collections
import concurrent.futures
import contextlib
import itertools
import sys
import tempfile
import threading
import time
import uuid

import pytest
import yaml

from tests.deploy.snippets import read_blocks
from tests.differential.proxies import SHORTEST, NginxProxy
from tests.harness.cases import SystemCase
from tests.harness.load import report
from tests.harness.namespace import NetworkNamespace
from tests.harness.paths import ROOT
from tests.harness.restarts import NGINX_COMMAND, Application, final_result, nginx_config, pay
from tests.harness.waiting import let_time_pass, wait_until

pytestmark = [pytest.mark.full, pytest.mark.serial, pytest.mark.needs("nginx")]

WORKERS = 8  # The production checklist divides this number between two instances.
GUNICORN = [sys.executable, "-B", "-m", "gunicorn", "-b", "{host}:{port}", "-w", str(WORKERS), "ledger:wsgi"]
PLAIN = "server { listen 127.0.0.1:9000; location / { proxy_pass http://127.0.0.1:3000; } }"
SUPPLIED = (ROOT / "deploy/gateways/behind/nginx.conf").read_text()
RATE = 30  # New keys per second for each proxy.
CREATED, BLOCKED = (201, None), (409, "outcome-unknown")


def example(page, setting):
    """Returns the only YAML example on a how-to page that contains `setting`."""
    text, = (text for language, text in read_blocks(f"deploy/docs/how-to/{page}.md")
             if language == "yaml" and setting in text)
    return yaml.safe_load(text)


@contextlib.contextmanager
def traffic(proxies, delay_ms=0):
    """Sends RATE new keys per second to each of `proxies`, a dict by name, regardless of the responses.

    Yields a dict that maps each name to a dict of its keys and the futures of their first responses."""
    sent, stop = {name: {} for name in proxies}, threading.Event()

    def send():
        start = time.monotonic()
        for number in itertools.count():
            if stop.wait(start + number / RATE - time.monotonic()):
                return
            for name, proxy in proxies.items():
                key = str(uuid.uuid4())  # With a random key, the retry may have another X-Delay.
                sent[name][key] = executor.submit(pay, proxy, key, delay_ms)

    with concurrent.futures.ThreadPoolExecutor(300) as executor:
        sender = executor.submit(send)
        try:
            yield sent
        finally:
            stop.set()
            sender.result()


class RemoteServiceCase(SystemCase):
    def setUp(self):
        super().setUp()
        self.namespace = self.enterContext(NetworkNamespace())
        self.service = Application("gunicorn", GUNICORN, self.directory, self.namespace)
        self.addCleanup(self.service.kill)
        self.service.start()

    def gateway(self, content):
        """Starts nginx beside the service, and returns its URL. Only the addresses in `content` are replaced."""
        directory = tempfile.mkdtemp(dir=self.directory)
        nginx = Application("nginx", NGINX_COMMAND, directory, self.namespace)
        for port, server in ((9000, nginx), (3000, self.service)):
            content = content.replace(f"127.0.0.1:{port}", f"{server.host}:{server.port}")
        nginx.configure(nginx_config(directory, content))
        self.addCleanup(nginx.kill)
        nginx.start()
        return f"http://{nginx.host}:{nginx.port}"

    def oncegate(self, url, **sections):
        """Starts the shortest file with a new store. `sections` replace its sections, and `url` replaces all servers."""
        self.use_new_store()
        config = {**yaml.safe_load(SHORTEST), "store": self.store_config(), **sections}
        config["server"]["listeners"] = []
        for upstream in config["upstreams"].values():
            upstream["servers"] = [url]
        return self.proxy(config)


class Outage(RemoteServiceCase):
    def setUp(self):
        super().setUp()
        plain = self.gateway(PLAIN)
        self.proxies = {"nginx": NginxProxy(self.directory, plain), "plain": self.oncegate(plain),
                        "checked": self.oncegate(plain, **example("other-proxies", "health:")),
                        "supplied": self.oncegate(self.gateway(SUPPLIED))}
        self.addCleanup(self.proxies["nginx"].stop)

    def blocked_keys(self, stop_service, seconds):
        """Stops the service under load, starts it after `seconds`, and then retries every key that has failed.

        Returns two dicts by proxy: the number of blocked keys, and how many of those were sent after the service had
        closed its listener. Earlier requests can be lost in its accept queue, which no gateway can prevent."""
        def wait_for_successes():
            before = self.service.executions()
            for name, keys in sent.items():
                wait_until(lambda keys=keys: sum(key in keys for key in self.service.executions() - before) >= RATE,
                           f"the proxy {name} forwards new keys")

        with traffic(self.proxies) as sent:
            wait_for_successes()
            stop_service()
            sent_before_close = {name: set(keys) for name, keys in sent.items()}
            let_time_pass(seconds, "the service is down")
            self.service.start()
            wait_for_successes()
        totals, after_close = {}, {}
        for name, proxy in self.proxies.items():
            failed = {key for key, first in sent[name].items() if first.result().summary() != CREATED}
            blocked = {key for key in failed if final_result(proxy, key) == BLOCKED}
            executions = self.service.executions()
            totals[name], after_close[name] = len(blocked), len(blocked - sent_before_close[name])
            report(self, proxy=name, failed=len(failed), blocked=len(blocked), after_close=after_close[name],
                   blocked_and_executed=len(blocked & executions.keys()))
            self.assertEqual(sent[name].keys() - blocked - executions.keys(), set(), name)
            if name != "nginx":
                self.assertEqual([key for key in sent[name] if executions[key] > 1], [], name)
        return totals, after_close

    def test_graceful_restart_of_2_seconds(self):
        """The restart is too short for three failed checks, so only the supplied file is a remedy."""
        _, after_close = self.blocked_keys(self.service.stop, 2)
        self.assertGreater(after_close["plain"], 0.5 * 2 * RATE)
        self.assertEqual(after_close["supplied"], 0)

    def test_crash_and_outage_of_30_seconds(self):
        """nginx sends the same 502 for the requests that the crash interrupts, whose retries must not execute."""
        running = {str(uuid.uuid4()): proxy for proxy in self.proxies.values()}

        def crash():
            with concurrent.futures.ThreadPoolExecutor(len(running)) as executor:
                responses = executor.map(lambda key: pay(running[key], key, 60_000).summary(), running)
                wait_until(lambda: running.keys() <= self.service.executions().keys(), "the handlers run")
                self.service.kill()
                self.assertEqual(set(responses), {(502, None)})

        blocked, after_close = self.blocked_keys(crash, 30)
        self.assertEqual([(final_result(proxy, key), self.service.executions()[key]) for key, proxy in running.items()],
                         [(CREATED, 2), *[(BLOCKED, 1)] * 3])
        self.assertGreater(after_close["plain"], 0.9 * 30 * RATE)
        self.assertLessEqual(blocked["checked"], 0.15 * 30 * RATE)
        self.assertEqual(after_close["supplied"], 0)


class Overload(RemoteServiceCase):
    """Two instances send three times as many writes as the service can handle, and nginx times out after 3 seconds."""

    SECONDS, DELAY_MS = 15, 400

    def overload(self, recipe):
        """Returns the counts of the first responses by (status, problem), the number of blocked keys, and the statuses
        of reads during the overload."""
        url = self.gateway(f"proxy_read_timeout 3s; {PLAIN}")
        proxies = {name: self.oncegate(url, **recipe) for name in ("first", "second")}
        with concurrent.futures.ThreadPoolExecutor(10) as executor, traffic(proxies, self.DELAY_MS) as sent:
            let_time_pass(self.SECONDS / 2, "the queue grows")
            statuses = executor.map(lambda _: proxies["first"].request("GET", "/pay").status, range(10))
            let_time_pass(self.SECONDS / 2, "the overload continues")
        reads = set(statuses)
        first = collections.Counter(response.result().summary() for keys in sent.values() for response in keys.values())
        blocked = sum(final_result(proxies[name], key) == BLOCKED for name, keys in sent.items() for key in keys)
        report(self, keys=first.total(), blocked=blocked, first=dict(first), reads=reads)
        self.assertEqual(set(self.service.executions().values()), {1})
        return first, blocked, reads

    def test_most_keys_are_blocked_with_the_default_pool(self):
        recipe = example("production", "max_connections")
        del recipe["upstreams"]["writes"]["pool"]
        first, blocked, _ = self.overload(recipe)
        self.assertGreater(blocked, 0.8 * first.total())

    def test_no_key_is_blocked_with_the_pool_from_the_checklist(self):
        first, blocked, reads = self.overload(example("production", "max_connections"))
        self.assertEqual((set(first), blocked, reads), ({CREATED, (503, "overloaded")}, 0, {201}))
        self.assertEqual(len(self.service.executions()), first.total())
        capacity = WORKERS * self.SECONDS * 1000 / self.DELAY_MS
        self.assertGreater(first[CREATED], 0.75 * capacity, "the pool must keep the workers busy")
