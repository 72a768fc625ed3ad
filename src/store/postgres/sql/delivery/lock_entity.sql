-- Acquires an entity lock. Every acquisition increases expires_ms, so the statement returns no row if the lock was
-- acquired since the caller read it.
--   $1 entity   $2 the message's sort key   $3 new holder   $4 retention   $5 expires_ms as read by the caller
INSERT INTO entity_locks AS l (entity, sequence, holder, expires_ms)
VALUES ($1, '', $3, now_ms() + $4)
ON CONFLICT (entity) DO UPDATE
SET holder = excluded.holder,
    expires_ms = greatest(l.expires_ms + 1, excluded.expires_ms)
WHERE l.expires_ms = $5 AND l.sequence <= $2
RETURNING entity;
