"""Tests the Debian package, the systemd unit, the man page and the software bill of materials.

CPack builds the package from the current build directory. The test installs it in a temporary overlay of the host.
"""

import glob
import json
import os
import re
import shutil
import subprocess
import tempfile
import unittest

import pytest
import yaml

from tests.deploy.documents import project_version, repo_path
from tests.harness.programs import run
from tests.harness.proxy import binary, run_command
from tests.harness.waiting import DEFAULT_TIMEOUT

pytestmark = [pytest.mark.full, pytest.mark.packaging]

BUILD = os.path.dirname(os.path.dirname(binary()))

# boot_overlay.sh runs this script under systemd. The lines that start with a colon label the steps in the shell trace.
LIFECYCLE_SCRIPT = """
state() { dpkg-query -W -f='${db:Status-Status}' oncegate 2>/dev/null || true; }
upstream() { oncegate demo-upstream --bind "$1" & timeout 20 sh -c "until oncegate health --live --admin http://$1; do sleep 0.1; done"; }
wait_ready() { timeout 20 sh -c 'until oncegate health; do sleep 0.1; done'; }
pay() { curl -fsS -i http://127.0.0.1:8080/v1/payments -H 'Idempotency-Key: "k"' -d 'amount=5&currency=eur'; }

rm -rf /etc/dpkg/dpkg.cfg.d  # slim images exclude documentation
dpkg -i /shared/oncegate.deb
test "$(state)" = installed
test -f /usr/share/man/man1/oncegate.1.gz
for file in /etc/oncegate/oncegate.yaml /usr/share/doc/oncegate/examples/*.yaml; do oncegate check -c "$file"; done
if systemctl is-active oncegate; then exit 1; fi

: while the port is in use, systemd restarts the service beyond the default start limit
mkdir -p /run/systemd/system/oncegate.service.d
printf '[Service]\nRestartSec=10ms\n' >/run/systemd/system/oncegate.service.d/restart.conf
systemctl daemon-reload
upstream 127.0.0.1:8080
systemctl start oncegate
timeout 20 sh -c 'until [ "$(systemctl show -p NRestarts --value oncegate)" -gt 10 ]; do sleep 0.1; done'
kill $!
wait_ready

: the hardened service handles requests
upstream 127.0.0.1:9000
pay
pay | grep -i '^idempotent-replayed: true'
head -c 3000000 /dev/zero | curl -fsS http://127.0.0.1:8080/v1/echo -H 'Idempotency-Key: "large"' --data-binary @- | wc -c | grep -x 3000000
oncegate keys list | grep completed
setpriv --reuid=daemon curl -sS http://127.0.0.1:9901/v1/records | grep -F admin.token_file
systemctl reload oncegate
grep -E '^(Uid|CapBnd|NoNewPrivs|Seccomp):' "/proc/$(systemctl show -p MainPID --value oncegate)/status" | tr '\t' ' ' >/shared/privileges

: check compares a change with the store of the service in its directory, and with an absolute path in any directory
sed 's/preset: lenient/&, key: { from: "header:X-Other" }/' /etc/oncegate/oncegate.yaml >/tmp/changed.yaml
if env -C /var/lib/oncegate oncegate check -c /tmp/changed.yaml 2>/tmp/errors; then exit 1; fi
grep abandon_keys /tmp/errors
sed -i 's#url: sqlite:.*#url: sqlite:/var/lib/oncegate/oncegate.db#' /tmp/changed.yaml
if env -C /root oncegate check -c /tmp/changed.yaml 2>/tmp/errors; then exit 1; fi
grep abandon_keys /tmp/errors

: a reload fails if the previous configuration stays active, even if the file is valid
cp /etc/oncegate/oncegate.yaml /shared/original.yaml
printf '\nlog: {level: error}\n' >>/etc/oncegate/oncegate.yaml
oncegate check -c /etc/oncegate/oncegate.yaml
if systemctl reload oncegate; then exit 1; fi
timeout 20 sh -c 'until journalctl -u oncegate -o cat | grep "^oncegate: .*require a restart"; do sleep 0.1; done'
systemctl is-active oncegate
cat /shared/original.yaml >/etc/oncegate/oncegate.yaml
systemctl reload oncegate

: the journal receives every access log line despite a low global rate limit
mkdir -p /run/systemd/journald.conf.d
printf '[Journal]\nRateLimitIntervalSec=1h\nRateLimitBurst=10\n' >/run/systemd/journald.conf.d/rate-limit.conf
systemctl restart systemd-journald
curl -sS 'http://127.0.0.1:8080/line?[1-500]' >/dev/null
timeout 20 sh -c 'until [ "$(journalctl -u oncegate -o cat | grep -c /line)" -eq 500 ]; do sleep 0.1; done'

: an upgrade restarts the service and preserves the configuration and records
echo '# local change' >>/etc/oncegate/oncegate.yaml
before=$(systemctl show -p MainPID --value oncegate)
dpkg -i /shared/oncegate.deb
test "$(systemctl show -p MainPID --value oncegate)" != "$before"
grep -q '# local change' /etc/oncegate/oncegate.yaml
wait_ready
pay | grep -i '^idempotent-replayed: true'

: removal stops the service and preserves the configuration and records
dpkg -r oncegate
test "$(state)" = config-files
test ! -e /usr/bin/oncegate
test -e /etc/oncegate/oncegate.yaml
test -e /var/lib/oncegate/oncegate.db
if curl -s http://127.0.0.1:8080/; then exit 1; fi

: purging deletes the configuration and records
dpkg -P oncegate
test -z "$(state)"
test ! -e /etc/oncegate
test ! -e /var/lib/oncegate
"""


def commands(*parent):
    """Yields each subcommand of `parent`, recursively, as a list of arguments."""
    listing = re.search(r"^Subcommands:\n((?:  .*\n)+)", run_command(*parent, "--help").stdout, re.M)
    for line in listing.group(1).splitlines() if listing else ():
        if re.match(r"  \S", line):
            command = [*parent, line.split()[0]]
            yield command
            yield from commands(*command)


class Package(unittest.TestCase):
    @classmethod
    def setUpClass(cls):
        cls.directory = tempfile.mkdtemp(prefix="oncegate-package-")
        cls.addClassCleanup(shutil.rmtree, cls.directory)
        run("cpack", "-G", "DEB", "--config", f"{BUILD}/CPackConfig.cmake", "-B", cls.directory)
        (cls.path,) = glob.glob(f"{cls.directory}/*.deb")

    def field(self, name):
        return run("dpkg-deb", "-f", self.path, name).decode().strip()

    def test_control_file_has_name_version_and_dependencies(self):
        self.assertEqual((self.field("Package"), self.field("Version")), ("oncegate", project_version()))
        for library in ("libnghttp2", "libpq5", "libssl3", "libsqlite3-0"):
            self.assertIn(library, self.field("Depends"))

    def test_package_contains_the_expected_files(self):
        """All files must be owned by root and writable only by root."""
        listing = [line.split() for line in run("dpkg-deb", "-c", self.path).decode().splitlines()]
        self.assertEqual({line[1] for line in listing}, {"root/root"})
        self.assertEqual([line for line in listing if line[0][5] == "w" or line[0][8] == "w"], [])
        files = {line[5].removeprefix(".") for line in listing if line[0][0] == "-"}
        documents = {path for path in files if path.startswith("/usr/share/doc/oncegate/")}
        runtime = {f"/usr/lib/oncegate/gcc/{name}" for name in ("libstdc++.so.6", "libgcc_s.so.1")}
        self.assertEqual(files - documents - runtime, {"/usr/bin/oncegate", "/usr/lib/systemd/system/oncegate.service",
                                                       "/etc/oncegate/oncegate.yaml", "/usr/share/man/man1/oncegate.1.gz"})
        self.assertLessEqual({"/usr/share/doc/oncegate/README.md", "/usr/share/doc/oncegate/deploy/docs/README.md"}, documents)

    def test_configuration_names_the_same_store_in_every_release(self):
        """dpkg replaces an unchanged file without asking, and retries would execute again with another store."""
        root = f"{self.directory}/configuration"
        run("dpkg-deb", "-x", self.path, root)
        with open(f"{root}/etc/oncegate/oncegate.yaml", encoding="utf-8") as file:
            self.assertEqual(yaml.safe_load(file)["store"]["url"], "sqlite:${ONCEGATE_DB:-oncegate.db}")

    def test_extracted_program_loads_only_its_own_libraries_and_those_of_packages(self):
        """The machine that installs the package does not have the compiler's runtime."""
        root = f"{self.directory}/extracted"
        run("dpkg-deb", "-x", self.path, root)
        libraries = re.findall(r"=> (.*) \(0x", run("ldd", f"{root}/usr/bin/oncegate").decode())
        self.assertTrue(any("libstdc++" in path for path in libraries), libraries)
        self.assertEqual([path for path in libraries if not path.startswith((root, "/lib/", "/usr/lib/"))], [])

    def test_packaged_program_is_hardened(self):
        run("dpkg-deb", "-x", self.path, f"{self.directory}/files")
        run(repo_path("deploy/check-hardening.sh"), f"{self.directory}/files/usr/bin/oncegate")

    def test_lintian_reports_no_error_or_warning(self):
        result = subprocess.run(["lintian", "--fail-on", "error,warning", self.path], capture_output=True, text=True,
                                timeout=9 * DEFAULT_TIMEOUT, check=False)
        self.assertEqual(result.returncode, 0, result.stdout + result.stderr)

    @unittest.skipIf(os.geteuid() != 0, "installing a package needs root")
    def test_install_run_upgrade_remove_and_purge(self):
        shared = os.path.join(self.directory, "shared")
        os.mkdir(shared)
        shutil.copy(self.path, f"{shared}/oncegate.deb")
        with open(f"{shared}/script", "w", encoding="ascii") as script:
            script.write(LIFECYCLE_SCRIPT)
        subprocess.run(["unshare", "--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child",
                        repo_path("tests/deploy/boot_overlay.sh"), shared], stdin=subprocess.DEVNULL, timeout=6 * DEFAULT_TIMEOUT, check=False)
        self.assertEqual(self.read_result(shared, "code"), "0\n", self.read_result(shared, "output")[-3000:])
        privileges = dict(line.split(": ", 1) for line in self.read_result(shared, "privileges").splitlines())
        self.assertNotIn("0", privileges.pop("Uid").split())
        self.assertEqual(privileges, {"CapBnd": "0" * 16, "NoNewPrivs": "1", "Seccomp": "2"})
        self.assertFalse(os.path.exists("/usr/bin/oncegate"), "the package was installed outside the overlay")

    @staticmethod
    def read_result(shared, name):
        with open(f"{shared}/{name}", encoding="utf-8", errors="replace") as file:
            return file.read()


class Unit(unittest.TestCase):
    def test_systemd_unit_is_hardened(self):
        """The exposure level reported by systemd-analyze must not exceed 1.5 out of 10."""
        run("systemd-analyze", "security", "--offline=true", "--threshold=15", repo_path("deploy/package/oncegate.service"))


class Manual(unittest.TestCase):
    def test_man_page_lists_every_command_and_option(self):
        page = run(repo_path("deploy/package/manual.sh"), binary())
        rendered = run("man", "-l", "-", stdin=page, env={"MANWIDTH": "200", "LC_ALL": "C.UTF-8"}).decode()
        all_commands = list(commands())
        self.assertIn(["health"], all_commands)
        self.assertIn("oncegate explain -c oncegate.yaml POST /v1/payments -H 'Idempotency-Key: k1'", rendered)
        for command in all_commands:
            self.assertRegex(rendered, rf"(?m)^   {' '.join(command)}$")
            for option in re.findall(r"^  (-[\w,-]+)", run_command(*command, "--help").stdout, re.M):
                if option != "-h,--help":
                    self.assertIn(option, rendered, command)


class Sbom(unittest.TestCase):
    def test_sbom_lists_libraries_with_versions_and_licenses(self):
        document = json.loads(run(repo_path("deploy/sbom.sh"), binary()))
        self.assertEqual((document["bomFormat"], document["metadata"]["component"]["version"]), ("CycloneDX", project_version()))
        components = {component["name"]: component for component in document["components"]}
        for name in ("libpq5", "libssl3(t64)?", "libsqlite3-0", r"libstdc\+\+6", r"libboost1\.\d+-dev",
                     r"libjs-chart\.js"):
            self.assertRegex("\n".join(components), f"(?m)^{name}$")
        for component in components.values():
            self.assertTrue(component["version"] and component["licenses"], component)
            self.assertRegex(component["purl"], r"^pkg:(deb/debian/[^@]+@[^?]+\?arch=|generic/gcc@\d+\.\d+)")
