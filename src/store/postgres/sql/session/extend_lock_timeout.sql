-- Lets the current transaction wait longer for a lock. Citus does not forward this setting to another node.
--   $1 timeout
SELECT set_config('lock_timeout', $1::text, true);
