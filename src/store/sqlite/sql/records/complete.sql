-- Finishes a record as completed or not replayable.
--   ?1 number   ?2 new state   ?3 reason   ?4 committed by the upstream   ?5 number of chunks   ?6 body size
--   ?7 current time   ?8 expiry time
UPDATE records
SET state = ?2, reason = ?3, upstream_committed = ?4, chunks = ?5, body_bytes = ?6, completed_ms = ?7, expires_ms = ?8
WHERE number = ?1;
