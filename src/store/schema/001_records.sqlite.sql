-- Times are milliseconds since the Unix epoch on the store's clock.
-- States: 0 in flight, 1 unknown, 2 completed, 3 not replayable, 4 tombstone.
-- The large columns come last, so that a claim can read the others without loading them.
CREATE TABLE records (
    id               BLOB    NOT NULL PRIMARY KEY,
    route            TEXT    NOT NULL,
    state            INTEGER NOT NULL,
    attempt          INTEGER NOT NULL,
    owner            BLOB    NOT NULL,
    fingerprint      BLOB    NOT NULL,
    created_at       INTEGER NOT NULL,
    lease_until      INTEGER NOT NULL,
    expires_at       INTEGER NOT NULL,
    remembered_until INTEGER NOT NULL,
    due_at           INTEGER NOT NULL,
    completed_at     INTEGER,
    reason           TEXT    NOT NULL DEFAULT '',
    chunks           INTEGER NOT NULL DEFAULT 0,
    body_bytes       INTEGER NOT NULL DEFAULT 0,
    head             BLOB,
    body             BLOB
) STRICT;

-- due_at is when the reaper next checks a record: at expiry, and again when its tombstone expires.
CREATE INDEX records_due ON records (due_at);

-- Chunks of large response bodies, keyed by the claim that wrote them.
CREATE TABLE chunks (
    id    BLOB    NOT NULL,
    owner BLOB    NOT NULL,
    piece INTEGER NOT NULL,
    bytes BLOB    NOT NULL,
    PRIMARY KEY (id, owner, piece)
) STRICT;
