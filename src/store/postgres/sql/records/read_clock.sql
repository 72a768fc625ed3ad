-- Returns the store's time and the schema version. A cache is cleared when the version changes.
SELECT now_ms(), coalesce(max(version), 0) FROM schema_migrations;
