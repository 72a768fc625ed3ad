-- Deletes the expired entity locks that are not held.
--   ?1 current time   ?2 row limit
DELETE FROM entity_locks
WHERE entity IN (SELECT entity
                 FROM entity_locks l
                 WHERE l.expires_ms <= ?1
                   AND NOT EXISTS (SELECT 1 FROM records
                                   WHERE id = l.holder AND state = 'in_flight' AND lease_until_ms > ?1)
                 ORDER BY l.expires_ms
                 LIMIT ?2);
