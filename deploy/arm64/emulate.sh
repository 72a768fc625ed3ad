#!/bin/sh
# Runs an arm64 program with the libraries that setup.sh unpacked. Usage: deploy/arm64/emulate.sh PROGRAM [ARGUMENT...]
# QEMU's default processor has pointer authentication, which is slow to emulate.
exec qemu-aarch64 -cpu neoverse-n1 -L "$(CDPATH='' cd "$(dirname "$0")/../.." && pwd)/build/arm64-sysroot" "$@"
