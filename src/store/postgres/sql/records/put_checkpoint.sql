-- Saves the progress that the upstream reported.
--   $1 id   $2 owner   $3 attempt   $4 name   $5 state as JSON text
UPDATE records
SET checkpoint_name = $4, checkpoint_state = $5::jsonb
WHERE id = $1 AND matches_token(owner, attempt, $2, $3) AND is_open(state) IS TRUE
RETURNING id;
