#!/usr/bin/env bash
# What can be found in the sources without running them: clang-tidy and cppcheck, both to be clean, and headers that compile alone.
# Slow on coroutine files, hence the choice of what a change touches.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: tests/analysis.sh [--changed [COMMIT]] [FILE...]

  --changed [COMMIT]   what differs from the commit, HEAD without one; of a header also the source beside it
  FILE                 these; without any choice everything, which takes an hour on two cores
TEXT
}

changed_since() { git diff --name-only --diff-filter=d "$1" && git ls-files --others --exclude-standard; }

chosen=()
case ${1-} in
    -h | --help) usage; exit 0 ;;
    --changed) mapfile -t chosen < <(changed_since "${2-HEAD}") ;;
    -*) usage >&2; exit 1 ;;
    "") mapfile -t chosen < <(git ls-files src tests && git ls-files --others --exclude-standard src tests) ;;
    *) chosen=("$@") ;;
esac

# Of all that was chosen the C++ sources, and the headers' own sources.
sources=() headers=()
for file in "${chosen[@]}"; do
    case $file in
        src/boost_impl.cpp | src/pch.cpp) ;;  # others' code, and nothing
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

# Headers that the sources beside them would include behind others, or behind the precompiled header, which hides what they lack.
say "${#headers[@]} headers alone"
for header in "${headers[@]}"; do
    printf '#include "%s"\n#include "%s"\n' "${header#src/}" "${header#src/}" |
        c++ -std=c++20 -fsyntax-only -Wall -Wextra -Isrc "-I$(pkg-config --variable=includedir libpq)" \
            -DBOOST_ASIO_SEPARATE_COMPILATION -DBOOST_ASIO_NO_DEPRECATED -x c++ - || failed+=("$header")
done

say "cppcheck"
cppcheck --quiet --std=c++20 --language=c++ --enable=warning,style,performance,portability --inline-suppr -I src -Dco_return=return \
    --suppressions-list=tests/suppressions/cppcheck.txt --error-exitcode=1 --template='{file}:{line}: {message} [{id}]' src ||
    failed+=(cppcheck)

say "clang-tidy on ${#sources[@]} files"
# Its closing line counts what the settings have left out.
tidy() { clang-tidy-19 -p build/analysis --quiet "$1" 2> >(grep -v 'warnings\? generated' >&2); }
export -f tidy
if [ ${#sources[@]} -gt 0 ]; then
    printf '%s\n' "${sources[@]}" | xargs -P "$(build_jobs)" -I{} bash -c 'tidy {}' || failed+=(clang-tidy)
fi

if [ ${#failed[@]} -gt 0 ]; then fail "findings: ${failed[*]}"; fi
say "Nothing found"
