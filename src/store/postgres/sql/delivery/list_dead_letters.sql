-- Lists dead letters, with the columns of find_request.sql.
--   $1 the last ID of the previous page   $2 row limit
SELECT full_id, created_ms, route, tries, dead_letter, due_ms, expires_ms, cause, cause_status, note, maybe_executed,
       missing_route_count, entity, sequence
FROM live_requests
WHERE dead_letter AND id > $1
ORDER BY id
LIMIT $2;
