-- Version 0.4.0 stores one row for each route ID. It only reads route_settings, and does not use instances. Both tables
-- remain for instances of version 0.3.0.

CREATE TABLE routes (
    id       text PRIMARY KEY,
    settings text NOT NULL
);
COMMENT ON TABLE routes IS 'the settings from which the routes with each ID derive their record IDs';

-- These functions do the work of insert_record and finish_record for several records of a Citus partition, because a
-- statement costs Citus more than a row does. Citus can reuse their plans, but not those of INSERT ... SELECT and
-- UPDATE ... FROM. Each array has one element for each record, sorted by ID so that concurrent inserts cannot deadlock.
SELECT in_each_partition($partition$

-- Returns the IDs of the inserted records.
CREATE FUNCTION insert_records(ids bytea[], owners bytea[], route_names text[], fingerprints bytea[], trace_ids text[],
                               leases bigint[], ttls bigint[], tombstones bigint[], full_ids bytea[],
                               summaries bytea[], now bigint)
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
                         created_ms, lease_until_ms, expires_ms)
    VALUES (unnest(ids), unnest(full_ids), unnest(owners), unnest(route_names), unnest(fingerprints),
            unnest(trace_ids), unnest(summaries), unnest(ttls), unnest(tombstones),
            now, unnest(lease_ends), unnest(expiries))
    ON CONFLICT (id) DO NOTHING
    RETURNING id;
END
$$;

-- Returns the IDs of the finished records.
CREATE FUNCTION finish_records(ids bytea[], owners bytea[], attempts bigint[], states record_state[], reasons text[],
                               by_upstream boolean[], chunk_counts bigint[], body_sizes bigint[],
                               heads bytea[], bodies bytea[], now bigint)
RETURNS SETOF bytea LANGUAGE plpgsql SET plan_cache_mode = force_generic_plan AS $$
DECLARE
    i                 integer;
    record_created_ms bigint;
    count             integer := 0;
    new_id            bytea;
    new_head          bytea;
    new_body          bytea;
    new_times         bigint[];
    new_ids           bytea[];
    new_heads         bytea[];
    new_bodies        bytea[];
BEGIN
    FOR i, record_created_ms IN
        -- Citus 13.2 crashes when it forwards an assignment whose value is an array element. coalesce() avoids that.
        UPDATE records
        SET state = coalesce(states[array_position(ids, id)]),
            reason = coalesce(reasons[array_position(ids, id)]),
            upstream_committed = coalesce(by_upstream[array_position(ids, id)]),
            chunks = coalesce(chunk_counts[array_position(ids, id)]),
            body_bytes = coalesce(body_sizes[array_position(ids, id)]),
            completed_ms = now, expires_ms = expiry_when_finished(created_ms, now, ttl_ms)
        WHERE id = ANY (ids) AND is_open(state) IS TRUE
          AND matches_token(owner, attempt, owners[array_position(ids, id)], attempts[array_position(ids, id)])
        RETURNING array_position(ids, id), created_ms
    LOOP
        RETURN NEXT ids[i];
        CONTINUE WHEN heads[i] IS NULL;
        -- Citus converts each parameter to text. That is slower for an array, so a large body is inserted separately.
        IF length(bodies[i]) > 8192 THEN
            new_id := ids[i];
            new_head := heads[i];
            new_body := bodies[i];
            INSERT INTO responses (created_ms, id, head, body) VALUES (record_created_ms, new_id, new_head, new_body);
            CONTINUE;
        END IF;
        count := count + 1;
        new_times[count] := record_created_ms;
        new_ids[count] := ids[i];
        new_heads[count] := heads[i];
        new_bodies[count] := bodies[i];
    END LOOP;
    IF count > 0 THEN
        INSERT INTO responses (created_ms, id, head, body)
        VALUES (unnest(new_times), unnest(new_ids), unnest(new_heads), unnest(new_bodies));
    END IF;
END
$$;

$partition$);

-- On a single server, the migration itself adds this row.
SELECT in_each_partition('INSERT INTO schema_migrations VALUES (11)') WHERE cardinality(partition_schemas()) > 0;
