"""Builds the self-contained archive, and runs it in a root that otherwise contains only a shell and readlink."""

import os
import re
import shutil
import subprocess
import tempfile
import unittest

import pytest

from tests.deploy.documents import read_text, repo_path
from tests.harness.cases import SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.http import response_bytes
from tests.harness.postgres import Postgres
from tests.harness.processes import spawn
from tests.harness.programs import Nginx, find_program, run
from tests.harness.proxy import Oncegate, binary
from tests.harness.waiting import wait_until

pytestmark = [pytest.mark.full, pytest.mark.packaging, pytest.mark.needs("dnsmasq", "nginx")]

USER = 12345  # The root has no /etc/passwd.
INSTALLED = "/opt/with space:and colon"
HOST = "service.oncegate.test"
# The name service configuration of Fedora. Of these services, only `files` and `dns` are part of glibc.
NSSWITCH = "hosts: files myhostname mdns4_minimal [NOTFOUND=return] resolve [!UNAVAIL=return] dns\n"
# An OpenSSL configuration that permits only the algorithms of a module that the archive lacks.
FIPS_ONLY = "openssl_conf = init\n[init]\nalg_section = algorithms\n[algorithms]\ndefault_properties = fips=yes\n"
CA_BUNDLES = {"Debian": "/etc/ssl/certs/ca-certificates.crt", "Red Hat": "/etc/pki/tls/certs/ca-bundle.crt",
              "Fedora": "/etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem", "SUSE": "/etc/ssl/ca-bundle.pem",
              "Alpine": "/etc/ssl/cert.pem", "no system bundle": f"{INSTALLED}/lib/ca-certificates.crt"}

archive = None


def setUpModule():
    global archive
    directory = tempfile.mkdtemp(prefix="oncegate-archive-")
    unittest.addModuleCleanup(shutil.rmtree, directory)
    archive = run(repo_path("deploy/package/archive.sh"), binary(), directory).decode().strip()


def read_file(path):
    with open(path, encoding="utf-8") as file:
        return file.read()


class ArchiveCase(SystemCase):
    def setUp(self):
        self.addCleanup(os.umask, os.umask(0o022))
        self.root = os.path.realpath(f"{self.directory}/root")
        self.installed = self.root + INSTALLED
        os.makedirs(self.installed)
        run("tar", "-xzf", archive, "--strip-components=1", "-C", self.installed)


class Contents(ArchiveCase):
    def test_every_library_has_its_license(self):
        libraries = [name for name in os.listdir(f"{self.installed}/lib") if ".so" in name]
        from_debian = [name for name in libraries if name not in ("libstdc++.so.6", "libgcc_s.so.1")]
        owners = run("dpkg-query", "--search", *(f"*/lib/x86_64-linux-gnu/{name}" for name in from_debian)).decode()
        packages = {*re.findall(r"(?m)^(\S+):amd64: ", owners), "ca-certificates", "libcli11-dev", "libjs-chart.js"}
        self.assertIn("libpq5", packages)
        for package in packages:
            text = read_file(f"{self.installed}/licenses/{package}.txt")
            self.assertEqual(text, read_file(f"/usr/share/doc/{package}/copyright"))
        readme = read_file(f"{self.installed}/licenses/README")
        self.assertRegex(readme, r"(?ms)^libstdc\+\+6 |are from GCC \d+\..*Runtime Library Exception")
        self.assertIn("LESSER GENERAL PUBLIC", read_file(f"{self.installed}/licenses/common-licenses/LGPL-2.1"))
        self.assertEqual(read_file(f"{self.installed}/LICENSE"), read_text("LICENSE"))

    def test_program_is_hardened(self):
        run(repo_path("deploy/check-hardening.sh"), f"{self.installed}/lib/oncegate.bin")

    def test_bundle_contains_public_roots(self):
        run("openssl", "verify", "-no-CApath", "-no-CAstore", "-CAfile", f"{self.installed}/lib/ca-certificates.crt",
            "/usr/share/ca-certificates/mozilla/ISRG_Root_X1.crt")

    def test_relative_path_and_example_configuration(self):
        run("env", "-C", self.installed, "./oncegate", "check", "-c", "config/quickstart.yaml")

    def test_files_that_git_ignores_are_omitted(self):
        checkout = f"{self.directory}/checkout"
        for folder in ("config", "deploy"):
            shutil.copytree(repo_path(folder), f"{checkout}/{folder}", ignore=shutil.ignore_patterns("node_modules"))
        run("cp", *map(repo_path, (".gitignore", "README.md", "CHANGELOG.md", "LICENSE")), checkout)
        ignored = {"config/oncegate.db", "deploy/examples/receipts/express/node_modules/express/index.js",
                   "deploy/examples/receipts/spring/target/application.jar"}
        for path in ignored:
            run("install", "-D", os.devnull, f"{checkout}/{path}")
        result = run(f"{checkout}/deploy/package/archive.sh", binary(), self.directory).decode().strip()
        paths = {path.partition("/")[2] for path in run("tar", "-tzf", result).decode().splitlines()}
        self.assertEqual(paths & ignored, set())
        self.assertIn("deploy/examples/receipts/express/package.json", paths)

        os.remove(f"{checkout}/.gitignore")
        failure = subprocess.run([f"{checkout}/deploy/package/archive.sh", binary(), self.directory],
                                 capture_output=True, text=True, check=False)
        self.assertNotEqual(failure.returncode, 0)
        self.assertIn(".gitignore", failure.stderr)


class ChrootedProxy(Oncegate):
    """Runs `oncegate serve` in `root` as an unprivileged user, through a symbolic link on PATH."""

    def __init__(self, root, config, name, environment):
        super().__init__(root, config, name)
        # The user changes before chroot, because a later change would clear the parent-death signal.
        self.command = ["setpriv", f"--reuid={USER}", f"--regid={USER}", "--clear-groups", "--inh-caps=+sys_chroot",
                        "--ambient-caps=+sys_chroot", "--pdeathsig=KILL", "env", "-i", "PATH=/bin", *environment,
                        find_program("chroot"), ".", "oncegate"]

    def _program(self):
        return self.command

    def _prepare_command(self):
        super()._prepare_command()
        os.chmod(self.config_path, 0o644)
        return ["serve", "-c", f"/{self.name}.yaml"]


@unittest.skipIf(os.geteuid() != 0, "chroot and a DNS server on port 53 need root")
class EmptyRoot(ArchiveCase):
    def setUp(self):
        super().setUp()
        for program in ("/bin/sh", "/bin/readlink"):
            run("cp", "--parents", "--dereference", program, *re.findall(r"/\S+", run("ldd", program).decode()),
                self.root)
        os.symlink(f"..{INSTALLED}/oncegate", f"{self.root}/bin/oncegate")
        run("install", "-d", "-m", "1777", f"{self.root}/tmp")
        self.start_dns()
        self.app = self.upstream(response_bytes(201, b"paid"))
        self.authority = CertificateAuthority(self.directory)
        self.certificate, self.key = self.authority.issue("server", f"DNS:{HOST}")

    def store_url(self):
        return f"sqlite:/tmp/records{len(self._proxies)}.db"

    def write(self, path, text):
        os.makedirs(os.path.dirname(self.root + path), exist_ok=True)
        with open(self.root + path, "w", encoding="ascii") as file:
            file.write(text)

    def start_dns(self):
        # resolv.conf cannot name a port, so each test process uses its own loopback address.
        address = "127." + ".".join(map(str, (os.getpid() | 0x800000).to_bytes(3, "big")))
        log = f"{self.directory}/dnsmasq.log"
        with open(log, "wb") as output:
            server = spawn([find_program("dnsmasq"), "--no-daemon", "--conf-file=/dev/null", "--no-resolv",
                            "--no-hosts", "--bind-interfaces", f"--listen-address={address}", "--local=/test/",
                            f"--host-record={HOST},127.0.0.1"], stdin=subprocess.DEVNULL, stderr=output)
        self.addCleanup(server.wait)
        self.addCleanup(server.kill)
        wait_until(lambda: "started" in read_file(log) or server.poll() is not None, "dnsmasq starts")
        self.assertIsNone(server.poll(), read_file(log))
        self.write("/etc/resolv.conf", f"nameserver {address}\n")

    def start(self, server=None, store=None, environment=()):
        """Starts a proxy with the given upstream URL, store URL and NAME=VALUE strings."""
        config = self.config(self.app, store={"url": store or self.store_url()})
        if server:
            config["upstreams"]["app"]["servers"] = [server]
        self._proxies.append(ChrootedProxy(self.root, config, f"proxy{len(self._proxies)}", environment))
        return self._proxies[-1].start()

    def start_tls_upstream(self):
        nginx = Nginx(self.directory, f"server {{ listen 127.0.0.1:{{port}} ssl; ssl_certificate {self.certificate};"
                                      f"ssl_certificate_key {self.key}; return 204; }}")
        self.addCleanup(nginx.stop)
        return f"https://{HOST}:{nginx.port}"

    def assert_replays(self, proxy):
        first = proxy.post("k")
        self.assertEqual((first.status, first.body), (201, b"paid"))
        self.assert_replay_of(first, proxy.post("k"))
        self.assertEqual(self.app.hits(), 1)

    def test_retry_is_replayed_with_only_the_bundled_libraries(self):
        self.write("/usr/lib/ssl/openssl.cnf", FIPS_ONLY)
        proxy = self.start()
        self.assert_replays(proxy)
        self.assertIn(b"completed", run("env", "-C", self.root, *proxy.command, "keys", "list", "-c", "/proxy0.yaml"))
        self.assertEqual(read_file(f"/proc/{proxy.process.pid}/comm"), "oncegate\n")
        code = re.findall(r" r-xp .*? (/.*)", read_file(f"/proc/{proxy.process.pid}/maps"))
        self.assertEqual({os.path.dirname(path) for path in code}, {f"{self.installed}/lib"})

    def test_dns_works_although_nss_modules_are_missing(self):
        self.write("/etc/nsswitch.conf", NSSWITCH)
        self.assert_replays(self.start(f"http://{HOST}:{self.app.port}"))

    def test_ca_certificates_are_found_in_each_location(self):
        server = self.start_tls_upstream()
        self.assertEqual(self.start(server).request("GET", "/").status, 502)
        for system, path in CA_BUNDLES.items():
            with self.subTest(system):
                self.write(path, read_file(self.authority.certificate))
                self.assertEqual(self.start(server).request("GET", "/").status, 204)
                os.remove(self.root + path)

    def test_system_bundle_and_ssl_cert_file_take_precedence(self):
        server = self.start_tls_upstream()
        for path in ("/ca.pem", CA_BUNDLES["no system bundle"]):
            self.write(path, read_file(self.authority.certificate))
        self.write(CA_BUNDLES["SUSE"], read_file(CertificateAuthority(self.directory, "other").certificate))
        self.assertEqual(self.start(server).request("GET", "/").status, 502)
        self.assertEqual(self.start(server, environment=["SSL_CERT_FILE=/ca.pem"]).request("GET", "/").status, 204)

    def test_postgresql_over_tls_with_a_password(self):
        postgres = Postgres(["ssl=on", "fsync=off"])
        self.addCleanup(postgres.remove)
        postgres.write("server.crt", read_file(self.certificate))
        postgres.write("server.key", read_file(self.key))
        postgres.allow("hostssl all gate 127.0.0.1/32 scram-sha-256")
        postgres.start().sql("postgres", "CREATE ROLE gate LOGIN PASSWORD 'secret'")
        url = postgres.new_database("gate").replace("gate@127.0.0.1", f"gate:secret@{HOST}")
        self.write("/ca.pem", read_file(self.authority.certificate))
        self.assert_replays(self.start(store=f"{url}?sslmode=verify-full&sslrootcert=/ca.pem"))
