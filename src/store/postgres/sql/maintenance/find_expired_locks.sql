-- Lists the expired entity locks with their holders.
--   $1 earliest and $2 latest expiry time   $3 array of entities to omit   $4 row limit
SELECT expires_ms, entity, holder
FROM entity_locks
WHERE expires_ms BETWEEN $1 AND $2 AND entity <> ALL ($3)
ORDER BY expires_ms
LIMIT $4;
