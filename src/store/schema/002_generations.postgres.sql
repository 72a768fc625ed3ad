-- Partitions the records by time (see store/README.md). Each partition has a record table and a response table. New
-- keys go only into the current partition, so the index that receives inserts stays small and cached. An expired
-- partition is truncated. A key has at most one record across all partitions.
--
-- The `generations` table lists the partitions, and its `slot` column is the partition ID.
CREATE TABLE generations (
    slot      smallint    NOT NULL PRIMARY KEY,
    number    bigint      NOT NULL,
    opened_at timestamptz NOT NULL,
    closed_at timestamptz
);
COMMENT ON TABLE generations IS 'one row per partition; claims take a shared table lock and rotation an exclusive one';
COMMENT ON COLUMN generations.number IS 'sequence number: highest for the current partition, 0 for a free partition';

-- The low fillfactor leaves space for a HOT update when a record completes. Insert-triggered vacuum is disabled because
-- partitions are truncated, but automatic analyze still runs. Compression is disabled because it costs four times as
-- much as storing a response, and most responses are already compressed.
DO $tables$
BEGIN
    FOR slot IN 0..7 LOOP
        EXECUTE format($sql$
            CREATE TABLE records_%1$s (
                created_at       timestamptz NOT NULL,
                lease_until      timestamptz NOT NULL,
                expires_at       timestamptz NOT NULL,
                remembered_until timestamptz NOT NULL,
                due_at           timestamptz NOT NULL,
                completed_at     timestamptz,
                body_bytes       bigint      NOT NULL DEFAULT 0,
                attempt          integer     NOT NULL,
                chunks           integer     NOT NULL DEFAULT 0,
                state            smallint    NOT NULL,
                id               bytea       NOT NULL PRIMARY KEY,
                owner            bytea       NOT NULL,
                fingerprint      bytea       NOT NULL,
                route            text        NOT NULL,
                reason           text        NOT NULL DEFAULT ''
            ) WITH (fillfactor = 60, autovacuum_vacuum_insert_threshold = -1);
            CREATE TABLE responses_%1$s (
                owner bytea NOT NULL PRIMARY KEY,
                id    bytea NOT NULL,
                head  bytea NOT NULL,
                body  bytea NOT NULL
            ) WITH (autovacuum_vacuum_insert_threshold = -1);
            ALTER TABLE responses_%1$s ALTER COLUMN head SET STORAGE EXTERNAL, ALTER COLUMN body SET STORAGE EXTERNAL;
            INSERT INTO generations VALUES (%1$s, CASE %1$s WHEN 0 THEN 1 ELSE 0 END, clock_timestamp());
        $sql$, slot);
    END LOOP;
END
$tables$;
COMMENT ON COLUMN records_0.id IS 'SHA-256 over the length-prefixed scope parts and the key';
COMMENT ON COLUMN records_0.state IS '0 in flight (unknown after lease_until), 1 unknown, 2 completed, 3 not replayable, 4 tombstone';
COMMENT ON COLUMN responses_0.owner IS 'owner token of the claim; starts with a timestamp, so inserts append to the index';

INSERT INTO records_0
SELECT created_at, lease_until, expires_at, remembered_until, due_at, completed_at, body_bytes, attempt, chunks, state, id,
       owner, fingerprint, route, reason
FROM records;
INSERT INTO responses_0 SELECT owner, id, head, coalesce(body, '') FROM records WHERE head IS NOT NULL;
ALTER TABLE chunks ADD COLUMN due_at timestamptz NOT NULL DEFAULT 'epoch';
UPDATE chunks c SET due_at = r.expires_at FROM records r WHERE r.id = c.id;
CREATE INDEX chunks_due ON chunks (due_at);
COMMENT ON COLUMN chunks.due_at IS 'the earliest time at which the reaper may delete the chunk';
DROP TABLE records;

-- Invalidations for recently deleted records. Each instance polls this table to update its cache.
CREATE TABLE withdrawn (
    id     bytea       NOT NULL PRIMARY KEY,
    at     timestamptz NOT NULL,
    reason text        NOT NULL DEFAULT ''
);
CREATE INDEX withdrawn_at ON withdrawn (at);

-- The lease of the maintenance leader. Only one instance at a time maintains the partitions.
CREATE TABLE keeper (
    one   boolean     NOT NULL PRIMARY KEY CHECK (one),
    name  text        NOT NULL,
    until timestamptz NOT NULL
);
INSERT INTO keeper VALUES (true, '', 'epoch');

-- These views are for operators and tools. The proxy queries the partition tables directly.
DO $views$
BEGIN
    EXECUTE (SELECT 'CREATE VIEW records AS ' || string_agg(format('SELECT %1$s::smallint AS slot, * FROM records_%1$s', slot), ' UNION ALL ' ORDER BY slot) FROM generations);
    EXECUTE (SELECT 'CREATE VIEW responses AS ' || string_agg(format('SELECT %1$s::smallint AS slot, * FROM responses_%1$s', slot), ' UNION ALL ' ORDER BY slot) FROM generations);
END
$views$;

-- Makes a free partition current, with sequence number `expected` + 1. The lock waits for running claims and blocks new
-- ones, so a claim that sees the new partition also sees all earlier inserts. Returns false if another instance has
-- already rotated or no partition is free.
CREATE FUNCTION turn_generation(expected bigint, at timestamptz) RETURNS boolean
LANGUAGE plpgsql SET search_path FROM CURRENT SET lock_timeout = '100ms' AS $turn$
DECLARE
    free smallint;
BEGIN
    LOCK TABLE generations IN EXCLUSIVE MODE;
    SELECT slot INTO free FROM generations WHERE number = 0 ORDER BY slot LIMIT 1;
    IF free IS NULL OR (SELECT max(number) FROM generations) <> expected THEN
        RETURN false;
    END IF;
    UPDATE generations SET closed_at = at WHERE number = expected;
    UPDATE generations SET number = expected + 1, opened_at = at, closed_at = NULL WHERE slot = free;
    RETURN true;
END
$turn$;

-- Truncates an older partition. The caller must first scan all of it and move its live records to the current
-- partition. One scan is enough, because records in an older partition are never updated in place.
CREATE FUNCTION empty_generation(which smallint, expected bigint) RETURNS boolean
LANGUAGE plpgsql SET search_path FROM CURRENT SET lock_timeout = '100ms' AS $empty$
BEGIN
    IF expected = (SELECT max(number) FROM generations) THEN
        RETURN false;
    END IF;
    EXECUTE format('LOCK TABLE records_%1$s, responses_%1$s IN ACCESS EXCLUSIVE MODE', which);
    UPDATE generations SET number = 0, closed_at = NULL WHERE slot = which AND number = expected;
    IF NOT FOUND THEN
        RETURN false;
    END IF;
    EXECUTE format('TRUNCATE records_%1$s, responses_%1$s', which);
    RETURN true;
END
$empty$;
