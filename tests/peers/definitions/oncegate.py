"""Oncegate with SQLite, keys scoped by Authorization, and the default `unknown_outcome: hold`."""

import os

from tests.harness.blocked import locked_sqlite
from tests.harness.proxy import Oncegate, run_command
from tests.harness.waiting import DEFAULT_TIMEOUT
from tests.peers.peer import Peer


class Definition(Peer):
    name = "Oncegate"
    description = "idempotency proxy, with SQLite"
    keyed = can_restart = can_lose_store = must_pass = True
    timeout = DEFAULT_TIMEOUT
    policy = {}

    def __init__(self, directory, upstream_port):
        self._database_path = os.path.join(directory, "records.db")
        idempotency = {"key": {"syntax": "any"}, "scope": ["route", "header:Authorization?"], "lease": "1s",
                       **self.policy}
        self._proxy = Oncegate(directory, {
            "server": {"threads": 2, "timeouts": {"drain": "2s"}}, "store": {"url": self.store_url(), "timeout": "2s"},
            "upstreams": {"app": {"servers": [f"http://127.0.0.1:{upstream_port}"]}},
            "routes": [{"name": "pay", "match": {"methods": ["POST"], "path": "/pay/**"}, "upstream": "app",
                        "idempotency": idempotency},
                       {"name": "rest", "match": {"path": "/**"}, "upstream": "app"}]})

    def store_url(self):
        return f"sqlite:{self._database_path}"

    @property
    def port(self):
        return self._proxy.port

    def version(self):
        return run_command("--version").stdout.split()[-1]

    def start(self):
        self._proxy.start()
        return self

    def kill(self):
        self._proxy.kill()

    def restart(self):
        self._proxy.restart()

    def store_outage(self):
        """Blocks all writes by holding SQLite's write lock."""
        return locked_sqlite(self._database_path)

    def stop(self):
        """Returns an error message if the proxy did not exit cleanly, and None otherwise."""
        return self._proxy.stop()
