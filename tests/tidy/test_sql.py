"""Rejects SQL that prevents two releases from sharing a schema. See "Adding a column" in src/store/README.md."""

import re
import unittest

from tests.tidy.source_tree import Finding, files, read_text, report

# An asterisk in a select list precedes a comma, FROM or the end. That of count(*) or of a product does not.
ALL_COLUMNS = r"\*\s*(,|;|FROM\b|\Z)|\.\*|RETURNING\s+\*"
NO_COLUMN_LIST = r"\bINTO\s+\w+(\s+AS\s+\w+)?\s+(VALUES|SELECT|WITH)\b"
POSITIONAL = re.compile(f"{ALL_COLUMNS}|{NO_COLUMN_LIST}", re.IGNORECASE)
DEFINITION = re.compile(r"\b(?:CREATE(?:\s+OR\s+REPLACE)?|ALTER)\s+(?:VIEW|FUNCTION)\s+(?:IF\s+(?:NOT\s+)?EXISTS\s+)?"
                        r'(?:[\w%"]+\.)?"?(\w+)', re.IGNORECASE)


def search(pattern: re.Pattern, sql: str) -> list[tuple[int, re.Match]]:
    """Returns each match outside of comments, with its line number."""
    code = re.sub("--.*", "", sql)
    return [(code.count("\n", 0, match.start()) + 1, match) for match in pattern.finditer(code)]


def positional_columns(path: str, sql: str) -> list[Finding]:
    return [Finding(path, line, "name the columns") for line, _ in search(POSITIONAL, sql)]


def reused_names(migrations: dict[str, str]) -> list[Finding]:
    """Finds the views and functions that a later migration defines again. `migrations` maps each path to its SQL."""
    origins = {}
    return [Finding(path, line, f"the previous release may use {match[1]}; give the changed version a new name")
            for path, sql in sorted(migrations.items()) for line, match in search(DEFINITION, sql)
            if origins.setdefault(match[1].lower(), path) != path]


def read_migrations(backend: str) -> dict[str, str]:
    return {path: read_text(path) for path in files("src/store/schema", suffixes=(f".{backend}.sql",))}


class Sql(unittest.TestCase):
    def test_statements_name_their_columns(self):
        for backend in ("postgres", "sqlite"):
            paths = list(files(f"src/store/{backend}", suffixes=(".sql",)))
            self.assertTrue(paths)
            findings = [finding for path in paths for finding in positional_columns(path, read_text(path))]
            self.assertFalse(findings, report(findings))

    def test_changed_views_and_functions_have_new_names(self):
        findings = reused_names(read_migrations("postgres")) + reused_names(read_migrations("sqlite"))
        self.assertFalse(findings, report(findings))

    def test_positional_columns_are_reported(self):
        for sql in ("SELECT *\nFROM t", "SELECT *, a FROM t", "SELECT a, t.* FROM t", "DELETE FROM t RETURNING *",
                    "REPLACE INTO t VALUES (1)", "INSERT INTO t AS u SELECT 1"):
            self.assertTrue(positional_columns("a.sql", sql), sql)
        self.assertFalse(positional_columns("a.sql", "INSERT INTO t (a, b) SELECT count(*), 2 * 3 FROM u -- u.*"))

    def test_reused_names_are_reported(self):
        for backend, sql in (("sqlite", "DROP VIEW record_status{0}; CREATE VIEW record_status{0} AS SELECT 1"),
                             ("postgres", "CREATE OR REPLACE VIEW live_requests{0} AS SELECT 1"),
                             ("postgres", "CREATE FUNCTION insert_record{0}(added integer DEFAULT 0)")):
            for suffix, count in (("", 1), ("_999", 0)):
                migrations = {**read_migrations(backend), "src/store/schema/999_next.sql": sql.format(suffix)}
                self.assertEqual(len(reused_names(migrations)), count, sql)
