-- Lists the records to delete or reduce to tombstones, with the size of their stored requests.
--   ?1 latest expiry time   ?2 row limit
SELECT number, has_request, id, route, state, attempt, owner, fingerprint, created_ms, lease_until_ms, expires_ms,
       ttl_ms, tombstone_ms, completed_ms, cause, cause_status, note, operation_id, guard_id, caller_digest, trace_id,
       summary, instance, queued, awaits_delivery, chunks, body_bytes,
       (SELECT length(body) FROM request_contents c WHERE c.id = r.id)
FROM record_status_22 r
WHERE expires_ms <= ?1 AND NOT awaits_delivery
ORDER BY expires_ms
LIMIT ?2;
