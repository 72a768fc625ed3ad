-- Deletes a record that the caller found expired, so that claim.sql can reuse its key in the same transaction. Every
-- write that extends a record's lifetime changes expires_ms.
--   $1 id   $2 owner   $3 expires_ms as read by the caller
DELETE FROM records WHERE id = $1 AND owner = $2 AND (expires_ms = $3) IS TRUE;
