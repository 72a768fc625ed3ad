-- Lists the requests that are due, most overdue first. It takes no locks, because dequeue_requests.sql decides which
-- instance delivers each request.
--   $1 earliest and $2 latest due time   $3 array of IDs to omit   $4 row limit   $5 array of excluded routes
--   $6 array of excluded entities, with their full IDs
SELECT due_ms, id, octet_length(head) + octet_length(body)
FROM live_requests
WHERE NOT dead_letter AND due_ms BETWEEN $1 AND $2 AND id <> ALL ($3) AND route <> ALL ($5)
  AND entity <> ALL ($6)
ORDER BY due_ms
LIMIT $4;
