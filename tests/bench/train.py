"""Sends the load from which deploy/package/optimize.sh records a profile. See tests/bench/README.md."""

import argparse
import contextlib
import os
import tempfile

from tests.bench.cases import Http2Load, Load, Storm
from tests.bench.nginx import UPSTREAM, Nginx, with_http2
from tests.bench.proxies import Proxy
from tests.bench.workloads import make_workload
from tests.harness.certificates import CertificateAuthority
from tests.harness.postgres import NO_FSYNC, Postgres

CLIENTS = 64
KEYS = 200
GET = ["get", "/plain"]
REPLAY = ["replay", "recorded", KEYS]


class Training:
    def __init__(self, directory, cleanup):
        self.directory = directory
        self.upstream = Nginx(directory, "upstream")
        cleanup.callback(self.upstream.stop)
        self.http2_upstream = Nginx(directory, "http2-upstream", template=with_http2(UPSTREAM))
        cleanup.callback(self.http2_upstream.stop)
        self.postgres = Postgres(NO_FSYNC)
        cleanup.callback(self.postgres.remove)
        self.postgres.start()

    @contextlib.contextmanager
    def proxy(self, name, store=None, upstream=None, **settings):
        """Yields a proxy, on PostgreSQL by default. The proxy writes its profile only if it exits normally."""
        # An instrumented program on a busy machine can exceed the default timeout.
        store = {"url": self.postgres.new_database(), "timeout": "10s", **(store or {})}
        proxy = Proxy(self.directory, upstream or self.upstream, name, store, **settings)
        try:
            yield proxy
        finally:
            error = proxy.stop()
        if error:
            raise SystemExit(error)

    def load(self, name, proxy, script, seconds, clients=CLIENTS, kind=Load, workload=None):
        run = kind(name, proxy, script, clients, self.upstream, workload=workload).measure(seconds, 0)
        print(f"{name}: {run['requests']} requests", flush=True)

    def run(self):
        with self.proxy("default") as proxy:
            proxy.record_keys("recorded", KEYS)
            self.load("pass-through", proxy, GET, 2)
            self.load("pass-through POST", proxy, ["post", "/plain"], 2)
            self.load("new key", proxy, ["first", "new"], 8)
            self.load("replay", proxy, REPLAY, 3)
            self.load("duplicates", proxy, ["storm", "storm"], 1, kind=Storm)
            self.load("new key, one client", proxy, ["first", "single"], 1, clients=1)
            self.load("HTTP/2", proxy, ("http", "/plain"), 1, kind=Http2Load)
        with self.proxy("uncached", {"cache": {"size": 0}}, handoff="reuse") as proxy:
            proxy.record_keys("recorded", KEYS)
            self.load("new key, no handoff", proxy, ["first", "new"], 2)
            self.load("replay from the store", proxy, REPLAY, 1)
        with self.proxy("sqlite", {"url": f"sqlite:{self.directory}/train.db"}, handoff="fresh") as proxy:
            self.load("new key, SQLite, new upstream connections", proxy, ["first", "new"], 2)
        for name in ("browser", "rs256"):
            workload = make_workload(name, self.directory)
            with self.proxy(name, workload=workload) as proxy:
                self.load(f"new key, {name}", proxy, ["first", "new"], 2, workload=workload)
        tls = CertificateAuthority(self.directory).issue("server", "IP:127.0.0.1")
        with self.proxy("http2", upstream=self.http2_upstream, protocol="http2", tls=tls) as proxy:
            self.load("HTTP/2 with TLS to HTTP/2", proxy, ("https", "/plain"), 2, kind=Http2Load)


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath, help="path to oncegate")
    os.environ["ONCEGATE_BIN"] = parser.parse_args().binary
    with tempfile.TemporaryDirectory(prefix="oncegate-bench-") as directory, contextlib.ExitStack() as cleanup:
        Training(directory, cleanup).run()


if __name__ == "__main__":
    main()
