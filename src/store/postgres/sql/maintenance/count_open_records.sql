-- Counts the open records exactly, by state and creation time. A record whose request is queued counts as in flight.
--   $1 earliest creation time   $2 array of earlier creation times to include
SELECT effective_state, queued, count(*), created_ms FROM record_status
WHERE is_open(state) AND created_ms >= $1
GROUP BY 1, 2, 4
UNION ALL
SELECT effective_state, queued, count(*), created_ms FROM record_status
WHERE is_open(state) AND created_ms = ANY ($2)
GROUP BY 1, 2, 4;
