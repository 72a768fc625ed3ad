-- Counts those sessions of timed-out connections that this server is still running. A session that waits for its client
-- has a dead connection instead. A pooler reports its own process IDs, so none is found behind one.
--   $1 array of process IDs
SELECT count(*)
FROM unnest($1) AS timed_out (pid), pg_catalog.pg_stat_get_activity(timed_out.pid::integer) AS activity
WHERE activity.pid <> pg_backend_pid() AND activity.wait_event_type IS DISTINCT FROM 'Client';
