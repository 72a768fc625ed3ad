-- Counts the open records exactly, by state and creation time. A record whose request is queued counts as in flight.
-- The third column is true for the records of RecordCounts::with_receipts.
--   $1 earliest creation time   $2 array of earlier creation times to include
SELECT effective_state::text, queued,
       CASE WHEN effective_state = 'unknown' AND operation_id IS NOT NULL
            THEN (SELECT created_ms FROM requests WHERE id = status.id) IS DISTINCT FROM created_ms
            ELSE false END,
       count(*), created_ms
FROM (SELECT id, effective_state, queued, created_ms, operation_id FROM record_status
      WHERE is_open(state) AND created_ms >= $1
      UNION ALL
      SELECT id, effective_state, queued, created_ms, operation_id FROM record_status
      WHERE is_open(state) AND created_ms = ANY ($2)) status
GROUP BY 1, 2, 3, 5;
