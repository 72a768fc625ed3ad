"""Checks the patterns of the statement relay. A race with an outdated pattern could pass without delaying anything."""

import re

from tests.harness.paths import ROOT
from tests.harness.statement_relay import STATEMENTS


def test_each_pattern_matches_only_its_statement():
    files = {path.stem: re.sub(r"(?m)^ *--.*\n", "", path.read_text(encoding="utf-8"))
             for path in (ROOT / "src/store/postgres/sql").glob("*/*.sql")}
    for statement, pattern in STATEMENTS.items():
        matches = [name for name, text in files.items() if re.search(pattern, text)]
        assert matches == [statement], f"the pattern for {statement} matches {matches}"
