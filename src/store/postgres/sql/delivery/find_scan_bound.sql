-- Returns the due time of the request that follows a number of others, to limit the work of find_due_requests.sql.
--   $1 earliest due time   $2 number of requests to skip
SELECT due_ms
FROM requests
WHERE NOT dead_letter AND due_ms BETWEEN $1 AND now_ms()
ORDER BY due_ms
LIMIT 1 OFFSET $2;
