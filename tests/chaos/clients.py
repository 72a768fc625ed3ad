"""Clients that retry each request with the same key until they get a final response."""

import itertools
import threading

from tests.chaos.history import digest
from tests.chaos.plan import MODES
from tests.harness.client import Connection, keyed
from tests.harness.http import ProtocolError
from tests.harness.waiting import DEFAULT_TIMEOUT

MIN_BACKOFF_SECONDS, MAX_BACKOFF_SECONDS = 0.01, 0.2  # The delay doubles after each attempt.
# The attempts per request during the run. Together they last longer than a lease. Clients.finish() later retries the
# requests that still have no final response.
MAX_ATTEMPTS = 12
TIMEOUT_SECONDS = 1.2
# The timeout for the requests in Clients.finish(). It is long because a timeout there fails the run, and a busy machine
# must not cause that.
FINAL_TIMEOUT_SECONDS = 5
EXPIRING_CLIENTS = 4
OVERDUE_SECONDS = 0.5  # A request for an expiring key is omitted if all of these clients stay busy for this long.
INLINE_BYTES = 256 << 10  # A larger response is streamed, so its headers cannot show whether it was recorded.


class Client:
    """A client that sends one request at a time and has a persistent connection to each proxy."""

    def __init__(self, number, history, proxies, acknowledged, timeout, credentials):
        self._number, self._history, self._proxies = number, history, proxies
        self._connections = {}
        self._timeout, self._credentials = timeout, credentials
        self.acknowledged = acknowledged

    def send(self, job, proxy):
        """Sends the job's request to the proxy with index `proxy`. Adds the result to the history and returns it."""
        start = self._history.now()
        # The request ID tells the upstream when the request was sent. Other headers would count as credentials.
        fields = keyed(job.key, [("X-Tenant", job.tenant), ("X-Request-Id", str(start))])
        if self._credentials:
            fields = [*fields, ("Authorization", f"Bearer token-{job.tenant}"), ("Cookie", f"session={job.tenant}")]
        try:
            if proxy not in self._connections:
                self._connections[proxy] = Connection(self._proxies[proxy].port, self._timeout,
                                                      self._proxies[proxy].protocol)
            response = self._connections[proxy].request("POST", f"/{job.route}/{job.on_conflict}", fields,
                                                        b'{"amount":%d}' % job.amount)
            result = {"lost": "closed"} if response is None else summarize_response(response)
        except (OSError, ProtocolError) as error:
            result = {"lost": type(error).__name__}
        if "lost" in result or response.get("Connection") == "close":
            self._disconnect(proxy)
        ended = self._history.now()
        self._history.record("request", **{"from": start}, to=ended, client=self._number, proxy=proxy, **job._asdict(),
                             **result)
        if result.get("status") == 202:
            self.acknowledged.add((job.tenant, job.key))
        return result

    def _disconnect(self, proxy):
        connection = self._connections.pop(proxy, None)
        if connection is not None:
            connection.close()

    def close(self):
        for proxy in list(self._connections):
            self._disconnect(proxy)


def summarize_response(response):
    """Returns the history fields that describe a response."""
    headers = [line for line in response.end_to_end() if not line.lower().startswith(b"idempotency-recorded:")]
    execution = response.get("X-Execution")
    recorded = response.get("Idempotency-Recorded") != "false" and (response.replayed
                                                                    or len(response.body) <= INLINE_BYTES)
    return {"status": response.status, "problem": None if execution else response.problem(),
            "execution": int(execution) if execution else None,
            "response_digest": digest(response.start_line, *headers, response.body), "body_digest": digest(response.body),
            "replayed": response.replayed, "recorded": recorded, "resolved": bool(response.get("X-Resolved"))}


def is_final(job, result):
    """Returns whether a retry would get the same result. On an `ask` route, a probe can resolve an unknown outcome."""
    stays_unknown = result.get("problem") == "outcome-unknown" and job.route != "ask"
    return result.get("status") in (200, 201, 202) or result.get("replayed") or stays_unknown


class Clients:
    def __init__(self, plan, history, proxies):
        self._plan, self._history, self._proxies = plan, history, proxies
        self._stopping = threading.Event()
        self._seen = {}
        self._uncertain = {}  # The jobs for which a response reported that the outcome is or may be unknown.
        self.acknowledged = set()  # (tenant, key) of each message that got a 202
        self._threads = self._start(self._work)
        if MODES[plan.mode].shared:
            self._expiring_jobs, self._expiring_lock = plan.expiring_jobs(), threading.Lock()
            self._began = history.now()
            self._threads += self._start(self._send_expiring_keys, range(plan.clients, plan.clients + EXPIRING_CLIENTS))

    def _start(self, work, numbers=None):
        threads = [threading.Thread(target=work, args=(number,), daemon=True)
                   for number in numbers or range(self._plan.clients)]
        for thread in threads:
            thread.start()
        return threads

    def _client(self, number, timeout=TIMEOUT_SECONDS):
        return Client(number, self._history, self._proxies, self.acknowledged, timeout,
                      MODES[self._plan.mode].credentials)

    def _join(self):
        for thread in self._threads:
            thread.join(6 * DEFAULT_TIMEOUT)

    def _send(self, client, job, rng):
        """Sends the job's request to a random proxy, and returns the result."""
        result = client.send(job, rng.randrange(len(self._proxies)))
        if result.get("problem") in ("outcome-unknown", "upstream-failed"):
            self._uncertain[job] = True
        return result

    def _work(self, number):
        client = self._client(number)
        rng = self._plan.rng("client", number)
        for job in self._plan.jobs(number):
            self._seen[job] = True
            for attempt in range(MAX_ATTEMPTS):
                if self._stopping.wait(min(MIN_BACKOFF_SECONDS * 2**attempt, MAX_BACKOFF_SECONDS)):
                    return client.close()
                result = self._send(client, job, rng)
                if is_final(job, result) and rng.random() < 0.8:
                    break

    def _send_expiring_keys(self, number):
        """Sends requests at their planned times, whatever the responses. finish() does not repeat them."""
        client = self._client(number)
        rng = self._plan.rng("client", number)
        while True:
            with self._expiring_lock:
                at, job = next(self._expiring_jobs)
            remaining = self._began + at - self._history.now()
            if self._stopping.wait(max(0, remaining)):
                return client.close()
            if remaining > -OVERDUE_SECONDS:
                client.send(job, rng.randrange(len(self._proxies)))

    def stop(self):
        self._stopping.set()
        self._join()

    def finish(self, seconds):
        """Repeats each request until its response is final, then sends it to every proxy for comparison.

        The clients stop retrying after `seconds`. The plan can fail several upstream attempts in a row, so each
        failure extends the deadline for its key, by at most DEFAULT_TIMEOUT seconds in total."""
        self._stopping.clear()
        retry_jobs, all_jobs = iter(sorted(self._seen)), sorted(self._seen)
        base_deadline = self._history.now() + seconds
        lock = threading.Lock()

        def next_job(jobs):
            with lock:
                return next(jobs, None)

        def retry_until_final(number):
            client = self._client(number, FINAL_TIMEOUT_SECONDS)
            proxies = itertools.cycle(range(len(self._proxies)))
            while (job := next_job(retry_jobs)) is not None:
                deadline = base_deadline
                while not is_final(job, result := client.send(job, next(proxies))):
                    if result.get("execution") or result.get("status") in (502, 504):
                        deadline = min(self._history.now() + seconds, base_deadline + DEFAULT_TIMEOUT)
                    if self._history.now() >= deadline:
                        break
                    self._stopping.wait(0.1)
            client.close()

        def send_to_every_proxy(number):
            client = self._client(number, FINAL_TIMEOUT_SECONDS)
            while (job := next_job(compare_jobs)) is not None:
                for proxy in range(len(self._proxies)):
                    client.send(job, proxy)
            client.close()

        self._threads = self._start(retry_until_final)
        self._join()
        compare_jobs = iter(all_jobs)
        self._threads = self._start(send_to_every_proxy)
        self._join()


