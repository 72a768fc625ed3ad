"""Checks that deploy/debian.sh preserves the packages and services of the host.

Each test boots systemd on an overlay of a Debian 12 root from debootstrap. The system has no network, so apt installs
packages from its cache.
"""

import os
import pathlib
import shutil
import subprocess
import tempfile

import pytest

from tests.deploy.documents import repo_path
from tests.harness.programs import find_program

pytestmark = [pytest.mark.full, pytest.mark.serial, pytest.mark.needs("debootstrap"), pytest.mark.timeout(1800),
              pytest.mark.skipif(os.geteuid() != 0, reason="debootstrap needs root")]

DOWNLOAD = """
apt-get update -q
for package in nginx-light postgresql needrestart make make-guile; do
    apt-get install -y -q --no-install-recommends --download-only $package
done
"""

PRELUDE = r"""
cd /shared
prefix='source deploy/debian.sh; package_lists_updated=yes;'
call() { bash -euo pipefail -c "$prefix $*" 2>&1 | tee log; }
fails() { if "$@"; then exit 1; fi; }
preinstall() { apt-get install -y -q --no-install-recommends "$@"; }
enabled() { systemctl list-unit-files | awk '$2 == "enabled" { print $1 }'; find /etc/rc?.d -name 'S*' | sort; }
never_started() { test "$(systemctl show -p InactiveExitTimestampMonotonic --value "$1")" = 0; }
"""


@pytest.fixture(scope="module", name="root")
def debian_root():
    # The default temporary directory may be in memory.
    os.makedirs(repo_path("build"), exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="host-", dir=repo_path("build")) as directory:
        root = pathlib.Path(directory, "root")
        subprocess.run(["unshare", "--mount", find_program("debootstrap"), "--variant=minbase",
                        "--include=systemd,iproute2", "bookworm", root], check=True)
        subprocess.run(["chroot", root, "env", "-u", "TMPDIR", "sh", "-ec", DOWNLOAD], check=True)
        shutil.copy(repo_path("tests/deploy/boot_overlay.sh"), root)
        yield root


def check(root, script):
    """Runs a shell script in a new system, and asserts that each of its commands succeeds."""
    shared = root / "shared"
    shutil.rmtree(shared, ignore_errors=True)
    (shared / "deploy").mkdir(parents=True)
    for name in ("debian.sh", "quickstart.sh"):
        shutil.copy(repo_path(f"deploy/{name}"), shared / "deploy")
    (shared / "script").write_text(PRELUDE + script)
    boot = 'mount --bind "$0" "$0" && mount -t proc proc "$0/proc" && exec chroot "$0" /boot_overlay.sh /shared'
    subprocess.run(["unshare", "--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child",
                    "sh", "-c", boot, root], env={"PATH": "/usr/sbin:/usr/bin"}, stdin=subprocess.DEVNULL, check=False)
    assert (shared / "code").read_text() == "0\n", (shared / "output").read_text(errors="replace")[-3000:]


def test_new_services_stay_stopped_and_disabled_although_the_policy_allows_them(root):
    check(root, r"""
        printf '#!/bin/sh\nexit 0\n' >policy
        install policy /usr/sbin/policy-rc.d
        enabled >before
        count=$(dpkg-query -W | wc -l)
        call install_programs nginx:nginx-light
        never_started nginx
        grep -F "nginx-light (dependencies: $(($(dpkg-query -W | wc -l) - count - 1)))" log
        call install_postgresql
        never_started postgresql
        enabled | diff before -
        test -z "$(pg_lsclusters --no-header)"
        cmp {/etc,/usr/share}/postgresql-common/createcluster.conf
        cmp policy /usr/sbin/policy-rc.d

        : a later upgrade does not enable the service
        preinstall --reinstall nginx-common
        enabled | diff before -
    """)


@pytest.mark.parametrize("hook", ['Post-Invoke { "false"; }', 'Pre-Invoke { "kill -INT -$(cat /shared/group)"; }'],
                         ids=["failure", "interrupt"])
def test_services_are_disabled_after(root, hook):
    check(root, f"""
        echo 'DPkg::{hook};' >/etc/apt/apt.conf.d/99test
        enabled >before
        fails setsid --fork --wait bash -euc "$prefix"' echo $$ >group; install_missing nginx-light'
        nginx -v
        test -z "$(dpkg --audit)"
        never_started nginx
        enabled | diff before -
    """)


def test_existing_service_is_not_restarted_or_reconfigured(root):
    check(root, """
        preinstall nginx needrestart
        echo '$nrconf{restart} = "a";' >/etc/needrestart/conf.d/automatic.conf
        systemctl restart nginx
        : needrestart restarts a service whose program was replaced
        cp /usr/sbin/nginx /usr/sbin/nginx.new
        mv /usr/sbin/nginx.new /usr/sbin/nginx
        state() { enabled; systemctl show -p MainPID -p ExecReload nginx | grep -oiE 'pid=[0-9]+'; nginx -T; }
        state >before
        call install_missing libnginx-mod-http-echo
        state | diff before -
    """)


def test_existing_service_is_not_upgraded_as_a_dependency(root):
    check(root, """
        preinstall nginx
        sed -i '/^Package: nginx/,/^$/ { s/^Version: .*/&~/; /^Depends:/d }' /var/lib/dpkg/status
        dpkg-query -W >before
        fails call install_missing nginx-light
        grep 'sudo apt-get install nginx' log
        dpkg-query -W | diff before -
    """)


def test_conflicting_package_is_not_removed(root):
    check(root, """
        preinstall make
        dpkg-query -W >before
        fails call install_missing make-guile
        grep 'sudo apt-get remove make$' log
        dpkg-query -W | diff before -
    """)


def test_installed_packages_and_no_install_need_no_root(root):
    check(root, """
        as_nobody() { setpriv --reuid=nobody --regid=nogroup --clear-groups "$@"; }
        as_nobody bash -euc 'source deploy/debian.sh; install_missing systemd; install_programs ip:iproute2'
        fails as_nobody deploy/quickstart.sh --no-install 2>log
        grep 'error: missing dependencies: .*ninja-build' log
    """)
