-- Hides a due request from other instances and returns it. Returns no row if another instance was first.
--   $1 id   $2 due_ms and $3 tries as read by the caller   $4 visibility timeout
UPDATE requests
SET due_ms = now_ms() + $4, tries = tries + 1
WHERE id = $1 AND (due_ms = $2 AND tries = $3 AND NOT dead_letter) IS TRUE
RETURNING created_ms, tries, entity, sequence, head, body;
