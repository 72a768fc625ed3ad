-- Deletes an instance, unless it has renewed its row.
--   ?1 name   ?2 renewed_ms as read by the caller
DELETE FROM instances WHERE name = ?1 AND renewed_ms <= ?2;
