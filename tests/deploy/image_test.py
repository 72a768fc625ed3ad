"""Static checks of the Dockerfile. container_test.py builds and runs the image, which takes much longer."""

import glob
import json
import re
import subprocess
import sys
import tempfile
import unittest

from tests.deploy.documents import repo_path, project_version, read_text
from tests.deploy.snippets import parse_commands
from tests.harness.paths import ROOT
from tests.harness.proxy import run_command


def instructions():
    """Returns (keyword, arguments) for each instruction, after joining continuation lines."""
    lines = [line for line in read_text("Dockerfile").splitlines() if not line.startswith("#")]
    joined = re.sub(r"\\\n\s*", "", "\n".join(lines))
    return [tuple(line.split(None, 1)) for line in joined.splitlines() if line.strip()]


class Dockerfile(unittest.TestCase):
    def setUp(self):
        self.all = instructions()
        self.last_stage = self.all[max(index for index, (word, _) in enumerate(self.all) if word == "FROM"):]

    def values(self, keyword):
        return [arguments for word, arguments in self.last_stage if word == keyword]

    def test_copied_files_exist_in_the_build_context(self):
        """.dockerignore is an allowlist, so it must include each COPY source."""
        ignored = read_text(".dockerignore").split()
        self.assertEqual(ignored[0], "*")
        for word, arguments in self.all:
            if word == "COPY" and not arguments.startswith("--from"):
                for source in arguments.split()[:-1]:
                    self.assertTrue(any(source == path or source.startswith(path + "/")
                                        for path in self.included_paths(ignored)), source)
                    self.assertTrue(glob.glob(repo_path(source)), source)

    @staticmethod
    def included_paths(ignored):
        return [line[1:] for line in ignored if line.startswith("!")]

    def test_packages_are_installed_through_debian_sh(self):
        script = read_text("deploy/debian.sh")
        for function in ("install_build_packages", "runtime_packages", "install_missing", "build_jobs"):
            self.assertIn(function, read_text("Dockerfile"))
            self.assertIn(f"\n{function}() {{", script)

    def test_training_imports_only_copied_files_and_the_standard_library(self):
        sources = [arguments.split()[0] for word, arguments in self.all
                   if word == "COPY" and arguments.startswith("tests/")]
        with tempfile.TemporaryDirectory() as directory:
            subprocess.run(["cp", "--recursive", "--parents", *sources, directory], cwd=ROOT, check=True)
            # -E ignores PYTHONPATH, and -S hides the installed packages.
            subprocess.run([sys.executable, "-BES", "-m", "tests.bench.train", "--help"], cwd=directory, check=True)

    def test_default_build_has_no_training_run(self):
        self.assertIn(("ARG", "OPTIMIZE=no"), self.all)

    def test_release_and_image_check_build_the_optimized_program(self):
        for path in (".github/workflows/release.yml", "deploy/check-image.sh"):
            (build,) = (command for command in parse_commands(read_text(path))
                        if command.startswith(("docker build ", "buildah build ")))
            self.assertIn(" --build-arg OPTIMIZE=yes ", build, path)

    def test_commands_use_exec_form_and_valid_options(self):
        (entry,), (command,), (check,) = self.values("ENTRYPOINT"), self.values("CMD"), self.values("HEALTHCHECK")
        self.assertEqual(json.loads(entry), ["oncegate"])
        health_command = json.loads(check.partition("CMD ")[2])
        self.assertEqual(health_command[:2], ["oncegate", "health"])
        for words in (json.loads(command), health_command[1:]):
            result = run_command(words[0], "--help")
            self.assertEqual(result.returncode, 0, words)
            for option in (word for word in words if word.startswith("-")):
                self.assertRegex(result.stdout, rf"(^|[ ,]){option}\b")

    def test_default_command_reads_the_variables_of_the_image(self):
        self.assertEqual(json.loads(self.values("CMD")[0]), ["proxy"])
        self.assertIn("ONCEGATE_LISTEN=0.0.0.0:8080", self.values("ENV")[0].split())
        self.assertRegex(run_command("proxy", "--help").stdout, r"--listen .*\bONCEGATE_LISTEN\b")

    def test_image_declares_a_non_root_user_a_volume_and_labels(self):
        self.assertEqual(self.values("USER"), ["10001:10001"])
        self.assertEqual(self.values("VOLUME"), self.values("WORKDIR"))
        self.assertIn(f"VERSION={project_version()}", self.values("ARG"))
        for label in ("title", "description", "licenses", "version", "revision"):
            self.assertIn(f"org.opencontainers.image.{label}=", self.values("LABEL")[0])
