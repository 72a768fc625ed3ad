"""Base class for tests in which an asynchronous standby replaces the primary behind the same address."""

import re

from .cases import SystemCase
from .postgres import NO_FSYNC, Postgres
from .relay import Relay
from .waiting import wait_until


class AsynchronousFailoverCase(SystemCase):
    """`address` is the relay through which the instances reach the current primary."""

    def setUp(self):
        super().setUp()
        self.primary = Postgres(NO_FSYNC).start()
        self.addCleanup(self.primary.remove)
        self._replication, self.address = Relay(self.primary.port), Relay(self.primary.port)
        self.addCleanup(self._replication.stop)
        self.addCleanup(self.address.stop)
        # The relay is too slow for the base backup, so only the replication uses it.
        source = f"primary_conninfo=host=127.0.0.1 port={self._replication.port} user=postgres"
        self.standby = Postgres([*NO_FSYNC, source], standby_of=self.primary).start()
        self.addCleanup(self.standby.remove)

    def store_url(self):
        return f"postgresql://postgres@127.0.0.1:{self.address.port}/postgres"

    def stop_replication(self):
        """Waits until the standby has all commits so far, and keeps it from receiving later ones."""
        position = self.primary.sql("postgres", "SELECT pg_current_wal_lsn()")
        wait_until(lambda: self.standby.sql("postgres", f"SELECT pg_last_wal_replay_lsn() >= '{position}'") == "t",
                   "the standby has caught up")
        self._replication.cut()

    def fail_over(self):
        self.primary.crash()
        self.standby.promote()
        self.address.forward_to(self.standby.port)

    def loss_reports(self, proxy):
        """Returns (number, time) for each report in the proxy's log, with "at least" and "or earlier" if present."""
        return re.findall(r'"level":"error","message":"the store has lost (.+?) records? .*?the earliest at (.+?);',
                          proxy.stderr_text())

    def wait_for_report(self, proxy):
        report, = wait_until(lambda: self.loss_reports(proxy), f"{proxy.name} reports the loss", pause_seconds=0.05)
        return report
