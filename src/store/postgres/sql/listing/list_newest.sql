-- Scans records from newest to oldest. The caller filters the rows, so that the work per statement is limited.
--   $1 created_ms and $2 id of the last row scanned   $3 row limit
SELECT id, created_ms, route, effective_state
FROM record_status
WHERE (created_ms, id) < ($1, $2)
ORDER BY created_ms DESC, id DESC
LIMIT $3;
