"""Prints the line coverage of each file in a folder. Usage: coverage.py BUILD FOLDER MIN_PERCENT

A line is covered if any program executed it. The script calls gcov directly, because gcovr 5.2 cannot parse some of
GCC's output.
"""

import collections
import json
import os
import subprocess
import sys


def gcov_reports(build):
    """Yields the gcov JSON report for each object file that has coverage data."""
    for folder, _, names in os.walk(build):
        for name in names:
            if name.endswith(".gcda"):
                output = subprocess.run(["gcov", "--stdout", "--json-format", os.path.join(folder, name)], cwd=build, capture_output=True, check=False).stdout
                yield from (json.loads(line) for line in output.decode(errors="replace").splitlines() if line.startswith("{"))


def line_counts(build, folder):
    """Returns the execution counts for the files in `folder` as {path: {line: count}}."""
    counts = collections.defaultdict(collections.Counter)
    for report in gcov_reports(build):
        for file in report["files"]:
            path = os.path.realpath(os.path.join(report["current_working_directory"], file["file"]))
            if path.startswith(folder + os.sep):
                for line in file["lines"]:
                    counts[path][line["line_number"]] += line["count"]
    return counts


def main():
    build, folder, min_percent = os.path.realpath(sys.argv[1]), os.path.realpath(sys.argv[2]), float(sys.argv[3])
    total = covered = 0
    for path, lines in sorted(line_counts(build, folder).items(), key=lambda item: -sum(not count for count in item[1].values())):
        file_covered = sum(count > 0 for count in lines.values())
        total, covered = total + len(lines), covered + file_covered
        print(f"{file_covered:6} of {len(lines):5}  {os.path.relpath(path, folder)}")
    percent = 100 * covered / max(total, 1)
    print(f"{covered} of {total} lines covered ({percent:.1f}%); the minimum is {min_percent:g}%")
    return percent < min_percent


if __name__ == "__main__":
    sys.exit(main())
