-- Returns a row if the record that last acquired an entity lock is still running. On Citus, the record and the lock
-- are on different shards.
--   $1 id
SELECT id FROM records WHERE id = $1 AND is_running(state, lease_until_ms, now_ms()) IS TRUE;
