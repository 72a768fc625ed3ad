"""Measures new keys that are sent to a TLS upstream on another host. See tests/bench/README.md."""

import argparse
import itertools
import statistics
import unittest

from tests.bench.cases import Load, Recorded, wrk
from tests.bench.delay import Delay
from tests.bench.nginx import BARE, UPSTREAM, Nginx, with_http2
from tests.bench.report import progress
from tests.bench.shared_database import CLIENTS, DEFAULT_THREADS, Servers
from tests.bench.workloads import default_workload
from tests.harness.certificates import CertificateAuthority
from tests.harness.client import Connection
from tests.harness.namespace import NetworkNamespace
from tests.harness.waiting import wait_until

ROUND_TRIP_MS = 1
WARM_UP_SECONDS = 1
SERVER_NAME = "upstream.example"

# Each variant has a name, settings of the upstream and settings of the policy. The first is the baseline of the ratios.
VARIANTS = (("`handoff: reuse`", {"handoff": "reuse"}, {}),
            ("`protocol: auto`", {"protocol": "auto"}, {}),
            ("Default settings", {}, {}),
            ("`protocol: http2`", {"protocol": "http2"}, {}),
            ("Default settings with receipts", {}, {"receipts": True}),
            ("`protocol: auto` with receipts", {"protocol": "auto"}, {"receipts": True}))

# The upstream confirms a receipt without saving one, so that it does the same work for all variants.
REPORTING_UPSTREAM = UPSTREAM.replace("location /", """add_header Idempotency-Receipt committed;
    add_header Negotiated "$server_protocol $ssl_curve"; location /""")


def rate_ratio(case, baseline):
    return statistics.median(run["rate"] / other["rate"] for run, other in zip(case.runs, baseline.runs))


def start_cases(servers, namespace, options):
    """Starts the upstream in `namespace`. Returns a case for each variant, followed by one for nginx."""
    authority = CertificateAuthority(servers.directory)
    template = with_http2(REPORTING_UPSTREAM, authority.issue("upstream", f"DNS:{SERVER_NAME}"))
    upstream = servers.keep(Nginx(servers.directory, "remote", template=template, namespace=namespace))
    port = upstream.port
    if not options.no_delay:
        port = servers.keep(Delay(port, ROUND_TRIP_MS / 1000, namespace)).port
    remote = {"servers": [f"https://{namespace.address}:{port}"],
              "tls": {"ca": authority.certificate, "server_name": SERVER_NAME}}
    cases, load = [], (["first", "r{}"], options.clients, upstream)
    for name, settings, policy in VARIANTS:
        proxy = servers.proxy(options.binary, servers.cluster.new_database(), threads=DEFAULT_THREADS,
                              upstream_settings={**remote, **settings}, policy=policy)
        cases.append(Recorded(name, proxy, *load))
    template = BARE.replace("127.0.0.1:{upstream}", f"{namespace.address}:{port}").replace(
        "http://app;", f"""https://app; proxy_ssl_protocols TLSv1.3; proxy_ssl_verify on; proxy_ssl_name {SERVER_NAME};
        proxy_ssl_trusted_certificate {authority.certificate};""")
    nginx = servers.keep(Nginx(servers.directory, "bare", template=template, workers="auto"))
    return [*cases, Load("Bare nginx", nginx, *load)]


def negotiated(case):
    """Sends a new key, and returns the HTTP version and the key exchange group that the upstream reports."""
    with Connection(case.proxy.port) as client:
        client.send(default_workload().keyed(0, "negotiated"))
        response = client.receive()
    if response.status != 200:
        raise SystemExit(f"{case.name}: unexpected response {response!r}")
    return response.get("Negotiated").split()


def warm_up(case, clients, index):
    """Opens the pooled connections, which can expire while the other cases run, and waits for unfinished requests."""
    wrk(case.proxy.port, clients, WARM_UP_SECONDS, ["first", f"warm{index}"])
    if isinstance(case, Recorded):
        wait_until(lambda: case.proxy.metric("oncegate_requests_in_flight") == 0, "the proxy is idle")


def measure(cases, options):
    connections = [negotiated(case) for case in cases]
    for index, case in itertools.product(range(options.rounds), cases):
        warm_up(case, options.clients, index)
        case.run(options.seconds, index)
        progress(f"{case.name}, round {index + 1}", case.runs[-1])
    print("\n| Variant | Protocol | Key exchange | Requests/s | Relative rate | Median latency | Proxy CPU |")
    print("|---|---|---|---:|---:|---:|---:|")
    for case, (protocol, group) in zip(cases, connections):
        print(f"| {case.name} | {protocol} | {group} | {case.median('rate'):,.0f} | {rate_ratio(case, cases[0]):.2f} | "
              f"{case.median('p50'):.1f} ms | {case.median('proxy'):,.0f} µs |")


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", help="path to oncegate")
    parser.add_argument("--seconds", type=int, default=5, help="duration of each run")
    parser.add_argument("--rounds", type=int, default=5, help="number of interleaved runs")
    parser.add_argument("--clients", type=int, default=CLIENTS, help="number of persistent client connections")
    parser.add_argument("--no-delay", action="store_true", help="omit the relay that delays the upstream's data")
    parser.add_argument("--smoke", action="store_true", help="run each variant briefly, to test this script")
    options = parser.parse_args()
    if options.smoke:
        options.seconds, options.rounds, options.clients = 1, 1, 2
        Load.repeats_empty_rounds = True
    try:
        namespace = NetworkNamespace()
    except unittest.SkipTest as reason:
        print(f"SKIPPED: {reason}")
        raise SystemExit(77) from None  # run_script() reports this status as a skip.
    with namespace, Servers() as servers:
        measure(start_cases(servers, namespace, options), options)


if __name__ == "__main__":
    main()
