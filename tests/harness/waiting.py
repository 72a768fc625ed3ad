"""Polling with a deadline, which tests use instead of fixed sleeps."""

import os
import time

# Seconds to wait for any single event. The value is generous because only a failing test should reach it.
DEFAULT_TIMEOUT = 20.0 * float(os.environ.get("ONCEGATE_TEST_TIMEOUT_SCALE", "1"))


def wait_until(condition, description, seconds=DEFAULT_TIMEOUT, pause_seconds=0.01):
    """Polls `condition()` and returns its first true value. Raises AssertionError after `seconds`."""
    deadline = time.monotonic() + seconds
    while True:
        started = time.monotonic()
        value = condition()
        if value:
            return value
        if time.monotonic() > deadline:
            raise AssertionError(f"timed out after {seconds:.0f} s waiting for: {description}")
        # A condition that starts a program such as psql would otherwise occupy a whole core.
        time.sleep(max(pause_seconds, min(2 * (time.monotonic() - started), 0.2)))


def let_time_pass(seconds, reason):
    """Sleeps for at least `seconds`. Use it only if the passage of time is the event, as when a key expires, and a
    longer sleep is also correct. `reason` tells the reader what happens in that time."""
    assert reason
    time.sleep(seconds)
