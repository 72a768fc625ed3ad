"""Every shipped configuration and documented example must be readable by an independent YAML parser."""

import re
import unittest

from tests.deploy.documents import load_document, parse_documents, read_text
from tests.harness.paths import matching_files


class StandardYaml(unittest.TestCase):
    def test_configuration_files(self):
        paths = matching_files("config/*.yaml", "deploy/**/oncegate.yaml")
        self.assertIn("config/oncegate.yaml", paths)
        for path in paths:
            with self.subTest(path):
                self.assertIn("routes", load_document(path))

    def test_default_configuration_of_the_chart(self):
        self.assertIn("routes", parse_documents(load_document("deploy/helm/oncegate/values.yaml")["config"])[0])

    def test_examples_in_the_manuals(self):
        examples = [(path, example) for path in matching_files("README.md", "deploy/**/*.md")
                    for example in re.findall(r"```yaml\n(.*?)```", read_text(path), re.DOTALL)]
        self.assertTrue(examples)
        for path, example in examples:
            with self.subTest(path, example=example):
                parse_documents(example)
