-- Deletes a record for an operator, unless an attempt is running. invalidate.sql follows in the same transaction.
--   $1 id   $2 keep the record if its request is queued for delivery
DELETE FROM records
WHERE id = $1 AND NOT is_running(state, lease_until_ms, now_ms())
  AND NOT ($2 AND EXISTS (SELECT FROM requests q
                          WHERE q.id = $1 AND q.created_ms = records.created_ms AND q.dead_letter IS FALSE)
              AND is_open(state));
