-- Lists the Citus workers that could lose a committed claim. Session settings do not reach the workers.
SELECT string_agg(format('%s:%s', nodename, nodeport), ', ')
FROM run_command_on_workers('SHOW synchronous_commit')
WHERE success AND result NOT IN ('on', 'remote_apply');
