-- Makes the current transaction fail almost at once on a lock. It starts each trial run that looks for locked records.
SELECT set_config('lock_timeout', '1ms', true);
