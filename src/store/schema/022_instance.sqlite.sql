-- Adds the host name of the instance that started an attempt. 023_instance.postgres.sql describes the columns.

ALTER TABLE records ADD COLUMN instance_attempt INTEGER;
ALTER TABLE records ADD COLUMN instance TEXT;

-- record_status_21, with the instance of the latest attempt.
CREATE VIEW record_status_22 AS
SELECT r.number, q.id IS NOT NULL AS has_request, r.id, r.route, r.state, r.attempt, r.owner, r.fingerprint,
       r.created_ms, r.lease_until_ms, r.expires_ms, r.ttl_ms, r.tombstone_ms, r.completed_ms, r.cause,
       r.cause_status, r.note, r.operation_id, r.guard_id, r.caller_digest, r.trace_id, r.summary,
       CASE WHEN r.instance_attempt = r.attempt THEN r.instance END AS instance,
       q.dead_letter IS 0 AS queued, q.dead_letter IS 0 AND q.acknowledged AS awaits_delivery, r.chunks, r.body_bytes
FROM records r
LEFT JOIN requests q ON q.id = r.id;
