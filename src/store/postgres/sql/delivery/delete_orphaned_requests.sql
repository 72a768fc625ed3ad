-- Deletes the stored requests of records that are finished or no longer exist.
--   $1 array of IDs
DELETE FROM requests q
WHERE q.id = ANY ($1)
  AND NOT EXISTS (SELECT FROM records r
                  WHERE r.id = ANY ($1) AND r.id = q.id AND (r.created_ms = q.created_ms AND is_open(r.state)) IS TRUE);
