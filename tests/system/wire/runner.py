"""Runs a case against a proxy and compares what the client and the upstream receive with the expectation."""

import dataclasses
import itertools

from tests.harness.client import Connection
from tests.harness.http import ProtocolError
from tests.harness.waiting import wait_until
from tests.system.wire import case as wire_case
from tests.system.wire.case import HALF_CLOSE, INTERIM, KEYED_TARGET, RECEIVE, TARGET, WAIT_UPSTREAM, Split, Trickle
from tests.system.wire.sockets import send_bytewise, send_split
from tests.system.wire.wellformed import (has_valid_date, oncegate_request_errors, oncegate_response_errors,
                                          request_errors, response_errors)

PROBE = b"GET /wire/probe HTTP/1.1\r\nHost: a.example\r\n\r\n"
GOOD_BODY = b"good"


@dataclasses.dataclass
class Observed:
    """The traffic observed during one run of a case."""
    responses: list = dataclasses.field(default_factory=list)
    interim: list = dataclasses.field(default_factory=list)
    exchanges: list = dataclasses.field(default_factory=list)
    received_data: bool = False  # The upstream received at least one byte.
    truncated: bool = False
    closed_early: bool = False   # The connection was closed when a response was expected.
    sent: bytes = b""


class Runner:
    """Runs cases against the proxy on `port`. If `is_oncegate` is set, the proxy must meet the first expectation and
    Oncegate's additional guarantees. Otherwise, it may meet any expectation."""

    def __init__(self, port, recorder, timeout, is_oncegate):
        self._port = port
        self._recorder = recorder
        self._timeout = timeout
        self._is_oncegate = is_oncegate
        self._numbers = itertools.count(1)

    def run(self, case, keyed):
        """Runs a case on the keyed or pass-through route. Returns the error messages, or [] if the case passes."""
        key = b'"%s-%d' % (case.id.encode(), next(self._numbers))
        expects = [on_keyed_route(expect, case.keyed) if keyed else expect for expect in case.expect]
        steps = [render_step(step, key, keyed) for step in case.steps()]
        if self._is_oncegate:
            return self._run_once(case, steps, expects[0], key if case.has_key() else None, keyed)
        failures = []
        for expect in expects:
            errors = self._run_once(case, steps, expect, None, False)
            if not errors:
                return []
            failures.append(errors)
        return failures[0]

    def _run_once(self, case, steps, expect, key, keyed):
        self._recorder.begin(case.responses)
        observed = Observed(sent=b"".join(wire_case.step_bytes(step) for step in steps))
        last_request = steps[len(steps) - steps[::-1].index(RECEIVE):] if RECEIVE in steps else steps
        try:
            with Connection(self._port, self._timeout) as client:
                errors = self._run_client(client, case, steps, expect, observed)
                if not self._recorder.wait_idle():
                    errors.append("timed out waiting for an upstream exchange to finish")
                observed.exchanges = list(self._recorder.exchanges)
                observed.received_data = self._recorder.received_data
                errors += self._compare(expect, observed)
                if not errors:
                    errors += self._follow_up(client, expect, observed, key if keyed else None,
                                              b"".join(map(wire_case.step_bytes, last_request)))
        except (OSError, ProtocolError, ValueError, AssertionError) as error:
            errors = [f"{type(error).__name__}: {error}"]
        if not self._recorder.finish():
            errors.append("timed out waiting for an upstream connection to close")
        if not errors:
            errors = self._check_extra_requests(expect, observed)
        if errors:
            errors += format_traffic(observed)
        return errors

    # --- Client I/O

    def _run_client(self, client, case, steps, expect, observed):
        methods = list(case.methods) + ["POST"] * len(expect.status)
        for step in steps:
            if step == RECEIVE:
                self._receive(client, methods, observed)
            elif step == INTERIM:
                observed.interim.append(client.receive_head())
            elif step == WAIT_UPSTREAM:
                self._recorder.wait_idle()
            elif step == HALF_CLOSE:
                client.shutdown_send()
            else:
                self._send(client, step)
        while len(observed.responses) < len(expect.status) and not observed.closed_early and not observed.truncated:
            self._receive(client, methods, observed)
        if not expect.closes or observed.closed_early or observed.truncated or status_errors(expect, observed):
            return []
        return [] if client.closed_by_peer() else ["the proxy did not close the connection"]

    def _send(self, client, step):
        try:
            if isinstance(step, Trickle):
                send_bytewise(client.sock, step.data, self._timeout)
            elif isinstance(step, Split):
                send_split(client.sock, step.data, step.offset, self._timeout)
            else:
                client.send(step)
        except (BrokenPipeError, ConnectionResetError):
            pass  # The proxy rejected the request before it was fully sent.

    def _receive(self, client, methods, observed):
        try:
            response = client.receive(methods[len(observed.responses)])
        except ProtocolError as error:
            if error.message is None:
                raise
            observed.truncated, response = True, error.message
            response.body = error.received
        except ConnectionResetError:
            response = None
        if response is None:
            observed.closed_early = True
            return
        observed.interim += response.interim
        observed.responses.append(response)

    # --- Comparison

    def _compare(self, expect, observed):
        if expect.fails:
            failed = observed.truncated or observed.closed_early or observed.responses[-1].status == 502
            errors = [] if failed else [f"an invalid response was forwarded: {observed.responses[-1]}"]
            return self._compare_upstream(expect, observed) + errors
        errors = []
        if observed.closed_early and not expect.response_optional:
            errors.append(f"closed after {len(observed.responses)} of {len(expect.status)} responses")
        errors += status_errors(expect, observed)
        if observed.truncated != expect.truncated:
            errors.append("the response is truncated" if observed.truncated else "the response is not truncated")
        errors += self._compare_downstream(expect, observed) if observed.responses else []
        errors += self._compare_upstream(expect, observed)
        return errors

    def _compare_downstream(self, expect, observed):
        last = observed.responses[-1]
        errors = missing_headers(expect.client_has, last.lines, "the client")
        errors += forbidden_headers(expect.client_lacks, last, "the client")
        expected_lines = [wire_case.as_bytes(line) for line in expect.client_has]
        if expect.ordered and [line for line in last.lines if line in expected_lines] != expected_lines:
            errors.append(f"the client did not get {expected_lines} in this order")
        if expect.body is not None:
            bodies = expect.body if isinstance(expect.body, tuple) else (expect.body,)
            errors += [f"body {abbreviate(response.body)}, expected {abbreviate(body)}"
                       for body, response in zip(reversed(bodies), reversed(observed.responses))
                       if body != response.body]
        if expect.status_line_prefix is not None and not last.start_line.startswith(expect.status_line_prefix):
            errors.append(f"status line {last.start_line!r}, expected {expect.status_line_prefix!r}")
        if expect.has_date and not has_valid_date(last):
            errors.append(f"invalid Date {last.all('Date')}")
        if expect.trailers is not None and last.trailers != [wire_case.as_bytes(line) for line in expect.trailers]:
            errors.append(f"unexpected trailers {last.trailers}")
        statuses = [head.status for head in observed.interim]
        if expect.interim is not None and statuses != list(expect.interim):
            errors.append(f"interim responses {statuses}, expected {list(expect.interim)}")
        for response in [*observed.interim, *observed.responses]:
            errors += response_errors(response) + (oncegate_response_errors(response) if self._is_oncegate else [])
        return errors

    def _compare_upstream(self, expect, observed):
        complete = [exchange for exchange in observed.exchanges if exchange.complete]
        errors = []
        if expect.hits is not None and len(complete) != expect.hits:
            errors.append(f"the upstream got {len(complete)} complete requests, expected {expect.hits}")
        if observed.received_data and not expect.may_reach_upstream:
            errors.append("unexpected data reached the upstream")
        for exchange in observed.exchanges:
            errors += request_errors(exchange) + (oncegate_request_errors(exchange) if self._is_oncegate else [])
        if not complete:
            return errors
        last = complete[-1]
        errors += missing_headers(expect.upstream_has, last.lines, "the upstream")
        errors += [f"the upstream got {name}" for name in expect.upstream_lacks if last.values(name)]
        if expect.line is not None and last.start_line != wire_case.as_bytes(expect.line):
            errors.append(f"request line {last.start_line!r}, expected {expect.line!r}")
        via = b", ".join(last.values("Via"))
        if expect.via is not None and not (via.startswith(expect.via) and is_received_by(via[len(expect.via):])):
            errors.append(f"Via {via!r}, expected {expect.via!r} and a name")
        if expect.upstream_body is not None and last.body != expect.upstream_body:
            errors.append(f"upstream body {abbreviate(last.body)}, expected {abbreviate(expect.upstream_body)}")
        if (expect.upstream_trailers is not None
                and last.trailers != [wire_case.as_bytes(line) for line in expect.upstream_trailers]):
            errors.append(f"unexpected trailers at the upstream {last.trailers}")
        return errors

    # --- Follow-up requests

    def _follow_up(self, client, expect, observed, key, request):
        errors = []
        if expect.closes is False:
            errors += self._probe(client, "the same connection")
        if not errors and expect.reuses_upstream is not None:
            with Connection(self._port, self._timeout) as connection:
                errors += self._probe(connection, "a new connection")
            used = {exchange.connection for exchange in observed.exchanges}
            reused = self._recorder.exchanges[-1].connection in used
            if reused != expect.reuses_upstream:
                errors.append("the upstream connection was reused" if reused
                              else "the upstream connection was not reused")
        if not errors and key and expect.key:
            errors += self._check_retry(expect, observed, key, request)
        return errors

    def _probe(self, client, where):
        before = len(self._recorder.exchanges)
        client.send_ignoring_errors(PROBE)
        response = client.receive("GET")
        if response is None or response.status != 200 or response.body != b"ok" or not self._recorder.wait_idle():
            return [f"a request on {where} failed: {response}"]
        return [] if len(self._recorder.exchanges) == before + 1 else ["the upstream did not get the next request"]

    def _check_retry(self, expect, observed, key, request):
        """Retries with the same key. A free key must be executed, a recorded response must be
        replayed, and an unknown outcome must return 409."""
        hits = len(self._recorder.exchanges)
        with Connection(self._port, self._timeout) as connection:
            if expect.key == "free":
                connection.send(render_step(wire_case.sized(GOOD_BODY), key, True))
                response = connection.receive()
                executed = len(self._recorder.exchanges) == hits + 1 and self._recorder.exchanges[-1].body == GOOD_BODY
                is_free = response.status == 200 and executed and not response.replayed
                return [] if is_free and self._recorder.wait_idle() else [f"the key is not free: {response}"]
            response = wait_until(lambda: self._not_in_flight(connection, request), "a response other than in-flight",
                                  self._timeout)
        if len(self._recorder.exchanges) != hits:
            return ["a retry reached the upstream again"]
        if expect.key == "unknown":
            is_unknown = response.summary() == (409, "outcome-unknown")
            return [] if is_unknown else [f"the retry did not return 409 outcome-unknown: {response}"]
        first = observed.responses[-1]
        same = (response.status, response.body, response.end_to_end()) == (first.status, first.body, first.end_to_end())
        if same and response.replayed:
            return []
        return [f"{response} {response.lines} is not a replay of {first} {first.lines}"]

    @staticmethod
    def _not_in_flight(client, request):
        """Retries once and returns None on 409 in-flight. A client can see a failure before the record is updated."""
        client.send(request)
        response = client.receive()
        return response if response is None or response.summary() != (409, "in-flight") else None

    def _check_extra_requests(self, expect, observed):
        """Checks for unexpected upstream requests. Runs after all connections have closed, to include late arrivals.
        Incomplete requests count only if the case forbids all upstream traffic."""
        received = sum(1 for exchange in self._recorder.exchanges if exchange.complete or not expect.may_reach_upstream)
        known = sum(1 for exchange in observed.exchanges if exchange.complete)
        allowed = known + (expect.closes is False) + (expect.reuses_upstream is not None) + (expect.key == "free")
        return ["the upstream received unexpected requests"] if received > allowed else []


def on_keyed_route(expect, overrides):
    """Returns `expect` with the keyed route's target and the case's `overrides` applied."""
    renamed = {name: value.replace(TARGET, KEYED_TARGET)
               for name in ("line", "upstream_body") if (value := getattr(expect, name))}
    return dataclasses.replace(expect, **{**renamed, **overrides})


def render_step(step, key, keyed):
    """Returns `step` with the placeholder key replaced, and with the keyed route's target if `keyed` is set."""
    if isinstance(step, Trickle):
        return Trickle(render_step(step.data, key, keyed))
    if isinstance(step, Split):
        complete = render_step(step.data, key, keyed)
        offset = step.offset if step.offset * 2 < len(step.data) else len(complete) - len(step.data) + step.offset
        return Split(complete, offset)
    if not isinstance(step, bytes):
        return step
    step = step.replace(b'"K', key)
    return step.replace(TARGET, KEYED_TARGET) if keyed else step


def status_errors(expect, observed):
    pairs = zip(expect.status, observed.responses)
    return [f"status {response.status}, expected {expected}" for expected, response in pairs
            if response.status not in (expected if isinstance(expected, (set, frozenset)) else {expected})]


def missing_headers(lines, actual, where):
    return [f"{where} did not get {line!r}" for line in lines if wire_case.as_bytes(line) not in actual]


def forbidden_headers(names, message, where):
    return [f"{where} got {name}" for name in names if message.all(name)]


def is_received_by(text):
    """Returns whether `text` is a single Via received-by value with an optional comment."""
    return bool(text) and b"," not in text.partition(b"(")[0] and b" " not in text.partition(b" (")[0]


def abbreviate(data):
    return repr(data if len(data) <= 60 else data[:28] + b"..." + data[-28:])


def format_traffic(observed):
    """Returns lines that show the bytes exchanged in a failed case."""
    sent = observed.sent if len(observed.sent) < 1500 else observed.sent[:700] + b"..." + observed.sent[-700:]
    lines = [f"  sent      {sent!r}"]
    lines += [f"  upstream  {exchange.raw[:1500]!r} {abbreviate(exchange.body)}" for exchange in observed.exchanges]
    lines += [f"  received  {response.raw[:1500]!r} {abbreviate(response.body)}" for response in observed.responses]
    return lines
