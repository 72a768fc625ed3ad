"""Measures the CPU time of a request whose path has many readings, with many hosts. See tests/bench/README.md."""

import argparse
import contextlib
import os
import tempfile
import time

from tests.bench.cpu import cpu_seconds
from tests.bench.nginx import Nginx
from tests.harness.http import request_bytes
from tests.harness.proxy import Oncegate

PATH = r"/a;b/%2e/c%2fd\e//f/%20g/%41/.json"
METHODS = ["PUT", "PATCH", "DELETE", "POST"]


def host_routes(count, has_exception):
    for number in range(count):
        host = f"tenant{number}.example"
        if has_exception:
            yield {"name": f"public{number}", "match": {"host": host, "path": "/public/**"}, "upstream": "app"}
        yield {"name": f"tenant{number}", "match": {"host": host, "methods": METHODS}, "upstream": "app",
               "idempotency": {"preset": "lenient", "scope": ["route"]}}


def measure(program, routes, path, seconds):
    """Returns the proxy's CPU time for one request, in seconds."""
    fields = [("X-HTTP-Method-Override", ",".join(METHODS)), ("Idempotency-Key", "k")]
    request = request_bytes("POST", path, fields, b"", "tenant0.example")
    with tempfile.TemporaryDirectory(prefix="oncegate-bench-") as directory, contextlib.ExitStack() as cleanup:
        upstream = Nginx(directory, "upstream")
        cleanup.callback(upstream.stop)
        config = {"server": {"threads": 1}, "store": {"url": f"sqlite:{directory}/bench.db"}, "routes": list(routes),
                  "upstreams": {"app": {"servers": [f"http://127.0.0.1:{upstream.port}"]}}}
        proxy = Oncegate(directory, config, out_path=os.devnull, program=program).start()
        cleanup.callback(proxy.stop)
        connection = cleanup.enter_context(proxy.connect())
        before, end, count = cpu_seconds(proxy.process.pid), time.monotonic() + seconds, 0
        while count == 0 or time.monotonic() < end:
            connection.send(request)
            # A rejection would end the comparison with the routes early.
            if (response := connection.receive()).status != 200:
                raise SystemExit(f"unexpected response: {response}")
            count += 1
        return (cpu_seconds(proxy.process.pid) - before) / count


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=os.path.abspath, help="path to oncegate")
    parser.add_argument("--hosts", type=int, default=100)
    parser.add_argument("--seconds", type=float, default=3, help="duration of each case")
    options = parser.parse_args()
    for name, has_exception, path in (("simple path", False, "/a"), ("many readings", False, PATH),
                                      ("many readings, on an unprotected prefix", True, "/public" + PATH)):
        used = measure(options.binary, host_routes(options.hosts, has_exception), path, options.seconds)
        print(f"{used * 1000:8.2f} ms of CPU time per request: {name}")


if __name__ == "__main__":
    main()
