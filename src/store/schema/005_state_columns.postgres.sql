-- Adds columns for the state that version 4 encoded in `reason`. store/legacy_reasons.hpp describes how instances of
-- both versions share a database.

-- committed_owner equals owner if the upstream committed the response. It is not a flag, because a version 4 instance
-- would not clear a flag when it reuses the row. Existing records are not updated, because that would block claims for
-- the duration of a full scan; they are recognized by their reason until they expire.
DO $records$
BEGIN
    FOR slot IN 0..7 LOOP
        EXECUTE format($sql$ALTER TABLE records_%s ADD COLUMN committed_owner bytea NOT NULL DEFAULT ''$sql$, slot);
    END LOOP;
    EXECUTE (SELECT 'CREATE OR REPLACE VIEW records AS ' ||
                    string_agg(format('SELECT %1$s::smallint AS slot, * FROM records_%1$s', slot), ' UNION ALL ' ORDER BY slot)
             FROM generations);
END
$records$;

ALTER TABLE requests
    ADD COLUMN maybe_executed      boolean NOT NULL DEFAULT false,
    ADD COLUMN missing_route_count integer NOT NULL DEFAULT 0;
COMMENT ON COLUMN requests.maybe_executed IS 'the upstream may have executed the last attempt of this dead letter';
COMMENT ON COLUMN requests.missing_route_count IS 'consecutive times the request was due while its route was missing';

UPDATE requests SET maybe_executed = true WHERE reason LIKE 'perhaps executed: %';
UPDATE requests SET missing_route_count = substring(reason FROM '[0-9]+$')::integer
WHERE reason ~ '^no route ''.*'' keeps requests any more; times looked: [0-9]{1,9}$';

-- Applies an upstream's response or checkpoint when its transaction commits. This version also sets committed_owner.
CREATE OR REPLACE FUNCTION settle_pending() RETURNS trigger LANGUAGE plpgsql SECURITY DEFINER AS $settle$
DECLARE
    chunk_size   CONSTANT integer := 262144;
    chunk_marker CONSTANT bytea := '\x006f6e63656761746520706965636520'; -- must match store/encryption/encrypted_store
    commit_time  CONSTANT timestamptz := date_trunc('milliseconds', clock_timestamp());
    current_slot smallint;
    record_slot  smallint;
    row          records_0%ROWTYPE;
    chunk_count  integer := 0;
    chunk_data   bytea;
BEGIN
    DELETE FROM pending p WHERE p.number = NEW.number;

    -- This lock prevents partition rotation until the transaction ends (002_generations).
    PERFORM FROM generations g WHERE g.number < 0 FOR KEY SHARE;
    SELECT g.slot INTO current_slot FROM generations g ORDER BY g.number DESC LIMIT 1;
    IF current_setting('transaction_isolation') NOT IN ('read committed', 'read uncommitted') THEN
        -- This fails if the snapshot is older than the last rotation. The caller must then retry.
        PERFORM FROM generations g WHERE g.slot = current_slot FOR SHARE;
    END IF;

    -- Maintenance can move the record to another partition between the two queries.
    FOR lookup_try IN 1..100 LOOP
        SELECT r.slot INTO record_slot FROM records r WHERE r.id = NEW.id;
        EXIT WHEN NOT FOUND;
        EXECUTE format('SELECT r.* FROM records_%s r WHERE r.id = $1 FOR UPDATE', record_slot) INTO row USING NEW.id;
        EXIT WHEN row.id IS NOT NULL;
    END LOOP;
    IF row.id IS NULL OR sha256(row.owner) <> sha256(NEW.owner) OR row.attempt <> NEW.attempt OR row.state NOT IN (0, 1) THEN
        PERFORM refuse_attempt();
    END IF;

    IF NEW.head IS NULL THEN
        INSERT INTO checkpoints AS c (id, created_at, expires_at, name, state)
        VALUES (NEW.id, row.created_at, commit_time + (row.expires_at - row.created_at), NEW.name, NEW.state)
        ON CONFLICT (id) DO UPDATE
        SET created_at = excluded.created_at, expires_at = excluded.expires_at, name = excluded.name, state = excluded.state;
        RETURN NULL;
    END IF;

    IF length(NEW.body) > chunk_size THEN
        chunk_count := (length(NEW.body) + chunk_size - 1) / chunk_size;
        FOR chunk_index IN 0..chunk_count - 1 LOOP
            chunk_data := substr(NEW.body, chunk_index * chunk_size + 1, chunk_size);
            IF substr(chunk_data, 1, length(chunk_marker)) = chunk_marker THEN
                chunk_data := chunk_marker || 'P' || chunk_data;
            END IF;
            INSERT INTO chunks AS c (id, owner, piece, bytes, due_at)
            VALUES (NEW.id, NEW.owner, chunk_index, chunk_data, row.expires_at)
            ON CONFLICT (id, owner, piece) DO UPDATE SET bytes = excluded.bytes;
        END LOOP;
    END IF;
    row.state := 2;
    row.completed_at := commit_time;
    row.reason := 'committed by the upstream'; -- read by version 4 instances
    row.committed_owner := row.owner;
    row.chunks := chunk_count;
    row.body_bytes := length(NEW.body);
    IF record_slot = current_slot THEN
        EXECUTE format('UPDATE records_%s r SET state = $2, completed_at = $3, reason = $4, chunks = $5, body_bytes = $6,
                        committed_owner = r.owner WHERE r.id = $1', current_slot)
        USING row.id, row.state, row.completed_at, row.reason, row.chunks, row.body_bytes;
    ELSE
        EXECUTE format('DELETE FROM records_%s r WHERE r.id = $1', record_slot) USING row.id;
        EXECUTE format('INSERT INTO records_%s SELECT ($1).*', current_slot) USING row;
    END IF;
    EXECUTE format('INSERT INTO responses_%s (owner, id, head, body) VALUES ($1, $2, $3, $4)', current_slot)
    USING row.owner, row.id, NEW.head, CASE chunk_count WHEN 0 THEN NEW.body ELSE '' END;
    DELETE FROM requests q WHERE q.id = NEW.id;
    RETURN NULL;
END
$settle$;

-- Replacing a function keeps its privileges but resets its search path.
DO $path$
BEGIN
    EXECUTE format('ALTER FUNCTION settle_pending() SET search_path TO pg_catalog, %I, pg_temp', current_schema());
END
$path$;
