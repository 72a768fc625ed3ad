"""Base class for tests of ordered delivery. An event's key is OBJECT-VERSION."""

import collections
import json
from concurrent.futures import ThreadPoolExecutor

from .http import response_bytes
from .records_case import RecordsCase
from .upstream import Gate
from .waiting import wait_until

KEY = {"from": "header:Idempotency-Key", "syntax": "any"}
RETRY = {"delivery": "async", "unknown_outcome": "retry"}
ORDER = {**RETRY, "order": {"entity": "json:/id", "sequence": "json:/version"}, "completer": {"backoff": "30m..30m"}}
OK = response_bytes(200)


class QueueCase(RecordsCase):
    def start(self, policy=None, threads=2):
        """Starts a receiver that holds its responses until `self.gate` is set, and returns a proxy."""
        self.gate = Gate()
        self.receiver = self.upstream(self.gate, OK)
        self.settings = self.config(self.receiver, {**ORDER, **(policy or {})}, server={"threads": threads},
                                    upstreams={"app": {"timeouts": {"response": "10m"}}})
        return self.proxy(self.settings)

    def send(self, proxy, entity, version, suffix=""):
        body = json.dumps({"id": entity, "version": version}).encode()
        self.assertEqual(proxy.post(f"{entity}-{version}{suffix}", body).status, 202)

    def send_queues(self, proxies, entities, versions):
        """Sends the next event of an entity only after the previous one has been acknowledged."""
        def send_queue(entity):
            for version in versions:
                self.send(proxies[(entity + version) % len(proxies)], entity, version)

        with ThreadPoolExecutor(4) as pool:
            list(pool.map(send_queue, range(entities)))

    def keys(self):
        return [request.key for request in self.receiver.requests]

    def wait_for_empty_queue(self, proxy):
        """The timeout applies to each step, so that a long queue can drain on a slow machine."""
        def is_empty():
            return not proxy.admin_request("GET", "/v1/records?state=in_flight&limit=1").json()["records"]

        while not is_empty():
            hits = self.receiver.hits()
            wait_until(lambda hits=hits: self.receiver.hits() > hits or is_empty(), "a delivery follows",
                       pause_seconds=0.1)

    def assert_all_in_order(self, proxy, entities, events):
        """An event that a kill has interrupted can arrive again, but only before the next one."""
        self.gate.set()
        self.wait_for_empty_queue(proxy)
        received = collections.defaultdict(list)
        for key in self.keys():
            entity, version = map(int, key.split("-"))
            if received[entity][-1:] != [version]:
                received[entity].append(version)
        self.assertEqual(received, {entity: list(range(events)) for entity in range(entities)})

    def reload_headers(self, proxy, value):
        self.settings["routes"][0]["headers"] = {"request": {"set": {"X-Token": value}}}
        proxy.reload(self.settings)

    def wait_for_waiting(self, proxy, count):
        wait_until(lambda: len(self.records(proxy, reason="waiting")) == count, f"{count} events wait for an earlier one")

    def retry_now(self, proxy, key):
        self.assertEqual(self.change(proxy, self.single_record(proxy, search=key), "redeliver").status, 200)
