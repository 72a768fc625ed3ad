-- Returns the schema version. The cache is cleared when it changes.
SELECT max(version) FROM schema_migrations;
