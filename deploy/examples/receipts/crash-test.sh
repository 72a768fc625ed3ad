#!/usr/bin/env bash
# Kills the Django example and the proxy under load, and prints the results with and without receipts.
# The script installs missing packages on Debian. It builds Oncegate unless ONCEGATE_BIN names the program.
set -euo pipefail
if [ -n "${ONCEGATE_BIN-}" ]; then ONCEGATE_BIN=$(realpath "$ONCEGATE_BIN"); fi
CDPATH='' cd "$(dirname "$0")/../../.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

[ $# -eq 0 ] || fail "usage: [ONCEGATE_BIN=PROGRAM] $0"
packages=(python3 python3-django gunicorn)
if [ -n "${ONCEGATE_BIN-}" ]; then
    install_missing "${packages[@]}"
else
    install_build_packages "${packages[@]}"
    say "Building Oncegate (the first build can take more than ten minutes)"
    if [ ! -f build/release/build.ninja ]; then cmake --preset release; fi
    cmake --build build/release --target oncegate -j "$(build_jobs)"
    export ONCEGATE_BIN=$PWD/build/release/src/oncegate
fi
exec /usr/bin/python3 -B -m tests.receipts.compare
