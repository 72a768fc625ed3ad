-- Acquires or renews the lease of the maintenance leader. Returns no row if another instance holds it.
--   $1 the name of this instance
UPDATE maintenance_leader
SET name = $1, until_ms = now_ms() + 10000
WHERE one AND (name = $1 OR until_ms <= now_ms())
RETURNING one;
