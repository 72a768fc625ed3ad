-- Lists the holders of entity locks that are still running. A record and its lock can be in different partitions.
--   $1 array of IDs
SELECT id FROM records WHERE id = ANY ($1) AND is_running(state, lease_until_ms, now_ms()) IS TRUE;
