-- Supersedes the attempt of an expired record that has lost some of its chunks. A late completion would otherwise
-- revive the record with an incomplete body.
--   ?1 number
UPDATE records SET attempt = attempt + 1 WHERE number = ?1 AND state IN ('in_flight', 'unknown');
