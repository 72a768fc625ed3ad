"""Base class for system tests. It stops the proxies and upstreams after each test and prints their logs on failure."""

import contextlib
import json
import os
import shutil
import sys
import tempfile
import time
import unittest

from .client import REPLAY_HEADER
from .external_postgres import EXTERNAL_URL, TEST_SETTINGS, external_is_citus, new_external_schema, with_settings
from .http import protocol_errors
from .postgres import psql, shared_postgres
from .proxy import Oncegate, run_command
from .upstream import BlackholeListener, RecordingUpstream
from .waiting import wait_until

SANITIZER_MARKERS = ("AddressSanitizer", "LeakSanitizer", "ThreadSanitizer", "runtime error:")

# The protocol of the client and that of the upstream.
PROTOCOL_PAIRS = ("http1-http1", "http1-http2", "http2-http1", "http2-http2")
PROTOCOLS = os.environ.get("ONCEGATE_TEST_PROTOCOLS", "http1-http1")
assert PROTOCOLS in PROTOCOL_PAIRS, f"ONCEGATE_TEST_PROTOCOLS must be one of {PROTOCOL_PAIRS}"

PROBLEM_STATUS = {
    "credentials-mismatch": 409, "route-changed": 503,
    "key-missing": 400, "key-invalid": 400, "principal-missing": 400, "key-reused": 422, "in-flight": 409,
    "outcome-unknown": 409, "not-replayable": 409, "key-expired": 412, "store-unavailable": 503,
    "upstream-unreachable": 502, "upstream-failed": 502, "upstream-timeout": 504, "body-too-large": 413,
    "head-too-large": 431, "overloaded": 503, "no-route": 404, "bad-request": 400, "unauthorized": 401,
}


class SystemCase(unittest.TestCase):
    maxDiff = 4000
    threads = 2
    is_long = False  # See with_long_variant.
    client_protocol, upstream_protocol = PROTOCOLS.split("-")

    def run(self, result=None):
        self.directory = tempfile.mkdtemp(prefix="oncegate-test-")
        self._proxies, self._upstreams, self._stores = [], [], 0
        try:
            return super().run(result)
        finally:
            for proxy in self._proxies:  # pytest shows this output only if the test fails.
                with contextlib.suppress(OSError):
                    print(f"--- {proxy.name} stderr\n{proxy.stderr_text()[-6000:]}", file=sys.stderr)
            shutil.rmtree(self.directory, ignore_errors=True)

    def setUp(self):
        if EXTERNAL_URL and not isinstance(self, OnPostgres):
            self.skipTest("ONCEGATE_TEST_STORE_URL is set, but this test uses SQLite or its own PostgreSQL server")

    def tearDown(self):
        for upstream in self._upstreams:  # Stop these first, because a pending response would delay the drain.
            upstream.stop()
        errors = [error for proxy in self._proxies if (error := self._stop_proxy(proxy))]
        errors += protocol_errors
        protocol_errors.clear()
        self.assertEqual(errors, [])

    def _stop_proxy(self, proxy):
        error = proxy.stop()
        log = proxy.stderr_text()
        return error or next((f"{proxy.name}: {marker}" for marker in SANITIZER_MARKERS if marker in log), None)

    # --- Fixtures

    def upstream(self, *steps, port=0, host="127.0.0.1"):
        self._upstreams.append(RecordingUpstream(*steps, port=port, protocol=self.upstream_protocol, host=host))
        return self._upstreams[-1]

    def blackhole_listener(self):
        self._upstreams.append(BlackholeListener())
        return self._upstreams[-1]

    def proxy(self, config, name=None, until="ready", environment=None, program=None):
        name = name or f"proxy{len(self._proxies) + 1}"
        self._proxies.append(Oncegate(self.directory, config, name, environment, program=program))
        self._proxies[-1].protocol = self.client_protocol
        return self._proxies[-1].start(until)

    def peer(self, proxy):
        """Returns a second instance with the configuration of `proxy` on PostgreSQL, and `proxy` itself on SQLite.

        Use it in a race for one key, because one instance merges duplicates before they reach the store."""
        return self.proxy(proxy._config) if isinstance(self, OnPostgres) else proxy

    def store_url(self):
        """Returns the URL of the current store. OnPostgres overrides this method."""
        return f"sqlite:{self.directory}/records{self._stores}.db"

    def store_config(self):
        """Returns the `store` section of the configuration for the current store."""
        # The timeout must not expire on a busy machine. Tests that wait for it set a shorter one.
        return {"url": self.store_url(), "timeout": "10s"}

    def partitions(self):
        """Returns the number of partitions of the current store, which must have a schema."""
        return 1

    def use_new_store(self):
        self._stores += 1

    def config(self, upstream, policy=None, **sections):
        """Returns a configuration with a keyed route for POST and PATCH on `/pay/**` and a pass-through route for
        all other requests. `policy` and `sections` override the defaults as described in merge_config()."""
        idempotency = {"key": {"syntax": "any"}, "scope": ["route"], "lease": "60s", "ttl": "1h"}
        server = {"threads": self.threads, "timeouts": {"drain": "2s"}}
        base = {"server": server, "store": self.store_config(),
                "upstreams": {"app": {"servers": [f"http://127.0.0.1:{upstream.port}"]}},
                "routes": [
                    {"name": "pay", "match": {"methods": ["POST", "PATCH"], "path": "/pay/**"}, "upstream": "app",
                     "idempotency": merge_config(idempotency, policy or {})},
                    {"name": "rest", "match": {"path": "/**"}, "upstream": "app"}]}
        if self.upstream_protocol == "http2":
            base["upstreams"]["app"]["protocol"] = "http2"
        for name, section in sections.items():
            base[name] = merge_config(base.get(name, {}), section)
        return base

    def setup_pair(self, *steps, policy=None, **sections):
        """Starts an upstream and a proxy with an empty store, and returns (upstream, proxy)."""
        self.use_new_store()
        upstream = self.upstream(*steps)
        return upstream, self.proxy(self.config(upstream, policy, **sections))

    def run_with_config(self, command, config, *arguments):
        """Runs a command such as `check` on a file that contains `config`, and returns the CompletedProcess."""
        path = f"{self.directory}/{command}.yaml"
        with open(path, "w", encoding="utf-8") as file:
            json.dump({**config, "server": {"listeners": [{"bind": "127.0.0.1:1"}]}}, file)
        return run_command(command, "-c", path, *arguments, seconds=120)

    # --- Assertions

    def assert_problem(self, response, fragment, status=None):
        """Asserts that `response` is a complete problem document whose type ends in #`fragment`."""
        self.assertIsNotNone(response, f"expected problem #{fragment}, but the connection was closed")
        self.assertEqual(response.summary(), (status or PROBLEM_STATUS[fragment], fragment), response)
        self.assertEqual(response.get("Cache-Control"), "no-store")
        self.assertIn('rel="describedby"', response.get("Link") or "")
        self.assertFalse(response.all("Idempotent-Replayed"))
        document = response.json()
        self.assertEqual(document["status"], response.status)
        for text in (document["title"], document["detail"], document["message"], document["code"],
                     document["error"]["type"], document["error"]["code"], document["error"]["message"]):
            self.assertIsInstance(text, str)
            self.assertTrue(text, document)
        if fragment in ("in-flight", "outcome-unknown", "store-unavailable", "route-changed", "overloaded"):
            self.assertRegex(response.get("Retry-After") or "", r"^[1-9][0-9]*$")

    def assert_metric(self, proxy, value, name, **labels):
        """Waits for a metric to equal `value`. The proxy updates metrics only after it has sent the response."""
        wait_until(lambda: proxy.metric(name, **labels) >= value, f"{name} {labels} is {value}")
        self.assertEqual(proxy.metric(name, **labels), value)

    def wait_for_in_flight(self, proxies, count):
        """Waits until the keyed route has at least `count` requests on `proxies`, including waiting duplicates."""
        def total():
            return sum(proxy.metric("oncegate_requests_in_flight", route="pay") for proxy in set(proxies))

        wait_until(lambda: total() >= count, f"{count} requests in flight")

    def assert_replay_of(self, first, replay):
        """Asserts that `replay` equals `first`, except for Idempotent-Replayed, framing and connection headers."""
        self.assertEqual(replay.start_line, first.start_line)
        self.assertEqual(replay.end_to_end(), first.end_to_end())
        self.assertEqual(replay.body, first.body)
        markers = [line for line in replay.lines if line.partition(b":")[0].lower() == REPLAY_HEADER]
        name = REPLAY_HEADER if replay.version == "HTTP/2" else b"Idempotent-Replayed"
        self.assertEqual(markers, [name + b": true"])

    def assert_replays_end(self, send_request, deadline):
        """Calls `send_request()` until the response is not a replay. No request that is sent after the monotonic time
        `deadline` may get a replay. A slow response therefore cannot fail the test."""
        def is_executed():
            is_late = time.monotonic() > deadline
            replayed = send_request().replayed
            self.assertFalse(replayed and is_late, "a request after the deadline got a replay")
            return not replayed

        wait_until(is_executed, "a response that is not a replay")

    def retry_while_in_flight(self, send_request, seconds=None):
        """Calls `send_request()` until it returns a response other than 409 in-flight, and returns that response."""
        def try_request():
            response = send_request()
            return response if response.summary() != (409, "in-flight") else None

        return wait_until(try_request, "a response other than in-flight", *([seconds] if seconds else []))


def merge_config(base, overrides):
    """Returns `base` updated with `overrides`. Nested dicts are merged one level deep, and None removes a key."""
    merged = dict(base)
    for key, value in overrides.items():
        if value is None:
            merged.pop(key, None)
        elif isinstance(value, dict) and isinstance(merged.get(key), dict):
            merged[key] = {**merged[key], **value}
        else:
            merged[key] = value
    return merged


class OnPostgres:
    """Mixin that gives each test a new database on a shared PostgreSQL server or, if ONCEGATE_TEST_STORE_URL is set, a
    new schema in that database. `schema` is the name of the current store's schema."""

    threads = 3  # This many workers share a batcher, as on most servers.

    def setUp(self):
        super().setUp()
        if not EXTERNAL_URL:
            self._postgres = shared_postgres()
            self.addCleanup(self._postgres.resume)
        self.use_new_store()

    def require_own_server(self):
        """Skips the test if the database is external."""
        if EXTERNAL_URL:
            self.skipTest("ONCEGATE_TEST_STORE_URL is set, but this test must control the PostgreSQL server")

    def require_single_server(self, reason):
        """Skips the test if the external database is a Citus cluster."""
        if external_is_citus():
            self.skipTest(f"ONCEGATE_TEST_STORE_URL names a Citus cluster, but {reason}")

    @property
    def postgres(self):
        """The shared server. A test that uses it is skipped if the database is external."""
        self.require_own_server()
        return self._postgres

    def store_url(self):
        return self._url

    def store_config(self):
        return {**super().store_config(), "schema": self.schema}

    def use_new_store(self):
        if EXTERNAL_URL:
            self._url, self.schema = with_settings(EXTERNAL_URL, TEST_SETTINGS), new_external_schema(self.addCleanup)
        else:
            self._url, self.schema = self.postgres.new_database(), "oncegate"

    def migrate(self):
        """Runs `oncegate migrate` on the current store."""
        result = self.run_with_config("migrate", self.config(self.upstream()))
        self.assertEqual(result.returncode, 0, result)

    def sql(self, *commands):
        """Runs `commands` with the current store's schema as the search path, and returns the unaligned output."""
        return psql(self._url, f"SET search_path = {self.schema}", *commands)

    def partitions(self):
        return max(1, int(self.sql("SELECT cardinality(partition_schemas())")))

    def sql_in_partitions(self, *statements):
        """Runs `statements` in each partition of the current store, or in its schema if it is not partitioned."""
        if external_is_citus():
            statements = [f"SELECT in_each_partition($statement${text}$statement$)" for text in statements]
        self.sql(*statements)

    def insert_records(self, query):
        """Inserts a record for each row of `query`, which returns the columns full_id, route, state, created_ms,
        lease_until_ms, expires_ms and ttl_ms."""
        schemas = self.sql("SELECT unnest(partition_schemas())").split() if external_is_citus() else [self.schema]
        columns = "full_id, route, state, created_ms, lease_until_ms, expires_ms, ttl_ms"
        self.sql(*(f"INSERT INTO {schema}.records (id, owner, fingerprint, tombstone_ms, {columns}) "
                   f"SELECT id, substr(full_id, 1, 16), sha256('request'), 0, {columns} "
                   f"FROM ({query}) given, short_id(full_id) id "
                   f"WHERE (get_byte(id, 3) * 256 + get_byte(id, 4)) % {len(schemas)} = {number}"
                   for number, schema in enumerate(schemas)))


def on_both_stores(case):
    """Class decorator that replaces the test class Name with NameOnSqlite and NameOnPostgres."""
    module = sys.modules[case.__module__]
    for suffix, bases in (("OnSqlite", (case,)), ("OnPostgres", (OnPostgres, case))):
        subclass = type(case.__name__ + suffix, bases, {"__module__": case.__module__, "__doc__": case.__doc__})
        setattr(module, subclass.__name__, subclass)
