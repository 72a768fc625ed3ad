-- Records in generations (store/README.md). A generation is a slot: a table of small records and one of
-- their responses. New keys are inserted into the current generation only, so that the index they touch stays small and
-- cached however many records there are, and a generation whose records have expired is emptied by TRUNCATE. A key has
-- at most one record over all slots.
CREATE TABLE generations (
    slot      smallint    NOT NULL PRIMARY KEY,
    number    bigint      NOT NULL,
    opened_at timestamptz NOT NULL,
    closed_at timestamptz
);
COMMENT ON TABLE generations IS 'which generation each slot holds; claims share a lock on this table, turning takes it alone';
COMMENT ON COLUMN generations.number IS '0: the slot is empty; the greatest number is the current generation''s';

-- Completing a record changes its row in place (HOT) where the page has room: hence the fillfactor. What is in a slot
-- goes by TRUNCATE, so nothing is to be gained from vacuuming it after inserts; statistics are kept fresh all the same.
-- Compressing responses costs four times what storing them does; most are compressed already.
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
COMMENT ON COLUMN records_0.state IS '0 in flight (unknown once lease_until has passed), 1 unknown, 2 completed, 3 not replayable, 4 tombstone';
COMMENT ON COLUMN responses_0.owner IS 'the claim that was completed; begins with its time, so that the index grows at its end';

INSERT INTO records_0
SELECT created_at, lease_until, expires_at, remembered_until, due_at, completed_at, body_bytes, attempt, chunks, state, id,
       owner, fingerprint, route, reason
FROM records;
INSERT INTO responses_0 SELECT owner, id, head, coalesce(body, '') FROM records WHERE head IS NOT NULL;
ALTER TABLE chunks ADD COLUMN due_at timestamptz NOT NULL DEFAULT 'epoch';
UPDATE chunks c SET due_at = r.expires_at FROM records r WHERE r.id = c.id;
CREATE INDEX chunks_due ON chunks (due_at);
COMMENT ON COLUMN chunks.due_at IS 'when removal takes the piece: nothing reads it after its record''s expiry';
DROP TABLE records;

-- Which records operators have taken away lately: other instances drop them from their memory.
CREATE TABLE withdrawn (
    id     bytea       NOT NULL PRIMARY KEY,
    at     timestamptz NOT NULL,
    reason text        NOT NULL DEFAULT ''
);
CREATE INDEX withdrawn_at ON withdrawn (at);

-- Who looks after the generations: one instance at a time, for as long as it says so.
CREATE TABLE keeper (
    one   boolean     NOT NULL PRIMARY KEY CHECK (one),
    name  text        NOT NULL,
    until timestamptz NOT NULL
);
INSERT INTO keeper VALUES (true, '', 'epoch');

-- For people and their tools; the data path names its tables.
DO $views$
BEGIN
    EXECUTE (SELECT 'CREATE VIEW records AS ' || string_agg(format('SELECT %1$s::smallint AS slot, * FROM records_%1$s', slot), ' UNION ALL ' ORDER BY slot) FROM generations);
    EXECUTE (SELECT 'CREATE VIEW responses AS ' || string_agg(format('SELECT %1$s::smallint AS slot, * FROM responses_%1$s', slot), ' UNION ALL ' ORDER BY slot) FROM generations);
END
$views$;

-- Begins the generation after `expected` in an empty slot. Waits for the claims under way and lets none begin meanwhile:
-- whatever they inserted is there for every claim that sees the new generation. False when somebody else was first or no
-- slot is empty.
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

-- Empties the slot of an older generation, which the caller has walked through from end to end after it was closed: what
-- was alive has been carried to the current generation, and nothing in an older one changes but by leaving it.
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
