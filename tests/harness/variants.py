"""Repeats a test with a larger workload in the full tier."""

import pytest


class with_long_variant:
    """Method decorator that adds the test NAME_long, which runs the same body with `self.is_long` set.

    The added test has the marker `full`, the given markers and those below this decorator."""

    def __init__(self, *markers):
        self._markers = (pytest.mark.full, *markers)

    def __call__(self, test):
        self._test = test
        return self

    def __set_name__(self, owner, name):
        def long_test(case):
            case.is_long = True
            self._test(case)

        long_test.pytestmark = list(getattr(self._test, "pytestmark", ()))
        for marker in self._markers:
            long_test = marker(long_test)
        setattr(owner, name, self._test)
        setattr(owner, f"{name}_long", long_test)
