"""Summarizes a run of tests/run.sh, and exits with status 1 if the run failed."""

import argparse
import collections
import pathlib
import re
import sys
from xml.etree import ElementTree


def read_cases(path):
    """Yields (name, outcome, text) for each case in a JUnit report of pytest or ctest. `text` is the reason for a skip
    or the output of a failure."""
    for case in ElementTree.parse(path).iter("testcase"):
        name = ".".join(dict.fromkeys((case.get("classname", ""), case.get("name", ""))))
        output = case.findtext("system-out", "")
        if errors := case.findall("failure") + case.findall("error"):
            yield name, "failed", errors[0].text or output
        elif (skipped := case.find("skipped")) is not None:
            reason = re.search(r"SKIPPED: (.*)", output)  # See support/skip.hpp.
            yield name, "skipped", reason[1] if reason else skipped.get("message")
        else:
            yield name, "passed", ""


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("reports", type=pathlib.Path, nargs="+", help="folders with JUnit reports and failed steps")
    parser.add_argument("--require-tests", action="store_true", help="fail if the reports contain no test")
    options = parser.parse_args()
    cases = [(f"{path.stem}: {name}", outcome, text) for folder in options.reports
             for path in sorted(folder.glob("*.xml")) for name, outcome, text in read_cases(path)]
    failures = {name: text for name, outcome, text in cases if outcome == "failed"}
    problems = [f"step {line}" for folder in options.reports for path in folder.glob("failed")
                for line in path.read_text().splitlines()]
    if options.require_tests and not cases:
        problems.append("no test of this tier matches the selection")

    # A CI service may keep only the end of the output.
    for name, text in list(failures.items())[:5]:
        print(f"--- {name}", *(line[:300] for line in text.splitlines()[-20:]), "", sep="\n")
    for reason, count in collections.Counter(text for _, outcome, text in cases if outcome == "skipped").most_common():
        print(f"Skipped {count}: {reason}")
    for name in (*failures, *problems):
        print(f"Failed: {name}")
    counts = collections.Counter(outcome for _, outcome, _ in cases)
    has_failed = bool(failures or problems)
    print(f"{'FAILED' if has_failed else 'PASSED'}: {counts['passed']} tests passed, {len(failures)} failed, "
          f"{counts['skipped']} skipped")
    return int(has_failed)


if __name__ == "__main__":
    sys.exit(main())
