"""Sends payments through Oncegate to an example while injecting faults, and counts the rows in its database."""

import collections
import dataclasses
import itertools
import json
import queue
import signal
import threading
import time
import uuid

from tests.harness.client import HttpEndpoint
from tests.harness.http import ProtocolError
from tests.harness.programs import Nginx
from tests.harness.proxy import Oncegate
from tests.harness.waiting import wait_until
from tests.receipts.stacks import AUTHORIZATION, RECOVERY_SECONDS, STACKS, Example, Postgresql, temporary_directory

RECEIPTS = {"preset": "receipts"}
CLIENTS = 16
RETRY_SECONDS = 0.5
IDLE_TRANSACTION_SECONDS = 15

# This gateway also resends a POST, which is another source of repeated requests.
FRONT_GATEWAY = """
upstream oncegate { server 127.0.0.1:%d max_fails=0; server 127.0.0.1:%d max_fails=0; }
server { listen 127.0.0.1:{port};
  location / { proxy_pass http://oncegate; proxy_http_version 1.1; proxy_next_upstream error non_idempotent; } }"""

# This gateway responds with 503 after one second, although the service can still execute the request. A suspended
# service can also fill its listen queue, so connecting has the same limit.
BACK_GATEWAY = """
upstream service { %s }
server { listen 127.0.0.1:{port};
  location / { proxy_pass http://service; proxy_http_version 1.1; proxy_set_header Host $host;
               proxy_connect_timeout 1s; proxy_read_timeout 1s; proxy_next_upstream error;
               error_page 504 = @busy; %s }
  location @busy { return 503 overloaded; } }"""


class Deployment(HttpEndpoint):
    """An example behind one proxy with a SQLite store.

    With `gateways`, requests pass through nginx, one of two proxies with a PostgreSQL store, and a second nginx.
    If `receipts` is false, the second nginx removes the operation ID, so the service saves no receipts.
    With `two_instances`, requests alternate between two instances of the example, even if one is frozen."""

    def __init__(self, resources, stack, policy=RECEIPTS, gateways=False, receipts=True, two_instances=False):
        self._resources = resources
        framework, database = STACKS[stack]
        self.database = database(resources)
        self.services = [Example(resources, framework, self.database.url(),
                                 environment={"IDLE_TRANSACTION_SECONDS": str(IDLE_TRANSACTION_SECONDS)})]
        if two_instances:
            self.services.append(self.services[0].another_instance(resources))
        self.blocked_freezes = 0  # freezes during which a retry waited for a transaction of the frozen instance
        directory, ports = temporary_directory(resources), [service.port for service in self.services]
        if gateways:
            self._store = Postgresql(resources)
            directive = "" if receipts else 'proxy_set_header Idempotency-Operation "";'
            self._back_gateway = HttpEndpoint()
            servers = "".join(f"server 127.0.0.1:{port} max_fails=0;" for port in ports)
            self._back_gateway.port = self._nginx(BACK_GATEWAY % (servers, directive))
            ports = [self._back_gateway.port]
        upstream = {"servers": [f"http://127.0.0.1:{port}" for port in ports]}
        if len(ports) > 1:
            upstream.update(timeouts={"response": "1500ms"}, ejection={"failures": 0})
        config = {
            "server": {"threads": 1},
            "store": {"url": self._store.url() if gateways else f"sqlite:{directory}/records.db", "timeout": "10s"},
            "upstreams": {"app": upstream},
            "routes": [{"name": "payments", "match": {"methods": ["POST"], "path": "/payments"}, "upstream": "app",
                        "idempotency": {"scope": ["route", "caller?"], "in_flight": {"action": "reject"}, **policy}}]}
        self.proxies = [Oncegate(directory, config, f"proxy{n}").start() for n in range(2 if gateways else 1)]
        for proxy in self.proxies:
            resources.callback(proxy.kill)
        self._victims = itertools.cycle(self.proxies)
        ports = tuple(proxy.port for proxy in self.proxies)
        self.port = self._nginx(FRONT_GATEWAY % ports) if gateways else ports[0]

    def _nginx(self, content):
        server = Nginx(temporary_directory(self._resources), content)
        self._resources.callback(server.stop)
        return server.port

    def payments(self):
        """Returns a dict from each reference to the IDs of its payments."""
        found = collections.defaultdict(list)
        for reference, payment in self.database.rows("SELECT reference, id FROM payments"):
            found[reference].append(int(payment))
        return dict(found)

    def unfinished_records(self):
        """Returns the first nonempty page of the records that have no outcome, or an empty list."""
        cursor = ""
        while True:
            target = f"/v1/records?state=in_flight,unknown,undelivered{cursor}"
            page = self.proxies[0].admin_request("GET", target).json()
            if page["records"] or not page["next"]:
                return page["records"]
            cursor = f"&cursor={page['next']}"

    def assert_services_running(self):
        """Fails if an instance has exited. The clients would not notice this while another instance is running."""
        for service in self.services:
            assert service.running(), service.log_text()[-5000:]

    # --- Faults

    def kill_service(self):
        self.assert_services_running()
        for service in self.services:
            service.kill()
        for service in self.services:
            service.start()

    def kill_proxy(self):
        proxy = next(self._victims)
        assert proxy.running(), proxy.stderr_text()
        proxy.kill()
        proxy.start()

    def kill_database(self):
        self.database.server.kill()
        self.database.server.start()

    def overload(self):
        """Suspends the service for two timeouts of the gateway. The service then executes its backlog."""
        for service in self.services:
            service.send_signal(signal.SIGSTOP)
        # The other threads of a process keep running until one of them has received the signal.
        for _ in range(2):
            wait_until(lambda: self._back_gateway.request("GET", "/").status == 503, "the gateway times out")
        for service in self.services:
            service.send_signal(signal.SIGCONT)

    def freeze_instance(self, submit, batch, earlier_keys):
        """Suspends one instance with open transactions, until the other has executed the whole batch."""
        def have_executed(keys):
            return set(keys) <= set(self.payments())

        # With a backlog, the clients would retry only after the transactions have expired.
        wait_until(lambda: have_executed(earlier_keys), "the earlier batches execute", RECOVERY_SECONDS, 0.3)
        self.assert_services_running()
        first = batch[:CLIENTS]
        with self.database.lock_payments():
            # The database does not show whose handlers wait, and all of them could belong to the second instance.
            self.services[1].send_signal(signal.SIGSTOP)
            submit(first)
            wait_until(self.database.count_table_waits, "the first instance runs a handler", RECOVERY_SECONDS, 0.1)
            self.services[1].send_signal(signal.SIGCONT)
            wait_until(lambda: self.database.count_table_waits() >= CLIENTS // 2, "several handlers run",
                       RECOVERY_SECONDS, 0.1)
            self.services[0].send_signal(signal.SIGSTOP)
        wait_until(lambda: not self.database.count_table_waits(), "the handlers have the table lock")
        result = wait_until(lambda: (self.database.has_lock_wait() and "blocked") or have_executed(first),
                            "a retry waits for the frozen instance", RECOVERY_SECONDS, 0.1)
        self.blocked_freezes += result == "blocked"
        submit(batch[CLIENTS:])
        wait_until(lambda: have_executed(batch), "the other instance executes the batch", RECOVERY_SECONDS, 0.5)
        self.services[0].send_signal(signal.SIGCONT)

    def erase_store(self):
        for proxy in self.proxies:
            assert proxy.running(), proxy.stderr_text()
            proxy.kill()
        self._store.end_connections()
        self._store.rows("DROP SCHEMA oncegate CASCADE")
        for proxy in self.proxies:
            proxy.start()

    def crashes(self):
        """Returns the faults that apply with or without gateways."""
        database = [self.database.end_connections, self.kill_database] if self.database.port else []
        return [self.kill_proxy, self.kill_service, *database]


class Clients:
    """Threads that retry each payment until it succeeds or `gives_up(response)` is true."""

    def __init__(self, resources, endpoint, gives_up=lambda response: False):
        self._endpoint, self._gives_up = endpoint, gives_up
        self._queue, self._stopped = queue.PriorityQueue(), threading.Event()
        self.submitted = []  # keys
        self.finished = []  # (key, last response)
        self.retried = []  # responses, and None for connection errors
        for _ in range(CLIENTS):
            thread = threading.Thread(target=self._run)
            thread.start()
            resources.callback(thread.join)
        resources.callback(self._stopped.set)

    def submit(self, keys):
        for key in keys:
            self.submitted.append(key)
            self._queue.put((time.monotonic(), key))

    def wait(self):
        wait_until(lambda: len(self.finished) == len(self.submitted), "every client has finished", RECOVERY_SECONDS)

    def _run(self):
        while not self._stopped.is_set():
            try:
                due, key = self._queue.get(timeout=0.1)
            except queue.Empty:
                continue
            self._stopped.wait(due - time.monotonic())
            body = json.dumps({"reference": key, "amount": 100}).encode()
            try:
                response = self._endpoint.post(key, body, "/payments", [AUTHORIZATION])
            except (OSError, ProtocolError):
                response = None
            if response and (response.status < 300 or self._gives_up(response)):
                self.finished.append((key, response))
            else:
                self.retried.append(response)
                self._queue.put((time.monotonic() + RETRY_SECONDS, key))


def run_with_faults(deployment, submit, operations, faults, count):
    """Passes new keys to `submit` in `count` batches. Injects the next of `faults` once a batch has begun to commit,
    so that faults interrupt requests on a machine of any speed. Returns the keys."""
    keys = [str(uuid.uuid4()) for _ in range(operations)]
    deployment.database.rows("CREATE INDEX payments_reference ON payments (reference)")
    for number, fault in zip(range(count), itertools.cycle(faults)):
        batch = keys[number::count]
        if fault == deployment.freeze_instance:
            fault(submit, batch, [key for earlier in range(number) for key in keys[earlier::count]])
            continue
        submit(batch)
        deployment.database.wait_for_row(f"SELECT 1 FROM payments WHERE reference IN {tuple(batch)} LIMIT 1")
        fault()
    return keys


@dataclasses.dataclass
class Result:
    operations: int
    duplicates: int = 0  # payments beyond the first of an operation
    lost: int = 0  # operations without a payment
    wrong_responses: int = 0  # responses with an ID that is not a payment of their operation


def count_payments(deployment, keys, responses=()):
    payments = deployment.payments()
    return Result(
        len(keys), sum(len(ids) - 1 for ids in payments.values()), sum(key not in payments for key in keys),
        sum(response.status == 201 and response.json()["id"] not in payments.get(key, ())
            for key, response in responses))
