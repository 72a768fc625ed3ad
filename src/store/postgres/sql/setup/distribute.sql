-- Distributes the tables if the database is a Citus cluster. All rows of a key are on one shard group.
DO $$
DECLARE
    name text;
BEGIN
    IF NOT EXISTS (SELECT FROM pg_extension WHERE extname = 'citus') THEN
        RETURN;
    END IF;
    IF EXISTS (SELECT FROM pg_dist_partition WHERE logicalrelid = 'records'::regclass) THEN
        RETURN;
    END IF;
    -- Citus requires one connection per worker in a transaction that also creates types and functions.
    SET LOCAL citus.multi_shard_modify_mode = 'sequential';
    SET LOCAL citus.shard_replication_factor = 1;
    PERFORM create_distributed_table('records', 'id', colocate_with => 'none');
    PERFORM create_distributed_table('responses', 'id', colocate_with => 'records');
    PERFORM create_distributed_table('chunks', 'id', colocate_with => 'records');
    PERFORM create_distributed_table('requests', 'id', colocate_with => 'records');
    PERFORM create_distributed_table('invalidations', 'id', colocate_with => 'records');
    PERFORM create_distributed_table('entity_locks', 'entity', colocate_with => 'records');
    PERFORM citus_add_local_table_to_metadata('maintenance_leader');  -- see the function apply_pending
    -- The coordinator would otherwise keep a copy of the existing rows that never expires.
    FOREACH name IN ARRAY ARRAY['records', 'responses', 'chunks', 'requests', 'invalidations', 'entity_locks'] LOOP
        PERFORM truncate_local_data_after_distributing_table(name);
    END LOOP;
END
$$;
