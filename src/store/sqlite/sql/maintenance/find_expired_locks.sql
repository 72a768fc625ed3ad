-- Lists the expired entity locks that are not held, and whether each entity has a stored request.
--   ?1 current time   ?2 row limit
SELECT entity, EXISTS (SELECT 1 FROM requests WHERE entity <> x'' AND entity = l.entity)
FROM entity_locks l
WHERE expires_ms <= ?1
  AND NOT EXISTS (SELECT 1 FROM records WHERE id = l.holder AND state = 'in_flight' AND lease_until_ms > ?1)
ORDER BY expires_ms
LIMIT ?2;
