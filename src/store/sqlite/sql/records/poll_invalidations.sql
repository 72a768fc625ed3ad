-- Lists the recently deleted records.
--   ?1 earliest deletion time, exclusive   ?2 row limit
SELECT id, deleted_ms FROM invalidations WHERE deleted_ms > ?1 LIMIT ?2;
