-- Lists the invalidations that no cache needs any more.
--   $1 earliest and $2 latest deletion time   $3 array of IDs to omit   $4 row limit
SELECT deleted_ms, id
FROM invalidations
WHERE deleted_ms BETWEEN $1 AND $2 AND id <> ALL ($3)
ORDER BY deleted_ms
LIMIT $4;
