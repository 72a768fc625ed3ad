-- Deletes entity locks, unless they were acquired again.
--   $1 array of entities   $2 latest expiry time
DELETE FROM entity_locks WHERE entity = ANY ($1) AND (expires_ms <= $2) IS TRUE;
