-- Lists the holders of entity locks that are still running. On Citus, a record and its lock are on different shards.
--   $1 array of IDs
SELECT id FROM records WHERE id = ANY ($1) AND is_running(state, lease_until_ms, now_ms()) IS TRUE;
