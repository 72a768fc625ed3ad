-- Lists the expired entity locks that are not held.
--   $1 latest expiry time   $2 row limit
SELECT entity
FROM entity_locks
WHERE expires_ms <= $1
  AND holder NOT IN (SELECT id FROM records WHERE is_running(state, lease_until_ms, now_ms()))
ORDER BY expires_ms
LIMIT $2;
