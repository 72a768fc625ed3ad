-- Copies the data and privileges of schema version 5 into the tables of version 6, and drops the old tables. Instances
-- on version 4 encoded some state in `reason`.
CREATE FUNCTION to_ms(value timestamptz) RETURNS bigint LANGUAGE sql IMMUTABLE
RETURN floor(extract(epoch FROM value - timestamptz 'epoch') * 1000);

DO $$
DECLARE
    slot smallint;
BEGIN
    FOR slot IN SELECT g.slot FROM generations g ORDER BY g.number LOOP
        EXECUTE format($sql$
            INSERT INTO records (created_ms, lease_until_ms, expires_ms, ttl_ms, tombstone_ms, completed_ms, body_bytes,
                                 chunks, attempt, state, upstream_committed, id, full_id, owner, fingerprint, route,
                                 trace_id, reason, checkpoint_name, checkpoint_state)
            SELECT n.created_ms, to_ms(r.lease_until),
                   CASE
                       WHEN is_open(n.state) THEN expiry_while_open(to_ms(r.lease_until), n.ttl_ms)
                       WHEN n.state = 'tombstone' THEN to_ms(r.remembered_until)
                       ELSE expiry_when_finished(n.created_ms, to_ms(r.completed_at), n.ttl_ms)
                   END,
                   n.ttl_ms, to_ms(r.remembered_until) - to_ms(r.expires_at), to_ms(r.completed_at), r.body_bytes,
                   r.chunks, r.attempt, n.state,
                   n.state = 'completed' AND (r.committed_owner = r.owner OR r.reason = 'committed by the upstream'),
                   short_id(r.id), r.id, r.owner, r.fingerprint, r.route, r.trace_id, r.reason, k.name, k.state
            FROM records_%1$s r
            CROSS JOIN LATERAL (SELECT (enum_range(NULL::record_state))[r.state + 1] AS state,
                                       to_ms(r.created_at) AS created_ms,
                                       to_ms(r.expires_at) - to_ms(r.created_at) AS ttl_ms) n
            LEFT JOIN checkpoints k ON k.id = r.id AND k.created_at = r.created_at;

            INSERT INTO responses (created_ms, id, head, body)
            SELECT to_ms(r.created_at), short_id(r.id), p.head, p.body
            FROM records_%1$s r
            JOIN responses_%1$s p ON p.owner = r.owner AND p.id = r.id
            WHERE (enum_range(NULL::record_state))[r.state + 1] = 'completed'
        $sql$, slot);
    END LOOP;
END
$$;

INSERT INTO chunks (id, owner, position, bytes)
SELECT r.id, r.owner, c.piece, c.bytes FROM old_chunks c JOIN records r ON r.id = short_id(c.id) AND r.owner = c.owner;

INSERT INTO requests (created_ms, due_ms, tries, missing_route_count, acknowledged, dead_letter, maybe_executed, id,
                      reason, entity, sequence, head, body)
SELECT r.created_ms, to_ms(q.due_at), q.tries, q.missing_route_count, q.acknowledged, q.given_up,
       q.maybe_executed OR q.reason LIKE 'perhaps executed: %', r.id, q.reason, q.entity, q.sequence, q.head, q.body
FROM old_requests q
JOIN records r ON r.id = short_id(q.id) AND r.created_ms = to_ms(q.created_at);

INSERT INTO entity_locks (expires_ms, entity, sequence, holder)
SELECT to_ms(expires_at), short_id(entity), sequence, short_id(holder) FROM turns;

INSERT INTO invalidations (deleted_ms, id, full_id, reason)
SELECT to_ms(at), short_id(id), id, reason FROM withdrawn;

-- Each new table or view gets the privileges of the old one that held the same data.
DO $$
DECLARE
    item record;
BEGIN
    FOR item IN
        SELECT a.privilege_type, CASE a.grantee WHEN 0 THEN 'PUBLIC' ELSE a.grantee::regrole::text END AS grantee,
               successor.tables
        FROM (VALUES ('records_0', 'records, record_status, maintenance_leader, pending'),
                     ('old_records', 'records, record_status'),
                     ('responses_0', 'responses'),
                     ('old_responses', 'responses'),
                     ('old_chunks', 'chunks'),
                     ('old_requests', 'requests, live_requests'),
                     ('turns', 'entity_locks'),
                     ('withdrawn', 'invalidations')) AS successor (old_name, tables)
        JOIN pg_class c ON c.oid = to_regclass(successor.old_name)
        CROSS JOIN aclexplode(coalesce(c.relacl, acldefault('r', c.relowner))) a
        WHERE c.relkind = 'r' OR a.privilege_type = 'SELECT'
    LOOP
        EXECUTE format('GRANT %s ON %s TO %s', item.privilege_type, item.tables, item.grantee);
    END LOOP;

    DROP VIEW IF EXISTS old_records, old_responses;
    FOR item IN SELECT slot FROM generations LOOP
        EXECUTE format('DROP TABLE records_%1$s, responses_%1$s', item.slot);
    END LOOP;
END
$$;
DROP TABLE generations, old_chunks, old_requests, checkpoints, turns, withdrawn;
DROP FUNCTION to_ms;
ANALYZE records, responses, chunks, requests;
