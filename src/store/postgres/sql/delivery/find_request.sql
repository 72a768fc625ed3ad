-- Reads the delivery status of a request.
--   $1 id
SELECT r.full_id, q.created_ms, r.route, q.tries, q.dead_letter, q.due_ms, r.expires_ms, q.cause, q.cause_status,
       q.note, q.maybe_executed, q.missing_route_count, q.entity, q.sequence
FROM requests q
JOIN records r ON r.id = q.id AND (r.created_ms = q.created_ms) IS TRUE
WHERE q.id = $1 AND is_request_live(r.state, r.expires_ms, q.acknowledged, q.dead_letter, now_ms());
