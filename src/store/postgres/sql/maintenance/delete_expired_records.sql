-- Deletes the expired records that make_tombstones.sql did not extend.
--   $1 array of IDs   $2 latest expiry time
DELETE FROM records WHERE id = ANY ($1) AND (expires_ms <= $2) IS TRUE RETURNING id;
