"""Generates a light load of keyed requests with retries. Verifies that each key is executed at most once, that its
responses are identical, and that every acknowledged response is replayed."""

import collections
import itertools
import threading
import time

from .client import Connection, keyed
from .http import response_bytes
from .time_limits import assert_time_limit
from .waiting import DEFAULT_TIMEOUT, wait_until

BODY = b'{"amount":100}'
PAUSE_SECONDS = 0.02

# The (status, problem) pairs that a client may receive while the store is failing.
ALLOWED_DURING_OUTAGE = {(201, None), (503, "store-unavailable"), (409, "in-flight"), (409, "outcome-unknown")}


def unique_response():
    """Returns an upstream step that responds with a different body for each execution."""
    numbers = itertools.count(1)
    return lambda request: response_bytes(201, b'{"execution":%d}' % next(numbers))


class RequestResult:
    """The response to one request, with its latency (`seconds`) and monotonic completion time."""

    def __init__(self, response, started_at):
        self.finished_at = time.monotonic()
        self.seconds = self.finished_at - started_at
        self.summary = response.summary()
        self.body = response.body
        self.replayed = response.replayed
        self.recorded = response.get("Idempotency-Recorded") != "false"
        self.retry_after = response.get("Retry-After")

    @property
    def succeeded(self):
        return self.summary[0] == 201


class Load:
    """Runs `workers` threads. Each thread sends `attempts` requests with the same key, regardless of the responses,
    and then continues with a new key. Call verify() after the `with` block."""

    def __init__(self, upstream, proxies, workers=4, attempts=3):
        self._upstream = upstream
        self._proxies = proxies
        self._workers, self._attempts = workers, attempts
        self._threads = []
        self._stopping = threading.Event()
        self._lock = threading.Lock()
        self.results = collections.defaultdict(list)
        self.errors = []

    def __enter__(self):
        self._threads = [threading.Thread(target=self._work, args=(number,), daemon=True)
                         for number in range(self._workers)]
        for thread in self._threads:
            thread.start()
        return self

    def __exit__(self, *_):
        self._stopping.set()
        for thread in self._threads:
            thread.join(2 * DEFAULT_TIMEOUT)

    def _work(self, number):
        proxies = itertools.cycle(self._proxies[number % len(self._proxies):]
                                  + self._proxies[:number % len(self._proxies)])
        for count in itertools.count():
            for _ in range(self._attempts):
                if self._stopping.wait(PAUSE_SECONDS):
                    return
                try:
                    self.request(next(proxies), f'"{number}-{count}"')
                except Exception as error:  # pylint: disable=broad-except
                    with self._lock:
                        self.errors.append(repr(error))

    def request(self, proxy, key):
        started_at = time.monotonic()
        with Connection(proxy.port) as connection:
            response = connection.request("POST", "/pay", keyed(key), BODY)
        result = RequestResult(response, started_at)
        with self._lock:
            self.results[key].append(result)
        return result

    # --- Progress

    def all_results(self):
        with self._lock:
            return [result for results in self.results.values() for result in results]

    def seconds_until_first(self, since, summary=(201, None)):
        """Returns the seconds from the monotonic time `since` to the first later response that matches `summary`
        and is neither a replay nor unrecorded. Waits for that response if necessary."""
        def earliest():
            times = [result.finished_at
                     for result in self.all_results() if result.finished_at > since and result.summary == summary
                     and result.recorded and not result.replayed]
            return min(times) if times else None

        return wait_until(earliest, f"a response matching {summary}", 3 * DEFAULT_TIMEOUT) - since

    def wait_for_recovery(self, since, limit=5):
        """Like seconds_until_first(), but raises AssertionError if the recovery takes `limit` seconds or more.

        The step `serial` checks the elapsed time. Every step checks the sum of a client's pauses between requests,
        which excludes waiting for a processor."""
        seconds = self.seconds_until_first(since)
        assert_time_limit(seconds, limit, "the recovery")
        requests = sum(since < result.finished_at < since + seconds for result in self.all_results())
        if requests * PAUSE_SECONDS >= limit * self._workers:
            raise AssertionError(f"the proxy recovered only after {requests} requests and {seconds:.1f} s")
        return seconds

    def wait_for(self, count, summary=(201, None)):
        """Waits for `count` more responses that match `summary`."""
        def matches():
            return sum(1 for result in self.all_results() if result.summary == summary)

        before = matches()
        wait_until(lambda: matches() >= before + count, f"{count} responses matching {summary}", 3 * DEFAULT_TIMEOUT)

    # --- Verification, after the store has recovered and the load has stopped

    def verify(self, case, allowed=frozenset()):
        """Retries each key until it gets 201 or outcome-unknown, and then checks all responses for consistency.
        `allowed` extends ALLOWED_DURING_OUTAGE. Returns the keys whose outcome is unknown."""
        case.assertEqual(self.errors, [])
        hits = self._hits()
        always_rejected = [key
                           for key, results in self.results.items()
                           if {result.summary for result in results} == {(503, "store-unavailable")}]
        case.assertEqual([key for key in always_rejected if hits[key]], [], "rejected requests reached the upstream")
        proxies = itertools.cycle(self._proxies)
        unknown = []
        for key in list(self.results):
            proxy = next(proxies)
            last = wait_until(lambda proxy=proxy, key=key: self._final_result(proxy, key), f"a final result for {key}")
            if last.summary[0] != 201:
                unknown.append(key)
            elif any(result.succeeded for result in self.results[key][:-1]):
                case.assertTrue(last.replayed, f"{key} was not replayed")
        self._check(case, unknown, allowed)
        return unknown

    def _final_result(self, proxy, key):
        result = self.request(proxy, key)
        return result if result.summary in {(201, None), (409, "outcome-unknown")} else None

    def _hits(self):
        return collections.Counter(request.key for request in list(self._upstream.requests))

    def _check(self, case, unknown, allowed):
        hits = self._hits()
        case.assertEqual({key: count for key, count in hits.items() if count > 1}, {}, "executed twice")
        for key, results in self.results.items():
            bodies = {result.body for result in results if result.succeeded}
            case.assertLessEqual(len(bodies), 1, f"{key} got different responses")
            acknowledged = any(result.succeeded and result.recorded for result in results)
            case.assertFalse(acknowledged and key in unknown, f"the acknowledged response for {key} was lost")
            for result in results:
                case.assertIn(result.summary, ALLOWED_DURING_OUTAGE | allowed, key)
                if result.summary[0] in (503, 409):
                    case.assertRegex(result.retry_after or "", r"^[1-9][0-9]*$", f"Retry-After for {key}")


class ResourceMonitor:
    """Tracks a proxy's peak resident memory, in bytes, and peak file descriptor count during a `with` block."""

    def __init__(self, proxy):
        self._proxy = proxy
        self._stopping = threading.Event()
        self._thread = threading.Thread(target=self._sample, daemon=True)
        self.memory_before = proxy.memory_bytes()
        self.descriptors_before = self._proxy.descriptors()
        self.memory, self.descriptors = self.memory_before, self.descriptors_before

    def __enter__(self):
        self._thread.start()
        return self

    def __exit__(self, *_):
        self._stopping.set()
        self._thread.join(DEFAULT_TIMEOUT)

    def _sample(self):
        while not self._stopping.wait(0.05):
            self.memory = max(self.memory, self._proxy.memory_bytes())
            self.descriptors = max(self.descriptors, self._proxy.descriptors())

    @property
    def memory_growth(self):
        return self.memory - self.memory_before


def report(case, **measurements):
    """Prints measurements for information only."""
    print(f"{case.id().rpartition('.')[2]}: " + ", ".join(f"{name} {value}" for name, value in measurements.items()),
          flush=True)
