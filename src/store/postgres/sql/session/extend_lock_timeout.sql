-- Lets the current transaction wait longer for a lock.
--   $1 timeout
SELECT set_config('lock_timeout', $1::text, true);
