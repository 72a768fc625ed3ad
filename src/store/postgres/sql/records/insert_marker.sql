-- Makes the transaction write, so that its commit waits for the synchronous standbys. The WAL is replicated in order,
-- so the commit proves that they also have everything that the transaction has read about this key. The row conflicts
-- with no other session, and on Citus it is on the key's worker. delete_marker.sql follows in the same transaction.
--   $1 id
INSERT INTO chunks (id, owner, position, bytes) VALUES ($1, '', pg_backend_pid(), '');
