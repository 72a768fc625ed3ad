-- Ends the lease of an attempt whose outcome is unknown, or returns the record to an earlier attempt.
--   ?1 number   ?2 owner   ?3 attempt   ?4 reason   ?5 end of the lease   ?6 expiry time
UPDATE records
SET state = 'unknown', owner = ?2, attempt = ?3, reason = ?4, lease_until_ms = ?5, expires_ms = ?6
WHERE number = ?1;
