"""Starts Oncegate with the benchmark configuration."""

import os

from tests.bench.cases import wrk
from tests.bench.workloads import default_workload, keyed_route
from tests.harness.ports import free_port
from tests.harness.proxy import Oncegate

INITIAL_SECONDS = 1  # record_keys() doubles this duration until all keys are recorded.


def configuration(upstream, store, threads=1, ttl="1h", handoff="auto", protocol=None, listeners=(), lease="60s",
                  slow_upstream=None, upstream_settings=None, policy=None, workload=None):
    """Returns a configuration with the routes of `workload`, or else of the default workload.

    With `slow_upstream`, another keyed route (POST /slow) leads to that server. `upstream_settings` replaces the
    definition of `upstream`, and `policy` holds additional settings for the routes `pay` and `slow`."""
    upstreams = {"app": upstream_settings or {"servers": [f"http://127.0.0.1:{upstream.port}"],
                                              **({"protocol": protocol} if protocol else {"handoff": handoff})}}
    policy = {"ttl": ttl, "lease": lease, **(policy or {})}
    routes = (workload or default_workload()).routes(policy)
    if slow_upstream:
        upstreams["slow"] = {"servers": [f"http://127.0.0.1:{slow_upstream.port}"]}
        routes.insert(0, keyed_route("slow", "/slow", {"scope": ["route"], **policy}, "slow"))
    return {"server": {"threads": threads, "listeners": list(listeners)}, "store": store, "upstreams": upstreams,
            "routes": routes}


class Proxy:
    """Oncegate with the benchmark configuration. Like Nginx, it has `pid`, `port` and `stop`."""

    def __init__(self, directory, upstream, name, store, threads=1, ttl="1h", handoff="auto", protocol=None, tls=None,
                 **settings):
        """`protocol` is the upstream's protocol. `tls` holds the paths of a certificate and its key for `port`."""
        tls_port = tls and free_port()
        listeners = []
        if tls:
            listeners.append({"bind": f"127.0.0.1:{tls_port}", "tls": {"certificate": tls[0], "private_key": tls[1]}})
        config = configuration(upstream, store, threads, ttl, handoff, protocol, listeners, **settings)
        self._proxy = Oncegate(directory, config, name, out_path=os.devnull).start()
        self.port, self.stop, self.metric = tls_port or self._proxy.port, self._proxy.stop, self._proxy.metric

    @property
    def pid(self):
        return self._proxy.process.pid

    def store_errors(self):
        """Returns the number of store operations that have failed since the proxy started."""
        lines = self._proxy.admin("/metrics").body.decode().splitlines()
        return sum(float(line.split()[-1]) for line in lines if line.startswith("oncegate_store_errors_total"))

    def record_keys(self, prefix, keys):
        """Creates the records that the load.lua mode `replay PREFIX KEYS` requests."""
        seconds = INITIAL_SECONDS
        while wrk(self.port, 32, seconds, ["replay", prefix, keys])["requests"] < keys:
            seconds *= 2
