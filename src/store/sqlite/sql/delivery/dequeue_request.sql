-- Hides a due request while it is being delivered.
--   ?1 id   ?2 next due time
UPDATE requests SET due_ms = ?2, tries = tries + 1 WHERE id = ?1;
