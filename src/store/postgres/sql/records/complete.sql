-- Records the response, or marks the record as not replayable. Returns no row if the attempt was superseded.
--   $1 id   $2 owner   $3 attempt   $4 new state   $5 reason   $6 committed by the upstream
--   $7 response head   $8 inline body   $9 number of chunks   $10 body size
UPDATE records
SET state = $4::record_state, reason = $5, upstream_committed = $6,
    head = $7, body = $8, chunks = $9, body_bytes = $10,
    completed_ms = now_ms(), expires_ms = expiry_when_finished(created_ms, now_ms(), ttl_ms)
WHERE id = $1 AND matches_token(owner, attempt, $2, $3) AND is_open(state) IS TRUE
RETURNING id;
