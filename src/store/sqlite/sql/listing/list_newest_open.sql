-- Scans the open records from newest to oldest, through the index records_open.
--   ?1 number of the last row scanned
SELECT number, has_request, id, route, state, attempt, owner, fingerprint, created_ms, lease_until_ms, expires_ms,
       ttl_ms, tombstone_ms, completed_ms, cause, cause_status, note, operation_id, guard_id, caller_digest, trace_id,
       summary, instance, queued, awaits_delivery, chunks, body_bytes
FROM record_status_22
WHERE state IN ('in_flight', 'unknown') AND completed_ms IS NULL AND number < ?1
ORDER BY number DESC;
