"""Checks that the release build has the options of src/hardening.cmake."""

import os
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

    def test_each_check_fails_for_an_unhardened_program(self):
        with tempfile.TemporaryDirectory() as directory:
            program = os.path.join(directory, "program")
            run("g++", *UNHARDENED, "-o", program, "-x", "c++", "-", stdin=b"int main() {}")
            result = subprocess.run([CHECK, program], capture_output=True, text=True, check=False)
        self.assertEqual((result.returncode, result.stderr.count("missing: ")), (1, 7), result.stderr)
