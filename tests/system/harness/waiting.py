"""Polling with a deadline, which tests use instead of fixed sleeps."""

import os
import threading

# Seconds to wait for any single event. The value is generous because only a failing test should reach it.
DEFAULT_TIMEOUT = 20.0 * float(os.environ.get("ONCEGATE_TEST_TIMEOUT_SCALE", "1"))


def wait_until(condition, description, seconds=DEFAULT_TIMEOUT, pause_seconds=0.01):
    """Polls `condition()` and returns its first true value. Raises AssertionError after `seconds`."""
    from time import monotonic

    deadline = monotonic() + seconds
    pause = threading.Event()
    while True:
        value = condition()
        if value:
            return value
        if monotonic() > deadline:
            raise AssertionError(f"timed out after {seconds:.0f} s waiting for: {description}")
        pause.wait(pause_seconds)
