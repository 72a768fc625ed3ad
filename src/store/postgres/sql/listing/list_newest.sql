-- Scans the records with one stored state from newest to oldest. The caller merges the states and filters the rows, so
-- that the work per statement is limited.
--   $1 stored state   $2 created_ms and $3 id of the last row scanned   $4 row limit   $5 earliest creation time
SELECT id, created_ms, route, effective_state::text
FROM record_status
WHERE state = $1::record_state AND (created_ms, id) < ($2, $3) AND created_ms >= $5
ORDER BY created_ms DESC, id DESC
LIMIT $4;
