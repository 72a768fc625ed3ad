-- Reads the sort key of an entity, the holder of its lock, whether the holder is running, and the expiry time.
--   ?1 current time   ?2 entity
SELECT sequence, holder, r.state = 'in_flight' AND r.lease_until_ms > ?1, l.expires_ms
FROM entity_locks l
LEFT JOIN records r ON r.id = l.holder
WHERE entity = ?2;
