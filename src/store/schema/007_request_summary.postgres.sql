-- Adds the description of the request that created a record (core/record/summary).

DO $$
BEGIN
    IF to_regclass('responses') IS NULL THEN
        RAISE EXCEPTION 'this schema was created by a development build and cannot be upgraded; use a new store.schema';
    END IF;
END
$$;

ALTER TABLE records ADD COLUMN summary bytea NOT NULL DEFAULT '';
COMMENT ON COLUMN records.summary IS 'method, host, path, upstream, request ID and labels; may be encrypted';
