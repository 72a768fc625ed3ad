#!/usr/bin/env bash
# Prepares a Debian system for the arm64 preset. See usage().
set -euo pipefail
CDPATH='' cd "$(dirname "$0")/../.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

sysroot=$PWD/build/arm64-sysroot
downloads=$PWD/build/arm64-downloads

usage() {
    cat <<'TEXT'
usage: deploy/arm64/setup.sh

Installs Clang and qemu-user, and unpacks Debian's arm64 libraries into build/arm64-sysroot. No arm64 package is
installed on the system, because some would replace their native versions. Debian has no cross compiler of GCC 16, so
Clang compiles with the C++ library of that version, which micromamba downloads into build/arm64-gcc. Then build with:

  cmake --preset arm64 && cmake --build --preset arm64
TEXT
}

# Downloads the libraries and their dependencies. apt uses the system's sources, but a separate state.
download_packages() {
    local boost options=(-q -o APT::Architecture=arm64 -o APT::Architectures=arm64 -o Dir::State="$downloads"
        -o Dir::State::status="$downloads/status" -o Dir::Cache="$downloads" -o APT::Sandbox::User="$(id -un)")
    mkdir -p "$downloads"/{lists,archives}/partial
    touch "$downloads/status"
    apt-get "${options[@]}" update
    boost=$(apt-cache "${options[@]}" search --names-only '^libboost1' | oldest_supported_boost)
    [ -n "$boost" ] || fail "apt does not offer Boost 1.81 or later for arm64. Use Debian 12 or later."
    apt-get "${options[@]}" install -y --download-only --no-install-recommends \
        libboost{,-url,-json}"$boost"-dev "${library_packages[@]}" libc6-dev ca-certificates catch2
}

# Unpacks the package file $1, and registers it so that dpkg-query and dpkg-shlibdeps can find the package of a library.
# dpkg --unpack is not used, because it would run the package's scripts.
unpack() {
    local database=$sysroot/var/lib/dpkg name file
    name=$(dpkg-deb --field "$1" Package)
    mkdir -p "$database/info" "$sysroot/DEBIAN"
    dpkg-deb --fsys-tarfile "$1" | tar -C "$sysroot" --keep-directory-symlink -xv |
        sed -e '\|^\./$|d' -e 's|^\.||' >"$database/info/$name.list"
    { dpkg-deb --field "$1"; printf 'Status: install ok installed\n\n'; } >>"$database/status"
    dpkg-deb --control "$1" "$downloads/$name"
    for file in shlibs symbols; do
        if [ -e "$downloads/$name/$file" ]; then cat "$downloads/$name/$file" >>"$sysroot/DEBIAN/$file"; fi
    done
}

if [ $# -gt 0 ]; then usage; [ "$1" = --help ] || [ "$1" = -h ]; exit; fi
command -v micromamba >/dev/null || fail "this script needs micromamba on PATH."
install_missing clang-22 lld-22 binutils-aarch64-linux-gnu qemu-user ninja-build pkgconf dpkg-dev file
install_toolchain
install_from_conda_forge "$PWD/build/arm64-gcc" gxx_impl_linux-aarch64=16 --platform linux-aarch64

say "Unpacking the arm64 libraries into build/arm64-sysroot"
rm -rf "$downloads"
download_packages </dev/null
rm -rf "$sysroot"
mkdir -p "$sysroot/usr/lib"
ln -s usr/lib "$sysroot/lib"
for package in "$downloads"/archives/*.deb; do unpack "$package"; done
# An absolute link would point to a file of the build machine.
find "$sysroot" -type l -lname '/*' | while read -r link; do ln -sfnr "$sysroot$(readlink "$link")" "$link"; done
rm -rf "$downloads"
