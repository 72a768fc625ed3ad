"""The Dockerfile agrees with the tree: what it copies is there and let through, what it runs exists, what it promises is set. Building it takes
a whole compilation; deploy/check-image.sh does that."""

import glob
import json
import re
import unittest

from documents import path_of, project_version, text_of

from harness.proxy import run_command


def instructions():
    """(word, rest) of each, continuation lines joined."""
    lines = [line for line in text_of("Dockerfile").splitlines() if not line.startswith("#")]
    joined = re.sub(r"\\\n\s*", "", "\n".join(lines))
    return [tuple(line.split(None, 1)) for line in joined.splitlines() if line.strip()]


class Dockerfile(unittest.TestCase):
    def setUp(self):
        self.all = instructions()
        self.last_stage = self.all[max(at for at, (word, _) in enumerate(self.all) if word == "FROM"):]

    def values(self, wanted):
        return [rest for word, rest in self.last_stage if word == wanted]

    def test_what_is_copied_reaches_the_build(self):
        """.dockerignore leaves everything out that it does not name."""
        ignored = text_of(".dockerignore").split()
        self.assertEqual(ignored[0], "*")
        for word, rest in self.all:
            if word == "COPY" and not rest.startswith("--from"):
                for source in rest.split()[:-1]:
                    self.assertTrue(any(source == kept or source.startswith(kept + "/") for kept in self.kept(ignored)), source)
                    self.assertTrue(glob.glob(path_of(source)), source)

    @staticmethod
    def kept(ignored):
        return [line[1:] for line in ignored if line.startswith("!")]

    def test_the_packages_come_from_the_one_list(self):
        lists = text_of("deploy/debian.sh")
        for function in ("install_build_packages", "runtime_packages", "install_missing", "build_jobs"):
            self.assertIn(function, text_of("Dockerfile"))
            self.assertIn(f"\n{function}() {{", lists)

    def test_every_command_is_one_of_the_program(self):
        """Run without a shell: in exec form."""
        (entry,), (command,), (check,) = self.values("ENTRYPOINT"), self.values("CMD"), self.values("HEALTHCHECK")
        self.assertEqual(json.loads(entry), ["oncegate"])
        asked = json.loads(check.partition("CMD ")[2])
        self.assertEqual(asked[:2], ["oncegate", "health"])
        for words in (json.loads(command), asked[1:]):
            said = run_command(words[0], "--help")
            self.assertEqual(said.returncode, 0, words)
            for option in (word for word in words if word.startswith("-")):
                self.assertRegex(said.stdout, rf"(^|[ ,]){option}\b")
        self.assertRegex(text_of("config", json.loads(command)[2].rpartition("/")[2]), r"\$\{ONCEGATE_BIND:-")

    def test_it_is_nobody_special(self):
        """A numbered user, which an orchestrator can tell from root; one place to write; labels with the version."""
        self.assertEqual(self.values("USER"), ["10001:10001"])
        self.assertEqual(self.values("VOLUME"), self.values("WORKDIR"))
        self.assertIn(f"VERSION={project_version()}", self.values("ARG"))
        for label in ("title", "description", "licenses", "version", "revision"):
            self.assertIn(f"org.opencontainers.image.{label}=", self.values("LABEL")[0])


if __name__ == "__main__":
    unittest.main(verbosity=2)
