#!/usr/bin/env bash
# Runs clang-tidy and cppcheck, and checks that each header is self-contained. Any finding is an error.
set -euo pipefail
CDPATH='' cd "$(dirname "$0")/.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: tests/analysis.sh [--all | --changed [COMMIT] | FILE...]

  --all                Check all files in src and tests.
  --changed [COMMIT]   Check the files that differ from COMMIT (default: HEAD).
  FILE                 Check the given files.

Without arguments, the script runs clang-tidy and cppcheck on src, and omits the slow step of compiling each header
individually. Both tools check the whole folder of each selected source file, and the headers that it includes.
TEXT
}

changed_since() { git diff --name-only --diff-filter=d "$1" && git ls-files --others --exclude-standard; }

selected=()
case ${1-} in
    -h | --help) usage; exit 0 ;;
    --all) mapfile -t selected < <(git ls-files --cached --others --exclude-standard src tests) ;;
    --changed) mapfile -t selected < <(changed_since "${2-HEAD}") ;;
    -*) usage >&2; exit 1 ;;
    "") mapfile -t selected < <(find src -name '*.cpp') ;;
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

install_build_packages catch2 python3 clang-tidy-22 libhttp-parser-dev

# The version is fixed because each one reports different findings, and that of Debian 12 cannot parse all of C++23.
cppcheck_version=2.20.1
export cppcheck_prefix=$PWD/build/tools/cppcheck-$cppcheck_version
if may_install && [ ! -e "$cppcheck_prefix/installed" ]; then
    command -v micromamba >/dev/null || fail "this script needs micromamba to download cppcheck from conda-forge."
    install_from_conda_forge "$cppcheck_prefix" "cppcheck=$cppcheck_version"
    touch "$cppcheck_prefix/installed"
fi

cmake --preset debug -B build/analysis -DCMAKE_UNITY_BUILD=ON -DCMAKE_DISABLE_PRECOMPILE_HEADERS=ON \
    -DONCEGATE_WERROR=OFF >/dev/null
failed=()

# Calls the function $1 for each non-empty line of standard input, in parallel.
for_each() {
    export -f "${1?}"
    xargs -P "$(build_jobs)" -I{} bash -c "$1 {}"
}

# In a normal build, earlier includes and the precompiled header can hide a missing include.
compile_header() {
    printf '#include "%s"\n#include "%s"\n' "${1#src/}" "${1#src/}" |
        g++ -std=c++23 -fsyntax-only -Wall -Wextra -Isrc "-I$(pkg-config --variable=includedir libpq)" \
            -DBOOST_ASIO_SEPARATE_COMPILATION -DBOOST_ASIO_NO_DEPRECATED -x c++ -
}
if [ ${#headers[@]} -gt 0 ]; then
    say "Compiling ${#headers[@]} headers individually"
    printf '%s\n' "${headers[@]}" | for_each compile_header || failed+=(headers)
fi

# Most of the time goes to headers, so each folder is checked as the one translation unit of a unity build.
translation_unit() { grep -rlF --include='unity_*.cxx' "\"$PWD/$1\"" build/analysis || echo "$1"; }
units=$(for source in "${sources[@]}"; do translation_unit "$source"; done | sort -u)

is_test() { [[ ${1#"$PWD"/} =~ ^(build/analysis/)?tests/ ]]; }
export -f is_test

run_cppcheck() {
    if is_test "$1"; then return 0; fi
    "$cppcheck_prefix/bin/cppcheck" --quiet --std=c++23 --language=c++ -I src -Dco_return=return \
        --enable=warning,style,performance,portability --relative-paths="$PWD" --inline-suppr \
        --suppressions-list=tests/suppressions/cppcheck.txt --error-exitcode=1 \
        --template='{file}:{line}: {message} [{id}]' "$1"
}

say "Running cppcheck"
for_each run_cppcheck <<<"$units" || failed+=(cppcheck)

tidy() {
    local options=("--extra-arg=--gcc-install-dir=$(dirname "$(g++ -print-libgcc-file-name)")")
    # A unity file is outside tests, so clang-tidy would not find the rules for tests by itself.
    if is_test "$1"; then options+=(--config-file=tests/.clang-tidy "--extra-arg-before=-I$PWD/tests"); fi
    # The "N warnings generated" line is removed because it counts suppressed warnings.
    clang-tidy-22 -p build/analysis --quiet "${options[@]}" "$1" 2> >(grep -v 'warnings\? generated' >&2)
}

say "Running clang-tidy"
for_each tidy <<<"$units" || failed+=(clang-tidy)

if [ ${#failed[@]} -gt 0 ]; then fail "these checks failed: ${failed[*]}"; fi
say "All checks passed"
