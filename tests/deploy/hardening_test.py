"""Checks that the release build has the options of src/hardening.cmake."""

import os
import pathlib
import re
import subprocess
import tempfile
import unittest

from tests.deploy.documents import repo_path
from tests.harness.programs import run
from tests.harness.proxy import binary

CHECK = repo_path("deploy/check-hardening.sh")
UNHARDENED = ("-no-pie", "-fno-stack-protector", "-U_FORTIFY_SOURCE", "-Wl,-z,norelro,-z,lazy,-z,execstack")


class Hardening(unittest.TestCase):
    def test_program_is_hardened(self):
        run(CHECK, binary())

    def test_build_adds_only_the_runtime_to_library_paths(self):
        # With another folder, the test programs could load a different OpenSSL than the program that they test.
        rules = pathlib.Path(binary()).parents[1] / "build.ninja"
        if not rules.exists():
            self.skipTest("the program is not in a build folder of Ninja")
        paths = re.findall(r'-Wl,-rpath,("[^"]*"|\S+)', rules.read_text())
        folders = {folder for path in paths for folder in path.strip('"').split(":") if folder}
        self.assertEqual({folder.endswith("/lib/oncegate/gcc") for folder in folders}, {True}, folders)

    def test_each_check_fails_for_an_unhardened_program(self):
        with tempfile.TemporaryDirectory() as directory:
            program = os.path.join(directory, "program")
            run("g++", *UNHARDENED, "-o", program, "-x", "c++", "-", stdin=b"int main() {}")
            result = subprocess.run([CHECK, program], capture_output=True, text=True, check=False)
        self.assertEqual((result.returncode, result.stderr.count("missing: ")), (1, 7), result.stderr)

    def test_library_path_must_be_relative_to_the_program(self):
        # The loader resolves an empty or relative entry against the working directory.
        cases = {"$ORIGIN": None, "$ORIGIN/../lib:${ORIGIN}/lib": None, "/opt/lib": "/opt/lib",
                 "$ORIGIN/lib:/opt/lib": "/opt/lib", "lib": "lib", "$ORIGIN/lib:": "", "$ORIGINAL": "$ORIGINAL"}
        with tempfile.TemporaryDirectory() as directory:
            code, program = os.path.join(directory, "main.o"), os.path.join(directory, "program")
            run("g++", "-c", "-o", code, "-x", "c++", "-", stdin=b"int main() {}")
            for tag in ("--enable-new-dtags", "--disable-new-dtags"):
                for path, refused in cases.items():
                    with self.subTest(tag=tag, path=path):
                        run("g++", "-o", program, code, f"-Wl,{tag},-rpath,{path}")
                        result = subprocess.run([CHECK, program], capture_output=True, text=True, check=False)
                        self.assertEqual(re.findall(r"(?m)^unsafe library path: '(.*)'", result.stderr),
                                         [] if refused is None else [refused])

    def test_absolute_library_path_alone_fails_the_check(self):
        content = pathlib.Path(binary()).read_bytes()
        with tempfile.NamedTemporaryFile() as program:
            program.write(content.replace(b"$ORIGIN/../lib/oncegate", b"/ORIGIN/../lib/oncegate"))
            program.flush()
            result = subprocess.run([CHECK, program.name], capture_output=True, text=True, check=False)
        self.assertEqual((result.returncode, result.stderr.count("\n")), (1, 1), result.stderr)
