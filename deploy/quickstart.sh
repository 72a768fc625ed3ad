#!/usr/bin/env bash
# Builds Oncegate and runs a demo on Debian 12 or 13. The script installs missing packages, starts the demo upstream and
# the proxy, sends the same payment twice and prints both responses. The servers then run until you press Ctrl-C.
set -euo pipefail
cd "$(dirname "$0")/.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: deploy/quickstart.sh [--once] [--no-install]

  --once        Exit after the demo instead of running until Ctrl-C.
                The script fails unless the payment was executed exactly once.
  --no-install  Do not install packages. The script fails if one is missing.
TEXT
}

once=no
for argument in "$@"; do
    case $argument in
        --once) once=yes ;;
        --no-install) export ONCEGATE_NO_INSTALL=1 ;;
        -h | --help) usage; exit 0 ;;
        *) usage >&2; exit 1 ;;
    esac
done

work=$(mktemp -d "${TMPDIR:-/tmp}/oncegate-quickstart.XXXXXX")
pids=()

# Stops the processes that this script started. A process that is still running 10 seconds after SIGTERM is killed.
clean_up() {
    local pid tries
    for pid in "${pids[@]}"; do kill -TERM "$pid" 2>/dev/null || true; done
    for pid in "${pids[@]}"; do
        for ((tries = 0; tries < 100; tries++)); do kill -0 "$pid" 2>/dev/null || break; sleep 0.1; done
        kill -KILL "$pid" 2>/dev/null || true
        wait "$pid" 2>/dev/null || true
    done
    rm -rf "$work"
}
trap clean_up EXIT
trap 'exit 130' INT
trap 'exit 143' TERM

# Fails if a dependency is missing. Without dpkg, only the programs are checked, and CMake reports missing libraries.
check_dependencies() {
    local missing=() boost program
    if command -v dpkg-query >/dev/null; then
        boost=$(installed_boost)
        mapfile -t missing < <(missing_packages "${build_tool_packages[@]}" "${library_packages[@]}" curl \
            ${boost:+"libboost-url$boost-dev" "libboost-json$boost-dev"})
        [ -n "$boost" ] || missing+=("Boost (1.81 or later, with URL and JSON)")
    else
        for program in cmake ninja curl; do type -P "$program" >/dev/null || missing+=("$program"); done
    fi
    [ ${#missing[@]} -eq 0 ] || fail "missing dependencies: ${missing[*]}. Install them, or omit --no-install."
}

build() {
    # Reuse an existing build directory, because reconfiguring it could invalidate the build of tests/run.sh.
    if [ ! -f build/release/build.ninja ]; then
        say "Configuring the release build"
        cmake --preset release
    fi
    say "Building Oncegate (the first build can take more than ten minutes)"
    cmake --build build/release --target oncegate -j "$(build_jobs)"
}

# The servers are local, so the user's proxy and ~/.curlrc must not apply.
curl() { command curl --disable --noproxy '*' "$@"; }

port_in_use() { (exec 3<>"/dev/tcp/127.0.0.1/$1") 2>/dev/null; }

# Prints the first unused port, starting at $1.
free_port() {
    local port
    for ((port = $1; port < $1 + 100; port++)); do
        if ! port_in_use "$port"; then echo "$port"; return; fi
    done
    fail "no free port from $1 to $port"
}

# Runs oncegate in the background. $1 is the base name of its output files; the other arguments are passed to it.
start() {
    local name=$1
    shift
    build/release/src/oncegate "$@" >"$work/$name.out" 2>"$work/$name.log" </dev/null &
    pids+=("$!")
}

wait_until_ready() {
    local name=$1 url=$2 pid=${pids[-1]} deadline=$((SECONDS + 30))
    until curl -fsS -o /dev/null --max-time 2 "$url" 2>/dev/null; do
        if ! kill -0 "$pid" 2>/dev/null || [ $SECONDS -ge $deadline ]; then
            cat "$work/$name.log" >&2
            fail "$name did not become ready at $url"
        fi
        sleep 0.1
    done
}

pay() {
    curl -sS -i --max-time 30 -X POST "http://$listener/v1/payments" \
        -H "Idempotency-Key: $key" -H 'Content-Type: application/json' -d '{"amount": 1200, "currency": "eur"}' |
        tr -d '\r'
}

show() { sed -e 's/^/    /' -e 's/^\( *idempotent-replayed:.*\)$/\1     <-- replayed response/I' "$1"; echo; }

if may_install; then install_build_packages curl; else check_dependencies; fi
build

upstream=127.0.0.1:$(free_port 9000)
listener=127.0.0.1:$(free_port 8080)
admin=127.0.0.1:$(free_port 9901)
shown_curl=curl  # The commands that the script prints must also work in the user's shell.
if [ -n "${http_proxy-}${all_proxy-}${ALL_PROXY-}" ]; then shown_curl="curl --noproxy '*'"; fi
# config/quickstart.yaml reads these variables.
export ONCEGATE_LISTEN=$listener ONCEGATE_ADMIN=$admin ONCEGATE_DEMO=$upstream ONCEGATE_DB=$work/oncegate.db

say "Starting the demo payments API on $upstream"
start demo-upstream demo-upstream --bind "$upstream"
wait_until_ready demo-upstream "http://$upstream/healthz"

say "Starting Oncegate on $listener (admin on $admin) with config/quickstart.yaml"
start oncegate serve -c config/quickstart.yaml
wait_until_ready oncegate "http://$admin/readyz"

# The IETF draft defines the key as a Structured Field String, which requires double quotes.
key="\"quickstart-$(date +%s)-$$\""
say "Sending a payment through Oncegate"
cat <<TEXT
    $shown_curl -i -X POST http://$listener/v1/payments -H 'Idempotency-Key: $key' \\
         -H 'Content-Type: application/json' -d '{"amount": 1200, "currency": "eur"}'

TEXT
pay >"$work/first"
show "$work/first"
say "Retrying the same request, as a client would after a timeout"
pay >"$work/second"
show "$work/second"
executions=$(curl -sS --max-time 10 "http://$upstream/count")
say "Checking how many payments the upstream executed (GET http://$upstream/count)"
printf '    %s\n' "$executions"

grep -qi '^idempotent-replayed: true$' "$work/second" || fail "the second response is not a replay"
grep -qE '"executions": ?1[,}]' <<<"$executions" || fail "the payment was not executed exactly once"

if [ $once = yes ]; then
    say "Done: two requests, one payment."
    exit 0
fi

trap 'exit 0' INT TERM
say "Oncegate is running. Press Ctrl-C to stop it, or try these commands in another terminal:"
cat <<TEXT
    $shown_curl -i -X POST http://$listener/v1/payments -H 'Idempotency-Key: "my-first-key"' -d 'amount=500&currency=eur'
    $shown_curl -s http://$upstream/count
    $shown_curl -s http://$admin/v1/policies
    $shown_curl -s http://$admin/metrics

    The access log follows.
TEXT
tail -n +1 -f --pid="${pids[-1]}" "$work/oncegate.out" &
pids+=("$!")
wait "${pids[1]}" || fail "oncegate exited unexpectedly: $(tail -n 5 "$work/oncegate.log")"
