-- Postpones the expiry of entity locks, unless they were acquired again.
--   $1 array of entities   $2 latest expiry time   $3 the delay after that time
UPDATE entity_locks SET expires_ms = $2 + $3 WHERE entity = ANY ($1) AND (expires_ms <= $2) IS TRUE;
