-- Scans a range of IDs, such as those of one scope.
--   ?1 the last ID scanned   ?2 the highest ID
SELECT * FROM record_status WHERE id > ?1 AND id <= ?2 ORDER BY id;
