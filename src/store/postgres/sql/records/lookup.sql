-- Reads a record, even if it has expired.
--   $1 id
SELECT r.id, r.full_id, now_ms(), r.route, r.state::text, r.attempt, r.owner, r.fingerprint, r.created_ms,
       r.lease_until_ms, r.expires_ms, r.ttl_ms, r.tombstone_ms, r.completed_ms, r.cause, r.cause_status, r.note,
       r.operation_id, r.guard_id, r.caller_digest, r.trace_id, r.summary,
       CASE WHEN r.instance_attempt = r.attempt THEN r.instance END,
       q.id IS NOT NULL AS queued, q.acknowledged IS TRUE AS awaits_delivery, r.chunks, r.body_bytes, p.head, p.body
FROM records r
LEFT JOIN requests q ON q.id = r.id AND is_queued(r.state, r.created_ms, q.created_ms, q.dead_letter)
LEFT JOIN LATERAL (SELECT head, body FROM responses WHERE created_ms = r.created_ms AND id = $1 LIMIT 1) p ON true
WHERE r.id = $1;
