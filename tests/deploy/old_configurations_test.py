"""Checks that the shipped configurations of each saved version still load.

For a new release, save its files with `git archive` as tests/data/config-VERSION.tar.gz, and add a test.
"""

import re
import tarfile
import tempfile
import unittest

from tests.deploy.documents import check_configuration, parse_documents, repo_path


def shipped_configurations(version):
    """Returns the text of each configuration file that `version` shipped, by name."""
    with tarfile.open(repo_path(f"tests/data/config-{version}.tar.gz")) as archive:
        return {member.name: archive.extractfile(member).read().decode() for member in archive if member.isfile()}


def errors_of(text):
    secrets = re.findall(r"/run/secrets/[\w/-]+", text)
    with tempfile.TemporaryDirectory() as directory:
        return check_configuration(text, directory, secrets, {"ONCEGATE_SCHEMA": "oncegate"}).splitlines()


class ShippedConfigurations(unittest.TestCase):
    def test_every_file_of_0_5_0_loads(self):
        self.assert_files_load("0.5.0", count=8)

    def test_every_file_of_1_0_0_loads(self):
        self.assert_files_load("1.0.0", count=9)

    def test_every_file_of_1_1_0_loads(self):
        self.assert_files_load("1.1.0", count=9)

    def test_every_file_of_1_2_0_loads(self):
        self.assert_files_load("1.2.0", count=9)

    def test_every_file_of_1_3_0_loads(self):
        self.assert_files_load("1.3.0", count=9)

    def test_every_file_of_1_4_0_loads(self):
        self.assert_files_load("1.4.0", count=9)

    def assert_files_load(self, version, count):
        files = shipped_configurations(version)
        self.assertEqual(len(files), count)
        chart = "deploy/helm/oncegate/values.yaml"
        files[chart] = parse_documents(files[chart])[0]["config"]
        for name, text in files.items():
            with self.subTest(name):
                self.assertEqual(errors_of(text), [])
