-- Deletes the chunks of attempts that no longer own the record. It follows the statement that changes the owner or
-- deletes the record, so that it also sees a chunk for which that statement had to wait.
--   $1 id
DELETE FROM chunks c
WHERE c.id = $1 AND NOT EXISTS (SELECT FROM records r WHERE r.id = $1 AND r.owner = c.owner);
