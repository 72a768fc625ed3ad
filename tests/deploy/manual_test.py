"""Validates the configuration examples in the documentation and runs its backup and restore procedures."""

import glob
import os
import re
import subprocess
import tempfile
import unittest

import pytest

from tests.deploy.documents import check_configuration, read_text
from tests.deploy.manual_examples import example_configurations
from tests.harness.cases import OnPostgres, SystemCase
from tests.harness.certificates import CertificateAuthority
from tests.harness.http import response_bytes
from tests.harness.paths import matching_files


def section_commands(title, path="deploy/docs/how-to/store.md"):
    """Returns the `sh` blocks in the section with the given title."""
    section = re.search(rf"^#+ {re.escape(title)}\n(.*?)(?=^#+ )", read_text(path), re.M | re.S).group(1)
    return re.findall(r"^```sh\n(.*?)^```", section, re.M | re.S)


@pytest.mark.ci
class Configurations(unittest.TestCase):
    def test_every_example_is_valid_and_causes_no_warning(self):
        count = 0
        with tempfile.TemporaryDirectory() as directory:
            certificate, key = CertificateAuthority(directory).issue("example")
            for path in matching_files("README.md", "deploy/docs/**/*.md"):
                for text in example_configurations(path):
                    text = re.sub(r"/[\w/]+\.crt", certificate, text)
                    text = re.sub(r"/(etc/oncegate|run/secrets/tls)/\w+\.key", key, text)
                    text = text.replace("${ONCEGATE_SCHEMA}", "example")
                    text = text.replace("unix:/run/oncegate/", f"unix:{directory}/")
                    secrets = re.findall(r"/run/secrets/\S+", text)
                    with self.subTest(path, text=text):
                        self.assertEqual(check_configuration(text, directory, secrets, with_warnings=True), "")
                    count += 1
        self.assertGreater(count, 25)


class BackupCase(SystemCase):
    def shell(self, commands, **env):
        result = subprocess.run(["bash", "-euo", "pipefail", "-c", commands], cwd=self.directory,
                                env={**os.environ, **env}, text=True, capture_output=True, stdin=subprocess.DEVNULL,
                                check=False)
        self.assertEqual(result.returncode, 0, result.stderr)

    def start_with_record(self):
        """Returns an upstream, a proxy with one record, and the recorded response."""
        upstream, proxy = self.setup_pair(response_bytes(201, b"paid"))
        return upstream, proxy, proxy.post('"k"')


class EmbeddedStore(BackupCase):
    def test_restore_after_crash_discards_the_old_wal(self):
        """The write-ahead log left by the killed process must not be applied to the restored database."""
        _, proxy, first = self.start_with_record()
        path = f"{self.directory}/records{self._stores}.db"
        _, save, restore = (text.replace("/var/lib/oncegate/oncegate.db", path)
                            for text in section_commands("Back up and restore"))
        self.shell(save)
        self.assertTrue(proxy.running())
        proxy.stop()
        for file in glob.glob(f"{path}*"):
            os.remove(file)
        proxy.restart()
        proxy.post('"later"')
        proxy.kill()
        self.assertGreater(os.path.getsize(f"{path}-wal"), 0)
        systemctl_stub = 'systemctl() { [ "$2" = oncegate ]; }\n'
        self.shell(systemctl_stub + restore.replace("-o oncegate -g oncegate", f"-o {os.getuid()} -g {os.getgid()}"))
        proxy.restart()
        self.assert_replay_of(first, proxy.post('"k"'))
        self.assertFalse(proxy.post('"later"').replayed)


class Postgres(OnPostgres, BackupCase):
    def test_restore_recovers_only_records_in_the_backup(self):
        """A key first used after the backup executes again, as the manual warns."""
        self.require_own_server()  # The documented commands use the default schema.
        _, proxy, first = self.start_with_record()
        dump = section_commands("Back up and restore")[0]
        save, restore = dump.splitlines()
        self.shell(save, STORE_URL=self.store_url())
        proxy.post('"later"')
        proxy.stop()
        self.shell(restore, STORE_URL=self.store_url())
        proxy.restart()
        self.assert_replay_of(first, proxy.post('"k"'))
        self.assertFalse(proxy.post('"later"').replayed)
