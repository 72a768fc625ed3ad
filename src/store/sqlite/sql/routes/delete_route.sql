-- Deletes route settings, unless they were used again or an instance has them.
--   ?1 id   ?2 last_used_ms as read by the caller
DELETE FROM route_settings
WHERE id = ?1 AND last_used_ms <= ?2 AND NOT EXISTS (SELECT 1 FROM instances WHERE instr(settings_ids, ?1) > 0);
