#!/usr/bin/env bash
# Searches with the fuzz targets for as long as wanted. What leads further is kept in build/fuzz/found, so that the next run goes on
# from there; an input that breaks a promise is kept beside it and named.
set -euo pipefail
cd "$(dirname "$0")/../.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: tests/fuzz/run.sh [--seconds N] [TARGET...]

  --seconds N   for each target, 60 without it
  TARGET        a file of tests/fuzz without its ending; all without one
TEXT
}

seconds=60
targets=()
while [ $# -gt 0 ]; do
    case $1 in
        --seconds)
            [ $# -ge 2 ] || { usage >&2; exit 1; }
            seconds=$2
            shift
            ;;
        -h | --help) usage; exit 0 ;;
        -*) usage >&2; exit 1 ;;
        *) targets+=("$1") ;;
    esac
    shift
done

install_build_packages clang-19 libclang-rt-19-dev libhttp-parser-dev
cmake --preset fuzz >/dev/null
cmake --build build/fuzz -j "$(build_jobs)" </dev/null
built=build/fuzz/tests/fuzz
if [ ${#targets[@]} -eq 0 ]; then mapfile -t targets < <(basename -s .seeds "$built"/*.seeds); fi

failed=()
for target in "${targets[@]}"; do
    [ -x "$built/fuzz_$target" ] || fail "there is no target $target"
    found=build/fuzz/found/$target
    mkdir -p "$found"
    say "$target, $seconds s"
    "$built/fuzz_$target" -max_total_time="$seconds" -timeout=10 -rss_limit_mb=2048 -print_final_stats=1 -verbosity=0 \
        -artifact_prefix="build/fuzz/found/$target-" -seed_inputs="@$built/$target.seeds" "$found" </dev/null || failed+=("$target")
done
if [ ${#failed[@]} -gt 0 ]; then fail "broken: ${failed[*]}; the inputs are in build/fuzz/found"; fi
