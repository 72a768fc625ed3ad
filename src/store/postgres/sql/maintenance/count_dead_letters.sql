-- Counts the dead letters, up to a limit that bounds the work. It has the plan of list_dead_letters.sql. A request that
-- is marked as a dead letter while it is being sent counts as in flight instead.
--   $1 row limit
SELECT count(*)
FROM (SELECT id FROM live_requests WHERE dead_letter AND id > '' ORDER BY id LIMIT $1) AS dead_letters
WHERE NOT (SELECT is_running(state, lease_until_ms, now_ms()) FROM records WHERE id = dead_letters.id);
