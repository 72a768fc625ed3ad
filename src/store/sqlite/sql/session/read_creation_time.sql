-- Returns when the store was created.
SELECT applied_at FROM schema_migrations WHERE version = (SELECT min(version) FROM schema_migrations);
