#!/usr/bin/env bash
# Installs the test dependencies, builds Oncegate and runs the tests. See tests/README.md.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh
# shellcheck source=tests/deploy/tools.sh
source tests/deploy/tools.sh

usage() {
    cat <<'TEXT'
usage: tests/run.sh [--sanitize | --full] [-R REGEX] [-E REGEX] [-L LABEL]

Without options, the script tests every feature on the release build.

  --sanitize  Also run the C++ tests under ASan and UBSan. CI uses this option.
  --full      Also run the C++ and system tests under sanitizers, the system tests on the packaged program,
              the fuzzers, the tests of the Debian package, archive, container image, workflows, Kubernetes,
              Patroni and PostgreSQL 18, long chaos runs, and the comparison of instruction and system call counts.
  -R REGEX    Run only the tests whose names match.
  -E REGEX    Skip the tests whose names match.
  -L LABEL    Run only the tests with this label, such as core, store, net, proxy, system, deploy or tidy.
              With --full, the label fuzz is also available. The label postgres selects the tests that can
              use the external database in ONCEGATE_TEST_STORE_URL.
TEXT
}

# Many tests mostly wait, so several run per core. More than 16 jobs do not help, because the longest test dominates.
jobs=${CTEST_PARALLEL_LEVEL:-$(($(nproc) < 8 ? 2 * $(nproc) + 1 : 16))}
tier=default
selection=()
while [ $# -gt 0 ]; do
    case $1 in
        --sanitize | --full) tier=${1#--} ;;
        -R | -E | -L)
            [ $# -ge 2 ] || fail "$1 requires a value; see tests/run.sh --help"
            selection+=("$1" "$2")
            shift
            ;;
        -h | --help) usage; exit 0 ;;
        *) fail "unknown option $1; see tests/run.sh --help" ;;
    esac
    shift
done

apt_offers() { [ -n "$(apt-cache search --names-only "^$1\$")" ]; }

# Installs the npm packages of each test folder whose lock file has changed.
install_node_modules() {
    local lock folder locks=(tests/*/node/package-lock.json)
    if [ "$tier" = full ]; then
        locks+=(tests/{system/sdks,differential/packages,receipts/outbox}/package-lock.json)
        locks+=(deploy/examples/receipts/express/package-lock.json)
    fi
    for lock in "${locks[@]}"; do
        folder=$(dirname "$lock")
        if cmp -s "$folder/node_modules/.from-lock" "$lock"; then continue; fi
        say "Installing the npm packages of $folder"
        npm ci --prefix "$folder" --ignore-scripts --no-audit --no-fund </dev/null
        cp "$lock" "$folder/node_modules/.from-lock"
    done
}

install_dependencies() {
    if [ "$tier" = full ]; then
        install_deploy_tools
        install_postgresql_18
        install_missing systemd man-db adduser file valgrind strace
    fi
    install_build_packages catch2 curl ca-certificates openssl wrk nghttp2-client sqlite3 iproute2 procps shellcheck \
        python3 python3-grpcio python3-psycopg python3-yaml python3-h2 gunicorn python3-uvicorn python3-django \
        python3-flask python3-django-cors-headers
    if [ "$tier" != default ]; then install_missing clang-19 libclang-rt-19-dev; fi
    if [ "$tier" = full ]; then install_missing libhttp-parser-dev default-jdk-headless libjetty9-java; fi
    install_postgresql
    install_programs nginx:nginx-light pgbouncer:pgbouncer prometheus:prometheus node:nodejs npm:npm \
        haproxy:haproxy varnishd:varnish go:golang-go
    install_unstarted redis-server libnginx-mod-http-lua lua-nginx-redis  # for the benchmark's smoke run
    if [ "$tier" = full ]; then
        install_unstarted patroni python3-etcd caddy git apache2-bin litmus docker-registry skopeo
        install_missing python3-fastapi python3-psycopg2 python3-sqlalchemy python3-asyncpg
        install_unstarted mariadb-{server,client}-core nats-server golang-github-{lib-pq,mattn-go-sqlite3}-dev
    fi
    install_programs promtool:promtool  # a separate package since Debian 13
    # Ubuntu provides Chromium only as a snap.
    if apt_offers chromium; then install_programs chromium:chromium; else install_programs chromium:chromium-browser; fi
    # Other versions format differently, so the format test is skipped where version 14 is unavailable.
    if apt_offers clang-format-14; then install_missing clang-format-14; fi
    install_node_modules
}

# Builds the preset $1. The remaining arguments are the targets.
build() {
    local preset=$1
    shift
    say "Building $preset"
    cmake --preset "$preset" -DONCEGATE_TESTS=ON
    cmake --build "build/$preset" -j "$(build_jobs)" --target "$@" </dev/null
}

# Prints the directory for temporary files. The tests create hundreds of databases, which is much faster in memory.
# No test simulates a power failure, so none depends on a real disk. Some tests execute files from this directory.
scratch_root() {
    local free_mib
    free_mib=$(df -m --output=avail /dev/shm 2>/dev/null | tail -n 1) || free_mib=0
    if [ "$free_mib" -ge $((2048 + 400 * jobs)) ] && ! findmnt -O +noexec /dev/shm >/dev/null; then echo /dev/shm
    else echo /tmp
    fi
}

# Runs initdb once. Each test server starts from a copy of the result, which is several times faster.
create_template_cluster() {
    local initdb as_owner=()
    initdb=$(printf '%s\n' /usr/lib/postgresql/*/bin/initdb | sort -V | tail -n 1)
    export ONCEGATE_EMPTY_CLUSTER=$TMPDIR/template-cluster
    if [ "$(id -u)" = 0 ]; then as_owner=(setpriv --reuid=postgres --regid=postgres --clear-groups); fi
    env -C "$TMPDIR" "${as_owner[@]}" "$initdb" -D "$ONCEGATE_EMPTY_CLUSTER" -U postgres -A trust -E UTF8 --locale=C \
        --no-sync >/dev/null
}

# Prints the end of each failed test's output from the ctest log $1. The first copy is among thousands of other lines,
# and a CI service may keep only the end of the output.
repeat_failures() {
    awk '/^[0-9]+\/[0-9]+ Test: / { name = $0; count = 0 }
         /^Output:$/ { count = 0 }
         /^<end of output>$/ { end = count }
         { lines[++count] = $0 }
         /^Test (Failed|Fail Reason)/ { print name; for (i = end > 40 ? end - 39 : 3; i <= end; i++) print lines[i] }
        ' "$1"
}

# Prints the skipped cases and their reasons from the ctest log $1. ctest itself names only the tests that contain them.
list_skips() {
    awk '/^[0-9]+\/[0-9]+ Test: / { name = $0; sub(/^[^ ]+ Test: /, "", name) }
         sub(/^SKIPPED: /, "") { if (!count++) print "\nSkipped cases:"; print "  " name ": " $0 }
        ' "$1"
}

case $tier in
    default) presets=(release) ;;
    sanitize) presets=(release asan) ;;
    full) presets=(release asan tsan fuzz) ;;
esac
install_dependencies
for preset in "${presets[@]}"; do build "$preset" all; done
if [ "$tier" = full ]; then
    build debug all  # a unity build does not detect missing includes
    deploy/package/optimize.sh -DONCEGATE_TESTS=ON
    presets+=(optimized)
else
    selection+=(-LE full)
fi

TMPDIR=$(mktemp -d -p "${TMPDIR:-$(scratch_root)}")
export TMPDIR
trap 'rm -rf "$TMPDIR"' EXIT
chmod 1777 "$TMPDIR"  # when run as root, the servers run as other users
create_template_cluster

# A single ctest run covers all builds, so the output ends with one summary.
mkdir -p build/suite
printf 'subdirs(../%s)\n' "${presets[@]}" >build/suite/CTestTestfile.cmake
export UBSAN_OPTIONS=print_stacktrace=1
export TSAN_OPTIONS="suppressions='$PWD/tests/suppressions/threads.txt' halt_on_error=1 second_deadlock_stack=1"
say "Testing ${presets[*]}"
status=0
ctest --test-dir build/suite --output-on-failure --no-tests=error -j "$jobs" "${selection[@]}" </dev/null || status=$?
log=build/suite/Testing/Temporary/LastTest.log
list_skips "$log"
if [ "$status" != 0 ]; then repeat_failures "$log"; fi
exit "$status"
