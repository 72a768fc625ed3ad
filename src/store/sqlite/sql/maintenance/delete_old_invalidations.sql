-- Deletes the invalidations that the cache no longer needs.
--   ?1 latest deletion time
DELETE FROM invalidations WHERE deleted_ms <= ?1;
