#!/usr/bin/env bash
# Measures line coverage in a separate, unoptimized build.
set -euo pipefail
CDPATH='' cd "$(dirname "$0")/.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: tests/coverage.sh core | default | all

  core     Measure src/base, src/http and src/core with their unit tests. Fails if any folder is below 95%.
  default  Measure src with the default tier. Fails below 85%.
  all      Measure src with the tests of CI's tier. Fails below 85%. This takes half an hour on two cores.

The tests need the packages that tests/run.sh installs for their tier.
TEXT
}

case ${1-} in
    core) targets=(base_tests http_tests core_tests) tests=(-R '^(base|http|core)_tests:') folders=(src/base src/http src/core) min=95 ;;
    default) targets=(all) tests=(-LE python) folders=(src) min=85 markers=default ;;
    all) targets=(all) tests=(-LE python) folders=(src) min=85 markers='not full' ;;
    -h | --help) usage; exit 0 ;;
    *) usage >&2; exit 1 ;;
esac

install_build_packages catch2 python3
cmake --preset coverage >/dev/null
cmake --build build/coverage -j "$(build_jobs)" --target "${targets[@]}" </dev/null
find build/coverage -name '*.gcda' -delete
status=0
ctest --test-dir build/coverage --output-on-failure --no-tests=error -j "$(nproc)" "${tests[@]}" </dev/null |
    tail -n 20 || status=1
if [ "$1" != core ]; then
    ONCEGATE_BIN=$PWD/build/coverage/src/oncegate "${ONCEGATE_TEST_PYTHON:-/usr/bin/python3}" -B -m pytest tests -q \
        -n "$(nproc)" --max-worker-restart=0 -m "$markers and not tidy" \
        --ignore tests/deploy/hardening_test.py </dev/null || status=1
fi
for folder in "${folders[@]}"; do
    say "Line coverage of $folder"
    python3 -B -m tests.coverage build/coverage "$folder" "$min" || status=1
done
exit "$status"
