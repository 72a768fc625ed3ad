-- Returns whether the connection is direct, and whether the database is a Citus cluster. A pooler reports its own
-- process ID to the client.
--   $1 the process ID that the client received
SELECT pg_backend_pid() = $1, EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = 'citus');
