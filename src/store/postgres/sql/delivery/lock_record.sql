-- Locks a record until the end of the transaction. A statement that changes the table requests reads the record from
-- its snapshot, so without this lock, a delayed statement would not notice a later attempt.
--   $1 id
SELECT id FROM records WHERE id = $1 FOR NO KEY UPDATE;
