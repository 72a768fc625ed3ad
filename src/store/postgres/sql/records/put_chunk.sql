-- Stores one part of a large body. The row lock prevents the deletion of the record until the chunk is committed.
--   $1 id   $2 owner   $3 attempt   $4 position   $5 bytes
INSERT INTO chunks (id, owner, position, bytes)
SELECT id, owner, $4, $5
FROM records
WHERE id = $1 AND matches_token(owner, attempt, $2, $3) AND is_open(state) IS TRUE
FOR KEY SHARE
ON CONFLICT (id, owner, position) DO UPDATE SET bytes = excluded.bytes
RETURNING id;
