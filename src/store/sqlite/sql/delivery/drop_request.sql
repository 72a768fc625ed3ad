-- Deletes a stored request.
--   ?1 id   ?2 created_ms
DELETE FROM requests WHERE id = ?1 AND created_ms = ?2;
