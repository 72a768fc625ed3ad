"""Runs a test script and reports the unittest cases that it skipped. Usage: report_skips.py SCRIPT [ARGUMENT...]

Each skipped case is printed as `SKIPPED: CASE: REASON`, which tests/run.sh collects. If the script skipped a case and
otherwise succeeded, the exit status is 77, which ctest reports as a skip. Otherwise it is that of the script.
"""

import os
import runpy
import sys
import unittest

skipped = []


class Result(unittest.TextTestResult):
    def addSkip(self, test, reason):
        super().addSkip(test, reason)
        # A separate ctest entry of `tests/run.sh --full` runs the cases that require --long.
        if "--long" not in reason:
            skipped.append(f"SKIPPED: {test.id().replace('__main__.', '')}: {reason}")


def main():
    del sys.argv[0]
    sys.path[0] = os.path.dirname(os.path.abspath(sys.argv[0]))
    unittest.TextTestRunner.resultclass = Result
    status = None
    try:
        runpy.run_path(sys.argv[0], run_name="__main__")
    except SystemExit as request:
        status = request.code
    for line in skipped:
        print(line)
    return status or (77 if skipped else 0)


if __name__ == "__main__":
    sys.exit(main())
