"""Clients that ask again with the same key until they know."""

import itertools
import threading

from harness.client import Connection, keyed
from harness.http import Broken
from harness.waiting import PATIENCE
from history import digest

PAUSE_SECONDS, LONGEST_PAUSE_SECONDS = 0.01, 0.2  # doubled from try to try
TRIES = 12  # longer than a lease; then the key is left for the end
PATIENCE_SECONDS = 1.2  # then it asks again
FINAL_TIMEOUT_SECONDS = 5  # A timeout in the final requests violates a rule, so a busy machine must not cause one.
INLINE_BYTES = 256 << 10  # the head of a larger answer goes out before it is known whether the record will hold it


class Client:
    """One at a time; keeps a connection to each proxy."""

    def __init__(self, number, history, proxies, acknowledged, timeout=PATIENCE_SECONDS):
        self._number, self._history, self._proxies = number, history, proxies
        self._connections = {}
        self._timeout = timeout
        self.acknowledged = acknowledged

    def ask(self, job, at):
        """One request to the proxy `at`; what is noted of it."""
        fields = keyed(job.key, [("X-Tenant", job.tenant)])
        begun = self._history.now()
        try:
            if at not in self._connections:
                self._connections[at] = Connection(self._proxies[at].port, self._timeout)
            response = self._connections[at].ask("POST", f"/{job.route}/{job.patience}", fields, b'{"amount":%d}' % job.amount)
            facts = {"lost": "closed"} if response is None else facts_of(response)
        except (OSError, Broken) as error:
            facts = {"lost": type(error).__name__}
        if "lost" in facts or response.get("Connection") == "close":
            self._hang_up(at)
        ended = self._history.now()
        self._history.note("ask", **{"from": begun}, to=ended, client=self._number, proxy=at, **job._asdict(), **facts)
        if facts.get("status") == 202:
            self.acknowledged.add((job.tenant, job.key))
        return facts

    def _hang_up(self, at):
        connection = self._connections.pop(at, None)
        if connection is not None:
            connection.close()

    def leave(self):
        for at in list(self._connections):
            self._hang_up(at)


def facts_of(response):
    kept = [line for line in response.end_to_end() if not line.lower().startswith(b"idempotency-recorded:")]
    execution = response.get("X-Execution")
    recorded = response.get("Idempotency-Recorded") != "false" and (response.replayed or len(response.body) <= INLINE_BYTES)
    return {"status": response.status, "problem": None if execution else response.problem(),
            "execution": int(execution) if execution else None,
            "answer": digest(response.start_line, *kept, response.body), "content": digest(response.body),
            "replayed": response.replayed, "recorded": recorded}


def is_definite(job, facts):
    """Whether asking again can bring nothing new, when all is well. Under `ask` the upstream will say what nobody knows yet."""
    held = facts.get("problem") == "outcome-unknown" and job.route != "ask"
    return facts.get("status") in (201, 202) or facts.get("replayed") or held


class Clients:
    def __init__(self, plan, history, proxies):
        self._plan, self._history, self._proxies = plan, history, proxies
        self._stopping = threading.Event()
        self._seen = {}
        self.acknowledged = set()  # (tenant, key) of messages that were taken in
        self._threads = self._start(self._work)

    def _start(self, work):
        threads = [threading.Thread(target=work, args=(number,), daemon=True) for number in range(self._plan.clients)]
        for thread in threads:
            thread.start()
        return threads

    def _join(self):
        for thread in self._threads:
            thread.join(6 * PATIENCE)

    def _work(self, number):
        client = Client(number, self._history, self._proxies, self.acknowledged)
        chance = self._plan.chance("client", number)
        for job in self._plan.jobs(number):
            self._seen[job] = True
            for time in range(TRIES):
                if self._stopping.wait(min(PAUSE_SECONDS * 2**time, LONGEST_PAUSE_SECONDS)):
                    return client.leave()
                facts = client.ask(job, chance.randrange(len(self._proxies)))
                if is_definite(job, facts) and chance.random() < 0.8:
                    break

    def stop(self):
        self._stopping.set()
        self._join()

    def settle(self, seconds):
        """Repeats each request until its response is definite, then sends it to every proxy for comparison.

        The clients stop retrying after `seconds`. The plan can fail several upstream attempts in a row, so each
        failure extends the deadline for its key, by at most PATIENCE seconds in total."""
        self._stopping.clear()
        left, every = iter(sorted(self._seen)), sorted(self._seen)
        until = self._history.now() + seconds
        lock = threading.Lock()

        def next_job(jobs):
            with lock:
                return next(jobs, None)

        def ask_until_definite(number):
            client = Client(number, self._history, self._proxies, self.acknowledged, FINAL_TIMEOUT_SECONDS)
            turns = itertools.cycle(range(len(self._proxies)))
            while (job := next_job(left)) is not None:
                deadline = until
                while not is_definite(job, facts := client.ask(job, next(turns))):
                    if facts.get("execution") or facts.get("status") in (502, 504):
                        deadline = min(self._history.now() + seconds, until + PATIENCE)
                    if self._history.now() >= deadline:
                        break
                    self._stopping.wait(0.1)
            client.leave()

        def ask_everywhere(number):
            client = Client(number, self._history, self._proxies, self.acknowledged, FINAL_TIMEOUT_SECONDS)
            while (job := next_job(again)) is not None:
                for at in range(len(self._proxies)):
                    client.ask(job, at)
            client.leave()

        self._threads = self._start(ask_until_definite)
        self._join()
        again = iter(every)
        self._threads = self._start(ask_everywhere)
        self._join()


