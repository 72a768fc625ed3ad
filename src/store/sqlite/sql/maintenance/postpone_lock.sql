-- Postpones the expiry of an entity lock.
--   ?1 entity   ?2 expiry time
UPDATE entity_locks SET expires_ms = ?2 WHERE entity = ?1;
