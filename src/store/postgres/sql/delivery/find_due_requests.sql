-- Lists the requests that are due, most overdue first. It takes no locks, which Citus does not allow across shards;
-- dequeue_request.sql decides which instance delivers each request.
--   $1 earliest due time   $2 latest due time   $3 array of excluded routes   $4 row limit
SELECT full_id, due_ms, tries, route
FROM live_requests
WHERE NOT dead_letter AND due_ms BETWEEN $1 AND least($2, now_ms()) AND route <> ALL ($3)
ORDER BY due_ms
LIMIT $4;
