"""The shape of the repository: what lies at the top, and that its commands can be run."""

import json
import os
import re
import shutil
import subprocess
import unittest

from source_tree import ROOT, files, text_of

TOP_LEVEL = {
    "CMakeLists.txt", "CMakePresets.json", "CHANGELOG.md", "Dockerfile", "LICENSE", "README.md",
    "config", "deploy", "src", "tests",
}
COMMANDS = ("deploy/quickstart.sh", "deploy/check-image.sh", "deploy/sbom.sh", "deploy/package/manual.sh", "tests/run.sh", "tests/analysis.sh", "tests/coverage.sh",
            "tests/fuzz/run.sh", ".ci/run")
SCRIPTS = (*COMMANDS, "deploy/debian.sh", "tests/deploy/tools.sh", "deploy/package/postinst", "deploy/package/prerm", "deploy/package/postrm")
VAGUE = re.compile(r"(^|[/_])(utils?|common|helpers?|misc)([/_.]|$)")


def is_made(name: str) -> bool:
    """Hidden files, and folders that a build makes (see .gitignore)."""
    return name.startswith(".") or name == "build" or name.startswith("build-")


class Tree(unittest.TestCase):
    def test_the_top_level_is_exactly_this(self):
        self.assertEqual({name for name in os.listdir(ROOT) if not is_made(name)}, TOP_LEVEL)

    def test_the_commands_can_be_executed(self):
        for path in COMMANDS:
            self.assertTrue(os.access(ROOT / path, os.X_OK), path)

    def test_ci_runs_the_same_command_as_a_developer(self):
        self.assertIn("tests/run.sh", text_of(".ci/run"))

    def test_the_scripts_parse(self):
        for path in SCRIPTS:
            done = subprocess.run(["bash", "-n", str(ROOT / path)], capture_output=True, text=True, check=False)
            self.assertEqual(done.returncode, 0, done.stderr)

    @unittest.skipUnless(shutil.which("shellcheck"), "shellcheck is not installed")
    def test_the_scripts_pass_shellcheck(self):
        done = subprocess.run(["shellcheck", "-x", *SCRIPTS], cwd=ROOT, capture_output=True, text=True, check=False)
        self.assertEqual(done.returncode, 0, done.stdout)

    def test_names_say_what_a_file_is_for(self):
        self.assertTrue(VAGUE.search("src/core/string_utils.hpp"))
        self.assertEqual([path for path in files("src", "tests", "config", "deploy") if VAGUE.search(path)], [])

    def test_the_node_packages_are_locked_without_naming_a_registry(self):
        for folder in ("tests/system/node", "tests/deploy/node"):
            packages = json.loads(text_of(f"{folder}/package-lock.json"))["packages"]
            self.assertEqual([name for name, package in packages.items() if "resolved" in package], [])
            self.assertTrue(all(package.get("integrity") for name, package in packages.items() if name))


if __name__ == "__main__":
    unittest.main()
