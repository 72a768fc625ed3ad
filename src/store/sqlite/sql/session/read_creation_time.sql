-- Returns when the store was created.
SELECT applied_at FROM schema_migrations ORDER BY version LIMIT 1;
