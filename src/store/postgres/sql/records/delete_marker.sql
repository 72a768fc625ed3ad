-- Deletes the row of insert_marker.sql, which no other transaction ever sees.
--   $1 id
DELETE FROM chunks WHERE id = $1 AND owner = '';
