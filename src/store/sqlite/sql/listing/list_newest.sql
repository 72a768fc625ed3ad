-- Scans the records from newest to oldest. The caller filters and limits the rows. No index orders the records by time,
-- but a listing that ends at the last use of a route can skip the newer rows.
--   ?1 number of the last row scanned   ?2 the end of the range of creation times, exclusive
SELECT *
FROM record_status
WHERE number < min(?1, coalesce((SELECT max(last_number) + 1 FROM route_settings WHERE last_used_ms = ?2 - 1), ?1))
ORDER BY number DESC;
