"""The Debian package: built by CPack from the build tree of the program under test, installed, run as a service, upgraded, removed and purged on a
booted system, which is a layer over this machine's files that is thrown away. And what it brings: unit, manual page, list of parts."""

import glob
import json
import os
import re
import shutil
import subprocess
import sys
import tempfile
import unittest

from documents import path_of, project_version

from harness.programs import run
from harness.proxy import binary, run_command
from harness.waiting import PATIENCE

BUILD = os.path.dirname(os.path.dirname(binary()))

# A machine's life with the package, on a system that has booted: see booted.sh.
LIFE = """
state() { dpkg-query -W -f='${db:Status-Status}' oncegate 2>/dev/null || true; }
upstream() { oncegate demo-upstream --bind "$1" & timeout 20 sh -c "until oncegate health --live --admin http://$1; do sleep 0.1; done"; }
well() { timeout 20 sh -c 'until oncegate health; do sleep 0.1; done'; }
pay() { curl -fsS -i http://127.0.0.1:8080/v1/payments -H 'Idempotency-Key: "k"' -d 'amount=5&currency=eur'; }

rm -rf /etc/dpkg/dpkg.cfg.d  # slim images leave documentation out
dpkg -i /shared/oncegate.deb
test "$(state)" = installed
test -f /usr/share/man/man1/oncegate.1.gz
for file in /etc/oncegate/oncegate.yaml /usr/share/doc/oncegate/examples/*.yaml; do oncegate check -c "$file"; done
if systemctl is-active oncegate; then exit 1; fi

: it goes on trying to start while what it needs is not there, here its port, and systemd has a limit for that
mkdir -p /run/systemd/system/oncegate.service.d
printf '[Service]\nRestartSec=10ms\n' >/run/systemd/system/oncegate.service.d/soon.conf
systemctl daemon-reload
upstream 127.0.0.1:8080
systemctl start oncegate
timeout 20 sh -c 'until [ "$(systemctl show -p NRestarts --value oncegate)" -gt 10 ]; do sleep 0.1; done'
kill $!
well

: it runs, hardened
upstream 127.0.0.1:9000
pay
pay | grep -i '^idempotent-replayed: true'
head -c 3000000 /dev/zero | curl -fsS http://127.0.0.1:8080/v1/echo -H 'Idempotency-Key: "large"' --data-binary @- | wc -c | grep -x 3000000
systemctl reload oncegate
grep -E '^(Uid|CapBnd|NoNewPrivs|Seccomp):' "/proc/$(systemctl show -p MainPID --value oncegate)/status" | tr '\t' ' ' >/shared/rights

: the journal has every line of the access log, although it is told to take few of each service
mkdir -p /run/systemd/journald.conf.d
printf '[Journal]\nRateLimitIntervalSec=1h\nRateLimitBurst=10\n' >/run/systemd/journald.conf.d/few.conf
systemctl restart systemd-journald
curl -sS 'http://127.0.0.1:8080/line?[1-500]' >/dev/null
timeout 20 sh -c 'until [ "$(journalctl -u oncegate -o cat | grep -c /line)" -eq 500 ]; do sleep 0.1; done'

: an upgrade keeps configuration and records, and runs the new program
echo '# mine' >>/etc/oncegate/oncegate.yaml
before=$(systemctl show -p MainPID --value oncegate)
dpkg -i /shared/oncegate.deb
test "$(systemctl show -p MainPID --value oncegate)" != "$before"
grep -q '# mine' /etc/oncegate/oncegate.yaml
well
pay | grep -i '^idempotent-replayed: true'

: removing ends it and keeps both
dpkg -r oncegate
test "$(state)" = config-files
test ! -e /usr/bin/oncegate
test -e /etc/oncegate/oncegate.yaml
test -e /var/lib/oncegate/oncegate.db
if curl -s http://127.0.0.1:8080/; then exit 1; fi

: purging leaves nothing
dpkg -P oncegate
test -z "$(state)"
test ! -e /etc/oncegate
test ! -e /var/lib/oncegate
"""


def commands(*above):
    """Every command of the program, with those below it, as lists of words."""
    listed = re.search(r"^Subcommands:\n((?:  .*\n)+)", run_command(*above, "--help").stdout, re.M)
    for line in listed.group(1).splitlines() if listed else ():
        if re.match(r"  \S", line):
            command = [*above, line.split()[0]]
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

    def test_what_it_says_of_itself(self):
        self.assertEqual((self.field("Package"), self.field("Version")), ("oncegate", project_version()))
        for library in ("libpq5", "libssl3", "libsqlite3-0"):
            self.assertIn(library, self.field("Depends"))

    def test_it_brings_these_files(self):
        """Owned by root, and writable by nobody else."""
        listed = [line.split() for line in run("dpkg-deb", "-c", self.path).decode().splitlines()]
        self.assertEqual({line[1] for line in listed}, {"root/root"})
        self.assertEqual([line for line in listed if line[0][5] == "w" or line[0][8] == "w"], [])
        files = {line[5].removeprefix(".") for line in listed if line[0][0] == "-"}
        documents = {path for path in files if path.startswith("/usr/share/doc/oncegate/")}
        self.assertEqual(files - documents, {"/usr/bin/oncegate", "/usr/lib/systemd/system/oncegate.service", "/etc/oncegate/oncegate.yaml",
                                             "/usr/share/man/man1/oncegate.1.gz"})

    @unittest.skipIf(os.geteuid() != 0, "installing a package needs root")
    def test_it_is_installed_run_upgraded_removed_and_purged(self):
        shared = os.path.join(self.directory, "shared")
        os.mkdir(shared)
        shutil.copy(self.path, f"{shared}/oncegate.deb")
        with open(f"{shared}/script", "w", encoding="ascii") as script:
            script.write(LIFE)
        subprocess.run(["unshare", "--mount", "--pid", "--net", "--uts", "--ipc", "--cgroup", "--fork", "--kill-child",
                        path_of("tests/deploy/booted.sh"), shared], stdin=subprocess.DEVNULL, timeout=6 * PATIENCE, check=False)
        self.assertEqual(self.left(shared, "code"), "0\n", self.left(shared, "output")[-3000:])
        rights = dict(line.split(": ", 1) for line in self.left(shared, "rights").splitlines())
        self.assertNotIn("0", rights.pop("Uid").split())
        self.assertEqual(rights, {"CapBnd": "0" * 16, "NoNewPrivs": "1", "Seccomp": "2"})
        self.assertFalse(os.path.exists("/usr/bin/oncegate"), "the machine itself was changed")

    @staticmethod
    def left(shared, name):
        with open(f"{shared}/{name}", encoding="utf-8", errors="replace") as file:
            return file.read()


class Unit(unittest.TestCase):
    def test_it_is_hardened(self):
        """By systemd's own measure, of which 10 is unprotected."""
        run("systemd-analyze", "security", "--offline=true", "--threshold=15", path_of("deploy/package/oncegate.service"))


class Manual(unittest.TestCase):
    def test_it_has_every_command_and_option(self):
        page = run(path_of("deploy/package/manual.sh"), binary())
        shown = run("man", "-l", "-", stdin=page, env={"MANWIDTH": "200", "LC_ALL": "C.UTF-8"}).decode()
        every = list(commands())
        self.assertIn(["health"], every)
        for command in every:
            self.assertRegex(shown, rf"(?m)^   {' '.join(command)}$")
            for option in re.findall(r"^  (-[\w,-]+)", run_command(*command, "--help").stdout, re.M):
                if option != "-h,--help":
                    self.assertIn(option, shown, command)


class Parts(unittest.TestCase):
    def test_the_list_of_parts_names_what_the_program_loads(self):
        document = json.loads(run(path_of("deploy/sbom.sh"), binary()))
        self.assertEqual((document["bomFormat"], document["metadata"]["component"]["version"]), ("CycloneDX", project_version()))
        parts = {part["name"]: part for part in document["components"]}
        for name in ("libpq5", "libssl3(t64)?", "libsqlite3-0", r"libstdc\+\+6", r"libboost1\.\d+-dev"):
            self.assertRegex("\n".join(parts), f"(?m)^{name}$")
        for part in parts.values():
            self.assertTrue(part["version"] and part["licenses"], part)
            self.assertRegex(part["purl"], r"^pkg:deb/debian/[^@]+@[^?]+\?arch=")


if __name__ == "__main__":
    unittest.main(verbosity=2, argv=sys.argv)
