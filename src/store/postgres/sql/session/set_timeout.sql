-- Makes the server cancel each later statement of this transaction that takes too long.
--   $1 timeout
SELECT set_config('statement_timeout', $1::text, true);
