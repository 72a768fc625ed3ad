-- Reads the delivery status of a request.
--   $1 id
SELECT id, created_ms, route, tries, dead_letter, next_event_ms, reason, maybe_executed, missing_route_count
FROM live_requests
WHERE id = $1;
