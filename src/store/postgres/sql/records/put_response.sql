-- Stores the response after complete.sql. A superseded or repeated completion inserts nothing. The row lock prevents a
-- concurrent deletion from leaving a response without a record. This is a separate statement because Citus runs the
-- combined form with a two-phase commit.
--   $1 id   $2 owner   $3 attempt   $4 response head   $5 inline body
INSERT INTO responses (created_ms, id, head, body)
SELECT created_ms, id, $4, $5
FROM records
WHERE id = $1 AND matches_token(owner, attempt, $2, $3) AND (state = 'completed') IS TRUE
FOR SHARE
ON CONFLICT (created_ms, id) DO NOTHING;
