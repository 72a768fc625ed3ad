-- Lists dead letters, with the columns of find_request.sql.
--   ?1 current time   ?2 the last ID of the previous page   ?3 row limit
SELECT id, created_ms, route, tries, dead_letter, due_ms, expires_ms, cause, cause_status, note, maybe_executed,
       missing_route_count, entity, sequence
FROM request_status
WHERE dead_letter AND id > ?2 AND expires_ms > ?1
ORDER BY id
LIMIT ?3;
