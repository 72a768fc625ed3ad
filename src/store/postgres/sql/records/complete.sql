-- Finishes a record as completed or not replayable. Returns no row if the attempt was superseded. put_response.sql
-- follows in the same transaction.
--   $1 id   $2 owner   $3 attempt   $4 new state   $5 reason   $6 committed by the upstream
--   $7 number of chunks   $8 body size
UPDATE records
SET state = $4::record_state, reason = $5, upstream_committed = $6, chunks = $7, body_bytes = $8,
    completed_ms = now_ms(), expires_ms = expiry_when_finished(created_ms, now_ms(), ttl_ms)
WHERE id = $1 AND matches_token(owner, attempt, $2, $3) AND is_open(state) IS TRUE
RETURNING id;
