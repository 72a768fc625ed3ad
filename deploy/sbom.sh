#!/usr/bin/env bash
# What a built program is made of, as a CycloneDX document: every Debian package whose library it loads or whose headers are compiled in, with
# version and licences. The same program on the same packages gives the same document.
set -euo pipefail

if [ $# -ne 1 ] || [ ! -x "$1" ]; then
    echo "usage: deploy/sbom.sh PROGRAM >sbom.json        (such as build/release/src/oncegate)" >&2
    exit 1
fi
program=$1

# shellcheck source=deploy/debian.sh
source "$(dirname "$0")/debian.sh"

# Prints the packages of the program's shared libraries and header-only libraries.
packages_of() {
    runtime_packages "$program"
    dpkg-query --search /usr/include/boost/version.hpp /usr/include/CLI/CLI.hpp | sed 's/: .*//'
}

quoted() {
    local text=${1//\\/\\\\}
    printf '"%s"' "${text//\"/\\\"}"
}

# The short names in the package's copyright file, in Debian's spelling ("Expat" is the MIT licence). They cover its whole source, build
# scripts and tests included, so not each of them holds for the library itself.
licences_of() {
    local file=/usr/share/doc/${1%%:*}/copyright name separator=""
    if ! grep -q '^License: *[^ ]' "$file" 2>/dev/null; then
        printf '{"license": {"name": %s}}' "$(quoted "see $file")"
        return
    fi
    sed -n 's/^License: *\([^ ].*\)$/\1/p' "$file" | LC_ALL=C sort -u | while read -r name; do
        printf '%s{"license": {"name": %s}}' "$separator" "$(quoted "$name")"
        separator=", "
    done
}

component() {
    local package=$1 name version architecture
    read -r name version architecture < <(dpkg-query --show --showformat '${Package} ${Version} ${Architecture}\n' "$package")
    printf '    {"type": "library", "name": %s, "version": %s,\n     "purl": %s,\n     "licenses": [%s]}' "$(quoted "$name")" "$(quoted "$version")" \
        "$(quoted "pkg:deb/debian/$name@${version//+/%2B}?arch=$architecture")" "$(licences_of "$package")"
}

cat <<TEXT
{
  "bomFormat": "CycloneDX",
  "specVersion": "1.5",
  "version": 1,
  "metadata": {
    "component": {"type": "application", "name": "oncegate", "version": $(quoted "$("$program" --version | cut -d' ' -f2)"),
                  "licenses": [{"license": {"id": "Apache-2.0"}}]}
  },
  "components": [
TEXT
separator=""
for package in $(packages_of | LC_ALL=C sort -u); do
    printf '%s' "$separator"
    component "$package"
    separator=$',\n'
done
printf '\n  ]\n}\n'
