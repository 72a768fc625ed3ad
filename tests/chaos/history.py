"""Reads and writes the history of a chaos run.

Each line is a JSON object that is written when its event ends. The times `from`, `to` and `at` are in seconds since the
start of the run. The `event` member has one of these values:

run        The run's parameters, including lease, grace and ttl (seconds) and the per-proxy limits memory_max (bytes)
           and descriptors_max. ttl applies to the route "expiring", which exists if `expires` is true.
           `other_sessions` is true if lock and snapshot events are planned.
request    A client request: from, to, client, proxy, route, tenant, key. If no response arrived, `lost` holds the
           error. Otherwise the event also has status, replayed, recorded and these members:
             problem          the problem type, or null for an upstream response
             execution        the number of the upstream execution that produced the response
             response_digest  a digest of the status line, the end-to-end headers and the body
             body_digest      a digest of the body
             resolved         whether an operator supplied the response
execution  A request that reached the upstream: from, to, number, route, tenant, key, attempt, body_digest, done, sent.
           `done` is false if the upstream rejected the request without executing it. `sent` is when the
           client began to send it. `proxy` is the sender, or null if it is unknown, as with HTTP/2. `operation` is the
           operation ID, if any.
operator   An operator's change: from, to, route, tenant, key, action, status. If the call failed, `to` is when its
           lease ends.
fault      An injected fault: from, to, kind, target.
lock       Row locks that another database session held: from, to, and keys, a list of [tenant, key].
snapshot   A snapshot that another database session held: from, to.
removed    The number of expired records that the proxies have deleted so far: at, records.
sample     The resource usage of a proxy: at, proxy, memory, descriptors.
phase      A phase of upgrade.py: from, to, versions ("old" or "new" for each proxy), and backlog, the number of
           undelivered messages at its start.
dead       The dead letters at the end of the run: keys, a list of [tenant, key].
crash      An unexpected exit, a failed shutdown, a sanitizer report or an HTTP/2 protocol error: text.
end        The end of the final retries and deliveries: at.
"""

import hashlib
import json
import os
import pathlib
import threading
import time

FOLDER = pathlib.Path(__file__).resolve().parents[2] / "build/reports/chaos-histories"


class History:
    def __init__(self, path):
        self._file = open(path, "w", encoding="ascii")  # pylint: disable=consider-using-with
        self._lock = threading.Lock()
        self._start = time.monotonic()

    def now(self):
        return round(time.monotonic() - self._start, 4)

    def record(self, event, **fields):
        line = json.dumps({"event": event, **fields}) + "\n"
        with self._lock:
            if not self._file.closed:
                self._file.write(line)

    def events(self):
        """Returns the events written so far."""
        with self._lock:
            self._file.flush()
            return read(self._file.name)

    def written(self):
        """Returns the arguments with which read() gets the events written so far, also in another process."""
        with self._lock:
            self._file.flush()
            return self._file.name, self._file.tell()

    def close(self):
        with self._lock:
            self._file.close()


def new_path(name):
    """Returns the path for a new history. The caller deletes the file if the run passes.

    A run writes directly to the reports folder, so that its history also remains after an exception or a timeout."""
    FOLDER.mkdir(parents=True, exist_ok=True)
    return FOLDER / f"{name}-{time.strftime('%Y%m%d-%H%M%S')}-{os.getpid()}.jsonl"


def read(path, size=None):
    with open(path, encoding="ascii") as file:
        return [json.loads(line) for line in file.read(size).splitlines()]


def digest(*parts):
    hasher = hashlib.sha256()
    for part in parts:
        hasher.update(b"%d:" % len(part) + part)
    return hasher.hexdigest()[:24]
