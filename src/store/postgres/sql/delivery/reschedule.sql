-- Schedules the next delivery of a request, or makes it a dead letter. lock_record.sql must precede it.
--   $1 id   $2 leave an existing dead letter unchanged   $3 delay   $4 make it a dead letter
--   $5 cause   $6 its status   $7 note   $8 tries, or null   $9 maybe executed   $10 missing route count
--   $11 expected owner, or null for any   $12 expected end of the lease, or null if the attempt must be in flight
-- An attempt that is in flight can make its request a dead letter only while its lease is valid.
UPDATE requests q
SET due_ms = now_ms() + $3, dead_letter = $4, cause = $5, cause_status = $6, note = $7,
    tries = coalesce($8, tries), maybe_executed = $9, missing_route_count = $10
WHERE id = $1 AND NOT ($2 AND dead_letter)
  AND EXISTS (SELECT FROM records r
              WHERE r.id = $1 AND (r.created_ms = q.created_ms) IS TRUE
                AND ($11 IS NULL OR (r.owner = $11 AND coalesce(r.lease_until_ms = $12, r.state = 'in_flight')))
                AND ($11 IS NULL OR $12 IS NOT NULL OR NOT $4
                     OR is_running(r.state, r.lease_until_ms, (SELECT now_ms())))
                AND is_request_live(r.state, r.expires_ms, q.acknowledged, q.dead_letter, (SELECT now_ms())))
RETURNING id;
