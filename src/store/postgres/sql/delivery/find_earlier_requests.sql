-- Returns an entity's first queued request for a sort key and for each of the next lower keys, and its first dead
-- letter with that key. It descends the index twice for each key, so its cost does not depend on the queue's length.
-- It skips the keys that have only dead letters, by reading their index entries.
--   $1 full entity ID   $2 sort key   $3 number of lower keys
WITH RECURSIVE keys (sequence, dead_letter, steps) AS (
    VALUES ($2, false, 0), ($2, true, 0)
    UNION ALL
    SELECT n.sequence, false, steps + 1
    FROM keys k
    CROSS JOIN LATERAL (SELECT sequence FROM requests
                        WHERE entity <> '' AND entity = $1 AND sequence < k.sequence AND dead_letter = k.dead_letter
                        ORDER BY sequence DESC
                        LIMIT 1) n
    WHERE NOT k.dead_letter AND steps < $3
)
SELECT f.full_id, f.sequence, f.created_ms, f.due_ms, f.dead_letter, f.cause
FROM keys k
CROSS JOIN LATERAL (SELECT full_id, sequence, created_ms, due_ms, dead_letter, cause FROM live_requests
                    WHERE entity <> '' AND entity = $1 AND sequence = k.sequence AND dead_letter = k.dead_letter
                    ORDER BY created_ms
                    LIMIT 1) f;
