"""Sends new keys at a given rate, whether or not earlier requests have finished.

wrk waits for each response before it sends the next request, and h2load cannot vary a header."""

import contextlib
import gc
import itertools
import random
import re
import resource
import select
import socket
import time

from tests.bench.cases import TIMEOUT_SECONDS
from tests.bench.workloads import default_workload

HEAD = re.compile(rb"HTTP/1.1 (\d+).*?\r\ncontent-length: (\d+)(?=\r\n).*?\r\n\r\n", re.DOTALL | re.IGNORECASE)


@contextlib.contextmanager
def no_garbage_collection():
    """Prevents pauses of the collector, which would count as latency."""
    gc.disable()
    try:
        yield
    finally:
        gc.enable()


def open_loop(port, rate, seconds, prefix, workload=None, status=200):
    """Sends `rate` requests per second for `seconds`, and opens a connection whenever all others are busy.

    The arrival times are random, as with independent clients, and depend only on `prefix`, as do the keys.
    If `port` is a list, each request goes to a random one of its ports.
    Returns `requests`, `errors`, the latencies `p50` and `p99` in milliseconds, and `gap`, which is the longest time
    in seconds without a successful response. An error is a closed connection, a status other than `status`, or a
    response that was not recorded. `lag` is the p99 of the milliseconds by which this function sent requests late.
    """
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    workload, ports = workload or default_workload(), port if isinstance(port, list) else [port]
    requests = [workload.keyed(number, workload.key(prefix, number)) for number in range(int(rate * seconds))]
    times = random.Random(prefix)
    offsets = sorted((times.uniform(0, seconds) for _ in requests), reverse=True)
    idle, busy, latencies, lags, successes = {target: [] for target in ports}, {}, [], [], []
    with select.epoll() as poller, no_garbage_collection():
        start = time.monotonic()
        due = [start + offset for offset in offsets]
        while due or busy:
            while due and due[-1] <= time.monotonic():
                target = times.choice(ports)
                connection = idle[target].pop() if idle[target] else socket.create_connection(("127.0.0.1", target))
                poller.register(connection, select.EPOLLIN)
                lags.append((time.monotonic() - due.pop()) * 1000)
                busy[connection.fileno()] = (connection, target, time.monotonic(), bytearray())
                connection.sendall(requests.pop())
            # The timeout of epoll is whole milliseconds, which would send requests in groups.
            timeout = max(0, due[-1] - time.monotonic()) if due else TIMEOUT_SECONDS
            if not select.select([poller], [], [], timeout)[0] and not due:
                raise SystemExit(f"{len(busy)} requests received no response within {TIMEOUT_SECONDS} s")
            for descriptor, _ in poller.poll(0):
                connection, target, sent, received = busy[descriptor]
                try:
                    data = connection.recv(65536)
                except ConnectionResetError:
                    data = b""
                received += data
                head = HEAD.match(received)
                if data and not (head and len(received) >= head.end() + int(head[2])):
                    continue
                latencies.append((time.monotonic() - sent) * 1000)
                poller.unregister(descriptor)
                del busy[descriptor]
                if data and int(head[1]) == status and b"idempotency-recorded: false" not in head[0].lower():
                    idle[target].append(connection)
                    successes.append(time.monotonic())
                else:
                    connection.close()
    gap = max(later - earlier for earlier, later in itertools.pairwise([start, *successes, time.monotonic()]))
    for connection in itertools.chain(*idle.values()):
        connection.close()
    latencies.sort()
    return {"requests": len(latencies), "errors": len(latencies) - len(successes), "gap": gap,
            "lag": sorted(lags)[len(lags) * 99 // 100],
            "p50": latencies[len(latencies) // 2], "p99": latencies[len(latencies) * 99 // 100]}
