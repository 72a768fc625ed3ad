"""Checks that each active requirement is covered by a registered test. See tests/requirements.py."""

import os
import sys
import unittest

sys.path.insert(0, os.path.dirname(os.path.dirname(os.path.abspath(__file__))))

import requirements as subject  # noqa: E402
from source_tree import files, read_text  # noqa: E402


def numbers(references):
    return [ref.number for ref in references]


class Requirements(unittest.TestCase):
    def test_catch2_tags_are_collected(self):
        source = 'TEST_CASE("a key; and [R9]", "[R1][keys][R3]-[R5]") {}\nTEST_CASE("split "\n "name", "[R7]"\n "[R8]") {}\n'
        self.assertEqual(numbers(subject.cpp_references("t.cpp", source)), [1, 3, 4, 5, 7, 8])

    def test_cpp_comments_sections_and_hidden_tests_are_ignored(self):
        for source in ('// TEST_CASE("a", "[R1]")', '/* TEST_CASE("a", "[R1]") */', 'SECTION("[R1]") {}', 'INFO("[R1]");',
                       'TEST_CASE("[R1]") {}', 'TEST_CASE("hidden", "[.][R1]") {}', 'TEST_CASE("may fail", "[R1][!mayfail]") {}'):
            self.assertEqual(subject.cpp_references("t.cpp", source), [], source)

    def test_leading_docstring_tags_are_collected(self):
        source = 'class A:\n    def test_a(self):\n        """[R1] [R3]-[R5] Text, not [R9]."""\n'
        self.assertEqual(numbers(subject.python_references("t.py", source)), [1, 3, 4, 5])

    def test_misplaced_python_tags_and_skipped_tests_are_ignored(self):
        for source in ('"""[R1]"""\n', 'class A:\n    """[R1]"""\n', 'class A:\n    def helper(self):\n        """[R1]"""\n',
                       'class A:\n    def test_a(self):\n        # [R1]\n        pass\n',
                       'class A:\n    def test_a(self):\n        """Unlike [R1]."""\n',
                       'class A:\n    @unittest.skip("x")\n    def test_a(self):\n        """[R1]"""\n',
                       '@unittest.skip("x")\nclass A:\n    def test_a(self):\n        """[R1]"""\n',
                       'class A:\n    @unittest.expectedFailure\n    def test_a(self):\n        """[R1]"""\n'):
            self.assertEqual(subject.python_references("t.py", source), [], source)

    def test_untested_requirement_is_reported(self):
        lines = subject.parse_requirements("1  N  one thing\n2  D  later: other work | two\n3  D  three\n")
        ref = subject.Reference(3, "t.py", 1, "A.test_a")
        self.assertEqual(len(subject.find_errors(lines, {3: [ref]})), 1)
        self.assertEqual(len(subject.find_errors(lines, {1: [ref], 3: [ref]})), 0)
        self.assertEqual(len(subject.find_errors(lines, {1: [ref], 2: [ref], 3: [ref]})), 1, "stale `later` mark")
        self.assertEqual(len(subject.find_errors(lines, {1: [ref], 3: [ref], 900: [ref]})), 1, "unknown requirement")

    def test_every_system_test_is_registered_with_ctest(self):
        self.assertEqual(sorted(set(files("tests/system", suffixes=("_test.py",))) - set(subject.registered_system_tests())), [])

    def test_no_requirement_number_is_missing(self):
        lines = subject.parse_requirements(read_text("tests/data/requirements.txt"))
        self.assertEqual(sorted(lines), [*range(1, 114), *range(141, 152)])

    def test_every_requirement_has_a_test(self):
        lines = subject.parse_requirements(read_text("tests/data/requirements.txt"))
        findings = subject.find_errors(lines, subject.collect_references())
        self.assertEqual(findings, [], "\n" + "\n".join(findings))


if __name__ == "__main__":
    unittest.main()
