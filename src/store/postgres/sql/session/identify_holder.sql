-- Returns when the node that holds the partition started. Citus evaluates the function on that node.
SELECT pg_postmaster_start_time() FROM schema_migrations LIMIT 1;
