"""Checks that each configuration that version 0.3.0 shipped loads, or fails only with the replacement of a setting."""

import re
import tarfile
import tempfile
import unittest

from documents import check_configuration, repo_path

REMOVAL = re.compile(r"[^:]+:(\d+):\d+: \S+: was removed in version [\d.]+; \w.*")


def shipped_configurations():
    """Returns the text of each file in the `config` folder of version 0.3.0, by name."""
    with tarfile.open(repo_path("tests/data/config-0.3.0.tar.gz")) as archive:
        return {member.name: archive.extractfile(member).read().decode() for member in archive}


def errors_of(text):
    with tempfile.TemporaryDirectory() as directory:
        return check_configuration(text, directory).splitlines()


class ShippedConfigurations(unittest.TestCase):
    def test_files_with_only_fixed_values_load(self):
        files = shipped_configurations()
        for name in ("oncegate.yaml", "quickstart.yaml", "sidecar.yaml"):
            with self.subTest(name):
                self.assertEqual(errors_of(files[name]), [])

    def test_edge_file_loads_after_the_reported_setting_is_deleted(self):
        text = shipped_configurations()["edge.yaml"]
        errors = errors_of(text)
        self.assertEqual(len(errors), 1, errors)
        self.assertRegex(errors[0], REMOVAL)
        self.assertIn("round-robin", errors[0])
        lines = text.splitlines()
        self.assertEqual(lines.pop(int(REMOVAL.search(errors[0]).group(1)) - 1).strip(), "balance: least_requests")
        self.assertEqual(errors_of("\n".join(lines)), [])


if __name__ == "__main__":
    unittest.main(verbosity=2)
