-- Stores route settings, or merges them with the existing row as StoredRoute::merge does.
--   ?1 id   ?2 route   ?3 settings   ?4 first use   ?5 last use   ?6 revision   ?7 acknowledged change
INSERT INTO route_settings (id, route, settings, first_used_ms, last_used_ms, revision, acknowledged, last_number)
VALUES (?1, ?2, ?3, ?4, ?5, ?6, ?7, coalesce((SELECT max(number) FROM records), 0))
ON CONFLICT (id) DO UPDATE
SET first_used_ms = min(first_used_ms, ?4), last_used_ms = max(last_used_ms, ?5), revision = max(revision, ?6),
    last_number = iif(?5 >= last_used_ms, excluded.last_number, last_number),
    acknowledged = iif(?6 > revision OR (?6 = revision AND ?7 <> ''), ?7, acknowledged);
