-- lookup.sql for several records.
--   $1 array of IDs   $2 include the inline bodies
SELECT r.id, full_id, now_ms(), route, state::text, attempt, owner, fingerprint, created_ms, lease_until_ms,
       expires_ms, ttl_ms, tombstone_ms, completed_ms, cause, cause_status, note, operation_id, guard_id,
       caller_digest, trace_id, summary, CASE WHEN instance_attempt = attempt THEN instance END,
       q.id IS NOT NULL AS queued, q.acknowledged IS TRUE AS awaits_delivery, chunks, body_bytes, head,
       CASE WHEN $2 THEN body END
FROM records r
LEFT JOIN LATERAL (SELECT id, acknowledged FROM requests
                   WHERE id = r.id AND is_queued(r.state, r.created_ms, created_ms, dead_letter)
                   LIMIT 1) q ON true
LEFT JOIN LATERAL (SELECT head, body FROM responses WHERE created_ms = r.created_ms AND id = r.id LIMIT 1) p ON true
WHERE r.id = ANY ($1);
