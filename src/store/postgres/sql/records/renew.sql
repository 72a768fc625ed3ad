-- Extends a lease. A dead letter keeps its later expiry time, which must still change for delete_record.sql.
--   $1 id   $2 owner   $3 attempt   $4 lease
UPDATE records
SET lease_until_ms = now_ms() + $4 + clock_skew_ms(),
    expires_ms = greatest(expires_ms + 1, expiry_while_open(now_ms() + $4 + clock_skew_ms(), ttl_ms))
WHERE id = $1 AND matches_token(owner, attempt, $2, $3) AND (state = 'in_flight') IS TRUE
RETURNING id;
