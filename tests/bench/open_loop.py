"""Sends new keys at a given rate, whether or not earlier requests have finished.

wrk waits for each response before it sends the next request, and h2load cannot vary a header."""

import random
import re
import resource
import select
import socket
import time

from cases import TIMEOUT_SECONDS
from workloads import default_workload

HEAD = re.compile(rb"HTTP/1.1 (\d+).*?\r\ncontent-length: (\d+)(?=\r\n).*?\r\n\r\n", re.DOTALL | re.IGNORECASE)


def open_loop(port, rate, seconds, prefix):
    """Sends `rate` requests per second for `seconds`, and opens a connection whenever all others are busy.

    The arrival times are random, as with independent clients, and depend only on `prefix`, as do the keys.
    Returns `requests`, `errors`, and the latencies `p50` and `p99` in milliseconds. An error is a closed connection,
    a status other than 200, or a response that was not recorded.
    """
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    workload = default_workload()
    requests = [workload.keyed(number, workload.key(prefix, number)) for number in range(int(rate * seconds))]
    times, start = random.Random(prefix), time.monotonic()
    due = sorted((start + times.uniform(0, seconds) for _ in requests), reverse=True)
    idle, busy, latencies, errors = [], {}, [], 0
    with select.epoll() as poller:
        while due or busy:
            while due and due[-1] <= time.monotonic():
                due.pop()
                connection = idle.pop() if idle else socket.create_connection(("127.0.0.1", port))
                poller.register(connection, select.EPOLLIN)
                busy[connection.fileno()] = (connection, time.monotonic(), bytearray())
                connection.sendall(requests.pop())
            # The timeout of epoll is whole milliseconds, which would send requests in groups.
            timeout = max(0, due[-1] - time.monotonic()) if due else TIMEOUT_SECONDS
            if not select.select([poller], [], [], timeout)[0] and not due:
                raise SystemExit(f"{len(busy)} requests received no response within {TIMEOUT_SECONDS} s")
            for descriptor, _ in poller.poll(0):
                connection, sent, received = busy[descriptor]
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
                if data and head[1] == b"200" and b"idempotency-recorded: false" not in head[0].lower():
                    idle.append(connection)
                else:
                    errors += 1
                    connection.close()
    for connection in idle:
        connection.close()
    latencies.sort()
    return {"requests": len(latencies), "errors": errors, "p50": latencies[len(latencies) // 2],
            "p99": latencies[len(latencies) * 99 // 100]}
