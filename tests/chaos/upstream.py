"""An upstream that handles requests according to the plan and records each execution in the history.

An outcome probe gets the response of the executed request, or 404 if the request has not finished executing."""

import collections
import contextlib
import itertools
import json

from tests.chaos import plan as plans
from tests.chaos.history import digest
from tests.harness.http import response_bytes
from tests.harness.upstream import CLOSE, RESET, RecordingUpstream

LARGE_BYTES = 300 << 10  # Above the proxy's 256 KiB threshold for streaming a response.


class PlannedUpstream(RecordingUpstream):
    def __init__(self, plan, history):
        self._plan, self._history = plan, history
        self._numbers = itertools.count(1)
        self._request_counts = collections.Counter()
        self.done = set()  # (tenant, key) of each executed request
        self.ledger = {}  # (tenant, key) -> (number, response body) of its last execution
        self.refuses_events = False  # While this is true, asynchronous deliveries get 503 and form a backlog.
        self.interrupts_receipts = False  # While this is true, requests with receipts execute but get no response.
        self.interruptions = 0  # The number of such requests.
        self._probe_responses = {}  # Indexed by (tenant, key).
        self._proxies = {}  # connection -> index of the proxy
        super().__init__(protocol=plan.upstream_protocol)

    def _serve(self, connection):
        with contextlib.suppress(OSError):  # A fault can have reset the connection.
            self._proxies[connection] = int(connection.getpeername()[0].rpartition(".")[2]) - 1
        super()._serve(connection)
        self._proxies.pop(connection, None)

    def _perform(self, connection, request, steps):
        route, tenant, key = request.target.split("/")[1], request.get("X-Tenant"), request.key
        if route == "probe":
            return super()._perform(connection, request,
                                    [self._probe_responses.get((tenant, key), response_bytes(404, b""))])
        proxy = self._proxies.get(connection)
        number, start = next(self._numbers), self._history.now()
        with self._changed:
            self.requests.clear()  # Saves memory; the history records the requests.
            self._request_counts[(tenant, key)] += 1
            count = self._request_counts[(tenant, key)]
        kind, seconds = self._plan.upstream_behavior(tenant, key, count)
        if self.refuses_events and route in plans.EVENT_ROUTES:
            kind = plans.FREE
        if self.interrupts_receipts and route == "receipts":
            kind = plans.CLOSED
            self.interruptions += 1
        body = json.dumps({"execution": number, "tenant": tenant, "key": key}).encode()
        if kind == plans.LARGE:
            body += b" " * LARGE_BYTES
        response = self._make_response(route, kind, number, body)
        try:
            return super()._perform(connection, request, self._steps(kind, seconds, response, len(body)))
        finally:
            if kind != plans.FREE:
                self.done.add((tenant, key))
                self.ledger[(tenant, key)] = number, body
                self._probe_responses[(tenant, key)] = self._make_response(route, plans.PROMPT, number, body)
            self._history.record("execution", **{"from": start}, to=self._history.now(), number=number, route=route,
                                 tenant=tenant, key=key, attempt=int(request.get("Idempotency-Attempt") or 1),
                                 done=kind != plans.FREE, body_digest=digest(body),
                                 sent=float(request.get("X-Request-Id")), proxy=proxy,
                                 operation=request.get("Idempotency-Operation"))

    @staticmethod
    def _make_response(route, kind, number, body):
        # A replay must preserve repeated headers and the case of their names.
        fields = [("Content-Type", "application/json"), ("X-Execution", number), ("Link", "</a>; rel=next"),
                  ("Set-Cookie", "a=1"), ("link", "</b>; rel=prev"), ("Set-Cookie", f"b={number}"), ("X-Empty", "")]
        # Only status 200 tells a probe that the request was executed, and the probe's response must be the same.
        status = {plans.FREE: 503, plans.GATEWAY: 504}.get(kind, 200 if route == "ask" else 201)
        if kind == plans.FREE:
            fields.append(("Retry-After", "0"))
        if route == "receipts" and status == 201:
            fields.append(("Idempotency-Receipt", "committed"))
        return response_bytes(status, body, fields, "Made")

    def _steps(self, kind, seconds, response, body_bytes):
        pause = {plans.SLOW: seconds, plans.LATE: plans.UPSTREAM_TIMEOUT_SECONDS + seconds}.get(kind, 0)
        if kind in (plans.CLOSED, plans.RESET):
            return [CLOSE if kind == plans.CLOSED else RESET]
        if kind == plans.HALF:
            return [response[:len(response) - body_bytes // 2], CLOSE]
        return [lambda request: self._stopping.wait(pause) and b"" or b"", response]
