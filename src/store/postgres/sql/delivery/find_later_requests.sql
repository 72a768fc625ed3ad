-- Returns an entity's first queued request for a sort key and for each of the next higher keys, in the same way as
-- find_earlier_requests.sql. A constant condition on dead_letter would let the planner choose requests_by_due_time.
--   $1 full entity ID   $2 sort key   $3 number of higher keys
--   $4 the time after which a request with the key $2 must have been created
WITH RECURSIVE keys (sequence, dead_letter, after_ms, steps) AS (
    VALUES ($2, false, $4, 0)
    UNION ALL
    SELECT n.sequence, false, 0, steps + 1
    FROM keys k
    CROSS JOIN LATERAL (SELECT sequence FROM requests
                        WHERE entity <> '' AND entity = $1 AND sequence > k.sequence AND dead_letter = k.dead_letter
                        ORDER BY sequence
                        LIMIT 1) n
    WHERE steps < $3
)
SELECT f.full_id, f.sequence, f.created_ms, f.due_ms, f.dead_letter, f.cause
FROM keys k
CROSS JOIN LATERAL (SELECT full_id, sequence, created_ms, due_ms, dead_letter, cause FROM live_requests
                    WHERE entity <> '' AND entity = $1 AND sequence = k.sequence AND dead_letter = k.dead_letter
                      AND created_ms > k.after_ms
                    ORDER BY created_ms
                    LIMIT 1) f;
