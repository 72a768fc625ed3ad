# Package installation for the scripts in deploy and tests, and for the Dockerfile. Source this file; do not run it.
# Tested on Debian 12 and 13. Versioned package names are looked up, so other apt-based systems may also work.
# shellcheck shell=bash

say() { printf '\n\033[1m==> %s\033[0m\n' "$*"; }
fail() { printf '\nerror: %s\n' "$*" >&2; exit 1; }

# The functions in this file install nothing if ONCEGATE_NO_INSTALL is set, as it is by tests/run.sh --no-install.
may_install() { [ -z "${ONCEGATE_NO_INSTALL-}" ]; }

# Runs a command as root, with sudo if necessary.
as_root() {
    if [ "$(id -u)" = 0 ]; then "$@"
    elif command -v sudo >/dev/null; then sudo -- "$@"
    else fail "this command requires root or sudo: $*"
    fi
}

# Prints the named packages that are not installed, one per line.
missing_packages() {
    local package
    for package in "$@"; do
        dpkg-query -W -f='${db:Status-Status}\n' "$package" 2>/dev/null | grep -qx installed || printf '%s\n' "$package"
    done
}

# Downloads the package lists, at most once per script.
update_package_lists() {
    command -v apt-get >/dev/null ||
        fail "apt-get was not found. See \"Build without apt or root\" in deploy/docs/how-to/install.md."
    if [ -z "${package_lists_updated-}" ]; then as_root apt-get update -q </dev/null; fi
    package_lists_updated=yes
}

# Installs the named packages without prompting. Needs neither root nor the network if all of them are installed.
install_missing() {
    may_install || return 0
    local missing
    mapfile -t missing < <(missing_packages "$@")
    if [ ${#missing[@]} -eq 0 ]; then return 0; fi
    say "Installing ${#missing[@]} packages: ${missing[*]}"
    update_package_lists
    # sudo does not preserve the environment.
    as_root env DEBIAN_FRONTEND=noninteractive apt-get install -y -q --no-install-recommends "${missing[@]}" </dev/null
}

# Like install_missing, but does not start the packages' services. See invoke-rc.d(8).
install_unstarted() (
    may_install || return 0
    policy=/usr/sbin/policy-rc.d
    if [ -n "$(missing_packages "$@")" ] && [ ! -e "$policy" ]; then
        as_root sh -c "printf '#!/bin/sh\nexit 101\n' >$policy && chmod +x $policy"
        trap 'as_root rm -f "$policy"' EXIT
    fi
    install_missing "$@"
)

# The tests and the training run start their own servers, so Debian's default cluster is not created.
install_postgresql() {
    may_install || return 0
    if compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null; then return 0; fi
    if [ -n "$(missing_packages postgresql-common)" ]; then
        install_unstarted postgresql-common
        as_root sed -i -E 's/^#?create_main_cluster.*/create_main_cluster = false/' \
            /etc/postgresql-common/createcluster.conf
    fi
    install_unstarted postgresql
}

# Takes PROGRAM:PACKAGE pairs and installs the package of each missing program. A program that is already installed is
# skipped, because it may come from a third-party package that conflicts with the distribution's.
install_programs() {
    local packages=() pair
    for pair in "$@"; do
        PATH=$PATH:/usr/sbin command -v "${pair%:*}" >/dev/null || packages+=("${pair#*:}")
    done
    install_unstarted "${packages[@]}"
}

# Installs the programs that tests/bench/train.py runs.
install_training_packages() {
    install_missing python3 openssl wrk nghttp2-client
    install_programs nginx:nginx-light
    install_postgresql
}

# Reads lines that start with a package name and prints the oldest Boost version that is at least 1.81, if any.
oldest_supported_boost() {
    sed -nE 's/^libboost1\.([0-9]+)-dev.*/\1/p' | sort -n | awk '$1 >= 81 && !found++ { print "1." $1 }'
}

# The libraries that the build needs, except Boost, whose package names contain a version.
library_packages=(libssl-dev libpq-dev libsqlite3-dev libre2-dev libjemalloc-dev libyaml-cpp-dev libspdlog-dev
    libfmt-dev libcli11-dev prometheus-cpp-dev libcivetweb-dev libcurl4-openssl-dev zlib1g-dev libnghttp2-dev
    libjs-chart.js)

# Installs the compiler, the libraries that the build needs, and any packages given as arguments.
install_build_packages() {
    may_install || return 0
    local boost
    # The development packages of different Boost versions conflict, so a suitable installed version is kept.
    boost=$(dpkg-query --search /usr/include/boost/version.hpp 2>/dev/null | oldest_supported_boost) || true
    if [ -z "$boost" ]; then
        update_package_lists
        boost=$(apt-cache search --names-only '^libboost1' | oldest_supported_boost)
    fi
    [ -n "$boost" ] || fail "apt does not offer Boost 1.81 or later. Use Debian 12 or later, or build the Dockerfile."
    install_missing build-essential cmake ninja-build pkgconf libboost{,-url,-json}"$boost"-dev \
        "${library_packages[@]}" "$@"
}

# Prints the packages that contain the shared libraries of the program $1, one per line, such as libpq5:amd64.
runtime_packages() {
    local libraries
    mapfile -t libraries < <(ldd "$1" | awk '$2 == "=>" { print $3 }' | sed 's|^/usr||')
    # A package lists its library under either /lib or /usr/lib, so one of the two searches fails.
    { dpkg-query --search "${libraries[@]}" "${libraries[@]/#//usr}" 2>/dev/null || true; } |
        sed -n 's/^\([^ ]*\): .*/\1/p' | LC_ALL=C sort -u
}

# Prints the packages of the shared, header-only and embedded libraries of the program $1, one per line.
included_packages() {
    runtime_packages "$1"
    dpkg-query --search /usr/include/boost/version.hpp /usr/include/CLI/CLI.hpp \
        /usr/share/javascript/chart.js/chart.min.js | sed 's/: .*//'
}

# Prints the number of parallel compiler jobs: one per core, limited to one per 2 GB of available memory.
build_jobs() {
    local cores available_kb by_memory
    cores=$(nproc)
    available_kb=$(awk '/^MemAvailable:/ { print $2 }' /proc/meminfo)
    by_memory=$((available_kb / 2000000))
    if [ "$by_memory" -lt 1 ]; then by_memory=1; fi
    if [ "$by_memory" -lt "$cores" ]; then echo "$by_memory"; else echo "$cores"; fi
}
