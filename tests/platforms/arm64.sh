#!/usr/bin/env bash
# Tests the arm64 build under emulation. See usage().
set -euo pipefail
CDPATH='' cd "$(dirname "$0")/../.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: tests/platforms/arm64.sh [STEP...]

Runs the given steps on x86-64 Debian, by default all of them:

  build     Install the dependencies, and cross-compile the program and the C++ tests.
  package   Write the archive and the Debian package to build/arm64/dist.
  replay    Check that the archive's program and the x86-64 program replay each other's records.
  unit      Run the C++ tests under qemu-user.

Environment:
  ONCEGATE_BIN   the x86-64 program (default: build one with the release preset)
TEXT
}

dist=$PWD/build/arm64/dist

step_build() {
    install_build_packages python3 openssl ca-certificates
    install_postgresql
    deploy/arm64/setup.sh
    cmake --preset arm64 -DBUILD_TESTING=ON
    cmake --build --preset arm64 -j "$(build_jobs)" </dev/null
    deploy/check-hardening.sh build/arm64/src/oncegate
}

step_package() {
    rm -rf "$dist"
    deploy/package/archive.sh build/arm64/src/oncegate "$dist"
    (cd build/arm64 && cpack -G DEB -B "$dist")
    # CPack silently omits a library whose package it cannot find.
    [[ $(dpkg-deb --field "$dist"/*_arm64.deb Depends) == *libc6*libpq5*libspdlog* ]] ||
        fail "the package does not depend on the program's libraries"
}

step_replay() {
    if [ -z "${ONCEGATE_BIN-}" ]; then
        cmake --preset release
        cmake --build --preset release --target oncegate -j "$(build_jobs)" </dev/null
        export ONCEGATE_BIN=$PWD/build/release/src/oncegate
    fi
    mkdir -p "$dist/unpacked"
    tar -xzf "$dist"/*.tar.gz --strip-components=1 -C "$dist/unpacked"
    # The emulator receives no sysroot, so the archive must contain every library.
    sed -i 's/^exec /exec qemu-aarch64 -cpu neoverse-n1 /' "$dist/unpacked/oncegate"
    ONCEGATE_OTHER_BIN=$dist/unpacked/oncegate /usr/bin/python3 -B -m tests.platforms.shared_records
}

step_unit() {
    export ONCEGATE_TEST_EMULATOR=$PWD/deploy/arm64/emulate.sh
    # qemu-user does not implement NETLINK_SOCK_DIAG. The first excluded test uses it directly. The others expect a
    # keyed request to use a pooled connection, which the proxy does not do without it.
    local excluded='a byte is not reported as read while the peer closes'
    excluded+='|an upstream that starts its response early still receives the complete body'
    excluded+='|an upstream connection is not reused close to its Keep-Alive timeout'
    ctest --test-dir build/arm64 --output-on-failure --no-tests=error -j "$(nproc)" -R '^[a-z]+_tests:' \
        -E "$excluded" </dev/null
}

if [ $# -eq 0 ]; then set -- build package replay unit; fi
for step in "$@"; do
    case $step in
        build | package | replay | unit) say "arm64: $step"; "step_$step" ;;
        -h | --help) usage; exit 0 ;;
        *) fail "unknown step $step; see tests/platforms/arm64.sh --help" ;;
    esac
done
