-- list_newest.sql for open records only, which have their own index.
SELECT id, created_ms, route, effective_state
FROM record_status
WHERE is_open(state) AND (created_ms, id) < ($1, $2)
ORDER BY created_ms DESC, id DESC
LIMIT $3;
