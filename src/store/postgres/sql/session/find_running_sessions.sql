-- Returns those sessions of timed-out connections that this server is still running. It excludes a session that waits
-- for its client, because its connection is dead, and a process of another role, which has reused the ID.
--   $1 array of process IDs
SELECT activity.pid
FROM unnest($1) AS timed_out (pid), pg_catalog.pg_stat_get_activity(timed_out.pid::integer) AS activity
WHERE activity.pid <> pg_backend_pid() AND pg_get_userbyid(activity.usesysid) = session_user
  AND activity.wait_event_type IS DISTINCT FROM 'Client';
