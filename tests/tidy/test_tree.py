"""Checks the repository layout, file names, shell scripts and npm lock files."""

import json
import os
import re
import subprocess
import unittest

from tests.harness.paths import ROOT, TOP_LEVEL
from tests.tidy.source_tree import files, is_shell_script, read_text

VAGUE = re.compile(r"(^|[/_])(utils?|common|helpers?|misc)([/_.]|$)")


def shell_scripts() -> list[str]:
    return [path for path in files() if is_shell_script(ROOT / path)]


class Tree(unittest.TestCase):
    def test_root_contains_only_the_expected_entries(self):
        self.assertEqual({path.split("/")[0] for path in files() if not path.startswith(".")}, TOP_LEVEL)

    def test_commands_are_executable(self):
        commands = [path for path in shell_scripts() if read_text(path).startswith("#!")]
        self.assertIn(".ci/run", commands)
        for path in commands:
            self.assertTrue(os.access(ROOT / path, os.X_OK), path)

    def test_ci_runs_the_same_command_as_a_developer(self):
        self.assertIn("tests/run.sh", read_text(".ci/run"))

    def test_weekly_workflow_runs_every_group(self):
        groups = re.search(r"^all_groups=\((.*?)\)", read_text("tests/run.sh"), re.M)[1]
        self.assertCountEqual(re.findall(r"--group (\w+)", read_text(".github/workflows/full.yml")), groups.split())

    def test_workflows_run_the_steps_that_belong_to_no_tier(self):
        self.assertIn("--step fresh-seeds", read_text(".github/workflows/full.yml"))
        self.assertIn("--step citus-verified", read_text(".github/workflows/release.yml"))

    def test_scripts_have_valid_syntax(self):
        for path in shell_scripts():
            result = subprocess.run(["bash", "-n", str(ROOT / path)], capture_output=True, text=True, check=False)
            self.assertEqual(result.returncode, 0, result.stderr)

    def test_no_file_has_a_generic_name(self):
        self.assertTrue(VAGUE.search("src/core/string_utils.hpp"))
        self.assertEqual([path for path in files("src", "tests", "config", "deploy") if VAGUE.search(path)], [])

    def test_npm_lock_files_have_checksums_and_no_registry_urls(self):
        locks = list(files(suffixes=("package-lock.json",)))
        self.assertIn("tests/system/node/package-lock.json", locks)
        for path in locks:
            packages = json.loads(read_text(path))["packages"]
            self.assertEqual([name for name, package in packages.items() if "resolved" in package], [])
            self.assertTrue(all(package.get("integrity") for name, package in packages.items() if name))

    def test_no_test_changes_the_import_path(self):
        self.assertEqual([path for path in files("tests", suffixes=(".py",))
                          if re.search(r"\bsys\.path\b", read_text(path))], [])
