-- Runs the rest of the transaction as the role that logged in. After ALTER ROLE ... SET role, the current role is
-- another one, which cannot see what the sessions of the login role are waiting for.
SELECT set_config('role', 'none', true);
