-- Deletes invalidations, unless their records were deleted again.
--   $1 array of IDs   $2 latest deletion time
DELETE FROM invalidations WHERE id = ANY ($1) AND (deleted_ms <= $2) IS TRUE;
