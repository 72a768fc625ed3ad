-- Returns those sessions of timed-out connections that this server is still running. A session that waits for its
-- client has a dead connection instead. A process of another role has only reused the ID.
--   $1 array of process IDs
SELECT activity.pid
FROM unnest($1) AS timed_out (pid), pg_catalog.pg_stat_get_activity(timed_out.pid::integer) AS activity
WHERE activity.pid <> pg_backend_pid() AND pg_get_userbyid(activity.usesysid) = session_user
  AND activity.wait_event_type IS DISTINCT FROM 'Client';
