-- Raises the sort key of an entity. The current time is excluded.expires_ms - $3, as in lock_entity.sql.
--   $1 entity   $2 new sort key   $3 retention   $4 a stored sort key that even a lower one replaces
INSERT INTO entity_locks AS l (entity, sequence, holder, expires_ms)
VALUES ($1, $2, '', now_ms() + $3)
ON CONFLICT (entity) DO UPDATE
SET sequence = greatest(nullif(current_sequence(l.sequence, l.expires_ms, excluded.expires_ms - $3), $4),
                        excluded.sequence),
    expires_ms = greatest(l.expires_ms, excluded.expires_ms);
