-- Scans a range of IDs, such as those of one scope, with the columns of list_newest.sql.
--   $1 the last ID scanned   $2 the lowest ID   $3 the highest ID   $4 row limit
SELECT id, created_ms, route, effective_state::text
FROM record_status
WHERE id > $1 AND id BETWEEN $2 AND $3
ORDER BY id
LIMIT $4;
