-- Notifies all caches that an operator deleted a record. The time increases with each deletion of an ID, even if the
-- clock does not.
--   $1 id   $2 reason   $3 full ID
INSERT INTO invalidations AS i (id, full_id, deleted_ms, reason)
VALUES ($1, $3, now_ms(), $2)
ON CONFLICT (id) DO UPDATE SET deleted_ms = greatest(excluded.deleted_ms, i.deleted_ms + 1), reason = excluded.reason
RETURNING id;
