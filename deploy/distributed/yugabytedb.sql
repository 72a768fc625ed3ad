-- Tables for YugabyteDB 2025.1 or later, which is compatible with PostgreSQL 15. Run `ysqlsh -f yugabytedb.sql`, then
-- configure `store: { url: postgresql://..., migrate: never }`.
--
-- Tables are hash-sharded by the first primary key column, the record ID. If two statements conflict, the database
-- aborts one and Oncegate retries it.
\ir tables.sql
