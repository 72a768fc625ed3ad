#!/usr/bin/env bash
# Builds the self-contained archive. See usage().
set -euo pipefail
repository=$(cd "$(dirname "$0")/../.." && pwd)
# shellcheck source=deploy/debian.sh
source "$repository/deploy/debian.sh"

usage() {
    cat <<'TEXT'
usage: deploy/package/archive.sh PROGRAM DIRECTORY

Writes DIRECTORY/oncegate-VERSION-linux-x86_64.tar.gz and prints its path. The archive contains PROGRAM, its dynamic
loader and libraries, Mozilla's CA certificates, their licenses, the manual and the examples. Run the script on the
Debian system that built PROGRAM. SOURCE_DATE_EPOCH sets the modification time of the files.
TEXT
}

# glibc 2.34 and later resolve names through /etc/hosts and DNS without NSS modules, and OpenSSL's default provider is
# part of libcrypto. The program therefore needs only the libraries that ldd lists.
add_program() {
    local libraries
    mapfile -t libraries < <(ldd "$program" | awk '$2 == "=>" { print $3 }')
    install -m 644 "${libraries[@]}" "$root/lib"
    install /lib64/ld-linux-x86-64.so.2 "$root/lib"
    ln -s ld-linux-x86-64.so.2 "$root/lib/oncegate"
    install --strip "$program" "$root/lib/oncegate.bin"
    install "$repository/deploy/package/launcher.sh" "$root/oncegate"
}

# The bundle in /etc/ssl is not used, because it can contain private CAs of the build machine.
add_certificates() {
    dpkg-query --listfiles ca-certificates | grep '/mozilla/.*\.crt$' | LC_ALL=C sort | xargs -d '\n' awk 1 \
        >"$root/lib/ca-certificates.crt"
}

add_licenses() {
    local packages package
    mapfile -t packages < <(included_packages "$program")
    packages+=(ca-certificates)
    cp "$repository/LICENSE" "$root"
    cp -RL /usr/share/common-licenses "$root/licenses"
    for package in "${packages[@]%%:*}"; do cp "/usr/share/doc/$package/copyright" "$root/licenses/$package.txt"; done
    {
        cat <<'TEXT'
This archive contains unmodified files from the Debian packages below. PACKAGE.txt states the copyright and license of
each package. Where it refers to /usr/share/common-licenses, see the folder common-licenses.

You may replace the libraries in the folder lib. To obtain the source code of a package, run the command beside its
name on Debian.

TEXT
        dpkg-query --show --showformat '${Package;-28} apt-get source ${source:Package}=${source:Version}\n' \
            "${packages[@]}"
    } >"$root/licenses/README"
}

case ${1-} in -h | --help) usage; exit 0 ;; esac
if [ $# -ne 2 ] || [ ! -x "$1" ]; then usage >&2; exit 1; fi
[ "$(uname -m)" = x86_64 ] || fail "the archive can be built only on x86-64"
program=$(realpath "$1")
version=$("$program" --version | cut -d' ' -f2)
name=oncegate-$version-linux-x86_64
install_missing binutils ca-certificates >&2

staging=$(mktemp -d)
trap 'rm -rf "$staging"' EXIT
root=$staging/$name
mkdir -p "$root"/{lib,licenses} "$2"
add_program
add_certificates
add_licenses
# The paths are those of the repository, so that the README's links to the manual work.
cp -R "$repository"/{README.md,CHANGELOG.md,config,deploy} "$root"

# A minimal Debian system has gzip, but not xz or zstd.
tar -C "$staging" --sort=name --owner=0 --group=0 --numeric-owner --mode=u+w,go-w,a+rX \
    --mtime="@${SOURCE_DATE_EPOCH:-$(date +%s)}" -c "$name" | gzip -n >"$staging/archive"
install -m 644 "$staging/archive" "$2/$name.tar.gz"
echo "$2/$name.tar.gz"
