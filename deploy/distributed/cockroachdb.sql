-- Tables for CockroachDB 23.2 or later. Run `cockroach sql -f cockroachdb.sql`, then configure
-- `store: { url: postgresql://..., migrate: never }`. Oncegate retries statements after serialization failures.
--
-- The reaper updates some rows of a table and deletes others in one statement, which requires the following setting.
-- This is safe because it never modifies the same row twice.
ALTER ROLE ALL SET enable_multiple_modifications_of_table = on;
\ir tables.sql
