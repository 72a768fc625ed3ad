-- Scans a range of IDs, such as those of one scope.
--   ?1 the last ID scanned   ?2 the highest ID
SELECT number, has_request, id, route, state, attempt, owner, fingerprint, created_ms, lease_until_ms, expires_ms,
       ttl_ms, tombstone_ms, completed_ms, cause, cause_status, note, operation_id, guard_id, caller_digest, trace_id,
       summary, instance, queued, awaits_delivery, chunks, body_bytes
FROM record_status_22
WHERE id > ?1 AND id <= ?2
ORDER BY id;
