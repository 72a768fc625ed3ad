-- Stores the sort key and the holder of an entity lock.
--   ?1 entity   ?2 sort key   ?3 holder   ?4 expiry time
INSERT INTO entity_locks (entity, sequence, holder, expires_ms) VALUES (?1, ?2, ?3, ?4)
ON CONFLICT (entity) DO UPDATE SET sequence = ?2, holder = ?3, expires_ms = ?4;
