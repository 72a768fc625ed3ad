-- Returns whether the session is read-only, and whether the server is a standby. libpq would take both facts from the
-- parameters that it receives at login. PgBouncer repeats those of its pool's first session, even after a promotion or
-- a demotion.
SELECT current_setting('transaction_read_only') = 'on', pg_is_in_recovery();
