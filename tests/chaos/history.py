"""The history of a run: one JSON object a line, each written when what it tells is over. Times are seconds since the run began.

run        lease, grace (seconds); memory_max (bytes) and descriptors_max of a proxy
ask        from, to, client, proxy, route, tenant, key; then `lost`, or status, problem (null: an answer of the upstream's), execution (the
           upstream's number of what brought the answer), answer and content (digests of all that is the client's to keep, and of the body),
           replayed, recorded
execution  from, to, number, route, tenant, key, attempt, done (false: the upstream says that it did nothing), content
trouble    from, to, kind, target
sample     at, proxy, memory, descriptors
crash      text: what a proxy did that nobody told it to
end        at: everything had its chance to come to rest"""

import hashlib
import json
import threading
import time


class History:
    def __init__(self, path):
        self._file = open(path, "w", encoding="ascii")  # pylint: disable=consider-using-with
        self._lock = threading.Lock()
        self._begun = time.monotonic()

    def now(self):
        return round(time.monotonic() - self._begun, 4)

    def note(self, event, **facts):
        line = json.dumps({"event": event, **facts}) + "\n"
        with self._lock:
            if not self._file.closed:
                self._file.write(line)

    def events(self):
        """Returns the events written so far."""
        with self._lock:
            self._file.flush()
            return read(self._file.name)

    def close(self):
        with self._lock:
            self._file.close()


def read(path):
    with open(path, encoding="ascii") as file:
        return [json.loads(line) for line in file]


def digest(*pieces):
    whole = hashlib.sha256()
    for piece in pieces:
        whole.update(b"%d:" % len(piece) + piece)
    return whole.hexdigest()[:24]
