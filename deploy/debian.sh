# Package installation for the scripts in deploy and tests, and for the Dockerfile. Source this file; do not run it.
# Tested on Debian 12 and 13. Versioned package names are looked up, so other apt-based systems may also work.
# shellcheck shell=bash

say() { printf '\n\033[1m==> %s\033[0m\n' "$*"; }
fail() { printf '\nerror: %s\n' "$*" >&2; exit 1; }

# CMake also searches the parent of each `bin` folder in PATH, and would otherwise prefer the libraries of a conda
# environment, which the system's compiler cannot link. The user's own prefixes still come first.
export CMAKE_PREFIX_PATH=${CMAKE_PREFIX_PATH:+$CMAKE_PREFIX_PATH:}/usr
# CMake searches that path for the compiler too, and would prefer the system's to a newer one on PATH.
export CXX=${CXX:-g++}

# install_current puts the programs here that the system has only in an older version.
toolchain=$(realpath -m "$(dirname "${BASH_SOURCE[0]}")/../build/toolchain")
PATH=$toolchain/bin:$PATH

# The functions in this file install nothing if ONCEGATE_NO_INSTALL is set, as it is by the option --no-install.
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
        fail "apt-get was not found. On macOS or Windows, use the Docker command in README.md." \
            "On Linux, see \"Build without apt or root\" in deploy/docs/how-to/install.md."
    if [ -n "${package_lists_updated-}" ]; then return 0; fi
    say "Updating apt's package lists, which requires root"
    as_root apt-get update -q </dev/null
    package_lists_updated=yes
}

# Prints the links that enable systemd units, SysV services, and the modules and sites of web servers.
service_links() {
    find /etc/systemd/{system,user} /etc/rc[2-5S].d/S* /etc/{nginx,apache2}/*-enabled -type l ! -lname /dev/null \
        2>/dev/null || true
}

# Disables everything that is not listed in the file $1, which holds earlier output of service_links.
disable_new_services() {
    local link
    service_links | grep -vxFf "$1" | while read -r link; do
        echo "Disabling $link"
        case $link in
            /etc/rc?.d/S*) mv "$link" "${link/.d\/S/.d/K}" ;;  # Without a K link, an upgrade could enable it again.
            *) rm "$link" ;;
        esac
    done
}

# The part of install_missing that runs as root. It runs in one shell, so the cleanup needs no second sudo password.
run_apt_install() {
    local program install=(apt-get install -y -q --no-install-recommends --no-remove "$@")
    "${install[@]}" --download-only && scratch=$(mktemp -d) && service_links >"$scratch/links" || return
    trap 'trap "" HUP INT TERM PIPE; disable_new_services "$scratch/links"; rm -r "$scratch"' EXIT
    trap 'exit 130' HUP INT TERM
    # Package scripts find these programs on PATH. Overriding them there affects only this run of apt, whereas
    # policy-rc.d and createcluster.conf apply to the whole host and would have to be restored.
    for program in invoke-rc.d deb-systemd-invoke pg_createcluster; do
        ln -s /bin/true "$scratch/$program" || return
    done
    # setsid lets dpkg finish after Ctrl-C. Otherwise, the user's next apt command would finish and start the services.
    DEBIAN_FRONTEND=noninteractive NEEDRESTART_SUSPEND=1 setsid --wait "${install[@]}" -qq \
        -o DPkg::Path="$scratch:/usr/sbin:/usr/bin:/sbin:/bin"
}

# Succeeds if the host already has a service of the package $1, which may be left from a removed version.
has_service() {
    if [ "$1" = postgresql ]; then return 1; fi  # Its service does nothing without a cluster.
    dpkg-query --listfiles "$1" 2>/dev/null | grep -E '^/etc/init\.d/.|/systemd/system/[^/]+\.service$' >/dev/null ||
        compgen -G "/etc/systemd/system/*.wants/$1.service" >/dev/null
}

# Installs the named packages without prompting, and leaves their services stopped and disabled. Exits before installing
# anything if apt would remove a package or replace an existing service. Needs neither root nor the network if all of
# the packages are installed.
install_missing() {
    may_install || return 0
    local missing plan removed upgraded dependencies package
    mapfile -t missing < <(missing_packages "$@")
    if [ ${#missing[@]} -eq 0 ]; then return 0; fi
    say "These packages are missing: ${missing[*]}"
    update_package_lists
    plan=$(apt-get install --simulate --no-install-recommends "${missing[@]}") ||
        fail "apt cannot install the packages:"$'\n'"$plan"

    # The plan has the lines "Remv NAME [OLD]" (or "Purg"), "Inst NAME [OLD] (NEW)" and "Inst NAME (NEW)".
    removed=$(awk '/^(Remv|Purg) / { printf " %s", $2 }' <<<"$plan")
    [ -z "$removed" ] || fail "the installation would remove:$removed." \
        "To accept that, run this command and try again:"$'\n'"    sudo apt-get remove$removed"
    while read -r package; do
        ! has_service "$package" || fail "the installation would change the existing service of $package." \
            "To accept that, run this command and try again:"$'\n'"    sudo apt-get install $package"
    done < <(awk '/^Inst / { print $2 }' <<<"$plan")
    upgraded=$(awk '/^Inst [^ ]+ \[/ { printf " %s", $2 }' <<<"$plan")
    dependencies=$(awk '/^Inst [^ ]+ \(/ { print $2 }' <<<"$plan" |
        grep -cvxFf <(printf '%s\n' "${missing[@]%:*}")) || true

    say "Installing ${missing[*]} (dependencies: $dependencies)${upgraded:+ and upgrading$upgraded}"
    as_root bash -c "$(declare -f service_links disable_new_services run_apt_install)"'; run_apt_install "$@"' \
        install "${missing[@]}" </dev/null ||
        fail "apt failed or was interrupted. Run this script again; apt alone would start the new services."
}

# Installs PostgreSQL unless a version is present. No cluster is created, because the callers start their own servers.
install_postgresql() {
    compgen -G '/usr/lib/postgresql/*/bin/postgres' >/dev/null || install_missing postgresql
}

# Takes PROGRAM:PACKAGE pairs and installs the package of each missing program. A program that is already installed is
# skipped, because it may come from a third-party package that conflicts with the distribution's.
install_programs() {
    local packages=() pair
    for pair in "$@"; do
        PATH=$PATH:/usr/sbin command -v "${pair%:*}" >/dev/null || packages+=("${pair#*:}")
    done
    install_missing "${packages[@]}"
}

apt_offers() { [ -n "$(apt-cache search --names-only "^$1\$")" ]; }

# Debian 12 has two LuaJIT libraries that conflict. wrk accepts either, but nginx's Lua module, which the benchmarks
# install later, requires the one that apt would not choose.
install_wrk() {
    if ! may_install || [ -z "$(missing_packages wrk)" ]; then return 0; fi
    local packages=(wrk)
    update_package_lists
    if [ -n "$(missing_packages libluajit-5.1-2)" ] && apt_offers libluajit2-5.1-2; then packages+=(libluajit2-5.1-2); fi
    install_missing "${packages[@]}"
}

# Installs the programs that tests/bench/train.py runs.
install_training_packages() {
    install_missing python3 openssl nghttp2-client
    install_wrk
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

build_tool_packages=(build-essential ninja-build pkgconf)

# Succeeds if the program $1 is on PATH, in the version $2 or a later one.
has_version() {
    [[ $("$1" --version 2>/dev/null) =~ [0-9]+\.[0-9]+\.[0-9]+ ]] &&
        printf '%s\n' "$2" "${BASH_REMATCH[0]}" | sort --check=quiet --version-sort
}

# Installs conda-forge's package $2, such as cmake=4.4, in the new folder $1. Further arguments go to micromamba.
install_from_conda_forge() {
    local output
    say "Installing from conda-forge: ${*:2}"
    rm -rf "$1"
    # The option --quiet would also hide the cause of a failure.
    output=$(micromamba create -y -p "$1" --override-channels -c conda-forge "${@:2}" </dev/null 2>&1) ||
        fail "micromamba failed:"$'\n'"$(tail -n 20 <<<"$output")"
}

# Makes sure that the program $1 has at least the version $2. If it does not, installs conda-forge's package $3 and puts
# the programs that follow on PATH. The package's other programs must not take precedence over the system's.
install_current() {
    local program prefix=$toolchain/$3
    if has_version "$1" "$2"; then return 0; fi
    if ! may_install || ! command -v micromamba >/dev/null; then
        fail "Oncegate needs $1 $2 or later. Put it on PATH, or let this script download it from conda-forge," \
            "which requires micromamba on PATH and no option --no-install."
    fi
    install_from_conda_forge "$prefix" "$3=$2"
    mkdir -p "$toolchain/bin"
    for program in "${@:4}"; do
        rm -f "$toolchain/bin/$program"
        case $program in
            # conda-forge's compiler would use its own C library, and not find the system's libraries.
            gcc | g++ | c++) printf '#!/bin/sh\nexec %q --sysroot=/ "$@"\n' "$prefix/bin/$program" |
                install /dev/stdin "$toolchain/bin/$program" ;;
            *) ln -s "../$3/bin/$program" "$toolchain/bin/$program" ;;
        esac
    done
    hash -r
    has_version "$1" "$2" || fail "$1 is older than version $2. Unset CXX, or set it to a newer compiler."
}

install_node() { install_current node 26 nodejs node npm npx; }

# The specs of conda-forge's compiler add its own folder to the library path of every program. An installed program
# would search the checkout even for the C library, so whoever can write there could run code as the program's user.
remove_compiler_specs() {
    local program specs=("$toolchain"/gxx/lib/gcc/*/*/{conda.,}specs)
    if [ ! -e "${specs[-1]}" ]; then return 0; fi
    # The build does not depend on the specs, so it links a program again only if the program is missing.
    for program in "${toolchain%/*}"/{,*/}{src,tests}/*; do
        if [ -x "$program" ] && [[ $(readelf --dynamic "$program" 2>/dev/null) == */toolchain/gxx/lib* ]]; then
            rm "$program"
        fi
    done
    rm -f "${specs[@]}"
}

# Provides GCC and CMake, which Debian 12 and 13 have only in older versions.
install_toolchain() {
    install_current "$CXX" 16 gxx gcc g++ c++ gcov gcc-ar gcc-ranlib
    remove_compiler_specs
    install_current cmake 4.4 cmake cmake ctest cpack
}

# Prints the installed version of Boost if it is supported.
installed_boost() { dpkg-query --search /usr/include/boost/version.hpp 2>/dev/null | oldest_supported_boost || true; }

# Installs the compiler, the libraries that the build needs, and any packages given as arguments.
install_build_packages() {
    if ! may_install; then install_toolchain; return; fi
    local boost
    # The development packages of different Boost versions conflict, so a suitable installed version is kept.
    boost=$(installed_boost)
    if [ -z "$boost" ]; then
        update_package_lists
        boost=$(apt-cache search --names-only '^libboost1' | oldest_supported_boost)
    fi
    [ -n "$boost" ] || fail "apt does not offer Boost 1.81 or later. Use Debian 12 or later, or build the Dockerfile."
    install_missing "${build_tool_packages[@]}" libboost{,-url,-json}"$boost"-dev "${library_packages[@]}" "$@"
    install_toolchain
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

# Prints the version of GCC whose C++ runtime accompanies the program $1 (see src/runtime.cmake), if there is one.
bundled_runtime_version() {
    local library
    library=$(dirname "$1")/../lib/oncegate/gcc/libstdc++.so.6
    if [ -e "$library" ]; then readelf -p .comment "$library" | sed -n 's/.*GCC: (.*) //p' | sort -V | tail -n 1; fi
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
