-- Reads the lock of an entity.
--   $1 entity
SELECT current_sequence(sequence, expires_ms, now_ms()), holder, expires_ms FROM entity_locks WHERE entity = $1;
