"""An operator who resolves unknown outcomes through the admin API while faults are being injected.

The operator identifies each request by its record's labels and looks it up in the upstream's ledger. An executed
request is resolved with its response, and any other is released."""

import base64
import threading

from tests.chaos import plan as plans
from tests.harness.http import ProtocolError
from tests.harness.waiting import let_time_pass

POLL_SECONDS = 1.0
# An interrupted change leaves its record in flight for this long; see change_lease in src/admin/records/update.cpp.
CHANGE_LEASE_SECONDS = 30


class Operator:
    def __init__(self, plan, history, cluster):
        self._history, self._cluster = history, cluster
        self._rng = plan.rng("operator")
        self._stopping = threading.Event()
        self._settled_at = 0
        self._thread = threading.Thread(target=self._work, daemon=True)
        self._thread.start()

    def _call(self, method, path, body=None):
        """Returns the response of a random proxy, or None if there is none."""
        try:
            return self._rng.choice(self._cluster.proxies).admin_request(method, path, body)
        except (OSError, ProtocolError):
            return None

    def _work(self):
        previews = {}  # (id, created_at, attempt) -> (time of the first listing, record)
        while not self._stopping.wait(POLL_SECONDS):
            listing = self._call("GET", "/v1/records?state=unknown&limit=1000")
            for record in listing.json()["records"] if listing is not None and listing.status == 200 else ():
                if record["route"].startswith("hold"):
                    version = record["id"], record["created_at"], record["attempt"]
                    previews.setdefault(version, (self._history.now(), record))
            for version, (listed_at, record) in list(previews.items()):
                # A delayed request may still reach the upstream until then. The record may change in the meantime.
                if self._history.now() >= listed_at + plans.NOT_DONE_SECONDS and not self._stopping.is_set():
                    del previews[version]
                    self._act(record)

    def _act(self, record):
        labels = record["labels"]
        precondition = {name: record[name] for name in ("state", "attempt", "created_at")}
        body = {"reason": "checked the ledger", "if": precondition}
        executed = self._cluster.upstream.ledger.get((labels["tenant"], labels["key"]))
        if executed:
            number, content = executed
            body.update(status=201, headers={"X-Execution": str(number), "X-Resolved": "true"},
                        body=base64.b64encode(content).decode())
        action, start = "resolve" if executed else "release", self._history.now()
        response = self._call("POST", f"/v1/records/{record['id']}/{action}", body)
        status = None if response is None else response.status
        end = self._history.now() + (CHANGE_LEASE_SECONDS if status in (None, 503) else 0)
        self._settled_at = max(self._settled_at, end)
        self._history.record("operator", **{"from": start}, to=end, route="hold", **labels, action=action,
                             status=status)

    def stop(self):
        """Stops the operator and waits until no interrupted change can still hold a record."""
        self._stopping.set()
        self._thread.join()
        while self._history.now() < self._settled_at:
            listing = self._call("GET", "/v1/records?state=in_flight")
            if listing is not None and listing.status == 200 and listing.json() == {"records": [], "next": None}:
                return
            let_time_pass(POLL_SECONDS, "requests in flight finish")
