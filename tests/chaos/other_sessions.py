"""Other users of the database, which lock records and hold snapshots.

They run beside the fault schedule, because a fault can block their statements."""

import threading

from tests.harness.open_transaction import old_snapshot, open_transaction

# Locks the records with a running or recent attempt, and some of those that expire. Returns their summaries.
LOCK_RECORDS = """
SELECT concat('summaries ', string_agg(encode(summary, 'hex'), ' '))
FROM (SELECT summary FROM oncegate.records
      WHERE oncegate.is_open(state) AND lease_until_ms > oncegate.now_ms() - 2000
         OR route LIKE 'expiring%' AND random() < 0.2
      FOR UPDATE SKIP LOCKED) AS locked"""
SUMMARY_MEMBERS = 5  # The labels follow these values; see src/core/record/summary.cpp.


def tenant_and_key(summary):
    values = bytes.fromhex(summary).decode().split("\0")[SUMMARY_MEMBERS:]
    labels = dict(zip(values[::2], values[1::2]))
    return labels["tenant"], labels["key"]


class OtherSessions:
    """Runs the planned transactions, if there are any, during a `with` block."""

    def __init__(self, plan, history, cluster):
        self._plan, self._history = plan, history
        self._stopping = threading.Event()
        sessions = [("lock", lambda: open_transaction(cluster.database_url(), LOCK_RECORDS),
                     lambda row: {"keys": [tenant_and_key(summary) for summary in row.split()[1:]]}),
                    ("snapshot", lambda: old_snapshot(cluster.database_url()), lambda row: {})]
        self._threads = [threading.Thread(target=self._repeat, args=session, daemon=True)
                         for session in sessions if plan.has_other_sessions()]

    def __enter__(self):
        for thread in self._threads:
            thread.start()

    def _repeat(self, event, begin, describe):
        """Holds the transactions that `begin` opens. `describe` converts the result of one to members of `event`."""
        for pause_seconds, seconds in self._plan.transactions(event):
            if self._stopping.wait(pause_seconds):
                return
            start = self._history.now()
            with begin() as row:
                if row is None:  # The database is down.
                    continue
                self._stopping.wait(seconds)
            self._history.record(event, **{"from": start}, to=self._history.now(), **describe(row))

    def __exit__(self, error_type, *_):
        self._stopping.set()
        for thread in () if error_type else self._threads:  # After an error, the database may remain paused.
            thread.join()
