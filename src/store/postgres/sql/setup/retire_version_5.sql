-- Frees the names that schema version 6 uses. import_version_5.sql copies the data and drops the old tables.
DO $$
DECLARE
    name text;
BEGIN
    -- The locks wait for running writes and prevent later ones, so the copy misses nothing.
    LOCK TABLE generations;
    FOR name IN SELECT format('records_%1$s, responses_%1$s', slot) FROM generations ORDER BY slot LOOP
        EXECUTE 'LOCK TABLE ' || name;
    END LOOP;
END
$$;
DROP VIEW IF EXISTS responses;
ALTER VIEW IF EXISTS records RENAME TO old_records;
DROP TABLE IF EXISTS keeper, pending;
DROP FUNCTION IF EXISTS turn_generation, empty_generation, settle_pending, standing_attempt, refuse_attempt;
ALTER TABLE chunks RENAME TO old_chunks;
ALTER INDEX chunks_pkey RENAME TO old_chunks_pkey;
ALTER TABLE requests RENAME TO old_requests;
ALTER INDEX requests_pkey RENAME TO old_requests_pkey;
