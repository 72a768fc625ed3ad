-- Reads the lock of an entity.
--   $1 entity
SELECT sequence, holder, expires_ms FROM entity_locks WHERE entity = $1;
