-- Describes a new connection: whether it is direct, because a pooler reports its own process ID to the client; whether
-- the database is a Citus cluster; whether commits wait for standbys to apply them; when the server started; and
-- whether a pooler manages the prepared statements, in which case this one has another name in the session.
--   $1 the process ID that the client received   $2 the name under which the client prepared this statement
SELECT pg_backend_pid() = $1, EXISTS (SELECT FROM pg_catalog.pg_extension WHERE extname = 'citus'),
       current_setting('synchronous_commit') = 'remote_apply', pg_postmaster_start_time(),
       NOT EXISTS (SELECT FROM pg_catalog.pg_prepared_statements WHERE name = $2);
