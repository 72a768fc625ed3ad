-- Deletes a record that the caller found expired, or deletable by an operator, with its response. Returns no row if the
-- record has changed since: a takeover changes the owner, and a renewal or a redelivery changes expires_ms.
--   $1 id   $2 owner and $3 expires_ms as read by the caller
WITH deleted AS (
    DELETE FROM records r
    WHERE id = $1 AND owner = $2 AND (expires_ms = $3) IS TRUE
      -- A completion that commits while this statement waits has a response that the statement cannot see.
      AND (state = (SELECT state FROM records WHERE id = $1)) IS TRUE
    RETURNING id, created_ms
), response AS (
    DELETE FROM responses WHERE created_ms = (SELECT created_ms FROM deleted) AND id = $1
)
SELECT id FROM deleted;
