-- Frees the names that schema version 6 uses. import_version_5.sql copies the data and drops the old tables.
DO $$
DECLARE
    name text;
    lease_end timestamptz;
BEGIN
    -- Running instances cannot use the new schema. One of them renews the maintenance lease every second.
    IF to_regclass('keeper') IS NOT NULL THEN
        SELECT until INTO lease_end FROM keeper WHERE until > clock_timestamp();
        IF FOUND THEN
            PERFORM pg_sleep(2.5);
            IF (SELECT until FROM keeper) <> lease_end THEN
                RAISE EXCEPTION 'instances of the previous version are running; stop all of them for this upgrade';
            END IF;
        END IF;
    END IF;

    -- The locks wait for running writes and prevent later ones, so the copy misses nothing.
    LOCK TABLE generations, turns, withdrawn, checkpoints;
    FOR name IN SELECT format('records_%1$s, responses_%1$s', slot) FROM generations ORDER BY slot LOOP
        EXECUTE 'LOCK TABLE ' || name;
    END LOOP;
END
$$;
ALTER VIEW IF EXISTS responses RENAME TO old_responses;
ALTER VIEW IF EXISTS records RENAME TO old_records;
DROP TABLE IF EXISTS keeper, pending;
DROP FUNCTION IF EXISTS turn_generation, empty_generation, settle_pending, standing_attempt, refuse_attempt;
ALTER TABLE chunks RENAME TO old_chunks;
ALTER INDEX chunks_pkey RENAME TO old_chunks_pkey;
ALTER TABLE requests RENAME TO old_requests;
ALTER INDEX requests_pkey RENAME TO old_requests_pkey;
