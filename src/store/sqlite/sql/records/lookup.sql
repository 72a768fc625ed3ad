-- Reads a record, even if it has expired.
--   ?1 id
SELECT * FROM record_status WHERE id = ?1;
