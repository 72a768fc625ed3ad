"""Tests that an instance holds few PostgreSQL connections, and that it is as reliable as with a larger pool."""

import contextlib
import time

import pytest

from tests.harness.client import keyed
from tests.harness.fleet_case import FleetCase
from tests.harness.http import response_bytes
from tests.harness.load import BODY, Load
from tests.harness.postgres_sessions import exhaust_connections
from tests.harness.time_limits import assert_time_limit
from tests.harness.upstream import Gate
from tests.harness.waiting import DEFAULT_TIMEOUT, let_time_pass

pytestmark = [pytest.mark.early, pytest.mark.ci]

UNAVAILABLE = (503, "store-unavailable")
WAITS_FOR_STANDBY = "wait_event = 'SyncRep'"
REMEDIES = r"max_connections.*PgBouncer"
SUPAVISOR_REFUSALS = ("(EMAXCONNSESSION) max clients reached in session mode", "Max client connections reached")


def replace_refusals(relay, message):
    """Makes `relay` replace the server's error 53300 with the error XX000 and `message`, as Supavisor sends it."""
    send = relay._send
    fields = b"SFATAL\0CXX000\0M%s\0\0" % message.encode()

    def send_replaced(source, data):
        if b"\0C53300\0" in data:
            data = data[:data.index(b"SFATAL\0") - 4] + (len(fields) + 4).to_bytes(4, "big") + fields
        send(source, data)

    relay._send = send_replaced


class PoolSize(FleetCase):
    @pytest.mark.default
    def test_each_batcher_has_one_connection_and_the_leader_has_another(self):
        """Two threads have a batcher each, and three threads share one."""
        fleet = [self.instance(threads=threads) for threads in (1, 1, 2, 3)]

        def pay_and_count():
            for proxy in fleet:
                self.assert_pays(proxy, 1)
            return [len(self.sessions(proxy)) for proxy in fleet]

        self.wait(lambda: pay_and_count() == [2, 1, 2, 1], "the usual number of connections")

    def check_growth_and_shrinking(self, threads, peak):
        """The database is distant, so that even a slow machine sends enough calls."""
        proxy = self.follower(threads=threads, store={"timeout": "60s", "connections": 4}, delay=0.025)
        with Load(self.app, [proxy], workers=32, attempts=1) as load:
            self.wait(lambda: len(self.sessions(proxy)) >= peak, "the pools grow")
        ended = time.monotonic()
        self.assertEqual(({result.summary for result in load.all_results()}, load.errors), ({(201, None)}, []))
        self.wait_for_sessions(proxy, at_most=threads)
        assert_time_limit(time.monotonic() - ended, 15, "the return to the usual number of connections")

    @pytest.mark.full
    @pytest.mark.timed
    def test_pool_grows_under_load_and_shrinks_afterwards(self):
        self.check_growth_and_shrinking(threads=1, peak=3)

    @pytest.mark.full
    @pytest.mark.timed
    def test_pool_of_an_idle_second_thread_shrinks(self):
        """Only the first thread sends probes. Each pool has at most two connections."""
        self.check_growth_and_shrinking(threads=2, peak=4)


class HungConnections(FleetCase):
    def test_call_behind_a_hung_connection_gets_a_second_one(self):
        proxy = self.follower(store={"timeout": "10m"})
        self.use_two_connections(proxy)

    def use_two_connections(self, proxy):
        """Delays the write of one response until the claim of another key has succeeded."""
        hits, pause = self.app.hits(), proxy.link.pause("complete")
        first = self.background.submit(self.pay, proxy)
        pause.wait()
        second = self.background.submit(self.pay, proxy)
        self.app.wait_for(hits + 2)
        pause.resume()
        self.assertTrue(first.result() and second.result())

    def test_lease_is_renewed_while_the_only_connection_hangs(self):
        """If a renewal waited for the hung connection, the lease would expire, and a retry would be executed."""
        proxy = self.follower(policy={"lease": "3s", "unknown_outcome": "retry", "in_flight": {"action": "reject"}},
                              store={"timeout": "10m"})
        gate = Gate()
        self.app.respond_once(gate, response_bytes(201, b"paid"))
        first = self.background.submit(proxy.post, "k")
        self.app.wait_for(1)
        pause = proxy.link.pause("claim")
        other = self.background.submit(self.pay, proxy)
        pause.wait()
        for _ in range(16):
            let_time_pass(0.25, "the original lease ends during this loop")
            self.assert_problem(self.leader.post("k"), "in-flight")
        pause.resume()
        gate.set()
        other.result()
        self.assert_replay_of(first.result(), self.leader.post("k"))
        self.assertEqual(self.app.hits("k"), 1)

    @contextlib.contextmanager
    def stalled_commits(self):
        """Makes each commit wait for a standby that does not exist. The session waits even if its client has left."""
        def set_standby(name):
            self.observer.execute(f"ALTER SYSTEM SET synchronous_standby_names = '{name}'")
            self.observer.execute("SELECT pg_reload_conf()")

        set_standby("absent")
        try:
            yield
        finally:
            set_standby("")

    def wait_for_two_timeouts(self, proxy, load):
        self.wait(lambda: len(self.sessions(proxy, WAITS_FOR_STANDBY)) >= 2, "two commits wait")
        let_time_pass(1, "both commits time out")
        load.wait_for(2, UNAVAILABLE)

    @pytest.mark.full
    @pytest.mark.every_build
    @pytest.mark.timed
    def test_stall_leaves_at_most_two_sessions(self):
        proxy = self.follower(store={"timeout": "500ms"})
        with Load(self.app, [proxy], workers=1) as load:
            with self.stalled_commits():
                self.wait_for_two_timeouts(proxy, load)
                let_time_pass(3, "the proxy could send several more commits")
                self.assertEqual(len(self.sessions(proxy, WAITS_FOR_STANDBY)), 2)
                self.wait_for_sessions(proxy, at_most=2)  # A third one briefly checks whether those two are busy.
            ended = time.monotonic()
            load.wait_for_recovery(ended)
            self.wait_for_sessions(proxy, at_most=1)
            assert_time_limit(time.monotonic() - ended, 15, "the return to one connection")
        load.verify(self)

    @pytest.mark.full
    @pytest.mark.every_build
    @pytest.mark.timed
    def test_recovers_when_both_connections_are_dead(self):
        """The connections deliver nothing and are never reset, as when a firewall has lost its state."""
        proxy = self.follower(store={"timeout": "1s"})
        self.use_two_connections(proxy)
        proxy.link.hold_existing()
        with Load(self.app, [proxy]) as load:
            load.wait_for_recovery(time.monotonic())
            load.wait_for(20)
        load.verify(self)

    @pytest.mark.full
    @pytest.mark.timed
    def test_recovers_when_both_connections_die_during_a_stall(self):
        """The proxy never receives the results of the two commits."""
        proxy = self.follower(store={"timeout": "500ms"})
        with Load(self.app, [proxy], workers=1) as load:
            with self.stalled_commits():
                self.wait_for_two_timeouts(proxy, load)
                let_time_pass(3, "the proxy learns that the sessions are busy")
                proxy.link.hold_existing()
            load.wait_for_recovery(time.monotonic())
            load.wait_for(20)
        load.verify(self)


@pytest.mark.full
@pytest.mark.every_build
class Administration(FleetCase):
    @pytest.mark.full
    def test_connection_closes_when_it_is_idle_and_opens_again(self):
        proxy = self.follower()
        for _ in range(2):
            self.wait_for_sessions(proxy, at_most=1)
            earlier = len(proxy.link.sessions_with("list_newest"))  # The route check at startup also lists records.
            self.assertEqual(proxy.admin_request("GET", "/v1/records").status, 200)
            self.assertEqual(len(proxy.link.sessions_with("list_newest")), earlier + 1)

    def test_reload_leaves_no_connection(self):
        proxy = self.follower()
        proxy.reload()
        self.wait_for_sessions(proxy, at_most=1)

    def test_error_names_the_cause_while_the_server_is_full(self):
        proxy = self.follower()
        with contextlib.ExitStack() as others:
            self.wait_for_sessions(self.leader, at_most=2)
            for session in exhaust_connections(self.postgres.port, self.owner, self.database):
                others.callback(session.close)
            response = proxy.admin_request("GET", "/v1/records")
            self.assertEqual(response.status, 503)
            self.assertRegex(response.body.decode(), "connection slots|too many clients")
            self.assertRegex(response.body.decode(), REMEDIES)
            self.assert_pays(proxy)
            self.assertEqual(proxy.admin("/readyz").status, 200)
        self.wait(lambda: proxy.admin_request("GET", "/v1/records").status == 200, "the search succeeds")


class OneSlotForTwoThreads(FleetCase):
    def start(self):
        """Starts an instance whose second thread, which connects for its first request, will be refused."""
        proxy = self.follower(threads=2, timeouts={"drain": "60s"})
        self.observer.execute(f"ALTER ROLE {proxy.name} CONNECTION LIMIT 1")
        return proxy

    def check_lost_connection(self, of_first_thread):
        proxy = self.follower(threads=2)
        self.assert_pays(proxy, 30)
        self.observer.execute(f"ALTER ROLE {proxy.name} CONNECTION LIMIT 1")
        self.wait_for_sessions(proxy, at_most=2)
        since = self.observer.execute("SELECT now()").fetchone()[0]
        self.wait_for_calls(proxy, "probe", 2)  # Only the first thread sends probes.
        (pid,) = self.sessions(proxy, f"state_change {'>' if of_first_thread else '<'} '{since}'")
        self.observer.execute("SELECT pg_terminate_backend(%s, 20000)", [pid])
        failures = [self.pay(proxy) for _ in range(40)].count(False)
        self.assertLessEqual(failures, 1, "only the request that finds the connection lost may fail")
        self.wait_for_calls(proxy, "probe", 2)
        self.assertEqual(proxy.admin("/readyz").status, 200)

    def test_all_payments_succeed_and_the_log_names_the_remedies(self):
        proxy = self.start()
        self.assert_pays(proxy, 40)
        self.wait(lambda: "the database refused a connection" in proxy.stderr_text(), "the warning")
        proxy.assert_log_matches(REMEDIES)
        self.assertEqual(proxy.admin("/readyz").status, 200)

    @pytest.mark.full
    def test_all_payments_succeed_after_a_refusal_by_supavisor(self):
        for message in SUPAVISOR_REFUSALS:
            with self.subTest(message):
                proxy = self.start()
                replace_refusals(proxy.link, message)
                self.assert_pays(proxy, 40)
                proxy.assert_log_matches(REMEDIES)
                self.assertEqual(proxy.admin("/readyz").status, 200)

    @pytest.mark.full
    def test_payments_continue_after_the_first_thread_loses_its_slot(self):
        self.check_lost_connection(of_first_thread=True)

    @pytest.mark.full
    def test_payments_continue_after_the_second_thread_loses_its_slot(self):
        self.check_lost_connection(of_first_thread=False)

    @pytest.mark.full
    def test_second_thread_connects_again_when_a_slot_is_free(self):
        proxy = self.start()
        self.assert_pays(proxy)
        self.observer.execute(f"ALTER ROLE {proxy.name} CONNECTION LIMIT -1")
        self.wait(lambda: self.pay(proxy) and len(self.sessions(proxy)) == 2, "each thread has a connection",
                  2 * DEFAULT_TIMEOUT)

    def test_running_payment_is_recorded_during_a_drain(self):
        """The payment runs on the second thread, so the first one has no request for which to wait."""
        proxy = self.start()

        def refusals():
            return self.postgres.log_text().count(f'too many connections for role "{proxy.name}"')

        def connection_to_second_thread():
            connection, before = self.enterContext(proxy.connect()), refusals()
            self.assertEqual(connection.request("POST", "/pay", keyed(f"k{self.app.hits()}"), BODY).status, 201)
            return connection if refusals() > before else connection.close()

        connection = self.wait(connection_to_second_thread, "a request causes a refused connection")
        gate, hits = Gate(), self.app.hits()
        self.app.respond_once(gate, response_bytes(201, b"paid"))
        running = self.background.submit(connection.request, "POST", "/pay", keyed("k"), BODY)
        self.app.wait_for(hits + 1)
        proxy.terminate()
        self.wait(lambda: "draining" in proxy.stderr_text(), "the proxy drains")
        let_time_pass(1, "the first thread finishes its drain")
        gate.set()
        self.assertEqual((running.result().status, running.result().get("Idempotency-Recorded")), (201, None))
        self.assertEqual(proxy.wait(), 0)
        self.assert_replay_of(running.result(), self.leader.post("k"))
