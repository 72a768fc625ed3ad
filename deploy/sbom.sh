#!/usr/bin/env bash
# Prints a CycloneDX software bill of materials for a built program. It lists the version and licenses of each Debian
# package that provides a shared, header-only or embedded library, and of GCC's runtime. The output is reproducible.
set -euo pipefail

if [ $# -ne 1 ] || [ ! -x "$1" ]; then
    echo "usage: deploy/sbom.sh PROGRAM >sbom.json        (for example, build/release/src/oncegate)" >&2
    exit 1
fi
program=$1

# shellcheck source=deploy/debian.sh
source "$(dirname "$0")/debian.sh"

quoted() {
    local text=${1//\\/\\\\}
    printf '"%s"' "${text//\"/\\\"}"
}

# Prints the licenses in a package's copyright file, using Debian's names ("Expat" is the MIT license). The file also
# covers build scripts and tests, so some of the licenses may not apply to the library.
list_licenses() {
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
        "$(quoted "pkg:deb/debian/$name@${version//+/%2B}?arch=$architecture")" "$(list_licenses "$package")"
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
for package in $(included_packages "$program" | LC_ALL=C sort -u); do
    printf '%s' "$separator"
    component "$package"
    separator=$',\n'
done
gcc=$(bundled_runtime_version "$program")
if [ -n "$gcc" ]; then
    printf '%s    {"type": "library", "name": "libstdc++6", "version": "%s", "purl": "pkg:generic/gcc@%s",
     "licenses": [{"expression": "GPL-3.0-or-later WITH GCC-exception-3.1"}]}' "$separator" "$gcc" "$gcc"
fi
printf '\n  ]\n}\n'
