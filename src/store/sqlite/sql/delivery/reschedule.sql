-- Schedules the next delivery of a request, or makes it a dead letter.
--   ?1 current time   ?2 id   ?3 created_ms, or 0 for any   ?4 attempt, or 0 for any
--   ?5 leave an existing dead letter unchanged   ?6 delay   ?7 make it a dead letter   ?8 reason   ?9 reset tries
--   ?10 maybe executed   ?11 missing route count
UPDATE requests
SET due_ms = ?1 + ?6, dead_letter = ?7, reason = ?8, tries = iif(?9, 0, tries), maybe_executed = ?10,
    missing_route_count = ?11
WHERE id = (SELECT id FROM request_status
            WHERE id = ?2 AND ?3 IN (0, created_ms) AND ?4 IN (0, attempt) AND NOT (?5 AND dead_letter)
              AND (expires_ms > ?1 OR awaits_delivery));
