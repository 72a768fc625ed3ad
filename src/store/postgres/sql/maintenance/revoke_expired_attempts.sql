-- Supersedes the attempts of expired records before their chunks are deleted. A late completion would otherwise revive
-- a record with an incomplete body.
--   $1 array of IDs   $2 latest expiry time
UPDATE records SET attempt = attempt + 1 WHERE id = ANY ($1) AND (expires_ms <= $2 AND is_open(state)) IS TRUE;
