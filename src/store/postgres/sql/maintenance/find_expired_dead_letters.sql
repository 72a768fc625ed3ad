-- Describes the dead letters among the records that this transaction is about to delete or reduce to tombstones.
--   $1 array of IDs   $2 latest expiry time
SELECT r.full_id, r.route, q.created_ms, r.summary
FROM requests q
CROSS JOIN LATERAL (SELECT full_id, route, summary FROM records
                    WHERE id = q.id AND (created_ms = q.created_ms AND expires_ms <= $2) IS TRUE
                    LIMIT 1) r
WHERE q.id = ANY ($1) AND q.dead_letter IS TRUE;
