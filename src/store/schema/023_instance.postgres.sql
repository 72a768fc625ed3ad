-- Adds the host name of the instance that started an attempt. Version 1.6.0 leaves it unchanged when it takes a record
-- over, so the name is valid only while instance_attempt equals attempt.

-- Citus requires one connection per worker in a transaction that changes several distributed schemas.
SET LOCAL citus.multi_shard_modify_mode = 'sequential';

-- No release that can use this schema calls these functions.
SELECT in_each_partition($$
DROP FUNCTION insert_record(bytea, bytea, text, bytea, text, bigint, bigint, bigint, bytea, bytea, bytea, bigint)
$$);
SELECT in_each_partition($$
DROP FUNCTION insert_records(bytea[], bytea[], text[], bytea[], text[], bigint[], bigint[], bigint[], bytea[], bytea[],
                             bytea[], bigint)
$$);

SELECT in_each_partition($routines$

-- Inserts a record. Returns false if the key or `other_id` has one.
CREATE FUNCTION insert_record_23(new_id bytea, new_owner bytea, new_route text, new_fingerprint bytea,
                                 new_trace_id text, lease_ms bigint, new_ttl_ms bigint, new_tombstone_ms bigint,
                                 new_full_id bytea, new_summary bytea, new_operation_id bytea, new_guard_id bytea,
                                 new_caller_digest bytea, other_id bytea, new_instance text, now bigint)
RETURNS boolean LANGUAGE plpgsql AS $$
DECLARE
    until_ms  CONSTANT bigint := now + lease_ms + clock_skew_ms();
    expiry_ms CONSTANT bigint := expiry_while_open(until_ms, new_ttl_ms);
BEGIN
    IF other_id IS NOT NULL THEN
        PERFORM FROM records WHERE id = other_id;
        IF FOUND THEN
            RETURN false;
        END IF;
    END IF;
    INSERT INTO records (id, full_id, owner, route, fingerprint, trace_id, summary, ttl_ms, tombstone_ms,
                         created_ms, lease_until_ms, expires_ms, operation_id, guard_id, caller_digest,
                         instance, instance_attempt)
    VALUES (new_id, new_full_id, new_owner, new_route, new_fingerprint, new_trace_id, new_summary, new_ttl_ms,
            new_tombstone_ms, now, until_ms, expiry_ms, new_operation_id, new_guard_id, new_caller_digest,
            new_instance, 1)
    ON CONFLICT (id) DO NOTHING;
    RETURN FOUND;
END
$$;

-- Inserts several records of a Citus partition, sorted by ID. Returns the IDs of those that were inserted.
CREATE FUNCTION insert_records_23(ids bytea[], owners bytea[], route_names text[], fingerprints bytea[],
                                  trace_ids text[], leases bigint[], ttls bigint[], tombstones bigint[],
                                  full_ids bytea[], summaries bytea[], operation_ids bytea[], guard_ids bytea[],
                                  caller_digests bytea[], new_instance text, now bigint)
RETURNS SETOF bytea LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    lease_ends bigint[];
    expiries   bigint[];
BEGIN
    -- Citus rejects an expression that has unnest() as an operand.
    FOR i IN 1..cardinality(ids) LOOP
        lease_ends[i] := now + leases[i] + clock_skew_ms();
        expiries[i] := expiry_while_open(lease_ends[i], ttls[i]);
    END LOOP;
    RETURN QUERY
    INSERT INTO records (id, full_id, owner, route, fingerprint, trace_id, summary, ttl_ms, tombstone_ms,
                         created_ms, lease_until_ms, expires_ms, operation_id, guard_id, caller_digest,
                         instance, instance_attempt)
    VALUES (unnest(ids), unnest(full_ids), unnest(owners), unnest(route_names), unnest(fingerprints),
            unnest(trace_ids), unnest(summaries), unnest(ttls), unnest(tombstones),
            now, unnest(lease_ends), unnest(expiries), unnest(operation_ids), unnest(guard_ids),
            unnest(caller_digests), new_instance, 1)
    ON CONFLICT (id) DO NOTHING
    RETURNING id;
END
$$;

$routines$);

SELECT in_each_partition('INSERT INTO schema_migrations (version) VALUES (23)')
WHERE cardinality(partition_schemas()) > 0;

-- These steps come last, because their lock blocks all claims until the migration commits.
SELECT in_each_partition('ALTER TABLE records ADD COLUMN instance_attempt integer');
SELECT in_each_partition('ALTER TABLE records ADD COLUMN instance text');
SELECT in_each_partition($$COMMENT ON COLUMN records.instance IS 'host name of the instance that started an attempt'$$);
SELECT in_each_partition($$COMMENT ON COLUMN records.instance_attempt IS 'the number of that attempt'$$);
