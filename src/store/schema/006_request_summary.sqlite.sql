-- The description of the request that created a record (core/record/summary). It may be encrypted.
ALTER TABLE records ADD COLUMN summary BLOB NOT NULL DEFAULT x'';

-- Clears the summary when a key is reused or becomes a tombstone. A trigger also covers a version 5 instance, which
-- would otherwise leave the summary of one request on the record of another.
CREATE TRIGGER clear_summary AFTER UPDATE OF created_at, state ON records
WHEN new.created_at <> old.created_at OR new.state = 4 BEGIN
    UPDATE records SET summary = x'' WHERE rowid = new.rowid;
END;

-- Finds the in-flight and unknown records without a scan. All entries have the same key, so they are in rowid order.
CREATE INDEX records_open ON records (state < 2) WHERE state < 2;
