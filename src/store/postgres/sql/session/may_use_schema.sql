-- Returns false if the schema exists and the role lacks USAGE on it. The search path skips such a schema, so PostgreSQL
-- reports all of its objects as missing.
--   $1 quoted schema name
SELECT has_schema_privilege(to_regnamespace($1), 'USAGE') IS NOT FALSE;
