-- Lists the recently deleted records.
--   $1 age limit   $2 row limit
SELECT full_id, deleted_ms FROM invalidations WHERE deleted_ms > now_ms() - $1 LIMIT $2;
