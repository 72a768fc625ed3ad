-- Returns 0 if the schema has no tables or views, 2 if it has the two tables that identify an Oncegate store, and 1
-- otherwise. The objects of extensions do not count.
--   $1 schema name
SELECT (count(*) > 0)::integer + (count(*) FILTER (WHERE c.relname IN ('schema_migrations', 'log_secret')) = 2)::integer
FROM pg_catalog.pg_class c JOIN pg_catalog.pg_namespace n ON n.oid = c.relnamespace
WHERE n.nspname = $1 AND c.relkind IN ('r', 'p', 'v', 'm', 'f')
  AND NOT EXISTS (SELECT FROM pg_catalog.pg_depend d
                  WHERE d.classid = 'pg_catalog.pg_class'::regclass AND d.objid = c.oid AND d.deptype = 'e');
