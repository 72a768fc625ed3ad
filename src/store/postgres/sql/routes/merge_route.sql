-- Stores route settings, or merges them with the existing row as StoredRoute::merge does.
--   $1 id   $2 route   $3 settings   $4 first use   $5 last use   $6 revision   $7 acknowledged change
INSERT INTO route_settings AS s (id, route, settings, first_used_ms, last_used_ms, revision, acknowledged)
VALUES ($1, $2, $3, $4, $5, $6, $7)
ON CONFLICT (id) DO UPDATE
SET first_used_ms = least(s.first_used_ms, excluded.first_used_ms),
    last_used_ms = greatest(s.last_used_ms, excluded.last_used_ms),
    revision = greatest(s.revision, excluded.revision),
    acknowledged = CASE WHEN excluded.revision > s.revision
                             OR (excluded.revision = s.revision AND excluded.acknowledged <> '')
                        THEN excluded.acknowledged ELSE s.acknowledged END;
