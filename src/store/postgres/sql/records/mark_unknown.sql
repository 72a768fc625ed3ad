-- Ends the lease of an attempt whose outcome is unknown, and optionally returns the record to an earlier attempt.
--   $1 id   $2 owner   $3 attempt   $4 reason
--   $5 owner, $6 number and $7 end of the lease of the earlier attempt, or nulls
-- least() ignores a null, and that lease has already ended. Citus rejects now_ms() inside coalesce().
UPDATE records
SET state = 'unknown', reason = $4, owner = coalesce($5, owner), attempt = coalesce($6, attempt),
    lease_until_ms = least($7, now_ms()), expires_ms = expiry_while_open(least($7, now_ms()), ttl_ms)
WHERE id = $1 AND matches_token(owner, attempt, $2, $3) AND (state = 'in_flight') IS TRUE
RETURNING id;
