-- Deletes an entity lock.
--   ?1 entity
DELETE FROM entity_locks WHERE entity = ?1;
