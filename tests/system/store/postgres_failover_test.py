"""Tests failover to a synchronous PostgreSQL standby. The proxy must find the writable server automatically, lose no
recorded response, and execute no request twice."""

import json
import time
from concurrent.futures import ThreadPoolExecutor

import pytest

from tests.harness.cases import SystemCase
from tests.harness.client import keyed
from tests.harness.http import request_bytes, response_bytes
from tests.harness.load import BODY, Load, ResourceMonitor, report, unique_response
from tests.harness.open_transaction import open_transaction
from tests.harness.pgbouncer import PgBouncer
from tests.harness.postgres import NO_FSYNC, Postgres
from tests.harness.proxy import run_command
from tests.harness.relay import Relay
from tests.harness.time_limits import assert_time_limit
from tests.harness.upstream import CLOSE, Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, wait_until

pytestmark = [pytest.mark.early, pytest.mark.ci]

# Each of the two instances has two threads with at most five sessions, and two each for maintenance and the admin API.
MAX_SESSIONS = 2 * (2 * 5 + 2 * 2)


class StandbyCase(SystemCase):
    def setUp(self):
        super().setUp()
        self.primary = Postgres(NO_FSYNC).start()
        self.addCleanup(self.primary.remove)
        self.standby = Postgres([*NO_FSYNC, "wal_retrieve_retry_interval=100ms"], standby_of=self.primary).start()
        self.addCleanup(self.standby.remove)
        self._name = self.primary.new_database().rpartition("/")[2]
        self.primary.use_synchronous_standby(self.standby)

    def set_primary(self, name, value):
        self.primary.sql("postgres", f"ALTER SYSTEM SET {name} = '{value}'")
        self.primary.sql("postgres", "SELECT pg_reload_conf()")

    def store_url(self, options="?target_session_attrs=read-write"):
        return (f"postgresql://postgres@127.0.0.1:{self.primary.port},127.0.0.1:{self.standby.port}"
                f"/{self._name}{options}")


class Failover(StandbyCase):
    def start_proxies(self, timeout="1s", url=None):
        upstream = self.upstream(unique_response())
        config = self.config(upstream, store={"timeout": timeout, "url": url or self.store_url()})
        return upstream, [self.proxy(config, name) for name in ("one", "two")]

    def sessions_on(self, server):
        return len(server.sessions(self._name))

    # --- Loss of the primary

    @pytest.mark.timed
    @pytest.mark.default
    def test_primary_killed_and_standby_promoted(self):
        """The old primary later restarts without being fenced, and neither instance may use it."""
        upstream, proxies = self.start_proxies()
        with ResourceMonitor(proxies[0]) as monitor, Load(upstream, proxies) as load:
            load.wait_for(100)
            self.primary.kill()
            load.wait_for(20, (503, "store-unavailable"))
            self.standby.promote()
            promoted = time.monotonic()
            seconds = load.wait_for_recovery(promoted)
            load.wait_for(50)
            self.primary.start()
            for _ in range(3):  # On reconnect, the proxy must try the most recently used server first.
                self.standby.sql("postgres", "SELECT pg_terminate_backend(pid) FROM pg_stat_activity "
                                             f"WHERE datname = '{self._name}'")
                load.wait_for(20)
            # The connection of the admin API notices the change with its next probe.
            wait_until(lambda: self.sessions_on(self.primary) == 0, "all connections have left the old primary")
        unknown = load.verify(self)
        report(self, seconds_from_promotion_to_success=round(seconds, 3), unknown=len(unknown), keys=len(load.results),
               memory_growth_kib=monitor.memory_growth >> 10, descriptors=monitor.descriptors)

    def test_refused_additional_connection_does_not_cause_a_failover(self):
        """Both hosts accept writes, as after a promotion without fencing. The current one is at its limit."""
        self.set_primary("synchronous_standby_names", "")
        self.primary.sql("postgres", "CREATE ROLE app LOGIN")
        self.primary.sql("postgres", f"ALTER DATABASE {self._name} OWNER TO app")
        upstream = self.upstream(unique_response())
        url = self.store_url().replace("postgres@", "app@")
        proxy = self.proxy(self.config(upstream, server={"threads": 1}, store={"timeout": "20s", "url": url}))
        wait_until(lambda: self.standby.sql(self._name, "SELECT to_regclass('oncegate.records')"), "the schema arrives")
        self.standby.promote()
        self.primary.sql("postgres", "ALTER ROLE app CONNECTION LIMIT 0")
        # A light load opens a second connection only after a call has waited 100 ms.
        self.primary.sql(self._name, """
            CREATE FUNCTION delay() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN PERFORM pg_sleep(.3); RETURN NULL; END';
            CREATE TRIGGER delay BEFORE INSERT ON oncegate.records EXECUTE FUNCTION delay()""")
        with Load(upstream, [proxy]) as load:
            wait_until(lambda: "too many connections" in self.primary.log_text(), "a connection is refused")
            self.primary.sql(self._name, "DROP FUNCTION delay CASCADE")
            load.wait_for(100)
        self.assertEqual(self.standby.sql(self._name, "SELECT count(*) FROM oncegate.records"), "0")

    @pytest.mark.timed
    def test_hung_primary_is_replaced(self):
        """The primary hangs with its connections open and resumes after the standby is promoted."""
        upstream, proxies = self.start_proxies(timeout="500ms")
        with Load(upstream, proxies) as load:
            load.wait_for(50)
            self.primary.pause()
            load.wait_for(10, (503, "store-unavailable"))
            self.standby.promote()
            promoted = time.monotonic()
            seconds = load.wait_for_recovery(promoted)
            load.wait_for(50)
            self.primary.resume()
            resumed = self.primary.sql("postgres", "SELECT clock_timestamp()")
            load.wait_for(50)
            # Existing sessions on the old primary wait for the standby indefinitely, so count only new sessions.
            wait_until(lambda: self.primary.sql("postgres", "SELECT count(*) FROM pg_stat_activity WHERE "
                                                f"datname = '{self._name}' AND backend_start > '{resumed}'") == "0",
                       "no new sessions on the old primary")
        unknown = load.verify(self)
        report(self, seconds_from_promotion_to_success=round(seconds, 3), unknown=len(unknown))

    def test_read_only_primary_is_skipped_at_startup(self):
        """The proxy selects the writable server with or without `target_session_attrs=read-write`."""
        self.primary.sql("postgres", "ALTER SYSTEM SET default_transaction_read_only = on")
        self.primary.crash()
        self.standby.promote()
        self.primary.start()
        for url in (self.store_url(), self.store_url("")):
            upstream, proxies = self.start_proxies(timeout="10s", url=url)
            self.assertEqual(proxies[0].post('"k"', BODY).status, 201)
            self.assertGreater(self.sessions_on(self.standby), 0)
            self.assertEqual(self.sessions_on(self.primary), 0)
            for proxy in proxies:
                self.assertIsNone(proxy.stop())
            upstream.stop()

    def test_standby_listed_first_is_skipped(self):
        """The URL does not set `target_session_attrs`."""
        url = f"postgresql://postgres@127.0.0.1:{self.standby.port},127.0.0.1:{self.primary.port}/{self._name}"
        upstream, proxies = self.start_proxies(timeout="10s", url=url)
        self.assertEqual(proxies[0].post('"k"', BODY).status, 201)
        self.assertTrue(proxies[1].post('"k"', BODY).replayed)
        self.assertEqual(upstream.hits(), 1)

    # --- The primary is reachable but cannot commit

    @pytest.mark.timed
    def test_proxy_disconnects_from_demoted_primary(self):
        """In a planned switchover, the primary becomes read-only and the standby is promoted."""
        upstream, proxies = self.start_proxies()
        with Load(upstream, proxies) as load:
            load.wait_for(50)
            self.set_primary("default_transaction_read_only", "on")
            load.wait_for(20, (503, "store-unavailable"))
            self.standby.promote()
            promoted = time.monotonic()
            seconds = load.wait_for_recovery(promoted)
            load.wait_for(50)
            # The connection that renews the instance's row notices the change with its next write.
            wait_until(lambda: self.sessions_on(self.primary) == 0, "all connections have left the old primary")
        load.verify(self)
        report(self, seconds_from_promotion_to_success=round(seconds, 3))

    @pytest.mark.timed
    def test_lost_standby_returns_503_and_limits_sessions(self):
        """Each timed-out commit leaves a server session waiting for the standby, so the proxy must limit how many
        sessions it opens. It recovers when the standby resumes."""
        upstream, proxies = self.start_proxies(timeout="200ms")
        with Load(upstream, proxies) as load:
            load.wait_for(20)
            self.standby.pause()
            paused = time.monotonic()
            load.wait_for(200, (503, "store-unavailable"))
            slowest = max(result.seconds for result in load.all_results() if result.finished_at > paused)
            assert_time_limit(slowest, 2, "the slowest response")
            sessions = self.sessions_on(self.primary)
            self.assertLessEqual(sessions, MAX_SESSIONS)
            self.standby.resume()
            load.seconds_until_first(time.monotonic())
            load.wait_for(20)
        load.verify(self)
        report(self, sessions_left_waiting=sessions)

    def test_unreplicated_commit_is_not_treated_as_durable(self):
        """If the wait for the standby is cancelled, PostgreSQL reports success with only a warning."""
        upstream, proxies = self.start_proxies(timeout="15s")
        proxy = proxies[0]
        self.assertEqual(proxy.post('"before"', BODY).status, 201)
        self.standby.pause()
        with proxy.connect() as connection:
            connection.send(request_bytes("POST", "/pay", keyed('"k"'), BODY))
            waiting = f"FROM pg_stat_activity WHERE datname = '{self._name}' AND wait_event = 'SyncRep'"
            wait_until(lambda: self.primary.sql("postgres", f"SELECT count(*) {waiting}") != "0",
                       "a commit waits for the standby")
            self.primary.sql("postgres", f"SELECT pg_cancel_backend(pid) {waiting}")
            self.assert_problem(connection.receive(), "store-unavailable")
        self.assertEqual(upstream.hits('"k"'), 0)
        self.standby.resume()
        retry = wait_until(lambda: (response := proxy.post('"k"', BODY)).status == 201 and response,
                           "the key is released")
        self.assertFalse(retry.replayed)
        self.assertEqual(upstream.hits('"k"'), 1)


@pytest.mark.full
@pytest.mark.every_build
class HostsOutsideTheUrl(StandbyCase):
    def check_switchover(self, environment_for, query=""):
        """`environment_for` maps a list of ports to the variables that supply the hosts."""
        upstream = self.upstream(unique_response())
        store = {"url": f"postgresql://postgres@/{self._name}{query}", "migrate": "never"}
        config = self.config(upstream, store={**store, "cache": {"size": 0}})
        first = Relay(self.primary.port)
        self.addCleanup(first.stop)
        with open(path := f"{self.directory}/migrate.yaml", "w", encoding="utf-8") as file:
            json.dump({**config, "server": {"listeners": [{"bind": "127.0.0.1:1"}]}}, file)
        result = run_command("migrate", "-c", path, env=environment_for(f"{self.standby.port},{self.primary.port}"))
        self.assertEqual(result.returncode, 0, result)

        proxy = self.proxy(config, environment=environment_for(f"{first.port},{self.standby.port}"))
        self.assertEqual(proxy.post("before", BODY).status, 201)
        self.primary.stop()
        self.standby.promote()
        returned = Postgres(NO_FSYNC, standby_of=self.standby).start()
        self.addCleanup(returned.remove)
        first.forward_to(returned.port)
        for key in ("after the switchover", "after a restart"):
            wait_until(lambda key=key: proxy.post(f'"{key}"', BODY).status == 201, f"a key succeeds {key}")
            # Another connection may not have noticed the switchover yet.
            wait_until(lambda: proxy.post("before", BODY).replayed, "the earlier key is replayed")
            self.assertEqual(upstream.hits("before"), 1)
            self.assertIsNone(proxy.stop())
            proxy.restart()

    def test_hosts_from_the_environment(self):
        self.check_switchover(lambda ports: {"PGHOST": "127.0.0.1,127.0.0.1", "PGPORT": ports})

    def test_hosts_from_a_service_file(self):
        def write_service(ports):
            with open(path := f"{self.directory}/services", "w", encoding="ascii") as file:
                file.write(f"[store]\nhost=127.0.0.1,127.0.0.1\nport={ports}\n")
            return {"PGSERVICEFILE": path}

        self.check_switchover(write_service, "?service=store")


@pytest.mark.full
@pytest.mark.every_build
class ConnectionLimit(StandbyCase):
    """The promoted standby is writable, but the primary is only at its connection limit."""

    def test_refused_reconnection_does_not_cause_a_failover(self):
        self.assert_no_failover(refusal_seconds=0)

    def test_slow_refusal_does_not_cause_a_failover(self):
        """An overloaded or distant server refuses slowly, but well within `store.timeout`."""
        self.assert_no_failover(refusal_seconds=1)

    def test_refused_administration_connection_does_not_cause_a_failover(self):
        self.assert_administration_stays(lambda: self.primary.sql("postgres", "ALTER ROLE app CONNECTION LIMIT 0"))

    def test_slow_administration_connection_does_not_cause_a_failover(self):
        """The primary serves its sessions, but accepts no new one within `store.timeout`."""
        self.assert_administration_stays(lambda: self.set_primary("pre_auth_delay", 60), timeout="3s")

    def assert_administration_stays(self, prevent_connections, timeout="20s"):
        upstream, proxy = self.start_with_two_writable_hosts(timeout)
        wait_until(lambda: len(self.primary.sessions(self._name)) == 2, "the administration connection is closed",
                   pause_seconds=0.2)
        prevent_connections()
        for number in range(3):
            self.assertEqual(proxy.admin_request("GET", "/v1/records").status, 503)
            self.assertEqual(proxy.post(f"new{number}", BODY).status, 201)
            self.assertTrue(proxy.post("k", BODY).replayed)
        self.assertEqual(upstream.hits("k"), 1)
        self.assertEqual(self.standby.sql(self._name, "SELECT count(*) FROM oncegate.records"), "0")

    def start_with_two_writable_hosts(self, timeout="20s"):
        """Returns (upstream, proxy). Only the primary has the record of the key `k`."""
        self.set_primary("synchronous_standby_names", "")
        self.primary.sql("postgres", "CREATE ROLE app LOGIN")
        self.primary.sql("postgres", f"ALTER DATABASE {self._name} OWNER TO app")
        upstream = self.upstream(unique_response())
        url = self.store_url().replace("postgres@", "app@")
        proxy = self.proxy(self.config(upstream, server={"threads": 1}, store={"timeout": timeout, "url": url}))
        wait_until(lambda: self.standby.sql(self._name, "SELECT to_regclass('oncegate.records')"), "the schema arrives")
        self.standby.promote()
        self.assertEqual(proxy.post("k", BODY).status, 201)
        return upstream, proxy

    def assert_no_failover(self, refusal_seconds):
        upstream, proxy = self.start_with_two_writable_hosts()
        self.primary.sql("postgres", "ALTER ROLE app CONNECTION LIMIT 0")
        self.set_primary("pre_auth_delay", refusal_seconds)
        self.primary.sql("postgres",
                         "SELECT pg_terminate_backend(min(pid), 5000) FROM pg_stat_activity WHERE usename = 'app'")

        def retry_and_count_refusals():
            proxy.keys("list")
            proxy.post("k", BODY)
            self.assertEqual(upstream.hits(), 1)
            return self.primary.log_text().count("too many connections")

        wait_until(lambda: retry_and_count_refusals() >= 4, "several reconnections are refused", 3 * DEFAULT_TIMEOUT)


class UnconfirmedCommits(StandbyCase):
    """The standby is down, and cancelled commits become visible on the primary. The promotion then loses them."""

    ASYNC = {"delivery": "async", "unknown_outcome": "retry"}

    def start(self, policy, *steps, **sections):
        self.app = self.upstream(*steps)
        self.oncegate = self.proxy(self.config(self.app, policy, **sections))

    def cancel_commits_until(self, condition, description):
        def cancel_and_check():
            self.primary.sql("postgres",
                             "SELECT pg_cancel_backend(pid) FROM pg_stat_activity WHERE wait_event = 'SyncRep'")
            return condition()

        wait_until(cancel_and_check, description)

    def without_confirmation(self, function, *arguments):
        with ThreadPoolExecutor() as pool:
            result = pool.submit(function, *arguments)
            self.cancel_commits_until(result.done, "the call returns")
            return result.result()

    def post(self):
        return self.without_confirmation(self.oncegate.post, "k", BODY)

    def promote(self):
        self.primary.crash()
        self.standby.start().promote()

    def retry_until(self, status):
        return wait_until(lambda: (response := self.oncegate.post("k", BODY)).status == status and response,
                          f"a retry gets {status}")

    def test_retry_whose_record_was_read_is_not_passed(self):
        """The commit of the takeover is cancelled for the first key and times out for the second."""
        self.start({"unknown_outcome": "retry", "store_down": "pass"}, CLOSE, store={"timeout": "2s"})
        self.assertEqual([self.oncegate.post(key, BODY).status for key in ("k", "other")], [502, 502])
        self.standby.stop()
        statuses = [self.post().status, self.oncegate.post("other", BODY).status]
        self.assertEqual((statuses, self.app.hits()), ([503, 503], 2))

    def post_across_promotion(self):
        """Sends a request that reads the old primary, and whose replication check succeeds on the new one."""
        url = f"postgresql://postgres@127.0.0.1:{self.primary.port}/{self._name}"
        with ThreadPoolExecutor() as pool, open_transaction(url, "LOCK oncegate.chunks IN SHARE MODE; SELECT 1"):
            response = pool.submit(self.oncegate.post, "k", BODY)
            # The check inserts into the locked table. After several tries, the proxy mostly waits for the next one.
            wait_until(lambda: self.primary.log_text().count("INSERT INTO chunks") >= 4, "the check is retried")
            with self.oncegate.suspended():
                self.promote()
            return response.result()

    def test_message_that_is_lost_during_its_resend_is_not_acknowledged(self):
        self.start(self.ASYNC, store={"timeout": "60s"})
        self.standby.stop()
        self.assertEqual(self.post().status, 503)
        self.assert_problem(self.post_across_promotion(), "store-unavailable")
        self.retry_until(202)
        self.app.wait_for(1)

    def test_message_that_becomes_a_dead_letter_again_during_its_resend_is_delivered(self):
        self.start({**self.ASYNC, "completer": {"attempts": 1}}, CLOSE, store={"timeout": "60s"})
        self.assertEqual(self.oncegate.post("k", BODY).status, 202)
        self.assert_metric(self.oncegate, 1, "oncegate_deliveries_total", route="pay", result="undelivered")
        self.standby.stop()
        requeue = "UPDATE oncegate.requests SET dead_letter = false, due_ms = due_ms + 3600000"
        self.without_confirmation(self.primary.sql, self._name, requeue)
        if self.post_across_promotion().status != 202:
            self.retry_until(202)
        self.app.wait_for(2)

    def test_resent_message_is_not_acknowledged(self):
        self.start(self.ASYNC)
        self.standby.stop()
        statuses = [self.post().status for _ in range(3)]
        self.assertEqual(self.primary.sql(self._name, "SELECT count(*) FROM oncegate.requests"), "1")
        self.promote()
        self.assertEqual(self.standby.sql(self._name, "SELECT count(*) FROM oncegate.requests"), "0")
        self.assertEqual(statuses, [503] * 3)
        self.retry_until(202)
        self.app.wait_for(1)

    def check_hidden_warnings(self, url):
        """PostgreSQL reports the cancelled wait only as a warning."""
        self.primary.sql("postgres", "ALTER ROLE postgres SET client_min_messages = error")
        self.start(self.ASYNC, store={"url": url})
        self.standby.stop()
        self.assert_problem(self.post(), "store-unavailable")
        self.standby.start()
        self.retry_until(202)

    def test_message_is_not_acknowledged_if_the_role_hides_warnings(self):
        self.check_hidden_warnings(self.store_url())

    @pytest.mark.needs("pgbouncer")
    def test_message_is_not_acknowledged_if_the_role_hides_warnings_behind_a_pooler(self):
        pooler = PgBouncer(self.primary, pool=5).start()
        self.addCleanup(pooler.remove)
        self.check_hidden_warnings(pooler.url(self.store_url()))

    def test_resent_dead_letter_is_not_acknowledged(self):
        self.start({**self.ASYNC, "completer": {"attempts": 1}}, CLOSE)
        self.assertEqual(self.oncegate.post("k", BODY).status, 202)
        self.assert_metric(self.oncegate, 1, "oncegate_deliveries_total", route="pay", result="undelivered")
        self.standby.stop()
        self.assertEqual([self.post().status for _ in range(2)], [503] * 2)
        self.promote()
        self.retry_until(202)
        self.app.wait_for(2)

    def test_response_is_replayed_and_written_until_it_is_replicated(self):
        """The replay is correct even if its row is lost, so it does not wait for the standby."""
        gate = Gate()
        self.start({}, gate, response_bytes(201, b"paid"))
        other = self.proxy(self.config(self.app))
        with ThreadPoolExecutor() as pool:
            first = pool.submit(self.oncegate.post, "k", BODY)
            self.app.wait_for(1)
            self.standby.stop()
            gate.set()
            self.cancel_commits_until(first.done, "the response arrives")
        self.assertEqual(first.result().status, 201)
        self.cancel_commits_until(
            lambda: self.oncegate.metric("oncegate_store_duration_seconds_count", operation="complete") >= 2,
            "the write is repeated")
        self.assertTrue(self.without_confirmation(other.post, "k", BODY).replayed)
        self.promote()
        wait_until(lambda: self.standby.sql(self._name, "SELECT state FROM oncegate.records") == "completed",
                   "the response is written to the new primary")
