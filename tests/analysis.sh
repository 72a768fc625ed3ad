#!/usr/bin/env bash
# Runs clang-tidy and cppcheck, and checks that each header is self-contained. Any finding is an error.
# Coroutines are slow to analyse, so use --changed during development.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: tests/analysis.sh [--changed [COMMIT]] [FILE...]

  --changed [COMMIT]   Check the files that differ from COMMIT (default: HEAD).
  FILE                 Check the given files.

Selecting a header also selects its source file. Without arguments, the script checks all files, which takes an hour
on two cores.
TEXT
}

changed_since() { git diff --name-only --diff-filter=d "$1" && git ls-files --others --exclude-standard; }

selected=()
case ${1-} in
    -h | --help) usage; exit 0 ;;
    --changed) mapfile -t selected < <(changed_since "${2-HEAD}") ;;
    -*) usage >&2; exit 1 ;;
    "") mapfile -t selected < <(git ls-files src tests && git ls-files --others --exclude-standard src tests) ;;
    *) selected=("$@") ;;
esac

# Collect the selected C++ files, and add the source file of each header.
sources=() headers=()
for file in "${selected[@]}"; do
    case $file in
        src/boost_impl.cpp | src/pch.cpp) ;;  # these contain no project code
        *.cpp) sources+=("$file") ;;
        src/*.hpp)
            headers+=("$file")
            if [ -f "${file%.hpp}.cpp" ]; then sources+=("${file%.hpp}.cpp"); fi
            ;;
    esac
done
mapfile -t sources < <(printf '%s\n' "${sources[@]}" | sort -u | sed '/^$/d')

install_build_packages catch2 python3 clang-tidy-19 cppcheck
cmake --preset debug -B build/analysis -DCMAKE_DISABLE_PRECOMPILE_HEADERS=ON >/dev/null
failed=()

# In a normal build, earlier includes and the precompiled header can hide a missing include.
say "Compiling ${#headers[@]} headers individually"
for header in "${headers[@]}"; do
    printf '#include "%s"\n#include "%s"\n' "${header#src/}" "${header#src/}" |
        c++ -std=c++20 -fsyntax-only -Wall -Wextra -Isrc "-I$(pkg-config --variable=includedir libpq)" \
            -DBOOST_ASIO_SEPARATE_COMPILATION -DBOOST_ASIO_NO_DEPRECATED -x c++ - || failed+=("$header")
done

say "Running cppcheck"
cppcheck --quiet --std=c++20 --language=c++ --enable=warning,style,performance,portability --inline-suppr -I src -Dco_return=return \
    --suppressions-list=tests/suppressions/cppcheck.txt --error-exitcode=1 --template='{file}:{line}: {message} [{id}]' src ||
    failed+=(cppcheck)

say "Running clang-tidy on ${#sources[@]} files"
# The "N warnings generated" line is removed because it counts suppressed warnings.
tidy() { clang-tidy-19 -p build/analysis --quiet "$1" 2> >(grep -v 'warnings\? generated' >&2); }
export -f tidy
if [ ${#sources[@]} -gt 0 ]; then
    printf '%s\n' "${sources[@]}" | xargs -P "$(build_jobs)" -I{} bash -c 'tidy {}' || failed+=(clang-tidy)
fi

if [ ${#failed[@]} -gt 0 ]; then fail "these checks failed: ${failed[*]}"; fi
say "All checks passed"
