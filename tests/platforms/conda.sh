#!/usr/bin/env bash
# Runs the manual's commands for the conda-forge build, and tests the program. Needs micromamba and Python, but not root.
set -euo pipefail
CDPATH='' cd "$(dirname "$0")/../.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

commands=$(sed -n '/^## Build without apt or root$/,/^```$/p' deploy/docs/how-to/install.md | sed '1,/^```sh$/d; $d')
[ -n "$commands" ] || fail "the commands were not found in deploy/docs/how-to/install.md"
env -u CMAKE_PREFIX_PATH bash -euxc "$commands"  # debian.sh has added the system's libraries to that variable.

export ONCEGATE_BIN=$PWD/build/conda/src/oncegate
ONCEGATE_OTHER_BIN=${ONCEGATE_OTHER_BIN:-$ONCEGATE_BIN} python3 -B -m tests.platforms.shared_records -k OnSqlite

# conda-forge's CLI11 has a newer help format than Debian's.
page=$(deploy/package/manual.sh "$ONCEGATE_BIN")
for line in '.SS "keys resolve"' '.B ID' '.B \-c,\-\-config FILE' '.B \-\-json' '\&oncegate health'; do
    grep -qxF "$line" <<<"$page" || fail "the man page lacks the line $line"
done
if deploy/package/manual.sh true >/dev/null 2>&1; then fail "manual.sh accepts a help text without commands"; fi
say "Done: the conda-forge build passed all checks."
