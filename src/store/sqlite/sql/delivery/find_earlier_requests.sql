-- Returns an entity's first queued request for a sort key and for each of the next lower keys, and its first dead
-- letter with that key. It descends the index twice for each key, so its cost does not depend on the queue's length.
-- It skips the keys that have only dead letters, by reading their index entries.
--   ?1 current time   ?2 entity   ?3 sort key   ?4 number of lower keys
WITH RECURSIVE keys (sequence, dead_letter, steps) AS (
    VALUES (?3, 0, 0), (?3, 1, 0)
    UNION ALL
    SELECT (SELECT sequence FROM requests
            WHERE entity <> x'' AND entity = ?2 AND sequence < k.sequence AND dead_letter = 0
            ORDER BY sequence DESC
            LIMIT 1),
           0, steps + 1
    FROM keys k
    WHERE k.sequence IS NOT NULL AND NOT k.dead_letter AND steps < ?4
)
SELECT f.id, f.sequence, f.created_ms, f.due_ms, f.dead_letter, f.cause
FROM keys k
CROSS JOIN requests f ON f.id = (SELECT id FROM request_status
                                 WHERE entity <> x'' AND entity = ?2 AND sequence = k.sequence
                                   AND dead_letter = k.dead_letter AND (expires_ms > ?1 OR awaits_delivery)
                                 ORDER BY created_ms
                                 LIMIT 1);
