-- lookup.sql for several records.
--   $1 array of IDs   $2 include the inline bodies
SELECT id, full_id, now_ms(), route, state, attempt, owner, fingerprint, created_ms, lease_until_ms,
       expires_ms, ttl_ms, tombstone_ms, completed_ms, reason, upstream_committed, trace_id,
       queued, awaits_delivery, chunks, body_bytes, head, CASE WHEN $2 THEN body END
FROM record_status r
LEFT JOIN LATERAL (SELECT head, body FROM responses WHERE created_ms = r.created_ms AND id = r.id LIMIT 1) p ON true
WHERE id = ANY ($1);
