"""Limits on elapsed time, for tests in which time is the behavior, such as a failover."""

import os

marker_is_missing = False  # conftest.py sets this before each test.


def assert_time_limit(seconds, limit, description):
    """Raises AssertionError if `seconds` is not below `limit` and ONCEGATE_TEST_TIME_LIMITS is 1.

    A busy machine can exceed any limit, so only the step `serial` sets that variable. The calling test must have the
    marker `timed`, because that step would otherwise not run it."""
    assert not marker_is_missing, "a test with a time limit needs the marker `timed`"
    if os.environ.get("ONCEGATE_TEST_TIME_LIMITS") == "1":
        print(f"{description} took {seconds:.2f} s of {limit} s")
        assert seconds < limit, f"{description} took {seconds:.2f} s, but the limit is {limit} s"
