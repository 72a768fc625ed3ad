-- Reads the delivery status of a request.
--   ?1 current time   ?2 id
SELECT id, created_ms, route, tries, dead_letter, due_ms, expires_ms, cause, cause_status, note, maybe_executed,
       missing_route_count, entity, sequence
FROM request_status
WHERE id = ?2 AND (expires_ms > ?1 OR awaits_delivery);
