#!/usr/bin/env bash
# Runs the fuzz targets for a given time. The corpus is saved in build/fuzz/found and reused by the next run. Failing
# inputs are saved in the same directory, prefixed with the target name.
set -euo pipefail
CDPATH='' cd "$(dirname "$0")/../.."
# shellcheck source=deploy/debian.sh
source deploy/debian.sh

usage() {
    cat <<'TEXT'
usage: tests/fuzz/run.sh [--seconds N] [TARGET...]

  --seconds N   run time per target (default: 60)
  TARGET        name of a source file in tests/fuzz, without the extension (default: all targets)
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

install_build_packages clang-22 libclang-rt-22-dev libhttp-parser-dev
cmake --preset fuzz >/dev/null
cmake --build build/fuzz -j "$(build_jobs)" </dev/null
bin_dir=build/fuzz/tests/fuzz
if [ ${#targets[@]} -eq 0 ]; then mapfile -t targets < <(basename -s .seeds "$bin_dir"/*.seeds); fi

failed=()
for target in "${targets[@]}"; do
    [ -x "$bin_dir/fuzz_$target" ] || fail "unknown fuzz target '$target'"
    corpus=build/fuzz/found/$target
    mkdir -p "$corpus"
    say "$target, $seconds s"
    "$bin_dir/fuzz_$target" -max_total_time="$seconds" -timeout=10 -rss_limit_mb=2048 -print_final_stats=1 \
        -verbosity=0 -artifact_prefix="build/fuzz/found/$target-" -seed_inputs="@$bin_dir/$target.seeds" \
        -entropic_scale_per_exec_time=1 "$corpus" </dev/null || failed+=("$target")
done
if [ ${#failed[@]} -gt 0 ]; then fail "failed targets: ${failed[*]}; the failing inputs are in build/fuzz/found"; fi
