"""The system under test: a database, proxies and an upstream, connected through relays that can fail.

Each fault kind has a method of the same name that injects the fault and returns a function that reverts it."""

import contextlib
import shutil
import signal
import tempfile

from tests.chaos import plan as plans
from tests.chaos.upstream import PlannedUpstream
from tests.harness.blocked import locked_sqlite
from tests.harness.cases import SANITIZER_MARKERS
from tests.harness.citus import CitusCluster
from tests.harness.external_postgres import external_address, external_url_through, new_external_schema
from tests.harness.http import protocol_errors
from tests.harness.offset_clock import OffsetClock
from tests.harness.pgbouncer import PgBouncer
from tests.harness.ports import free_port
from tests.harness.postgres import NO_FSYNC, Postgres, shared_postgres
from tests.harness.proxy import Oncegate
from tests.harness.relay import Relay

DISK_SIZE = "400M"
HOUR = 3600
POOL_SIZE = 6
LOSS_REPORT = "the store has lost"  # No fault loses a commit.


class Cluster:
    def __init__(self, plan, history, environment=None, program=None):
        self._cleanup = contextlib.ExitStack()
        self._directory = tempfile.mkdtemp(prefix="oncegate-chaos-")
        self._cleanup.callback(shutil.rmtree, self._directory, ignore_errors=True)
        self._undo = {}
        self._down = set()  # Indexes of the proxies that are known to be down.
        self._crashes = []
        self._removed_by_earlier_processes = 0
        # A record that an operator or an outcome probe releases through another instance can be reported as lost.
        mode = plans.MODES[plan.mode]
        self._forbidden_logs = [*SANITIZER_MARKERS, *([] if mode.operator or "ask" in mode.routes else [LOSS_REPORT])]
        self.skipped_faults = []
        self.citus = None
        try:
            self.upstream = PlannedUpstream(plan, history)
            self._cleanup.callback(self.upstream.stop)
            self._external_schema = new_external_schema(self._cleanup.callback) if plan.store == "external" else None
            self._databases = self._make_databases(plan)
            self._pooler = self._make_pooler() if plan.store == "pgbouncer" else None
            self._clocks, self._upstream_links, self._store_links, self.proxies = [], [], [], []
            for number in range(plan.instances):
                self._add_proxy(number, plan.mode, environment or {}, program)
            for proxy in self.proxies:
                proxy.protocol = plan.client_protocol
                proxy.wait_for_start("ready")
        except BaseException:
            self.close()
            raise

    def _make_databases(self, plan):
        if plan.store in ("sqlite", "external"):
            return []
        if plan.store == "citus":
            # The nodes share one clock, and the rules expect leases of the configured length.
            self.citus = CitusCluster(shard_count=plans.PARTITIONS, settings=[*NO_FSYNC, "oncegate.clock_skew_ms=0"])
            self._cleanup.callback(self.citus.stop)
            self._database_name = self.citus.start().url.rpartition("/")[2]
            return [self.citus.coordinator]
        if plan.store == "postgres" and "disk full" not in plan.kinds():
            primary = shared_postgres()
        else:
            primary = self._make_database(plan)
            self._cleanup.callback(primary.remove)
            primary.start()
        self._database_name = primary.new_database().rpartition("/")[2]
        if plan.store != "failover":
            return [primary]
        standby = Postgres([*NO_FSYNC, "wal_retrieve_retry_interval=100ms"], standby_of=primary)
        self._cleanup.callback(standby.remove)
        standby.start()
        primary.use_synchronous_standby(standby)
        return [primary, standby]

    def _make_database(self, plan):
        if "disk full" in plan.kinds():
            try:
                return Postgres(NO_FSYNC, disk_size=DISK_SIZE)
            except OSError as error:
                self.skipped_faults.append(f"fault 'disk full': cannot mount a temporary file system ({error})")
        return Postgres(NO_FSYNC)

    def _make_pooler(self):
        pooler = PgBouncer(self._databases[0], POOL_SIZE, rotates=True)
        self._cleanup.callback(pooler.remove)
        return pooler.start()

    def _add_proxy(self, number, mode, environment, program):
        clock = OffsetClock(self._directory, f"proxy{number}")
        upstream = Relay(self.upstream.port, source=f"127.0.0.{number + 1}")  # The address identifies the proxy.
        stores = [Relay(server.port) for server in ([self._pooler] if self._pooler else self._databases)]
        if self._external_schema:
            host, port = external_address()
            stores = [Relay(port, host)]
        threads = 2 + number % 2  # Three workers share a batcher, and two have one each.
        proxy = Oncegate(self._directory, self._config(mode, upstream, stores, threads), f"proxy{number}",
                         {**environment, **clock.environment}, program=program)
        proxy.port, proxy.admin_port = free_port(), free_port()  # The ports must not change across restarts.
        self._cleanup.callback(self._kill_if_running, proxy)
        self._clocks.append(clock)
        self._upstream_links.append(upstream)
        self._store_links.append(stores)
        self.proxies.append(proxy.start("spawned"))

    def _store_location(self, stores):
        if not stores:
            return {"url": f"sqlite:{self._directory}/records.db"}
        if self._external_schema:
            return {"url": external_url_through(stores[0].port), "schema": self._external_schema}
        return {"url": self.database_url(stores)}

    def database_url(self, links=None):
        """Returns the URL of the primary, which leads through `links` if they are given."""
        hosts = ",".join(f"127.0.0.1:{server.port}" for server in links or self._databases)
        return f"postgresql://postgres@{hosts}/{self._database_name}"

    def _config(self, mode, upstream, stores, threads):
        # The small pool makes claimed requests wait for a connection, so a paused proxy has unsent requests when it
        # resumes.
        timeouts = {"connect": "3s", "response": f"{round(plans.UPSTREAM_TIMEOUT_SECONDS * 1000)}ms"}
        policy = {"key": {"syntax": "any"}, "scope": ["route", "header:X-Tenant"],
                  "max_in_flight_per_scope": "off",  # Requests must queue for the small pool.
                  "record": {"labels": {"tenant": "header:X-Tenant", "key": "key"}},
                  "lease": f"{round(plans.LEASE_SECONDS * 1000)}ms", "ttl": "1h"}
        in_flight_rules = {"rejecting": {"action": "reject"}, "waiting": {"action": "wait", "wait": "500ms"}}
        inbox = {"delivery": "async", "unknown_outcome": "retry",
                 "completer": {"after": "1s", "attempts": 1000, "backoff": "100ms..1s"}}
        probe = {"get": "/probe/{key}", "not_done": 404, "not_done_after": f"{round(plans.NOT_DONE_SECONDS * 1000)}ms"}
        overrides = {"inbox": inbox, "ask": {"unknown_outcome": "ask", "ask": probe},
                     "inbox-hold": {**inbox, "unknown_outcome": "hold"}, "receipts": {"receipts": True},
                     "expiring": {"unknown_outcome": "hold", "ttl": f"{round(plans.TTL_SECONDS * 1000)}ms"}}
        outcomes = {*plans.MODES[mode].routes, *(["expiring"] if plans.MODES[mode].shared else [])}
        if "inbox" in outcomes:
            outcomes.update(plans.EVENT_ROUTES)
        if plans.MODES[mode].credentials:
            policy["scope"] = ["route", "caller"]
        routes = [{"name": f"{outcome}-{variant}", "match": {"methods": ["POST"], "path": f"/{outcome}/{variant}"},
                   "upstream": "app",
                   "idempotency": {**policy, **({} if outcome in plans.EVENT_ROUTES else {"in_flight": rule}),
                                   **overrides.get(outcome, {"unknown_outcome": outcome})}}
                  for outcome in sorted(outcomes) for variant, rule in in_flight_rules.items()]
        if "ask" in outcomes:
            routes.append({"name": "probe", "match": {"methods": ["GET"], "path": "/probe/**"}, "upstream": "app"})
        return {"server": {"threads": threads, "timeouts": {"drain": "2s"}},
                "store": {**self._store_location(stores), "timeout": f"{plans.STORE_TIMEOUT_SECONDS}s"},
                "upstreams": {"app": {"servers": [f"http://127.0.0.1:{upstream.port}"], "timeouts": timeouts,
                                      "protocol": self.upstream.protocol, "pool": {"max_connections": 4}}},
                "routes": routes}

    # --- faults

    def begin(self, fault):
        """Injects the fault. The caller reverts it with end()."""
        name = "_" + fault.kind.replace(" ", "_")
        self._undo[fault] = getattr(self, name)(fault.target)

    def end(self, fault):
        self._undo.pop(fault)()

    def _kill(self, index):
        return self._take_down(index, self.proxies[index].kill)

    def _stop(self, index):
        self.proxies[index].process.send_signal(signal.SIGSTOP)
        return lambda: self.proxies[index].process.send_signal(signal.SIGCONT)

    def _restart(self, index):
        return self._take_down(index, self.proxies[index].stop)

    def _take_down(self, index, terminate):
        self._detect_crashes()
        self._removed_by_earlier_processes += self._removed_by(index)
        self._down.add(index)
        if error := terminate():  # A graceful shutdown failed.
            self._crashes.append(error)

        def start():
            self.proxies[index].start("alive")
            self._down.remove(index)

        return start

    def _reload(self, index):
        self.proxies[index].process.send_signal(signal.SIGHUP)
        return lambda: None

    def _clock(self, index):
        self._clocks[index].set_offset(HOUR if index % 2 else -HOUR)
        return lambda: self._clocks[index].set_offset(0)

    def _store_link_held(self, index):
        return self._apply_all([(link.hold, link.release) for link in self._store_links[index]])

    def _store_link_cut(self, index):
        return self._apply_all([(link.cut, link.restore) for link in self._store_links[index]])

    def _upstream_link_held(self, index):
        link = self._upstream_links[index]
        return self._apply_all([(link.hold, link.release)])

    def _upstream_link_cut(self, index):
        link = self._upstream_links[index]
        return self._apply_all([(link.cut, link.restore)])

    def _upstream_restarts(self, index):
        if self.upstream.protocol == "http2":
            self.upstream.refusing.add(index)
            return lambda: self.upstream.refusing.remove(index)
        self._upstream_links[index].set_restarting(True)
        return lambda: self._upstream_links[index].set_restarting(False)

    def _upstream_refuses(self, index):
        link = self._upstream_links[index]
        return self._apply_all([(link.refuse, link.accept)])

    @staticmethod
    def _apply_all(pairs):
        for begin, _ in pairs:
            begin()
        return lambda: [end() for _, end in pairs]

    def _store_killed(self, _):
        self._databases[0].kill()
        return self._databases[0].start

    def _store_paused(self, _):
        self._databases[0].pause()
        return self._databases[0].resume

    def _sessions_ended(self, _):
        database = self._databases[0]
        database.sql("postgres",
                     f"SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = '{self._database_name}'")
        return lambda: None

    def _disk_full(self, _):
        database = self._databases[0]
        if database.disk is None:
            return lambda: None
        database.disk.fill()

        def free():
            database.disk.free()
            database.start()  # PostgreSQL may have exited when the disk was full.

        return free

    def _store_locked(self, _):
        lock = locked_sqlite(f"{self._directory}/records.db")
        lock.__enter__()  # pylint: disable=unnecessary-dunder-call
        return lambda: lock.__exit__(None, None, None)

    def _primary_replaced(self, _):
        self._databases[0].kill()
        self._databases[1].promote()
        return lambda: None

    # --- monitoring

    def _detect_crashes(self):
        for number, proxy in enumerate(self.proxies):
            if number not in self._down and not proxy.running():
                self._down.add(number)
                self._crashes.append(f"{proxy.name} exited unexpectedly with code {proxy.process.returncode}")

    def crashes(self):
        """Returns a message for each unexpected exit, failed shutdown, sanitizer report, false report of lost records
        and HTTP/2 protocol error."""
        self._detect_crashes()
        reports = [f"{proxy.name}: {marker}" for proxy in self.proxies for marker in self._forbidden_logs
                   if marker in proxy.stderr_text()]
        return self._crashes + reports + protocol_errors

    def _removed_by(self, index):
        return 0 if index in self._down else int(self.proxies[index].metric("oncegate_reaped_total"))

    def removed_records(self):
        """Returns the number of expired records that the proxies have deleted. No proxy may be paused."""
        self._detect_crashes()
        return self._removed_by_earlier_processes + sum(map(self._removed_by, range(len(self.proxies))))

    def samples(self):
        for number, proxy in enumerate(self.proxies):
            try:
                yield {"proxy": number, "memory": proxy.memory_bytes(), "descriptors": proxy.descriptors()}
            except (OSError, StopIteration):
                pass  # The process has exited.

    def _kill_if_running(self, proxy):
        if proxy.running():
            proxy.process.send_signal(signal.SIGCONT)
            proxy.kill()

    def logs(self):
        """Returns the end of each proxy's error log."""
        return "\n".join(f"--- {proxy.name}\n{proxy.stderr_text()[-4000:]}" for proxy in self.proxies)

    def close(self):
        self._cleanup.close()
