-- Starts the next attempt of a record. The chunks stay, because the earlier attempt can own the record again.
--   ?1 number   ?2 owner   ?3 attempt   ?4 trace ID   ?5 end of the lease   ?6 expiry time   ?7 host name
UPDATE records
SET state = 'in_flight', owner = ?2, attempt = ?3, trace_id = ?4, cause = '', cause_status = 0, note = '',
    lease_until_ms = ?5, expires_ms = ?6, instance = ?7, instance_attempt = ?3
WHERE number = ?1;
