#!/usr/bin/env bash
# Builds Oncegate and runs a demo on Debian 12 or 13. The script installs missing packages, starts the demo upstream and
# the proxy, and shows a payment, its replay and the errors 400, 409 and 422. The servers then run until you press Ctrl-C.
set -euo pipefail
CDPATH='' cd "$(dirname "$0")/.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: deploy/quickstart.sh [--once] [--no-install]

  --once        Exit after the demo instead of running until Ctrl-C.
  --no-install  Do not install packages. The script fails if one is missing.

The script also fails if a status or the number of executed payments is wrong.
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
as_user=()

# Stops the processes that this script started. A process that is still running 10 seconds after SIGTERM is killed.
clean_up() {
    local pid tries
    for pid in "${pids[@]}"; do { kill -TERM "$pid" && kill -CONT "$pid"; } 2>/dev/null || true; done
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
        for program in ninja curl; do type -P "$program" >/dev/null || missing+=("$program"); done
    fi
    [ ${#missing[@]} -eq 0 ] || fail "missing dependencies: ${missing[*]}. Install them, or omit --no-install."
    install_toolchain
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

# Under sudo, makes the servers run as the user who called it, because the console refuses another user's browser.
leave_sudo() {
    if [ "$EUID" != 0 ] || [ "${SUDO_UID:-0}" = 0 ]; then return; fi
    local command=(setpriv --reuid="$SUDO_UID" --regid="${SUDO_GID:-$SUDO_UID}" --clear-groups)
    chown "$SUDO_UID" "$work"
    # That user may lack access to the files, for example after `sudo -i`.
    if "${command[@]}" test -w "$work" -a -x build/release/src/oncegate -a -r config/quickstart.yaml; then
        as_user=("${command[@]}")
    else
        chown 0 "$work"
    fi
}

# Runs oncegate in the background. $1 is the base name of its output files; the other arguments are passed to it.
start() {
    local name=$1
    shift
    "${as_user[@]}" build/release/src/oncegate "$@" >"$work/$name.out" 2>"$work/$name.log" </dev/null &
    pids+=("$!")
}

# Waits until the command after $1 and $2 succeeds. $1 names the server to watch, and $2 describes the event.
wait_until() {
    local name=$1 event=$2 pid=${pids[-1]} deadline=$((SECONDS + 30))
    until "${@:3}" >/dev/null 2>&1; do
        if ! kill -0 "$pid" 2>/dev/null || [ $SECONDS -ge $deadline ]; then
            cat "$work/$name.log" >&2
            fail "$name did not $event"
        fi
        sleep 0.1
    done
}

wait_until_ready() { wait_until "$1" "become ready at $2" curl -fsS --max-time 2 "$2"; }

# Sends a payment of the amount $3 with the key $2, which may be empty, and saves the response under the name $1.
pay() {
    curl -sS -i --max-time 90 "http://$listener/v1/payments" ${2:+-H "Idempotency-Key: $2"} \
        -H 'Content-Type: application/json' -d "{\"amount\":$3,\"currency\":\"EUR\"}" | tr -d '\r' >"$work/$1"
}

# Fails unless the response $1 has the status $2.
expect() {
    grep -q "^HTTP/1.1 $2 " "$work/$1" || fail "expected the status $2, but received:"$'\n'"$(cat "$work/$1")"
}

# Like expect, but also prints the status with the explanation $3.
report() { expect "$1" "$2" && printf '%s  %s\n' "$2" "$3"; }

show() { printf '\n%s\n\n' "$(sed 's/^./     &/' "$work/$1")"; }

has_running_request() { curl -fsS --max-time 10 "http://$admin/v1/records?state=in_flight" | grep -F '"id"'; }

# The IETF draft defines the key as a Structured Field String, which requires double quotes.
new_key() { printf '"%s"' "$(cat /proc/sys/kernel/random/uuid)"; }

if may_install; then install_build_packages curl; else check_dependencies; fi
build
leave_sudo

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

say "Sending POST /v1/payments through Oncegate"
key=$(new_key)
pay first "$key" 100
report first 201 "A payment with a new key. The service executes it."
show first

pay retry "$key" 100
report retry 201 "The same request again. Oncegate replays the recorded response."
show retry
[ "$(diff "$work/first" "$work/retry" | grep '^[<>]')" = '> Idempotent-Replayed: true' ] ||
    fail "the second response is not a replay of the first"

pay keyless '' 100
report keyless 400 "A payment without a key. This route requires one."

# The service is paused, so the second payment is still running when its retry arrives, however slow the machine is.
second_key=$(new_key)
kill -STOP "${pids[0]}"
pay running "$second_key" 250 &
running=$!
wait_until oncegate "receive the second payment" has_running_request
pay concurrent "$second_key" 250
kill -CONT "${pids[0]}"
report concurrent 409 "A retry while a second payment is still running. Retry later."
wait "$running"
expect running 201

pay changed "$key" 999
report changed 422 "The first key with another amount. Each operation needs its own key."

executions=$(curl -sS --max-time 10 "http://$upstream/count")
grep -qE '"executions": ?2[,}]' <<<"$executions" || fail "expected two executions, but the service reports $executions"
say "Done: six requests, two payments, each executed once."

if [ $once = no ]; then
    cat <<TEXT

Oncegate runs until you press Ctrl-C. In another terminal, send this payment twice, and count the executions:

    $shown_curl -i http://$listener/v1/payments -H 'Idempotency-Key: $(new_key)' -d 'amount=500&currency=EUR'
    $shown_curl http://$upstream/count

The console at http://$admin/console shows the requests and their records.
TEXT
fi
cat <<TEXT

To protect your own service, $([ $once = yes ] || echo "stop this demo and ")run this command with the service's address:

    build/release/src/oncegate proxy --to http://127.0.0.1:3000

TEXT
if [ $once = yes ]; then exit 0; fi

trap 'exit 0' INT TERM
tail -n 0 -f --pid="${pids[1]}" "$work/oncegate.out" &  # Shows the access log of the user's requests.
pids+=("$!")
wait "${pids[1]}" || fail "oncegate exited unexpectedly: $(tail -n 5 "$work/oncegate.log")"
