-- Deletes the record of a request that was not executed.
--   $1 id   $2 owner   $3 attempt
DELETE FROM records
WHERE id = $1 AND matches_token(owner, attempt, $2, $3) AND is_open(state) IS TRUE
RETURNING id;
