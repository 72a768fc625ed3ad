"""Checks that compare.py accepts equal programs, and reports a program that stores other values."""

import pathlib

import pytest

from tests.harness.proxy import binary
from tests.harness.scripts import run_script

pytestmark = pytest.mark.full


def changed_program(text, directory):
    """Returns the path of a copy of the program in which the second byte of `text` is z."""
    content, changed = pathlib.Path(binary()).read_bytes(), directory / "src/oncegate"
    assert text in content, "the program no longer contains this string"
    changed.parent.mkdir()
    (directory / "lib").symlink_to(pathlib.Path(binary()).resolve().parents[1] / "lib")  # The program's C++ runtime.
    changed.write_bytes(content.replace(text, text[:1] + b"z" + text[2:]))
    changed.chmod(0o755)
    return changed


def test_program_equals_itself(capsys):
    run_script("tests.equivalence.compare", binary(), binary(), "--pairs", "5000")
    output = capsys.readouterr().out
    for result in ("outcome: forwarded", "outcome: replayed", "outcome: passthrough", "refusal: 400", "refusal: 401",
                   "refusal: 409", "refusal: 422", "stored: records with an operation ID", "stored: routes"):
        assert result in output, output


@pytest.mark.parametrize("text, report", [(b"*oidc-data", "row of records"), (b"oncegate operation 1", "response"),
                                          (b"keeps_tombstones", "row of routes")],
                         ids=["credential name", "operation ID", "stored route"])
def test_changed_string_in_the_program_is_reported(text, report, tmp_path, capsys):
    changed = changed_program(text, tmp_path)
    with pytest.raises(pytest.fail.Exception, match="exited with status 1"):
        run_script("tests.equivalence.compare", binary(), changed, "--pairs", "5000")
    output = capsys.readouterr().out
    assert f": {report}\n" in output, output


def test_ignore_hides_only_the_matching_part_of_an_error(tmp_path, capsys):
    changed = changed_program(b"matches this host", tmp_path)
    command = "tests.equivalence.compare", binary(), changed, "--pairs", "1000", "--ignore"
    run_script(*command, "m[az]tches")
    with pytest.raises(pytest.fail.Exception, match="exited with status 1"):
        run_script(*command, "this host")
    assert "mztches" in capsys.readouterr().out


def test_allow_accepts_only_the_matching_requests(tmp_path, capsys):
    changed = changed_program(b"matches this host", tmp_path)
    command = "tests.equivalence.compare", binary(), changed, "--pairs", "1000", "--allow"
    run_script(*command, "HTTP/1.1 404")
    assert "allowed difference: HTTP/1.1 404" in capsys.readouterr().out
    with pytest.raises(pytest.fail.Exception, match="exited with status 1"):
        run_script(*command, "HTTP/1.1 400")
    assert "mztches" in capsys.readouterr().out


def test_allow_does_not_hide_another_stored_id(tmp_path, capsys):
    changed = changed_program(b"oncegate operation 1", tmp_path)
    with pytest.raises(pytest.fail.Exception, match="exited with status 1"):
        run_script("tests.equivalence.compare", binary(), changed, "--pairs", "5000", "--allow", ".")
    assert ": row of records\n  old: {'operation_id'" in capsys.readouterr().out
