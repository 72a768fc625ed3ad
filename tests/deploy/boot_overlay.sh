#!/bin/sh
# Boots systemd on a temporary overlay of the host's root file system and runs a script in it. Run this as root, as
# PID 1 of new namespaces:
#
#   unshare --mount --pid --net --uts --ipc --cgroup --fork --kill-child tests/deploy/boot_overlay.sh FOLDER
#
# FOLDER is mounted at /shared. The booted system runs FOLDER/script and writes the script's output to FOLDER/output
# and its exit status to FOLDER/code.
set -eu
shared=$1
layer=$(mktemp -d)
root=$layer/root

mount -t tmpfs tmpfs "$layer"
mkdir "$layer/upper" "$layer/work" "$root"
mount -t overlay overlay -o "lowerdir=/,upperdir=$layer/upper,workdir=$layer/work" "$root"
cd "$root"
mkdir -p shared old_root
mount --bind "$shared" shared
mount -t proc proc proc
mount -t sysfs sysfs sys
mount -t cgroup2 cgroup2 sys/fs/cgroup
mount -t tmpfs tmpfs run
mount -t tmpfs tmpfs tmp
mount -t tmpfs tmpfs dev
mkdir dev/pts dev/shm dev/mqueue dev/hugepages
mount -t devpts devpts dev/pts
cp -a /dev/null /dev/zero /dev/full /dev/random /dev/urandom /dev/tty dev
ln -s pts/ptmx dev/ptmx
ln -s /proc/self/fd dev/fd
ip link set lo up

# Disable the host's services in the overlay.
rm -f etc/systemd/system/*.wants/*
cat >etc/systemd/system/test.target <<'UNIT'
[Unit]
Requires=test.service systemd-journald.service
UNIT
cat >etc/systemd/system/test.service <<'UNIT'
[Unit]
DefaultDependencies=no
[Service]
Type=oneshot
Environment=HOME=/root DEBIAN_FRONTEND=noninteractive
StandardOutput=file:/shared/output
StandardError=inherit
ExecStart=/bin/bash -euxo pipefail /shared/script
ExecStopPost=/bin/sh -c 'echo $EXIT_STATUS >/shared/code; systemctl --force --force poweroff'
UNIT

pivot_root . old_root
umount -l old_root
export container=test
exec chroot . /lib/systemd/systemd --system --unit=test.target --show-status=no
