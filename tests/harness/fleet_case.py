"""Base class for tests that observe the PostgreSQL sessions of each instance."""

import uuid
from concurrent.futures import ThreadPoolExecutor

import psycopg

from .cases import OnPostgres, SystemCase
from .load import unique_response
from .statement_relay import StatementRelay
from .waiting import DEFAULT_TIMEOUT, wait_until

POLL_SECONDS = 0.05


class FleetCase(OnPostgres, SystemCase):
    """The first instance of a test becomes the maintenance leader.

    `app` is the upstream, and `background` is a thread pool. `observer` is a superuser's session, which stays usable
    while the server is full. `owner` is the ordinary role that owns the store."""

    threads = 1

    def setUp(self):
        super().setUp()
        self.require_own_server()
        self.app = self.upstream(unique_response())
        self.background = self.enterContext(ThreadPoolExecutor(32))
        self.observer = self.enterContext(
            psycopg.connect(self.store_url(), autocommit=True, options=f"-c search_path={self.schema}"))
        self.database = self.observer.info.dbname
        self.owner = f"{self.database}_owner"
        self.observer.execute(f"CREATE ROLE {self.owner} LOGIN; ALTER DATABASE {self.database} OWNER TO {self.owner}")

    def instance(self, policy=None, store=(), program=None, delay=0, **server):
        """Starts a proxy and returns it. Its attribute `link` is the StatementRelay between it and the store, and its
        `name` is also the role with which it logs in. `delay` is the latency in each direction, in seconds."""
        link = StatementRelay(self.postgres.port, delay)
        self.addCleanup(link.stop)
        role = f"{self.database}_{len(self._proxies)}"
        self.observer.execute(f"CREATE ROLE {role} LOGIN IN ROLE {self.owner}")
        if not self._proxies:  # The tables must belong to the role that all instances inherit.
            url = self.store_url().replace("//postgres@", f"//{self.owner}@")
            result = self.run_with_config("migrate", self.config(self.app, store={"url": url}))
            self.assertEqual(result.returncode, 0, result)
        url = f"postgresql://{role}@127.0.0.1:{link.port}/{self.database}?sslmode=disable&gssencmode=disable"
        proxy = self.proxy(self.config(self.app, policy, store=dict(store, url=url), server=server), role,
                           program=program)
        proxy.link = link
        return proxy

    def follower(self, **options):
        """Starts an instance that is not the leader, and returns it when it has only one session."""
        if not self._proxies:
            self.leader = self.instance(options.get("policy"))
        proxy = self.instance(**options)
        self.wait_for_sessions(proxy, at_most=1)
        return proxy

    def sessions(self, proxy, condition="true"):
        """Returns the PIDs of the proxy's rows in pg_stat_activity that satisfy `condition`, oldest first."""
        query = f"SELECT pid FROM pg_stat_activity WHERE usename = %s AND {condition} ORDER BY backend_start"
        return [pid for pid, in self.observer.execute(query, [proxy.name])]

    def wait(self, condition, description, seconds=DEFAULT_TIMEOUT):
        """Like wait_until(), but polls less often, because these tests wait for several seconds."""
        return wait_until(condition, description, seconds, POLL_SECONDS)

    def wait_for_sessions(self, proxy, at_most):
        self.wait(lambda: len(self.sessions(proxy)) <= at_most, f"{proxy.name} has at most {at_most} sessions")

    def calls(self, proxy, operation):
        return proxy.metric("oncegate_store_duration_seconds_count", operation=operation)

    def wait_for_calls(self, proxy, operation, count):
        """Waits until the proxy has finished `count` more store operations with this name."""
        total = self.calls(proxy, operation) + count
        self.wait(lambda: self.calls(proxy, operation) >= total, f"{count} more calls of {operation}")

    def pay(self, proxy):
        """Sends a new key, and returns whether the request was executed and recorded."""
        response = proxy.post(str(uuid.uuid4()))
        return (response.status, response.get("Idempotency-Recorded")) == (201, None)

    def assert_pays(self, proxy, count=20):
        """Sends new keys one at a time. Each has its own connection, so that they reach all threads."""
        self.assertEqual([self.pay(proxy) for _ in range(count)], [True] * count)
