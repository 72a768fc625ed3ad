#!/usr/bin/env bash
# Builds the program for the Debian package and the container image. See usage().
set -euo pipefail
CDPATH='' cd "$(dirname "$0")/../.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: deploy/package/optimize.sh [-DNAME=VALUE...]

Builds build/optimized/src/oncegate with GCC's profile-guided and link-time optimization. The script installs missing
packages, builds an instrumented program, runs tests/bench/train.py on it, and compiles the program again with the
profile. The options are passed to CMake. The result is not reproducible, because the profile depends on timing.
TEXT
}

for option in "$@"; do
    case $option in
        -D*) ;;
        -h | --help) usage; exit 0 ;;
        *) fail "unknown option $option; see deploy/package/optimize.sh --help" ;;
    esac
done

# Builds the program for the phase $1. Both phases use one directory, because GCC keeps each profile beside its object.
build() {
    cmake --preset optimized -DONCEGATE_PGO="$1" "${@:2}"
    cmake --build build/optimized --target oncegate -j "$(build_jobs)" </dev/null
}

install_build_packages file  # CPack needs file(1) to find the shared library dependencies.
install_training_packages

say "Building the instrumented program"
build generate "$@"
say "Training"
find build/optimized -name '*.gcda' -delete
/usr/bin/python3 -B -m tests.bench.train build/optimized/src/oncegate
[ -n "$(find build/optimized -name '*.gcda' -print -quit)" ] || fail "the training run wrote no profile"
say "Building the optimized program"
build use "$@"
