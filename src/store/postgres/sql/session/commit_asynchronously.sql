-- Lets this transaction commit without waiting for the disk or a standby. A crash can undo it, but only together with
-- all later commits.
SELECT set_config('synchronous_commit', 'off', true);
