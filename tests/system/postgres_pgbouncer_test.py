"""PgBouncer in transaction mode between the program and PostgreSQL, with fewer server sessions than the program has connections."""

import time
import unittest

from harness.cases import SystemCase
from harness.client import Connection, keyed
from harness.http import request_bytes
from harness.load import BODY, Load, report, unique_answer
from harness.pgbouncer import PGBOUNCER, PgBouncer
from harness.postgres import UNSYNCED, Postgres

POOL = 2
SAME_KEY_CLIENTS = 30


@unittest.skipUnless(PGBOUNCER, "needs the program pgbouncer (package pgbouncer)")
class Pooled(SystemCase):
    @classmethod
    def setUpClass(cls):
        cls.postgres = Postgres(UNSYNCED).start()
        cls.addClassCleanup(cls.postgres.remove)

    def setUp(self):
        super().setUp()
        self.postgres.ensure_running()
        self._direct = self.postgres.new_database()
        self.pooler = self.new_pooler(POOL)

    def new_pooler(self, pool):
        pooler = PgBouncer(self.postgres, pool).start()
        self.addCleanup(pooler.remove)
        return pooler

    def store_url(self):
        return self.pooler.url(self._direct)

    def instances(self, count, **store):
        upstream = self.upstream(unique_answer())
        config = self.config(upstream, store=store)
        return upstream, [self.proxy(config, f"proxy{number}") for number in range(count)]

    def server_sessions(self):
        return len(self.postgres.sessions(self._direct.rpartition("/")[2]))

    def test_three_instances_share_two_sessions(self):
        """[R56][R70] Other sessions than those that statements were prepared in: no error reaches a client."""
        upstream, proxies = self.instances(3)
        with Load(upstream, proxies, workers=9) as load:
            load.wait_for(400)
            self.assertLessEqual(self.server_sessions(), POOL)
        self.assertEqual({ask.summary for ask in load.every()} - {(201, None), (409, "in-flight")}, set())
        self.assertEqual(load.settle(self), [])
        faults = {kind: sum(proxy.metric("oncegate_store_errors_total", kind=kind) for proxy in proxies)
                  for kind in ("unreachable", "timeout", "refused", "overloaded")}
        self.assertEqual(faults, dict.fromkeys(faults, 0))

    def test_one_key_at_once_through_three_instances(self):
        """[R56] Each of 20 keys is sent by 30 clients at the same time."""
        upstream, proxies = self.instances(3)
        connections = [Connection(proxies[number % 3].port) for number in range(SAME_KEY_CLIENTS)]
        self.addCleanup(lambda: [connection.close() for connection in connections])
        for number in range(20):
            key = f'"same-{number}"'
            for connection in connections:
                connection.send(request_bytes("POST", "/pay", keyed(key), BODY))
            answers = [connection.receive() for connection in connections]
            self.assertEqual(upstream.hits(key), 1, key)
            self.assertEqual({answer.summary() for answer in answers} - {(201, None), (409, "in-flight")}, set())
            self.assertEqual(len({answer.body for answer in answers if answer.status == 201}), 1)

    def test_prepared_statements_do_not_pile_up(self):
        """Sessions of a pooler outlive the program's connections: what is prepared in them is bounded, whatever comes and goes."""
        upstream, proxies = self.instances(2)
        with Load(upstream, proxies) as load:
            for _ in range(5):
                load.wait_for(60)
        load.settle(self)
        statements = [int(self.through_pooler("SELECT count(*) FROM pg_prepared_statements")) for _ in range(10)]
        self.assertLess(max(statements), 200)
        report(self, prepared_in_a_session=max(statements), requests=len(load.every()))

    def through_pooler(self, text):
        return self.postgres.sql(self._direct.rpartition("/")[2], text, port=self.pooler.port)

    def test_pooler_stopped_and_killed(self):
        """[R57][R70] The pooler ends, in good order or not, under load: 503 meanwhile, back without a restart."""
        upstream, proxies = self.instances(2, timeout="1s")
        with Load(upstream, proxies) as load:
            for end in (self.pooler.stop, self.pooler.kill):
                load.wait_for(40)
                end()
                load.wait_for(20, (503, "store-unavailable"))
                self.pooler.start()
                seconds = load.first_after(time.monotonic())
                self.assertLess(seconds, 5)
                report(self, seconds_to_first_success=round(seconds, 3))
            load.wait_for(40)
        load.settle(self)

    def test_server_restarted_behind_the_pooler(self):
        """[R57][R70] The pooler stays and says in its own words that the server is away."""
        upstream, proxies = self.instances(2, timeout="1s")
        with Load(upstream, proxies) as load:
            load.wait_for(40)
            self.postgres.crash()
            load.wait_for(20, (503, "store-unavailable"))
            self.postgres.start()
            # The pooler itself waits before it tries the server again (server_login_retry, 15 s; set to 1 s here).
            seconds = load.first_after(time.monotonic())
            load.wait_for(40)
        load.settle(self)
        report(self, seconds_to_first_success=round(seconds, 3))


if __name__ == "__main__":
    unittest.main(verbosity=2)
