-- Lists the invalidations that no cache needs any more.
--   $1 latest deletion time   $2 row limit
SELECT id FROM invalidations WHERE deleted_ms <= $1 ORDER BY deleted_ms LIMIT $2;
