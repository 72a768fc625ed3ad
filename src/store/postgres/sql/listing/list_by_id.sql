-- Scans a range of IDs, such as those of one scope, with the columns of list_newest.sql.
--   $1 the last ID scanned   $2 the highest ID   $3 row limit
SELECT id, created_ms, route, effective_state
FROM record_status
WHERE id > $1 AND id <= $2
ORDER BY id
LIMIT $3;
