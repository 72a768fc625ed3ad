-- Scans the open records from newest to oldest, through the index records_open.
--   ?1 number of the last row scanned
SELECT *
FROM record_status
WHERE state IN ('in_flight', 'unknown') AND completed_ms IS NULL AND number < ?1
ORDER BY number DESC;
