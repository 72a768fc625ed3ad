-- Deletes the responses of records that were just deleted or reduced to tombstones.
--   $1 array of creation times
DELETE FROM responses p
WHERE created_ms = ANY ($1)
  AND (SELECT r.created_ms = p.created_ms AND r.state = 'completed' FROM records r WHERE r.id = p.id) IS NOT TRUE;
