#!/usr/bin/env bash
# How many lines the tests reach, in a build of its own without optimisation: of the decisions (core) by their unit tests alone, or of
# everything by everything.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: tests/coverage.sh core | all

  core   src/base, src/http and src/core by their unit tests; fails if one is below 95 % of its lines
  all    src by every test; fails below 85 %. Compiles everything anew: an hour on two cores
TEXT
}

case ${1-} in
    core) targets=(base_tests http_tests core_tests) tests=(-R '^(base|http|core)_tests:') parts=(src/base src/http src/core) least=95 ;;
    all) targets=(all) tests=(-E '^(bench|tidy): ' -LE full) parts=(src) least=85 ;;
    -h | --help) usage; exit 0 ;;
    *) usage >&2; exit 1 ;;
esac

install_build_packages catch2 python3
cmake --preset coverage >/dev/null
cmake --build build/coverage -j "$(build_jobs)" --target "${targets[@]}" </dev/null
find build/coverage -name '*.gcda' -delete
ctest --test-dir build/coverage --output-on-failure --no-tests=error -j "$(nproc)" "${tests[@]}" </dev/null | tail -n 20
for part in "${parts[@]}"; do
    say "Lines of $part that were reached"
    python3 -B tests/coverage.py build/coverage "$part" "$least"
done
