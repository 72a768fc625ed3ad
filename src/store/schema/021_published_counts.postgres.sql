-- Lets one instance count the records for all. Version 1.1.0 ignores these columns. They extend an existing table, so
-- that a role with restricted privileges needs no new grant.

-- Citus requires one connection per worker in a transaction that changes several distributed schemas.
SET LOCAL citus.multi_shard_modify_mode = 'sequential';

-- counted_ms is when the latest count began, and oldest_queued_ms is the age of the oldest queued request at that time.
SELECT in_each_partition($partition$
ALTER TABLE maintenance_leader
    ADD COLUMN counted_ms       bigint,
    ADD COLUMN in_flight        bigint,
    ADD COLUMN unknown          bigint,
    ADD COLUMN with_receipts    bigint,
    ADD COLUMN completed        bigint,
    ADD COLUMN not_replayable   bigint,
    ADD COLUMN tombstones       bigint,
    ADD COLUMN queued           bigint,
    ADD COLUMN dead_letters     bigint,
    ADD COLUMN oldest_queued_ms bigint,
    ADD COLUMN used_bytes       bigint
$partition$);

SELECT in_each_partition('INSERT INTO schema_migrations (version) VALUES (21)')
WHERE cardinality(partition_schemas()) > 0;
