#!/usr/bin/env bash
# Builds and tests the optimized image without a container engine, using buildah and a base image from debootstrap.
# The test starts the image with hardened settings and checks that a retry is replayed. It compiles the program
# twice, so it is slow.
set -euo pipefail
CDPATH='' cd "$(dirname "$0")/.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

size_limit_mib=80
export BUILDAH_ISOLATION=chroot
image=oncegate:check
base=localhost/oncegate-base:trixie
micromamba=localhost/oncegate-micromamba

usage() {
    cat <<'TEXT'
usage: deploy/check-image.sh

Environment:
  ONCEGATE_CCACHE   compiler cache directory (default: the host's ccache directory, if ccache is installed)
TEXT
}

# Creates a local substitute for debian:trixie-slim, unless an earlier run already created it.
make_base() {
    if buildah inspect --type image "$base" >/dev/null 2>&1; then return 0; fi
    say "Creating a Debian 13 base image"
    local root container
    root=$(mktemp -d)
    debootstrap --variant=minbase trixie "$root" >/dev/null
    # A network that inspects TLS needs the host's additional CAs for the download from conda-forge.
    cp -R --parents /usr/local/share/ca-certificates "$root"
    container=$(buildah from scratch)
    buildah add -q "$container" "$root" / >/dev/null
    buildah commit -q "$container" "$base" >/dev/null
    buildah rm "$container" >/dev/null
    rm -rf "$root"
}

# Creates a local substitute for the image of micromamba, from the program on PATH.
make_micromamba() {
    local program container
    program=$(command -v micromamba) || fail "this script needs micromamba on PATH"
    container=$(buildah from scratch)
    buildah add -q "$container" "$(realpath "$program")" /usr/bin/micromamba >/dev/null
    buildah commit -q --rm "$container" "$micromamba" >/dev/null
}

build() {
    say "Building the image"
    local cache=${ONCEGATE_CCACHE:-$(ccache --get-config cache_dir 2>/dev/null || true)} mounts=()
    if [ -n "$cache" ]; then mkdir -p "$cache" && mounts=(--volume "$cache:/ccache"); fi
    # The OCI image format does not support HEALTHCHECK.
    buildah build --pull-never --layers --format docker "${mounts[@]}" --build-arg BASE="$base" \
        --build-arg MICROMAMBA="$micromamba" --build-arg OPTIMIZE=yes -t "$image" .
}

# Prints the size of a root file system in MiB. Excludes apt data and logs, which the official base image omits.
size_mib() { du -sxm --exclude="$1"/var/{cache,log,lib/apt} "$1" | cut -f1; }

check_size() {
    local root=$1 container base_mib added_mib
    container=$(buildah from --pull-never "$base")
    base_mib=$(size_mib "$(buildah mount "$container")")
    buildah rm "$container" >/dev/null
    added_mib=$(($(size_mib "$root") - base_mib))
    echo "The image adds $added_mib MiB to the base image"
    [ "$added_mib" -le "$size_limit_mib" ] || fail "the image adds $added_mib MiB; the limit is $size_limit_mib MiB"
}

setting() { buildah inspect --type image --format "{{$1}}" "$image"; }

check_settings() {
    [ "$(setting .Docker.Config.User)" = 10001:10001 ] || fail "the image user is not 10001:10001"
    [[ $(setting .Docker.Config.Healthcheck.Test) == *"oncegate health"* ]] || fail "the image has no health check"
    [ "$(setting .Docker.Config.Cmd)" = "[proxy]" ] || fail "the default command is not proxy"
    [[ $(setting .Docker.Config.Labels) == *org.opencontainers.image.version* ]] || fail "the version label is missing"
}

wait_for() {
    local description=$1 tries
    shift
    for ((tries = 0; tries < 300; tries++)); do
        if "$@" >/dev/null 2>&1; then return 0; fi
        sleep 0.1
    done
    fail "timed out after 30 seconds waiting until $description"
}

pay() {
    curl --disable --noproxy '*' -sS -i --max-time 30 http://127.0.0.1:8080/v1/payments -H 'Idempotency-Key: "image"' -H 'Content-Type: application/json' \
        -d '{"amount": 1200, "currency": "eur"}' | tr -d '\r'
}

# Tests the image mounted at $1, without a configuration file. The other arguments are the image's environment
# variables. Runs in new namespaces, so mounts, ports and processes are released on exit.
smoke_test() {
    local root=$1 first second proxy
    shift
    # Emulates docker run --read-only --cap-drop=ALL --security-opt=no-new-privileges.
    local run=(setpriv --no-new-privs chroot --userspec=10001:10001 --groups= "$root"
        env -i --chdir=/var/lib/oncegate PATH=/usr/local/bin:/usr/bin:/bin "$@" ONCEGATE_TO=http://127.0.0.1:9000)
    ip link set lo up
    mount --bind "$root" "$root"
    mount --rbind /dev "$root/dev"
    mount -t proc proc "$root/proc"
    mount -t tmpfs -o mode=0700,uid=10001,gid=10001 tmpfs "$root/var/lib/oncegate"
    mount -o remount,bind,ro "$root"

    "${run[@]}" oncegate demo-upstream --bind 127.0.0.1:9000 &
    "${run[@]}" oncegate proxy >"$root/var/lib/oncegate/access.log" &
    proxy=$!
    wait_for "the proxy is healthy" "${run[@]}" oncegate health
    "${run[@]}" oncegate health --live
    first=$(pay)
    second=$(pay)
    printf '%s\n\n%s\n' "$first" "$second"
    grep -qi '^idempotent-replayed: true$' <<<"$second" || fail "the second response is not a replay"
    [ "$(tail -n 1 <<<"$first")" = "$(tail -n 1 <<<"$second")" ] || fail "the two response bodies differ"
    grep -qE '"executions": ?1[,}]' < <(curl --disable --noproxy '*' -sS http://127.0.0.1:9000/count) || fail "the payment was not executed exactly once"
    grep -q completed < <("${run[@]}" oncegate keys list) || fail "oncegate keys does not list the record"
    [ -f "$root/var/lib/oncegate/oncegate.db" ] || fail "the store is not in the volume"
    if touch "$root/written" 2>/dev/null; then fail "the root file system is not read-only"; fi
    kill -TERM "$proxy"
    wait "$proxy" || fail "the proxy exited with an error"
}

if [ "${1:-}" = --inside ]; then
    smoke_test "${@:2}"
    exit
fi
if [ $# -gt 0 ]; then usage; [ "$1" = --help ] || [ "$1" = -h ]; exit; fi
[ "$(id -u)" = 0 ] || fail "run this script as root; it creates images and mounts file systems"

install_missing binutils buildah ca-certificates crun debootstrap curl iproute2 util-linux
make_base
make_micromamba
build
container=$(buildah from --pull-never "$image")
trap 'buildah rm "$container" >/dev/null' EXIT
root=$(buildah mount "$container")
check_settings
check_size "$root"
deploy/check-hardening.sh "$root/usr/local/bin/oncegate"
say "Starting the image as an unprivileged user with a read-only root file system"
read -ra variables <<<"$(setting .Docker.Config.Env | tr -d '[]')"
unshare --mount --net --pid --fork --kill-child --mount-proc "$0" --inside "$root" "${variables[@]}"
say "Done: the image passed all checks."
