#!/usr/bin/env bash
# Builds the self-contained archive. See usage().
set -euo pipefail
repository=$(CDPATH='' cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=deploy/debian.sh
source "$repository/deploy/debian.sh"

usage() {
    cat <<'TEXT'
usage: deploy/package/archive.sh PROGRAM DIRECTORY

Writes DIRECTORY/oncegate-VERSION-linux-ARCH.tar.gz and prints its path. The archive contains PROGRAM, its dynamic
loader and libraries, Mozilla's CA certificates, their licenses, the manual and the examples. Run the script on the
Debian system that built PROGRAM. SOURCE_DATE_EPOCH sets the modification time of the files.
ARCH is x86_64 or aarch64. The libraries of a cross-compiled program come from build/arm64-sysroot.
TEXT
}

# Makes ldd and dpkg-query describe the sysroot of the cross build. They print paths without the prefix $sysroot.
use_arm64_sysroot() {
    sysroot=$repository/build/arm64-sysroot
    emulator=("$repository/deploy/arm64/emulate.sh")
    export DPKG_ADMINDIR=$sysroot/var/lib/dpkg
    ldd() { "${emulator[@]}" "$sysroot$loader" --list "$1" | grep -vF "$loader"; }
}

# glibc 2.34 and later resolve names through /etc/hosts and DNS without NSS modules, and OpenSSL's default provider is
# part of libcrypto. The program therefore needs only the libraries that ldd lists.
add_program() {
    local library
    ldd "$program" | awk -F ' => | \\(0x' 'NF == 3 { print $2 }' | while read -r library; do
        # GCC's runtime is beside the program, and thus outside the sysroot.
        if [[ $library != */lib/oncegate/* ]]; then library=$sysroot$library; fi
        install -m 644 "$library" "$root/lib"
    done
    install "$sysroot$loader" "$root/lib"
    ln -s "${loader##*/}" "$root/lib/oncegate"
    install --strip --strip-program="$architecture-linux-gnu-strip" "$program" "$root/lib/oncegate.bin"
    install "$repository/deploy/package/launcher.sh" "$root/oncegate"
}

# The bundle in /etc/ssl is not used, because it can contain private CAs of the build machine.
add_certificates() {
    dpkg-query --listfiles ca-certificates | grep '/mozilla/.*\.crt$' | LC_ALL=C sort |
        xargs -d '\n' -I{} awk 1 "$sysroot{}" >"$root/lib/ca-certificates.crt"
}

add_licenses() {
    local packages package gcc
    mapfile -t packages < <(included_packages "$program")
    packages+=(ca-certificates)
    cp "$repository/LICENSE" "$root"
    cp -RL /usr/share/common-licenses "$root/licenses"
    for package in "${packages[@]%%:*}"; do
        cp "$sysroot/usr/share/doc/$package/copyright" "$root/licenses/$package.txt"
    done
    {
        cat <<'TEXT'
This archive contains unmodified files from the Debian packages below. PACKAGE.txt states the copyright and license of
each package. Where it refers to /usr/share/common-licenses, see the folder common-licenses.

You may replace the libraries in the folder lib. To obtain the source code of a package, run the command beside its
name on Debian.

TEXT
        dpkg-query --show --showformat '${Package;-28} apt-get source ${source:Package}=${source:Version}\n' \
            "${packages[@]}"
        gcc=$(bundled_runtime_version "$program")
        if [ -n "$gcc" ]; then
            printf '\nlibstdc++.so.6 and libgcc_s.so.1 are from GCC %s.\n' "$gcc"
            sed -n '/^License: GPL-3/,/^$/ s/^ //p' "$repository/deploy/package/copyright"
        fi
    } >"$root/licenses/README"
}

case ${1-} in -h | --help) usage; exit 0 ;; esac
if [ $# -ne 2 ] || [ ! -x "$1" ]; then usage >&2; exit 1; fi
program=$(realpath "$1")
install_missing binutils ca-certificates >&2
case $(readelf --file-header "$program") in
    *X86-64*) architecture=x86_64 loader=/lib64/ld-linux-x86-64.so.2 ;;
    *AArch64*) architecture=aarch64 loader=/lib/ld-linux-aarch64.so.1 ;;
    *) fail "$program is not a program for x86-64 or arm64" ;;
esac
sysroot="" emulator=()
if [ "$architecture" = aarch64 ] && [ "$(uname -m)" != aarch64 ]; then use_arm64_sysroot; fi
version=$("${emulator[@]}" "$program" --version | cut -d' ' -f2)
name=oncegate-$version-linux-$architecture

staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
root=$staging/$name
mkdir -p "$root"/{lib,licenses} "$2"
add_program
add_certificates
add_licenses
# The paths are those of the repository, so that the README's links to the manual work.
# Running an example leaves packages and stores in these folders. tar applies .gitignore, because Git may be missing.
sed 's,^/,,; s,/$,,' "$repository/.gitignore" |
    tar -C "$repository" --exclude-from=- -c README.md CHANGELOG.md config deploy | tar -x -C "$root"

# A minimal Debian system has gzip, but not xz or zstd.
tar -C "$staging" --sort=name --owner=0 --group=0 --numeric-owner --mode=u+w,go-w,a+rX \
    --mtime="@${SOURCE_DATE_EPOCH:-$(date +%s)}" -c "$name" | gzip -n >"$staging/archive"
install -m 644 "$staging/archive" "$2/$name.tar.gz"
echo "$2/$name.tar.gz"
