-- Raises the sort key of an entity, or undoes that. Every write increases expires_ms, so it serves as the version of
-- the row. Returns no row if nothing was written.
--   $1 entity   $2 new sort key   $3 retention   $4 the version to undo, or 0   $5 the expected holder, or null
INSERT INTO entity_locks AS l (entity, sequence, holder, expires_ms)
VALUES ($1, $2, '', now_ms() + $3)
ON CONFLICT (entity) DO UPDATE
SET sequence = excluded.sequence,
    expires_ms = greatest(l.expires_ms + 1, excluded.expires_ms)
WHERE (l.expires_ms = $4 OR ($4 = 0 AND l.sequence <= $2))
  AND (l.holder = $5) IS NOT FALSE
RETURNING expires_ms;
