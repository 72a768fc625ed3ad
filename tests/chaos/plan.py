"""Generates the plan of a run from its seed: the fault schedule, the client requests and the upstream's behavior.

The plan is deterministic and does not depend on timing."""

import itertools
import random
import uuid
from typing import NamedTuple

LEASE_SECONDS = 1.0
UPSTREAM_TIMEOUT_SECONDS = 1.0
NOT_DONE_SECONDS = 6.0  # The not_done_after setting. It exceeds the longest time that a request can be delayed.
STORE_TIMEOUT_SECONDS = 1
TTL_SECONDS = 2.0  # The ttl of the route "expiring". The records of the other routes outlast the run.
REMOVAL_SECONDS = TTL_SECONDS + 10  # An expired record is deleted after a grace period.
EXPIRING_KEY_SECONDS = 0.4  # The interval between two new keys on that route.

# The ways in which the upstream can handle a request. It executes the request in every case except FREE (a 503).
PROMPT, SLOW, LATE, LARGE, HALF, CLOSED, RESET, GATEWAY, FREE = BEHAVIORS = (
    "prompt", "slow", "late", "large", "half", "closed", "reset", "gateway", "free")

# Each fault kind maps to its (minimum, maximum) duration in seconds.
PROXY_FAULTS = {"kill": (0.0, 0.5), "stop": (0.2, 3.0), "restart": (0.0, 0.0), "reload": (0.0, 0.0),
                "clock": (1.0, 3.0)}
LINK_FAULTS = {"store link held": (0.2, 3.0), "store link cut": (0.2, 1.0), "upstream link held": (0.2, 2.0),
               "upstream link cut": (0.2, 1.0), "upstream refuses": (0.2, 1.0), "upstream restarts": (0.1, 0.5)}
POSTGRES_FAULTS = {"store killed": (0.0, 0.5), "store paused": (0.2, 2.5), "sessions ended": (0.0, 0.0),
                   "disk full": (0.5, 2.0)}
SQLITE_FAULTS = {"store locked": (0.2, 2.5)}
FAILOVER = {"primary replaced": (0.0, 0.0)}  # At most once per run.
CITUS_FAULTS = {"worker killed": (0.0, 2.0), "worker paused": (2.0, 6.0), "coordinator killed": (0.0, 3.0),
                "node sessions ended": (0.0, 0.0), "partition moved": (0.0, 1.5)}
CITUS_GROWTH = {"worker added": (0.0, 0.0)}  # Once per run.
CITUS_ROUND_SECONDS = 20  # Each of CITUS_FAULTS occurs once for each such part of the run.
PARTITIONS = 6

# The transactions of other database sessions: the range of the pause before each one, and that of its duration.
TRANSACTIONS = {"lock": ((0.5, 3.0), (0.2, 2.5)), "snapshot": ((0.5, 3.0), (2.0, 30.0))}

IN_FLIGHT_POLICIES = ("rejecting", "rejecting", "waiting")
EVENT_ROUTES = ("inbox", "inbox-hold")  # These have `delivery: async`, with `unknown_outcome: retry` and `hold`.


class Mode(NamedTuple):
    """A workload profile. `faults` and `behaviors` map each kind to its relative weight; 0 disables the kind."""

    faults: dict
    behaviors: dict
    pause_seconds: tuple = (0.1, 1.0)  # Range of the interval between two faults.
    stop_seconds: tuple = PROXY_FAULTS["stop"]
    routes: tuple = ("hold", "hold", "retry", "retry", "fail")
    operator: bool = False  # Whether an operator resolves and releases unknown outcomes.
    shared: bool = False  # Whether the run has the route "expiring" and other database sessions.
    credentials: bool = False  # Whether requests have a token and a cookie, and half of the keys are UUIDs.


ALL_FAULTS = {**dict.fromkeys([*PROXY_FAULTS, *LINK_FAULTS, *POSTGRES_FAULTS, *SQLITE_FAULTS], 2), "kill": 5, "stop": 4}
MOSTLY_SUCCESSFUL = {PROMPT: 60, SLOW: 20, LATE: 2, LARGE: 2, HALF: 3, CLOSED: 3, RESET: 3, GATEWAY: 2, FREE: 5}

MODES = {
    "mixed": Mode(ALL_FAULTS, MOSTLY_SUCCESSFUL, shared=True),
    "shared": Mode({}, MOSTLY_SUCCESSFUL, shared=True),
    "upstream": Mode({}, {PROMPT: 10, LATE: 1, HALF: 3, CLOSED: 3, RESET: 3, GATEWAY: 3, FREE: 3}),
    "killed": Mode({"kill": 1}, {SLOW: 1}, (0.3, 0.6)),
    "stopped": Mode({"stop": 1}, {SLOW: 1}, (1.0, 1.3), (1.5, 2.0)),  # Long enough for another proxy to take over.
    "woken": Mode({"stop": 1}, {SLOW: 1}, (1.0, 1.3), (1.5, 2.0), ("retry",)),
    "store": Mode({"store paused": 1, "sessions ended": 1}, {PROMPT: 1}, (0.1, 0.3)),
    "inbox": Mode(ALL_FAULTS, MOSTLY_SUCCESSFUL, routes=("inbox",), shared=True),
    "ask": Mode(ALL_FAULTS, MOSTLY_SUCCESSFUL, routes=("ask",), shared=True),
    "deploy": Mode({"upstream restarts": 1}, {PROMPT: 1}, (0.1, 0.3), routes=("hold",)),
    "campaign": Mode({**ALL_FAULTS, "upstream restarts": 8}, {**MOSTLY_SUCCESSFUL, PROMPT: 1000}, (0.3, 2.0),
                     routes=("hold", "hold", "hold", "retry"), operator=True, shared=True),
    "upgrade": Mode({**ALL_FAULTS, "disk full": 0}, {**MOSTLY_SUCCESSFUL, PROMPT: 200}, (0.3, 1.5),
                    routes=("hold", "hold", "receipts", "receipts", "inbox"), credentials=True),
    "calm": Mode({}, {PROMPT: 1}),
}


class Fault(NamedTuple):
    at: float
    kind: str
    target: int  # Proxy index, or 0 for a database fault.
    seconds: float


class Job(NamedTuple):
    """One client operation: a key and the request that is retried with it."""

    route: str  # The route's unknown_outcome setting, one of EVENT_ROUTES, "receipts" or "expiring".
    on_conflict: str  # Selects in_flight.action: "waiting" for wait, "rejecting" for reject.
    tenant: str
    key: str
    amount: int


class Plan(NamedTuple):
    seed: int
    mode: str = "mixed"
    seconds: float = 20.0
    store: str = "postgres"  # or sqlite, pgbouncer, failover, citus, external
    instances: int = 3
    clients: int = 8
    client_protocol: str = "http1"
    upstream_protocol: str = "http1"

    def rng(self, *purpose):
        """Returns a separate deterministic random number generator for each `purpose`."""
        return random.Random(repr((self.seed, *purpose)))

    # --- faults

    def kinds(self):
        """Returns the fault kinds that apply to this mode and store, with their duration ranges."""
        store_faults = SQLITE_FAULTS if self.store == "sqlite" else POSTGRES_FAULTS
        proxy_faults = {**PROXY_FAULTS, "stop": MODES[self.mode].stop_seconds}
        links = {kind: duration for kind, duration in LINK_FAULTS.items()
                 if self.store != "sqlite" or not kind.startswith("store")}
        if self.store in ("failover", "citus", "external"):
            store_faults = {}
        if self.store == "sqlite":
            proxy_faults.pop("clock")  # SQLite uses the proxy's clock, so an offset would shift every lease and TTL.
        durations = {**proxy_faults, **links, **store_faults}
        return {kind: durations[kind] for kind in durations if MODES[self.mode].faults.get(kind)}

    def faults(self):
        """Returns the faults in chronological order. Faults on the same component do not overlap."""
        rng, durations = self.rng("troubles"), self.kinds()
        schedule, busy_until = [], {}
        if self.store == "failover":
            schedule.append(Fault(self.seconds / 2, "primary replaced", 0, 0.0))
        weights = [MODES[self.mode].faults[kind] for kind in durations]
        at = 0.5
        while durations and at < self.seconds:
            kind = rng.choices(list(durations), weights)[0]
            target = 0 if kind in POSTGRES_FAULTS or kind in SQLITE_FAULTS else rng.randrange(self.instances)
            seconds = min(rng.uniform(*durations[kind]), self.seconds - at)
            component = (affected_component(kind), target)
            if busy_until.get(component, 0.0) <= at:
                busy_until[component] = at + seconds
                schedule.append(Fault(round(at, 3), kind, target, round(seconds, 3)))
            at += rng.uniform(*MODES[self.mode].pause_seconds)
        return sorted(schedule)

    def citus_faults(self):
        """Returns the faults of the Citus cluster in order. Each has no fixed time, and a partition as its target."""
        if self.store != "citus":
            return []
        rng, durations = self.rng("citus"), {**CITUS_FAULTS, **CITUS_GROWTH}
        kinds = [*CITUS_GROWTH, *list(CITUS_FAULTS) * max(1, int(self.seconds / CITUS_ROUND_SECONDS))]
        rng.shuffle(kinds)
        return [Fault(0.0, kind, rng.randrange(PARTITIONS), round(rng.uniform(*durations[kind]), 3)) for kind in kinds]

    def has_other_sessions(self):
        return MODES[self.mode].shared and self.store in ("postgres", "pgbouncer", "failover")

    def transactions(self, kind):
        """Yields an endless sequence of (pause, duration) in seconds for one of the TRANSACTIONS."""
        rng = self.rng("transactions", kind)
        while True:
            yield tuple(rng.uniform(*bounds) for bounds in TRANSACTIONS[kind])

    # --- requests

    def jobs(self, client):
        """Yields an endless sequence of jobs for one client. A job is a keyed request, which the client may retry.

        Each pair of clients sends identical requests, which simulates a double click. A second pair uses the same keys
        under a different tenant."""
        stream = client // 2
        for count in itertools.count():
            rng = self.rng("job", stream // 2, count)
            key = f"{stream // 2}-{count}"
            if MODES[self.mode].credentials and count % 2:  # The proxy rejects a UUID that another caller has used.
                key = str(uuid.UUID(int=self.rng("uuid", stream, count).getrandbits(128), version=4))
            yield Job(rng.choice(MODES[self.mode].routes), rng.choice(IN_FLIGHT_POLICIES), f"tenant-{stream % 2}",
                      key, rng.randrange(1, 10_000))

    def expiring_jobs(self):
        """Yields an endless sequence of (time, job) for the route "expiring", in chronological order.

        Each key is sent just before its record expires, twice at once just after that, and at two other times. Half
        of the keys are sent again at about the time when their record is deleted."""
        due = []
        for count in itertools.count():
            rng, start = self.rng("expiring", count), count * EXPIRING_KEY_SECONDS
            job = Job("expiring", rng.choice(IN_FLIGHT_POLICIES), "tenant-0", f"e-{count}", rng.randrange(1, 10_000))
            expired = TTL_SECONDS + rng.uniform(0.0, 0.2)
            delays = [0.0, rng.uniform(0.0, TTL_SECONDS), TTL_SECONDS - rng.uniform(0.0, 0.2), expired, expired,
                      expired + rng.uniform(0.0, TTL_SECONDS)]
            if rng.random() < 0.5:
                delays.append(expired + REMOVAL_SECONDS + rng.uniform(0.0, 1.0))
            due = sorted(due + [(start + delay, job) for delay in delays])
            while due[0][0] <= start:
                yield due.pop(0)

    def upstream_behavior(self, tenant, key, count):
        """Returns (behavior, delay in seconds) for the `count`th upstream request with this key."""
        weights = MODES[self.mode].behaviors
        rng = self.rng("answer", tenant, key, count)
        return rng.choices(list(weights), list(weights.values()))[0], rng.uniform(0.05, 0.8 * UPSTREAM_TIMEOUT_SECONDS)


def affected_component(kind):
    if kind in PROXY_FAULTS:
        return "proxy"
    if kind in SQLITE_FAULTS:
        # SQLite faults count as proxy faults so that the two kinds are never scheduled together. A paused proxy may
        # hold the SQLite write lock.
        return "proxy"
    return kind.partition(" ")[0] if kind in LINK_FAULTS else "database"
