"""Tests that messages and exit codes name the true cause of a failure."""

import concurrent.futures
import errno
import json
import os
import pathlib
import subprocess

import pytest

from tests.harness.cases import SystemCase
from tests.harness.certificates import openssl
from tests.harness.hanging_dns import HANGING_DNS
from tests.harness.mounts import LIBC
from tests.harness.proxy import binary, preload, run_command, without_root_access
from tests.harness.tokens import base64url, bearer, make_token
from tests.harness.verify import RunsVerify
from tests.harness.waiting import DEFAULT_TIMEOUT, let_time_pass

MNT_DETACH = 2
OWNER_ADVICE = "must own the directory"
# Writes fail with the error in WRITE_ERRNO while the file in WRITE_MARKER exists. A real quota needs a prepared file
# system, and only a disk error makes a file system read-only while its files are open.
FAILING_WRITES = """
#define _GNU_SOURCE
#include <errno.h>
#include <stdlib.h>
#include <sys/syscall.h>
#include <unistd.h>

ssize_t pwrite64(int descriptor, const void* data, size_t size, off64_t offset) {
    if (access(getenv("WRITE_MARKER"), F_OK) != 0) return syscall(SYS_pwrite64, descriptor, data, size, offset);
    errno = atoi(getenv("WRITE_ERRNO"));
    return -1;
}
"""


class Upstreams(RunsVerify, SystemCase):
    threads = 1  # Each worker has its own view of an outage.

    @pytest.mark.ci
    def test_a_keyed_request_waits_for_a_restart_although_an_earlier_one_failed_a_request(self):
        upstream, proxy = self.setup_pair(upstreams={"app": {"timeouts": {"connect": "4s"}}})
        upstream.stop()
        self.assertEqual(proxy.request("GET", "/").status, 502)
        let_time_pass(4.1, "the failure becomes older than timeouts.connect")
        with concurrent.futures.ThreadPoolExecutor() as pool:
            response = pool.submit(proxy.post, "k")
            let_time_pass(0.5, "the second restart")
            self.upstream(port=upstream.port)
            self.assertEqual(response.result().status, 201)

    def test_dns_that_does_not_respond_is_named(self):
        app = {"servers": ["http://hangs.test:1"], "timeouts": {"connect": "200ms"},
               "health": {"path": "/health", "interval": "500ms"}}
        proxy = self.proxy(self.config(self.upstream(), upstreams={"app": app}),
                           environment=preload(self.directory, "dns", HANGING_DNS))
        self.assert_problem(proxy.post("k"), "upstream-unreachable")
        proxy.assert_logged("hangs.test:1: cannot resolve the host name: DNS did not respond")
        proxy.assert_log_matches("down.*cannot resolve the host name")

    def test_verify_says_that_a_request_to_a_stopped_service_was_not_sent(self):
        upstream, proxy = self.setup_pair(upstreams={"app": {"timeouts": {"connect": "100ms"}}})
        upstream.stop()
        result = self.verify(proxy)
        self.assert_inconclusive(result, "The request was not sent")
        self.assertNotIn("may have executed", result.stdout)


class Sqlite(SystemCase):
    def test_a_quota_and_a_read_only_file_system_are_named(self):
        marker = pathlib.Path(self.directory, "marker")
        environment = {**preload(self.directory, "writes", FAILING_WRITES), "WRITE_MARKER": str(marker)}
        for error in errno.EDQUOT, errno.EROFS:
            self.use_new_store()
            proxy = self.proxy(self.config(self.upstream()), environment={**environment, "WRITE_ERRNO": str(error)})
            marker.touch()
            self.assert_problem(proxy.post("k"), "store-unavailable")
            proxy.assert_logged(os.strerror(error))
            marker.unlink()

    def test_a_lack_of_permission_has_advice_about_the_owner(self):
        folder = pathlib.Path(self.directory, "store")
        folder.mkdir()
        config = self.config(self.upstream(), store={"url": f"sqlite:{folder}/records.db"})
        self.proxy(config).stop()
        for path, mode in (folder, 0o500), (folder / "records.db", 0o400), (folder / "records.db", 0):
            with self.subTest(path=path.name, mode=mode):
                path.chmod(mode)
                proxy = self.proxy(config, until="alive", program=without_root_access(self.directory))
                proxy.assert_log_matches(f"Permission denied; user ID .* {OWNER_ADVICE}")
                proxy.stop()
                path.chmod(0o700)


@pytest.mark.isolated(mounts=True)
@pytest.mark.ci
class SqliteDisk(SystemCase):
    def setUp(self):
        super().setUp()
        self.disk = os.path.join(self.directory, "disk")
        os.mkdir(self.disk)
        if LIBC.mount(b"tmpfs", self.disk.encode(), b"tmpfs", 0, b"size=8m,nr_inodes=20") != 0:
            self.skipTest("cannot mount tmpfs")
        self.addCleanup(LIBC.umount2, self.disk.encode(), MNT_DETACH)
        self.settings = self.config(self.upstream(), store={"url": f"sqlite:{self.disk}/records.db"})

    def assert_reason(self, reason):
        proxy = self.proxy(self.settings, until="alive")
        self.assertIn(reason, proxy.admin("/readyz").body.decode())
        self.assertNotIn(OWNER_ADVICE, proxy.assert_logged(reason))
        proxy.kill()

    def test_a_lack_of_inodes_is_named(self):
        self.proxy(self.settings).stop()
        for number in range(os.statvfs(self.disk).f_ffree):
            pathlib.Path(self.disk, str(number)).touch()
        self.assert_reason("No space left on device")
        os.remove(f"{self.disk}/0")  # The WAL then fits, but its index does not.
        self.assert_reason("No space left on device")


class Commands(SystemCase):
    def test_migrate_checks_its_source_without_quoting_the_password(self):
        config = self.config(self.upstream(), store={"url": "postgresql://127.0.0.1:1/target", "timeout": "100ms"})
        for url, error in (("postgresql://user:first@127.0.0.1@127.0.0.1:1/source", "percent-encode"),
                           ("mysql://user:first@127.0.0.1/source", "must be sqlite:PATH or postgresql://")):
            result = self.run_with_config("migrate", config, "--from", url)
            self.assertEqual((result.returncode, error in result.stderr), (1, True), result)
            self.assertNotRegex(result.stderr, r"first|127\.0\.0\.1")

    def test_output_to_a_full_disk_is_an_error(self):
        _, proxy = self.setup_pair()
        proxy.post("k")
        record, = json.loads(proxy.keys("list", "--json").stdout)["records"]
        admin, config = ("--admin", f"http://127.0.0.1:{proxy.admin_port}"), ("-c", proxy.config_path)
        for arguments in (("keys", "list", *admin), ("keys", "show", record["id"], *admin), ("report", *admin),
                          ("migrate", "--print", *config), ("explain", *config, "POST", "/pay"), ("schema",),
                          ("init", "-o", "-"), ("proxy", "--to", "http://127.0.0.1:1", "--print-config"), ("--help",)):
            with self.subTest(arguments), open("/dev/full", "wb") as full:
                self.assertEqual(run_command(*arguments).returncode, 0)
                result = subprocess.run([binary(), *arguments], stdout=full, stderr=subprocess.PIPE, text=True,
                                        timeout=DEFAULT_TIMEOUT, check=False)
                self.assertEqual((result.returncode, result.stderr.count("cannot write to standard output")), (2, 1))


class Clients(SystemCase):
    def test_the_error_for_a_key_names_no_setting(self):
        upstream = self.upstream()
        for rule, key, advice in (({"syntax": "any"}, "a,b", "with or without the quotes."),
                                  ({"syntax": "string"}, "a", "including the double quotes."),
                                  ({"syntax": "bare"}, "a,b", "without quotes."),
                                  ({"max_length": 3}, "abcd", "at most 3 characters."),
                                  ({"pattern": "[0-9]+"}, "a", "must match [0-9]+."),
                                  ({"reject_personal_data": True}, "jane@example.com", "such as a UUID."),
                                  ({"from": {"any": ["header:A", "header:B"]}}, "a", "Send the key there.")):
            with self.subTest(rule):
                self.use_new_store()
                response = self.proxy(self.config(upstream, {"key": rule})).post(key)
                self.assertEqual(response.status, 400)
                self.assertIn(advice, response.json()["detail"])
                self.assertNotRegex(response.json()["detail"], r"key\.[a-z]")

    def test_both_names_of_ed25519_are_accepted(self):
        key, public, message, signature = (pathlib.Path(self.directory, name) for name in ("key", "der", "in", "out"))
        openssl("genpkey", "-algorithm", "ED25519", "-out", key)
        openssl("pkey", "-in", key, "-pubout", "-outform", "DER", "-out", public)

        def sign(data):
            message.write_bytes(data)
            openssl("pkeyutl", "-sign", "-rawin", "-inkey", key, "-in", message, "-out", signature)
            return signature.read_bytes()

        config = self.config(self.upstream(), {"scope": ["route", "jwt:sub"]})
        jwk = {"kty": "OKP", "crv": "Ed25519", "x": base64url(public.read_bytes()[-32:])}
        names = ("EdDSA", "Ed25519")
        for name in names:
            jwks = pathlib.Path(self.directory, f"{name}.json")
            jwks.write_text(json.dumps({"keys": [{**jwk, "alg": name}]}), encoding="ascii")
            config["routes"][0]["jwt"] = {"keys": str(jwks), "algorithms": name}
            proxy = self.proxy(config)
            tokens = [make_token({"alg": alg}, {"sub": "a"}, sign) for alg in (*names, "Ed448", "")]
            self.assertEqual([proxy.post("k", fields=bearer(token)).status for token in tokens], [201, 201, 401, 401])
            proxy.stop()
