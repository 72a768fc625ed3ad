-- Deletes the chunks of a record that no longer exists. It follows the statement that deletes the record, so that it
-- also sees a chunk that was committed while that statement waited. A takeover keeps the chunks, because the earlier
-- attempt can own the record again.
--   $1 id
DELETE FROM chunks WHERE id = $1 AND NOT EXISTS (SELECT FROM records WHERE id = $1);
