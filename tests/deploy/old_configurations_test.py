"""Checks that the shipped configurations of earlier versions load, or fail only with the replacement of a setting."""

import re
import tarfile
import tempfile
import unittest

from documents import check_configuration, parse_documents, repo_path

REMOVAL = re.compile(r"[^:]+:(\d+):\d+: \S+: was removed in version [\d.]+; \w.*")


def shipped_configurations(version):
    """Returns the text of each configuration file that `version` shipped, by name."""
    with tarfile.open(repo_path(f"tests/data/config-{version}.tar.gz")) as archive:
        return {member.name: archive.extractfile(member).read().decode() for member in archive if member.isfile()}


def errors_of(text):
    secrets = re.findall(r"/run/secrets/[\w/-]+", text)
    with tempfile.TemporaryDirectory() as directory:
        return check_configuration(text, directory, secrets, {"ONCEGATE_SCHEMA": "oncegate"}).splitlines()


class ShippedConfigurations(unittest.TestCase):
    def test_every_file_of_0_4_0_loads(self):
        files = shipped_configurations("0.4.0")
        self.assertEqual(len(files), 8)
        chart = "deploy/helm/oncegate/values.yaml"
        files[chart] = parse_documents(files[chart])[0]["config"]
        for name, text in files.items():
            with self.subTest(name):
                self.assertEqual(errors_of(text), [])

    def test_files_with_only_fixed_values_load(self):
        files = shipped_configurations("0.3.0")
        for name in ("oncegate.yaml", "quickstart.yaml", "sidecar.yaml"):
            with self.subTest(name):
                self.assertEqual(errors_of(files[name]), [])

    def test_edge_file_loads_after_the_reported_setting_is_deleted(self):
        text = shipped_configurations("0.3.0")["edge.yaml"]
        errors = errors_of(text)
        self.assertEqual(len(errors), 1, errors)
        self.assertRegex(errors[0], REMOVAL)
        self.assertIn("round-robin", errors[0])
        lines = text.splitlines()
        self.assertEqual(lines.pop(int(REMOVAL.search(errors[0]).group(1)) - 1).strip(), "balance: least_requests")
        self.assertEqual(errors_of("\n".join(lines)), [])
