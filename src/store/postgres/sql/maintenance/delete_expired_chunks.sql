-- Deletes some chunks of expired records. A large body takes several steps, so that claims can run in between.
--   $1 array of IDs   $2 latest expiry time   $3 row limit
DELETE FROM chunks
WHERE id = ANY ($1)
  AND (id, owner, position) IN (SELECT c.id, c.owner, c.position
                                FROM records r
                                JOIN chunks c ON c.id = r.id
                                WHERE r.id = ANY ($1) AND c.id = ANY ($1) AND (r.expires_ms <= $2) IS TRUE
                                LIMIT $3);
