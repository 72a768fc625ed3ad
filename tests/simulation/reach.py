#!/usr/bin/env python3
"""Measures how much of the keyed path the default seeds of the simulation reach.

usage: reach.py coverage CLANG_BUILD        reports the line and branch coverage, and lists the uncovered branches
       reach.py mutations BUILD [SEED [N]]  negates or deletes N conditions, and reports which tests notice each

The build must be complete. Only the measured libraries are compiled again, into a temporary folder.
"""

import concurrent.futures
import json
import os
import pathlib
import random
import re
import shlex
import subprocess
import sys
import tempfile

SOURCE = pathlib.Path(__file__).resolve().parents[2] / "src"
LIBRARIES = ("idempotency", "core", "store")
MEASURED = {
    "idempotency": ["idempotency/*.cpp", "idempotency/retries/*.cpp", "idempotency/delivery/*.cpp"],
    "core/record": ["core/record/*.cpp", "core/key/content.cpp"],
    "core/credentials": ["core/credentials/*.cpp"],
    "store": ["store/batcher.cpp", "store/call_queue.cpp", "store/connection_pool.cpp", "store/transitions.cpp", "store/cache/*.cpp"],
}
UNIT_TESTS = {"idempotency": ["idempotency_tests"], "core": ["core_tests", "idempotency_tests"], "store": ["store_tests"]}
# The other tests of the store need PostgreSQL and take minutes.
FILTERS = {"store_tests": ["--filenames-as-tags", "[#batcher_test],[#transitions_test],[#cached_store_test],[#response_cache_test]"]}
# The environment selects one mutation, so that one build serves all of them.
SWITCH = """#include <cstdlib>
inline bool mutated(int number, bool negates, bool value) {
    static const int selected = std::getenv("MUTATION") ? std::atoi(std::getenv("MUTATION")) : -1;
    return number == selected ? negates && !value : value;
}
"""


def files(patterns):
    return sorted(path for pattern in patterns for path in SOURCE.glob(pattern))


def rebuild(build, work, programs, flags, replaced):
    """Links `programs` in `work`, with LIBRARIES compiled with `flags`. `replaced` maps source files to other text."""
    objects = []

    def compile_unit(entry):
        text = pathlib.Path(entry["file"]).read_text()
        for path, content in replaced.items():
            copy = work / "_".join(path.relative_to(SOURCE).parts)
            copy.write_text(content)
            text = text.replace(f'"{path}"', f'"{copy}"')
        unit = work / pathlib.Path(entry["file"]).name
        unit.write_text(SWITCH + text)
        command = shlex.split(entry["command"])
        objects.append(f"{unit}.o")
        subprocess.run([*command[:command.index("-o")], *flags, "-w", "-o", f"{unit}.o", "-c", unit], cwd=build, check=True)

    for entry in json.loads((build / "compile_commands.json").read_text()):
        if any(f"/oncegate_{name}.dir/Unity/" in entry["file"] for name in LIBRARIES):
            compile_unit(entry)
    # An archive links only the units that a program needs. It precedes the original libraries wherever they appear.
    subprocess.run(["ar", "rcs", work / "measured.a", *objects], check=True)
    for program in programs:
        link = subprocess.check_output(["ninja", "-t", "commands", "-s", f"tests/{program}"], cwd=build, text=True)
        link = re.search(r"\S*\+\+.*?(?= &&|$)", link)[0].replace(f"-o tests/{program}", f"-o {work / program}")
        link = re.sub(rf"src/liboncegate_({'|'.join(LIBRARIES)})\.a", rf"{work / 'measured.a'} \g<0>", link)
        subprocess.run([*shlex.split(link), *flags], cwd=build, check=True)


def coverage(build, work):
    # Each seed runs in a process that ends without exit handlers, so the counters must be mapped to the file.
    flags = ["-fprofile-instr-generate", "-fcoverage-mapping", "-mllvm", "-runtime-counter-relocation"]
    rebuild(build, work, ["simulation_tests"], flags, {})
    program, data = work / "simulation_tests", work / "merged"
    subprocess.run([program, "survey"], env={**os.environ, "LLVM_PROFILE_FILE": f"{work}/counters%c.profraw"}, check=True)
    subprocess.run(["llvm-profdata-19", "merge", "-o", data, *work.glob("*.profraw")], check=True)
    for name, patterns in MEASURED.items():
        report = json.loads(subprocess.check_output(["llvm-cov-19", "export", program, f"-instr-profile={data}", *files(patterns)]))["data"][0]
        print(f"{name}: {report['totals']['lines']['percent']:.1f}% of lines, {report['totals']['branches']['percent']:.1f}% of branches")
        for file in report["files"]:
            path = pathlib.Path(file["filename"])
            lines = path.read_text().splitlines()
            for number in sorted({branch[0] for branch in file["branches"] if branch[4] == 0}):
                print(f"  never true: {path.relative_to(SOURCE)}:{number}: {lines[number - 1].strip()}")


def conditions(path):
    """Yields the start and end of each `if` condition that declares nothing and does not suspend."""
    text = path.read_text()
    for match in re.finditer(r"^ *(?:\} else )?if \(", text, re.MULTILINE):
        end, depth = match.end(), 1
        while depth > 0:
            depth += {"(": 1, ")": -1}.get(text[end], 0)
            end += 1
        if not re.search(r";|\bauto\b|co_await", text[match.end():end]):
            yield match.end(), end - 1


def fails(program, number):
    try:
        result = subprocess.run([program, "--abort", *FILTERS.get(program.name, [])],
                                env={**os.environ, "MUTATION": str(number)}, capture_output=True, timeout=120, check=False)
    except subprocess.TimeoutExpired:
        return True
    return result.returncode != 0


def mutations(build, work, seed=1, count=100):
    choice = random.Random(seed)
    candidates = [(path, *span) for patterns in MEASURED.values() for path in files(patterns) for span in conditions(path)]
    replaced, chosen = {}, []
    for number, (path, start, end) in enumerate(sorted(choice.sample(candidates, count), reverse=True)):
        text, negates = replaced.get(path) or path.read_text(), choice.random() < 0.5
        replaced[path] = f"{text[:start]}mutated({number}, {str(negates).lower()}, bool({text[start:end]})){text[end:]}"
        place = f"{path.relative_to(SOURCE)}:{text.count(chr(10), 0, start) + 1}"
        chosen.append((number, place, f"{'negate' if negates else 'delete'} {' '.join(text[start:end].split())}"))
    programs = ["simulation_tests", *sorted({name for names in UNIT_TESTS.values() for name in names})]
    rebuild(build, work, programs, [], replaced)
    if any(fails(work / program, -1) for program in programs):
        sys.exit("the tests fail without a mutation")

    def try_mutation(mutation):
        number, place, change = mutation
        candidates = ["simulation_tests", *UNIT_TESTS[place.split("/")[0]]]
        found = next((program for program in candidates if fails(work / program, number)), "nothing")
        print(f"{found:18} {place}: {change}", flush=True)
        return found

    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        results = list(pool.map(try_mutation, chosen))
    simulated, survived = results.count("simulation_tests"), results.count("nothing")
    print(f"of {count} mutations, the simulation caught {simulated}, the unit tests {count - simulated - survived} more, and {survived} survived")


if __name__ == "__main__":
    if len(sys.argv) < 3 or sys.argv[1] not in ("coverage", "mutations"):
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as folder:
        run = coverage if sys.argv[1] == "coverage" else mutations
        run(pathlib.Path(sys.argv[2]).resolve(), pathlib.Path(folder), *map(int, sys.argv[3:]))
