-- Schedules the next delivery of a request, or makes it a dead letter.
--   $1 id   $2 created_ms, or 0 for any   $3 attempt, or 0 for any   $4 leave an existing dead letter unchanged
--   $5 delay   $6 make it a dead letter   $7 reason   $8 reset tries   $9 maybe executed   $10 missing route count
UPDATE requests
SET due_ms = now_ms() + $5, dead_letter = $6, reason = $7, tries = CASE WHEN $8 THEN 0 ELSE tries END,
    maybe_executed = $9, missing_route_count = $10
WHERE id = $1 AND $2 IN (0, created_ms) AND NOT ($4 AND dead_letter)
  AND created_ms IN (SELECT l.created_ms FROM live_requests l WHERE l.id = $1 AND $3 IN (0, l.attempt))
RETURNING id;
