-- Reduces an expired record to a tombstone.
--   ?1 number   ?2 end of the tombstone period
UPDATE records
SET state = 'tombstone', expires_ms = ?2, completed_ms = NULL, reason = '', upstream_committed = 0, summary = x'',
    chunks = 0, body_bytes = 0, checkpoint_name = NULL, checkpoint_state = NULL
WHERE number = ?1;
