-- Notifies the cache that an operator deleted a record. The time increases with each deletion of an ID, even if the
-- clock does not.
--   ?1 id   ?2 reason   ?3 current time
INSERT INTO invalidations (id, reason, deleted_ms) VALUES (?1, ?2, ?3)
ON CONFLICT (id) DO UPDATE SET deleted_ms = max(excluded.deleted_ms, deleted_ms + 1), reason = excluded.reason;
