"""Compares how two programs route, refuse and record generated requests. See tests/README.md."""

import argparse
import collections
import contextlib
import itertools
import json
import os
import re
import shutil
import signal
import socket
import sqlite3
import subprocess
import sys
import tempfile

from tests.equivalence.configurations import Choices, RouteGenerator
from tests.equivalence.echo_upstream import EchoUpstream, field, read_body, read_head
from tests.equivalence.traffic import Tokens, Traffic
from tests.harness.ports import free_port
from tests.harness.proxy import Oncegate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

REQUESTS_BEFORE_RELOAD, REQUESTS_AFTER_RELOAD = 250, 100
MAX_FAILED_CONFIGURATIONS = 3

# The queries omit times and the random owner of a claim.
RECORDS = """SELECT trace_id, hex(id) AS id, route, state, attempt, fingerprint, hex(operation_id) AS operation_id,
    hex(guard_id) AS guard_id, hex(caller_digest) AS caller_digest,
    summary, ttl_ms, tombstone_ms, cause, cause_status, head, body FROM records LEFT JOIN responses USING (number)
    WHERE trace_id LIKE ? ORDER BY trace_id, id"""
IDENTIFYING_COLUMNS = ("id", "fingerprint", "binding", "operation_id")
ROUTES = "SELECT id, settings FROM routes ORDER BY id"
VARYING_LOG_FIELDS = ("time", "duration_ms", "upstream_ms", "store_ms", "bytes_in", "bytes_out")
DATE = re.compile(rb"\w{3}, \d\d \w{3} \d{4} \d\d:\d\d:\d\d GMT|\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ")


class Difference(Exception):
    pass


def expect_equal(subject, old, new, request=None):
    """Returns `old` if it equals `new`, and raises Difference otherwise."""
    if old == new:
        return old
    if isinstance(old, dict) and isinstance(new, dict):
        names = [name for name in {**old, **new} if old.get(name) != new.get(name)]
        old, new = ({name: values.get(name) for name in names} for values in (old, new))
    cause = f"\n  request: {request!r:.4000}" if request else ""
    raise Difference(f"{subject}\n  old: {old!r}\n  new: {new!r}{cause}")


def without_ignored(text, patterns):
    """Removes the matches of `patterns` from `text`. An error response also loses its Content-Length."""
    if patterns and b"application/problem+json" in text:
        patterns = (rb"Content-Length: \d+\r\n", *patterns)
    for pattern in patterns:
        text = re.sub(pattern, b"", text)
    return text


def trace_id_of(request):
    return field(request, b"traceparent").split(b"-")[1].decode()


def split_binding(record):
    """Moves the binding of a record from the end of its fingerprint to a column of its own. See store/record_codec."""
    stored = record["fingerprint"]
    parts_at = 5 + int.from_bytes(stored[1:5], "big") + 32
    binding_at = parts_at + 4 + 8 * int.from_bytes(stored[parts_at:parts_at + 4], "big")
    return {**record, "fingerprint": stored[:binding_at], "binding": stored[binding_at + 4:]}


class Client:
    """Sends requests on a persistent connection. For speed, it parses only the framing of a response."""

    def __init__(self, port):
        self._port, self._socket, self._reader = port, None, None

    def send(self, request):
        if not self._socket:
            self._socket = socket.create_connection(("127.0.0.1", self._port), DEFAULT_TIMEOUT)
            self._reader = self._socket.makefile("rb")
        self._socket.sendall(request)

    def receive(self, request):
        """Returns the response without its dates and its Connection header, which depend on timing."""
        if not (head := read_head(self._reader)):
            raise Difference(f"a proxy closed the connection\n  request: {request!r:.4000}")
        body = b"" if request.startswith(b"HEAD ") else read_body(self._reader, head)
        if b"\nConnection: close" in head:
            self.close()
        return DATE.sub(b"", head.replace(b"Connection: close\r\n", b"") + b"\r\n" + body)

    def close(self):
        if self._socket:
            self._reader.close()
            self._socket.close()
        self._socket = None


class Proxy(Oncegate):
    """One of the two programs. Its store is `oncegate.db` in `directory`."""

    def __init__(self, directory, config, program, ports):
        super().__init__(directory, config, program=program)
        self.port, self.admin_port = ports

    def errors(self, ignored):
        """Returns the exit status of `oncegate check`, and its messages if the configuration is invalid."""
        self._write_config()
        result = subprocess.run([self.program, "check", "-c", os.path.basename(self.config_path)], check=False,
                                cwd=self._directory, capture_output=True, timeout=DEFAULT_TIMEOUT)
        return result.returncode, without_ignored(result.stderr, ignored) if result.returncode else b""

    def try_reload(self, config):
        """Returns whether the proxy accepted `config`, and the acknowledgment codes that it requested."""
        def results():
            return dict(re.findall(rb'config_reloads_total{result="(\w+)"} (\d+)', self.admin("/metrics").body))

        before, log_size = results(), len(self.stderr_text())
        self._config = config
        self._write_config()
        self.process.send_signal(signal.SIGHUP)
        wait_until(lambda: results() != before, "the reload ends")
        if results().get(b"success") != before.get(b"success"):
            return True, []
        message = wait_until(lambda: self.stderr_text()[log_size:], "the refusal is logged")
        return False, sorted(set(re.findall(r"[\w-]+@\w+", message)))

    def log_entries(self, ignored):
        return [{name: value for name, value in json.loads(line).items() if name not in VARYING_LOG_FIELDS}
                for line in without_ignored(self.stdout_text().encode(), ignored).split(b"\n")[:-1]]

    def records(self, trace_id="%"):
        return [split_binding(row) for row in self.rows(RECORDS, trace_id)]

    def delete_record(self, hex_id):
        with self._database() as database, database:
            record_id = (bytes.fromhex(hex_id),)
            database.execute("DELETE FROM responses WHERE number IN (SELECT number FROM records WHERE id = ?)",
                             record_id)
            database.execute("DELETE FROM records WHERE id = ?", record_id)

    def _database(self):
        return contextlib.closing(sqlite3.connect(os.path.join(self._directory, "oncegate.db"), DEFAULT_TIMEOUT))

    def rows(self, query, *parameters):
        with self._database() as database:
            database.row_factory = sqlite3.Row
            return [{name: DATE.sub(b"", value or b"") if name == "head" else value
                     for name, value in dict(row).items()} for row in database.execute(query, parameters)]


class Comparison:
    """Holds the servers that all configurations share. `counts` has the number of each result."""

    def __init__(self, programs, ignored, allowed, directory, cleanup):
        self.counts = collections.Counter()
        self._ignored, self._allowed = ignored, allowed
        self._programs, self._directory, self._tokens = programs, directory, Tokens(directory)
        self._ports = [(free_port(), free_port()) for _ in programs]
        self._urls = {}
        for name in ("app", "other"):
            server = EchoUpstream()
            cleanup.callback(server.stop)
            self._urls[name] = server.url
        self._urls["alias"] = self._urls["app"]
        # Both programs start with a copy of one empty store, because the hashes in the log depend on its secret.
        config = self._config([{"name": "empty", "match": {"path": "/"}, "upstream": "app", "idempotency": {}}], False)
        Proxy(directory, config, programs[0], self._ports[0]).start().stop()
        self._empty_store = os.path.join(directory, "oncegate.db")
        with contextlib.closing(sqlite3.connect(self._empty_store)) as database:
            database.executescript("DELETE FROM routes")

    def _config(self, routes, trusts_client):
        return {"server": {"threads": 1, "trusted_proxies": ["127.0.0.1"] if trusts_client else []},
                "store": {"url": "sqlite:oncegate.db", "timeout": "10s"}, "log": {"keys": "plain"}, "routes": routes,
                "upstreams": {name: {"servers": [url], "handoff": "reuse"} for name, url in self._urls.items()}}

    def run(self, seed):
        """Compares the programs on one configuration and a change of it. Raises Difference for the first difference."""
        choices = Choices(seed)
        generator = RouteGenerator(choices, self._tokens.key_files, self._urls["other"] + "/authorize")
        config = self._config(generator.routes(), choices.chance(0.3))
        changed = {**config, "routes": generator.changed(config["routes"])}
        with contextlib.ExitStack() as cleanup:
            directories = [cleanup.enter_context(tempfile.TemporaryDirectory(dir=self._directory)) for _ in range(2)]
            proxies = [Proxy(directory, config, program, ports)
                       for directory, program, ports in zip(directories, self._programs, self._ports)]
            try:
                status, _ = expect_equal("configuration errors", *(each.errors(self._ignored) for each in proxies))
                self.counts[f"configurations: {'invalid' if status else 'valid'}"] += 1
                if status:
                    return
                for proxy, directory in zip(proxies, directories):
                    shutil.copy(self._empty_store, directory)
                    cleanup.callback(proxy.start("spawned").stop)
                self._exercise(proxies, Traffic(choices, self._tokens), config, changed)
            except Difference as difference:
                raise Difference(f"{difference}\n  routes: {json.dumps(config['routes'])}\n  routes after request "
                                 f"{REQUESTS_BEFORE_RELOAD}: {json.dumps(changed['routes'])}") from None

    def _exercise(self, proxies, traffic, config, changed):
        before = [traffic.request(config["routes"]) for _ in range(REQUESTS_BEFORE_RELOAD)]
        after = [traffic.request(config["routes"] + changed["routes"]) for _ in range(REQUESTS_AFTER_RELOAD)]
        for proxy in proxies:
            proxy.wait_for_start("ready")
        routes = json.dumps(config["routes"] + changed["routes"]).encode()
        exempt = self._compare_responses(proxies, routes, before)
        self._compare_reloads(proxies, changed)
        exempt |= self._compare_responses(proxies, routes, after)
        for proxy in proxies:
            if error := proxy.stop():
                raise Difference(f"{proxy.program}: {error}\n{proxy.stderr_text()}")
        requests = {trace_id_of(request): request for request in before + after}
        self._compare_stores(proxies, requests)
        self._compare_logs(proxies, requests, exempt)

    def _compare_responses(self, proxies, routes, requests):
        """Returns the trace IDs of the requests whose results may differ."""
        exempt = set()
        with contextlib.closing(Client(proxies[0].port)) as old, contextlib.closing(Client(proxies[1].port)) as new:
            for request in requests:
                old.send(request)
                new.send(request)
                responses = [without_ignored(client.receive(request), self._ignored) for client in (old, new)]
                self.counts["pairs"] += 1
                text = b"\n".join((routes, request, responses[1]))
                allowed = next((pattern for pattern in self._allowed if re.search(pattern, text)), None)
                if allowed:
                    exempt.add(trace_id_of(request))
                if allowed and self._undo_difference(proxies, request, responses):
                    self.counts[f"allowed difference: {allowed.decode()}"] += 1
                    continue
                response = expect_equal("response", *responses, request)
                if problem := re.search(rb'"status":(\d+),"detail":"([A-Za-z ,_\'-]{,80})', response):
                    self.counts[f"refusal: {problem[1].decode()} {problem[2].decode().strip()}"] += 1
        return exempt

    @staticmethod
    def _undo_difference(proxies, request, responses):
        """Returns whether the programs treated `request` differently. If so, deletes its record from both stores, so
        that later requests find equal stores. A record that both programs have written must still be identified alike.
        """
        old, new = (proxy.records(trace_id_of(request)) for proxy in proxies)
        if responses[0] == responses[1] and len(old) == len(new):
            return False
        if old and new:
            records = old[0], new[0]
            # One program may have chosen a route without receipts, whose records have no operation ID.
            names = [name for name in IDENTIFYING_COLUMNS if all(each[name] for each in records)]
            expect_equal("row of records", *({name: each[name] for name in names} for each in records), request)
        for record, proxy in itertools.product(old + new, proxies):
            proxy.delete_record(record["id"])
        return True

    def _compare_reloads(self, proxies, config):
        is_accepted, codes = expect_equal("reload", *(proxy.try_reload(config) for proxy in proxies))
        if codes:
            config = {**config, "store": {**config["store"], "abandon_keys": codes}}
            is_accepted, _ = expect_equal("acknowledged reload", *(proxy.try_reload(config) for proxy in proxies))
        self.counts[f"reloads: {'accepted' if is_accepted else 'refused'}{' with abandon_keys' if codes else ''}"] += 1

    def _compare_stores(self, proxies, requests):
        for table, read in (("records", Proxy.records), ("routes", lambda proxy: proxy.rows(ROUTES))):
            for old, new in itertools.zip_longest(*map(read, proxies), fillvalue={}):
                expect_equal(f"row of {table}", old, new, requests.get(old.get("trace_id")))
                self.counts[f"stored: {table}{' with an operation ID' if old.get('operation_id') else ''}"] += 1

    def _compare_logs(self, proxies, requests, exempt):
        for old, new in itertools.zip_longest(*(proxy.log_entries(self._ignored) for proxy in proxies), fillvalue={}):
            if old.get("trace_id") in exempt and old != new:
                continue
            request = requests.get(old.pop("trace_id", None))
            new.pop("trace_id", None)  # The trace ID of a malformed request is random.
            expect_equal("access log", old, new, request)
            self.counts[f"outcome: {old['outcome']}{', repeated write' if old.get('repeat') else ''}"] += 1


def main():
    parser = argparse.ArgumentParser(description=__doc__, fromfile_prefix_chars="@")
    parser.convert_arg_line_to_args = lambda line: [] if line.startswith("#") or not line else [line]
    parser.add_argument("old", type=os.path.abspath, help="path to the program that defines the expected behavior")
    parser.add_argument("new", type=os.path.abspath, help="path to the program to test")
    parser.add_argument("--pairs", type=int, default=100_000, help="minimum number of requests to compare")
    parser.add_argument("--seed", type=int, default=1, help="seed of the first configuration; each further one adds 1")
    parser.add_argument("--ignore", type=os.fsencode, action="append", default=[], metavar="REGEX",
                        help="text in responses, logs and errors that was changed intentionally (repeatable)")
    parser.add_argument("--allow", type=os.fsencode, action="append", default=[], metavar="REGEX",
                        help="a request may have another result if this matches the routes, the request and the new "
                             "response, joined in that order (repeatable)")
    options = parser.parse_args()
    failures = 0
    with tempfile.TemporaryDirectory(prefix="oncegate-compare-") as directory, contextlib.ExitStack() as cleanup:
        comparison = Comparison((options.old, options.new), options.ignore, options.allow, directory, cleanup)
        for seed in itertools.count(options.seed):
            try:
                comparison.run(seed)
            except Difference as difference:
                failures += 1
                print(f"Difference with --seed {seed}: {difference}\n", flush=True)
            if comparison.counts["pairs"] >= options.pairs or failures == MAX_FAILED_CONFIGURATIONS:
                break
            if seed - options.seed > 100 and not comparison.counts["pairs"]:
                raise SystemExit("The programs reject every configuration.")
    pairs = comparison.counts.pop("pairs", 0)
    for name, count in sorted(comparison.counts.items()):
        print(f"{count:9,} {name}")
    print(f"Compared {pairs:,} pairs. Configurations with a difference: {failures}.")
    return 1 if failures else 0


if __name__ == "__main__":
    sys.exit(main())
