"""Checks the repository layout, file names, shell scripts and npm lock files."""

import json
import os
import re
import subprocess
import unittest

import pytest

from source_tree import ROOT, files, read_text

TOP_LEVEL = {
    "CMakeLists.txt", "CMakePresets.json", "CHANGELOG.md", "Dockerfile", "LICENSE", "README.md",
    "config", "deploy", "src", "tests",
}
COMMANDS = ("deploy/quickstart.sh", "deploy/check-image.sh", "deploy/sbom.sh", "deploy/package/manual.sh",
            "deploy/package/optimize.sh", "tests/run.sh", "tests/analysis.sh", "tests/coverage.sh", "tests/fuzz/run.sh",
            "deploy/package/archive.sh", "deploy/package/launcher.sh", ".ci/run",
            "deploy/arm64/setup.sh", "deploy/arm64/emulate.sh", "tests/platforms/arm64.sh", "tests/platforms/conda.sh",
            "deploy/examples/receipts/crash-test.sh")
SCRIPTS = (*COMMANDS, "deploy/debian.sh", "tests/deploy/tools.sh", "deploy/package/postinst", "deploy/package/prerm",
           "deploy/package/postrm")
VAGUE = re.compile(r"(^|[/_])(utils?|common|helpers?|misc)([/_.]|$)")


def is_ignored(name: str) -> bool:
    """Returns whether the name is a hidden file or a build directory (see .gitignore)."""
    return name.startswith(".") or name == "build" or name.startswith("build-")


class Tree(unittest.TestCase):
    def test_root_contains_only_the_expected_entries(self):
        self.assertEqual({name for name in os.listdir(ROOT) if not is_ignored(name)}, TOP_LEVEL)

    def test_commands_are_executable(self):
        for path in COMMANDS:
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
        for path in SCRIPTS:
            result = subprocess.run(["bash", "-n", str(ROOT / path)], capture_output=True, text=True, check=False)
            self.assertEqual(result.returncode, 0, result.stderr)

    @pytest.mark.needs("shellcheck")
    def test_scripts_pass_shellcheck(self):
        result = subprocess.run(["shellcheck", "-x", *SCRIPTS], cwd=ROOT, capture_output=True, text=True, check=False)
        self.assertEqual(result.returncode, 0, result.stdout)

    def test_no_file_has_a_generic_name(self):
        self.assertTrue(VAGUE.search("src/core/string_utils.hpp"))
        self.assertEqual([path for path in files("src", "tests", "config", "deploy") if VAGUE.search(path)], [])

    def test_npm_lock_files_have_checksums_and_no_registry_urls(self):
        for folder in ("tests/system/node", "tests/deploy/node", "tests/differential/packages",
                       "tests/receipts/outbox", "tests/bench/packages", "deploy/examples/receipts/express",
                       "tests/receipts/probes/node"):
            packages = json.loads(read_text(f"{folder}/package-lock.json"))["packages"]
            self.assertEqual([name for name, package in packages.items() if "resolved" in package], [])
            self.assertTrue(all(package.get("integrity") for name, package in packages.items() if name))


if __name__ == "__main__":
    unittest.main()
