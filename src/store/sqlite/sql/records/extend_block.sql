-- Restarts the TTL of a record whose retry was refused.
--   ?1 number   ?2 expiry time
UPDATE records SET expires_ms = ?2 WHERE number = ?1;
