#!/usr/bin/env bash
# Checks a program for those options of src/hardening.cmake that readelf can show, and for a library path that other
# users might control. The program may be stripped.
set -euo pipefail

usage() { echo "usage: deploy/check-hardening.sh PROGRAM"; }
case ${1:-} in
    -h | --help) usage; exit 0 ;;
    '' | -*) usage >&2; exit 1 ;;
esac

contents=$(LC_ALL=C readelf --wide --program-headers --dynamic --dyn-syms "$1")
status=0
require() { grep -qE "$2" <<<"$contents" || { echo "missing: $1" >&2; status=1; }; }

require "position-independent executable" 'FLAGS_1.* PIE'
require "read-only relocations" 'GNU_RELRO'
require "immediate binding" 'FLAGS_1.* NOW'
require "non-executable stack" 'GNU_STACK.* RW +0'
require "stack protector" '__stack_chk_fail'
require "_FORTIFY_SOURCE" '__[a-z]+_chk@'
require "_GLIBCXX_ASSERTIONS" '__glibcxx_assert_fail'

# The loader searches these folders before the system's. An empty entry means the working directory.
while IFS= read -r folder; do
    if [[ ! $folder =~ ^\$(ORIGIN|\{ORIGIN\})(/|$) ]]; then
        echo "unsafe library path: '$folder' in RUNPATH or RPATH does not start with \$ORIGIN" >&2
        status=1
    fi
done < <(sed -nE 's/.*\((RUNPATH|RPATH)\)[^[]*\[(.*)\]$/\2/p' <<<"$contents" | tr : '\n')
exit "$status"
