"""Measures how much of the keyed path the default seeds of the simulation reach.

usage: reach.py coverage CLANG_BUILD        reports the line and branch coverage, and lists the uncovered branches
       reach.py branches BUILD              counts how often each condition is true, and lists the rarest first
       reach.py mutations BUILD [DRAW [N]]  negates or deletes 100 conditions, and runs at most N seeds for each

The build must be complete. Only the measured libraries are compiled again, into a temporary folder.
"""

import array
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
    "idempotency": ["idempotency/**/*.cpp"],
    "core/record": ["core/record/*.cpp"],
    "core/credentials": ["core/credentials/*.cpp"],
    "store": ["store/batcher.cpp", "store/call_queue.cpp", "store/connection_pool.cpp", "store/transitions.cpp",
              "store/cache/*.cpp"],
}
DEFAULT_SEEDS = range(1, 501)  # As in simulation.cmake.
# Every condition calls this function, so one build serves all mutations. MUTATION is twice the number of a condition
# to make it false, and one more to negate it. The file COUNTS has two counters for each condition: false and true.
SWITCH = """#ifndef REACH_SWITCH
#define REACH_SWITCH
#include <fcntl.h>
#include <sys/mman.h>
#include <cstdlib>
[[gnu::noinline]] inline bool mutated(int number, bool value) {
    static const int selected = std::getenv("MUTATION") ? std::atoi(std::getenv("MUTATION")) : -2;
    static void* const counts = std::getenv("COUNTS") == nullptr ? nullptr :
        mmap(nullptr, 1 << 16, PROT_READ | PROT_WRITE, MAP_SHARED, open(std::getenv("COUNTS"), O_RDWR), 0);
    if (counts != nullptr) ++static_cast<unsigned*>(counts)[2 * number + value];
    return number == selected / 2 ? selected % 2 == 1 && !value : value;
}
#endif
"""


def files(patterns):
    return sorted(path for pattern in patterns for path in SOURCE.glob(pattern))


def rebuild(build, work, programs, flags, replaced):
    """Links `programs` in `work`, with LIBRARIES compiled with `flags`. `replaced` maps source files to other text."""
    objects = []

    def compile_unit(entry):
        source = pathlib.Path(entry["file"])
        text = replaced.get(source) or source.read_text()
        for path, content in replaced.items():
            copy = work / "_".join(path.relative_to(SOURCE).parts)
            copy.write_text(content)
            text = text.replace(f'"{path}"', f'"{copy}"')
        unit = work / source.name
        unit.write_text(text)
        command = shlex.split(entry["command"])
        objects.append(f"{unit}.o")
        subprocess.run([*command[:command.index("-o")], *flags, "-w", "-o", f"{unit}.o", "-c", unit], cwd=build, check=True)

    for entry in json.loads((build / "compile_commands.json").read_text()):
        if any(f"/oncegate_{name}.dir/" in entry["command"] for name in LIBRARIES):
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


def instrument():
    """Returns the text of each measured file with SWITCH in its conditions, and a description of each condition."""
    replaced, places = {}, []
    for path in files(pattern for patterns in MEASURED.values() for pattern in patterns):
        text = path.read_text()
        for start, end in reversed(list(conditions(path))):
            condition = text[start:end]
            text = f"{text[:start]}mutated({len(places)}, bool({condition})){text[end:]}"
            places.append(f"{path.relative_to(SOURCE)}:{text.count(chr(10), 0, start) + 1}: {' '.join(condition.split())}")
        replaced[path] = SWITCH + text
    return replaced, places


def violation(program, seed, **settings):
    """Runs one seed with `settings` in its environment. Returns its violation, or None."""
    environment = {**os.environ, "ONCEGATE_SEED": str(seed), "ONCEGATE_SEEDS": "1", **settings}
    output = subprocess.run([program, "survey"], env=environment, capture_output=True, text=True, errors="replace", check=True).stdout
    return next((line for line in output.splitlines() if line.startswith("seed ")), None)


def count_conditions(program, places, seeds=DEFAULT_SEEDS):
    """Returns a map from each seed to its counters, which SWITCH describes. Exits if a seed fails."""
    def count(seed):
        with tempfile.NamedTemporaryFile() as file:
            file.truncate(8 * len(places))
            if found := violation(program, seed, COUNTS=file.name):
                sys.exit(f"the simulation fails without a mutation: {found}")
            return seed, array.array("I", file.read())

    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        return dict(pool.map(count, seeds))


def print_branches(places, counts):
    taken = [[counters[2 * number + 1] for counters in counts.values()] for number in range(len(places))]
    print("seeds    times  condition")
    for seeds, times, place in sorted((sum(map(bool, each)), sum(each), place) for each, place in zip(taken, places)):
        print(f"{seeds:5} {times:8}  {place}")


def try_mutations(program, places, counts, draw=1, max_seeds=None):
    choice = random.Random(draw)
    chosen = [(number, choice.random() < 0.5) for number in choice.sample(range(len(places)), 100)]

    def is_caught(mutation):
        number, negates = mutation
        # A seed in which the mutation changes no value has the same trace as before.
        seeds = [seed for seed, counters in counts.items() if counters[2 * number + 1] or (negates and counters[2 * number])]
        results = (violation(program, seed, MUTATION=str(2 * number + negates)) for seed in seeds[:max_seeds])
        found = next(filter(None, results), None)
        result = found or f"survived {len(seeds[:max_seeds])} of the {len(seeds)} seeds that it affects"
        print(f"{'negate' if negates else 'delete'} {places[number]}\n    {result}", flush=True)
        return found is not None

    with concurrent.futures.ThreadPoolExecutor(os.cpu_count()) as pool:
        print(f"the default seeds caught {sum(pool.map(is_caught, chosen))} of {len(chosen)} mutations")


def main(work, command, build, *numbers):
    build = pathlib.Path(build).resolve()
    if command == "coverage":
        return coverage(build, work)
    replaced, places = instrument()
    rebuild(build, work, ["simulation_tests"], [], replaced)
    counts = count_conditions(work / "simulation_tests", places)
    if command == "branches":
        return print_branches(places, counts)
    return try_mutations(work / "simulation_tests", places, counts, *map(int, numbers))


if __name__ == "__main__":
    if len(sys.argv) < 3 or sys.argv[1] not in ("coverage", "branches", "mutations"):
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as folder:
        main(pathlib.Path(folder), *sys.argv[1:])
