-- Returns an entity's first queued request for a sort key and for each of the next higher keys, in the same way as
-- find_earlier_requests.sql.
--   ?1 current time   ?2 entity   ?3 sort key   ?4 number of higher keys
--   ?5 the time after which a request with the key ?3 must have been created
WITH RECURSIVE keys (sequence, after_ms, steps) AS (
    VALUES (?3, ?5, 0)
    UNION ALL
    SELECT (SELECT sequence FROM requests
            WHERE entity <> x'' AND entity = ?2 AND sequence > k.sequence AND dead_letter = 0
            ORDER BY sequence
            LIMIT 1),
           0, steps + 1
    FROM keys k
    WHERE k.sequence IS NOT NULL AND steps < ?4
)
SELECT f.id, f.sequence, f.created_ms, f.due_ms, f.dead_letter, f.cause
FROM keys k
CROSS JOIN requests f ON f.id = (SELECT id FROM request_status
                                 WHERE entity <> x'' AND entity = ?2 AND sequence = k.sequence
                                   AND dead_letter = 0 AND created_ms > k.after_ms
                                   AND (expires_ms > ?1 OR awaits_delivery)
                                 ORDER BY created_ms
                                 LIMIT 1);
