-- Scans the records from newest to oldest. The caller filters and limits the rows.
--   ?1 number of the last row scanned
SELECT * FROM record_status WHERE number < ?1 ORDER BY number DESC;
